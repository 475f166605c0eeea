/* Iterators yield the versions of a memtable, buffer or run in key order, newest first. */
#ifndef PROTOFS_TREE_LSM_ITERATOR_H
#define PROTOFS_TREE_LSM_ITERATOR_H

#include "tree/lsm/log_header.h"
#include "tree/lsm/memtable.h"

/* Each implementation embeds this as its first member. */
struct iterator {
	/* Returns 1, or 0 at the end. RET is valid until the next call. */
	int (*next)(struct iterator *iter, struct version *ret);
	struct version now; /* in a merge: the pending version, if VALID */
	bool valid;
};

/* The memtable must not change during the iteration. */
struct memtable_iterator {
	struct iterator base;
	struct memtable_cursor cursor;
};
void memtable_iterator_start(struct memtable_iterator *iter, const struct memtable *table,
			     struct key from);

/* The encoding of versions in the blocks of a run. */
[[nodiscard]] int version_append(struct buf *out, const struct version *version);
/* -EBADMSG. */
[[nodiscard]] int version_take(struct slice *in, struct version *ret);

struct bytes_iterator {
	struct iterator base;
	struct slice rest;
};
void bytes_iterator_start(struct bytes_iterator *iter, struct slice bytes);

/* ---- Merging -------------------------------------------------------------------------------- */

constexpr int ITERATORS_MAX = RUNS_MAX + 2;

struct merge {
	struct iterator *inputs[ITERATORS_MAX]; /* the newest first */
	unsigned count;
	struct iterator *last; /* the input of the last result */
};

/* Starts the merge. Set INPUTS and COUNT first. */
[[nodiscard]] int merge_start(struct merge *merge);
/* Returns 1, or 0 at the end. RET is valid until the next call. */
[[nodiscard]] int merge_next(struct merge *merge, struct version *ret);

/* Returns how many of the descending READ_POINTS are at least SEQ. */
size_t read_points_from(const uint64_t *read_points, size_t count, uint64_t seq);

/* The read points with the indexes [FIRST, END). */
struct read_range {
	size_t first, end;
};

/*
 * The compaction filter. A read point is a sequence number, and sees the newest version up to it. A
 * version is kept if some read point sees it, unless its inode is deleted at that point. Once
 * a file is no longer open, a version without links counts as deleted.
 */
struct filter {
	const uint64_t *read_points; /* descending; the first is UINT64_MAX, the present */
	size_t read_point_count;
	bool all; /* no older run remains, so final tombstones can be dropped */

	struct key key;
	bool has_kept; /* a version of KEY */
	bool is_open;  /* KEY belongs to a file that the present has without links */
	size_t served; /* read points that have found their version of KEY */
	/* The read points at which the inode of KEY is deleted. A rollback can revive an inode. */
	struct read_range *dead;
	size_t dead_count;
	/* How many read points see the version that was last kept, and the index of the first. */
	size_t viewers, viewer;
	bool tombstone; /* one was withheld, and is needed if an older version is kept */
	uint64_t tombstone_seq;
};

/* Borrows READ_POINTS. -ENOMEM. */
[[nodiscard]] int filter_start(struct filter *filter, const uint64_t *read_points,
			       size_t read_point_count, bool all);
void filter_done(struct filter *filter);
/* Whether to keep VERSION. RET_TOMBSTONE: in either case, first write a tombstone at filter.tombstone_seq. */
bool filter_keeps(struct filter *filter, const struct version *version, bool *ret_tombstone);

#endif
