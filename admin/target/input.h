/* The input of `protofs put`: a file, or "-" for stdin. JSON and MessagePack are validated. */
#ifndef PROTOFS_ADMIN_TARGET_INPUT_H
#define PROTOFS_ADMIN_TARGET_INPUT_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"

struct format_check;

struct source {
	int fd;
	uint8_t format; /* enum ENGINE_FORMAT_* */
	bool checked;   /* by source_check */
	bool sized;     /* a regular file: SIZE is known, and bytes can be read twice */
	bool may_be_empty;
	uint64_t size;
	uint64_t at;                /* read so far by source_next */
	struct format_check *check; /* of JSON and MessagePack */
};

/* Errors of open(2), and -EISDIR. All functions describe a failure in ERR. */
[[nodiscard]] int source_open(const char *name, uint8_t format, struct source *ret,
			      struct reterr *err);
void source_close(struct source *source); /* accepts a zeroed one */

/*
 * The next bytes, at most SIZE; RET is 0 at the end. -EBADMSG they are not of the format; -EIO and
 * other errors of read(2); -EINTR a signal.
 */
[[nodiscard]] int source_next(struct source *source, void *data, size_t size, size_t *ret,
			      struct reterr *err);

/* Validates a sized input and rewinds it. Later reads skip the validation. -EBADMSG as above. */
[[nodiscard]] int source_check(struct source *source, struct reterr *err);

/* Exactly SIZE bytes at OFFSET of a sized source. -ENODATA it became shorter. No check. */
[[nodiscard]] int source_read_at(struct source *source, void *data, size_t size, uint64_t offset);

#endif
