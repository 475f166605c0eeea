/* The operation CALL_CHANGES, which reads the change feed together with the records' contents. */
#ifndef PROTOFS_FS_CALL_CHANGES_H
#define PROTOFS_FS_CALL_CHANGES_H

#include "fs/call/call.h"
#include "tree/records/feed.h"

/*
 * The call returns about a megabyte of changes at most, and only such as are durable on a writer.
 * It fails as tree_feed_read() does.
 */
struct call_changes {
	struct tree_cursor after; /* number 0: there is no output, and only the results are set */
	uint64_t wait_ms;         /* for the first change */
	uint64_t last;            /* the number of the last change to return, or 0 */

	struct tree_cursor newest; /* results */
	uint64_t epoch;            /* see tree_feed_epoch() */
};

enum change_kind : uint8_t {
	CHANGE_RECORD,    /* a new version */
	CHANGE_FREED,     /* likewise, but it was replaced, and a collection has freed it */
	CHANGE_LOST,      /* likewise, but its atom is missing or corrupt */
	CHANGE_TOO_LARGE, /* likewise, but it exceeds RENDER_PAYLOAD_MAX */
	CHANGE_DELETION,
	CHANGE_DIRECTORY,
	CHANGE_DIRECTORY_DELETION,
	CHANGE_KINDS,
};

/* The output has this for each change, followed by the path, a NUL and the payload. It is unaligned. */
struct call_change {
	struct tree_cursor cursor;
	struct engine_pointer pointer;
	uint32_t payload_size;
	uint16_t path_size;
	enum change_kind kind;
	uint8_t format;
};

[[nodiscard]] int call_changes(const struct call_site *site, struct call *call);

#endif
