/*
 * The operations that inspect a store: its identity, segments, atoms, roots and losses.
 *
 * All but the last are queries (wire.h), so their output has at most CALL_PAGE_SIZE bytes. A longer
 * listing takes several calls, and the daemon keeps nothing between them.
 */
#ifndef PROTOFS_FS_CALL_INSPECT_H
#define PROTOFS_FS_CALL_INSPECT_H

#include "fs/call/call.h"

/* The output is the text of the lineage, unless the store is in memory. */
struct call_identity {
	struct uuid store;
	uint64_t encrypted; /* it encrypts its bucket, or would if it had one */
};

/* A listing. The caller repeats the call with the results, while MORE is set. */
struct call_listing {
	struct uuid segment; /* whose atoms are listed. First, for the check of the permission */
	uint64_t cursor;     /* 0 at first; the call advances it */
	uint64_t more;
};

/* An item of CALL_SEGMENTS. On a mount, the first page commits the writes that are still buffered. */
struct call_segment {
	struct uuid uuid; /* first, for compare_uuids() */
	uint64_t length;
	uint64_t durable; /* bytes from 0 that have reached this disk */
	uint64_t modified_ns;
	char state[16]; /* as render_state_name() */
};

/* An item of CALL_ATOMS. */
struct call_atom {
	uint64_t offset; /* of the frame */
	uint64_t size;   /* of its payload */
};

struct call_hash {
	struct uuid segment; /* first, as above */
	struct hash hash;    /* result: as segment_hash() */
};

/* Both are 0 if there is no root. Only a repair leaves gaps. -EIO the newest root is unreadable. */
struct call_root_range {
	uint64_t first, last;
};

/* Lists the retained roots from FROM to TO, up or down, and advances FROM. */
struct call_roots {
	uint64_t from, to;
	uint64_t more;
};

/* An item of CALL_ROOTS. It has no payload, since roots/ shows none. */
struct call_root {
	uint64_t seq;
	struct engine_pointer pointer;
	uint64_t time_ns, node;
};

[[nodiscard]] int call_identity(const struct call_site *site, struct call *call);
[[nodiscard]] int call_segments(const struct call_site *site, struct call *call);
[[nodiscard]] int call_atoms(const struct call_site *site, struct call *call);
[[nodiscard]] int call_hash(const struct call_site *site, struct call *call);
[[nodiscard]] int call_root_range(const struct call_site *site, struct call *call);
[[nodiscard]] int call_roots(const struct call_site *site, struct call *call);
[[nodiscard]] int call_newest_root(const struct call_site *site, struct call *call);
[[nodiscard]] int call_lost(const struct call_site *site, struct call *call);

/*
 * The hash over the per-MiB checksums of SEGMENT. If parts are absent, it comes from the manifest of
 * CLOUD (may be nullptr), because computing it would fetch them.
 */
[[nodiscard]] int segment_hash(struct engine *e, const struct fs_cloud *cloud,
			       struct engine_segment *segment, struct hash *ret);

/* Errors that the commands share. The first two return -ENOENT and -EIO. */
int call_no_segment(const struct uuid *uuid, struct reterr *err);
int call_root_unreadable(struct reterr *err);
/* Names the segment and offset in ERR, unless the engine has set it. Returns R. */
int call_read_failed(int r, const struct uuid *uuid, uint64_t offset, struct reterr *err);

#endif
