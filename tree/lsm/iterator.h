/*
 * Items in order from several places at once: the table in memory, the one of which a checkpoint is made, and runs. Each of them
 * is a source of versions, sorted by key, and the newest first.
 */
#ifndef PROTOFS_TREE_LSM_ITERATOR_H
#define PROTOFS_TREE_LSM_ITERATOR_H

#include "tree/lsm/log_header.h"
#include "tree/lsm/memtable.h"

/* Implementations put this first in their own struct. */
struct iterator {
	/* The next version; 1. 0: there is none. RET is good until the next call. */
	int (*next)(struct iterator *iter, struct version *ret);
	struct version now; /* of a merge: the one that is to come */
	bool valid;
};

/* A table that does not change meanwhile. */
struct memtable_iterator {
	struct iterator base;
	struct memtable_cursor cursor;
};
void memtable_iterator_start(struct memtable_iterator *iter, const struct memtable *table,
			     struct key from);

/* Versions as bytes, as in a block of a run. */
MUST_CHECK int version_append(struct buf *out, const struct version *version);
/* -EBADMSG. */
MUST_CHECK int version_take(struct slice *in, struct version *ret);

struct bytes_iterator {
	struct iterator base;
	struct slice rest;
};
void bytes_iterator_start(struct bytes_iterator *iter, struct slice bytes);

/* ---- Merging -------------------------------------------------------------------------------- */

enum { ITERATORS_MAX = RUNS_MAX + 2 };

struct merge {
	struct iterator *inputs[ITERATORS_MAX]; /* the newest first */
	unsigned count;
	struct iterator *last; /* whose version was returned */
};

/* After COUNT and SOURCES were set: the first version of each. */
MUST_CHECK int merge_start(struct merge *merge);
/* The next version of all; 1. 0: there is none. RET is good until the next call. */
MUST_CHECK int merge_next(struct merge *merge, struct version *ret);

/*
 * What is kept of them. A view is the number of a change: it sees the newest version up to that number. An item is kept if some
 * view sees it. If an inode is gone, so is everything that belongs to it.
 */
struct filter {
	const uint64_t *read_points; /* the greatest first, which is UINT64_MAX: the present */
	size_t read_point_count;
	bool all; /* there are no older versions elsewhere: what is gone needs no mark */

	struct key key;
	size_t served;  /* views that see a version of KEY which has been met */
	bool *dead;     /* for each view: the inode of KEY is gone */
	bool tombstone; /* a mark of KEY waits for an older version */
	uint64_t tombstone_seq;
};

/* VIEWS is borrowed. -ENOMEM. */
MUST_CHECK int filter_start(struct filter *filter, const uint64_t *read_points,
			    size_t read_point_count, bool all);
void filter_done(struct filter *filter);
/* Whether VERSION is kept. RET_MARK: a mark with the number GONE_SEQ comes before it. */
bool filter_keeps(struct filter *filter, const struct version *version, bool *ret_tombstone);

#endif
