/* The set of atoms that the kept roots and the names reach. Not thread-safe. */
#ifndef PROTOFS_FS_COLLECT_MARK_H
#define PROTOFS_FS_COLLECT_MARK_H

#include "base/buf.h"
#include "base/hash_table.h"
#include "engine/compact.h"
#include "fs/collect/collect.h"

struct mark;

/* The caller sets RUN and NEXT_ROOT, and zeroes the rest. */
struct marks {
	struct collection *run;
	uint64_t next_root; /* the oldest root that has not been traced */
	bool tolerant;      /* the current trace began at a name, or has passed a raw atom */
	struct hash_table segments, table; /* of struct marked_segment, and of struct mark */
	struct mark *unread; /* a stack of the marked atoms whose pointers are still unknown */
	struct buf mentions; /* untraced pointers in the strings and raw atoms that roots reach */
	struct engine_pointer at; /* the atom being examined, for error messages */
};

/* The next three count in RUN's result. After an error, the set is incomplete and must not be used. */

/* Traces the roots published since the last call. */
[[nodiscard]] int marks_update_roots(struct marks *marks, struct reterr *err);
/* Traces the stored names, what snapshots hold, and the feed. Call it once, after naming_watch(). */
[[nodiscard]] int marks_scan_names(struct marks *marks, struct reterr *err);
/* Traces the atoms that have been named since then, or since the last call. */
[[nodiscard]] int marks_update_names(struct marks *marks, struct reterr *err);

/* A segment that holds a reachable atom. Its UUID outlasts a compaction, unlike its number. */
struct marked_segment {
	struct hash_link link;
	struct uuid uuid;
	struct engine_extents live;
	bool awaited; /* by a dangling root, whose atoms are unknown */
};

/* nullptr if nothing in the segment UUID is reachable. */
struct marked_segment *marks_find(const struct marks *marks, const struct uuid *uuid);
void marks_done(struct marks *marks);

#endif
