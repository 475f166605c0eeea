/* The contents of atoms, as they are read, compared and appended for records. */
#ifndef PROTOFS_FS_UPDATE_PAYLOAD_H
#define PROTOFS_FS_UPDATE_PAYLOAD_H

#include "engine/engine.h"

/* The payload of a new atom. */
struct content {
	uint8_t format;
	uint64_t size;
	engine_source_fn *read;
	void *arg;
};

/* That of a stored one. Zeroed, it is empty. */
struct payload {
	struct engine *engine;
	struct engine_segment *segment;
	uint64_t offset, size; /* in the segment */
	uint8_t format;
	struct reterr err; /* of a read */
};

/* -ENOENT, -EBADMSG: the atom is lost. */
[[nodiscard]] int payload_open(struct engine *engine, const struct engine_pointer *atom,
			       struct payload *ret);
/* An engine_source_fn, whose ARG is a struct payload. */
[[nodiscard]] int payload_read(void *arg, void *data, size_t size, uint64_t offset);
/* Whether ATOM is readable, and has CONTENT. Raw content matches any format. */
bool payload_equals(struct engine *engine, const struct engine_pointer *atom,
		    const struct content *content);
/* Returns -EIO, with the cause. */
int payload_report_lost(const struct engine_pointer *atom, struct reterr *err);

#endif
