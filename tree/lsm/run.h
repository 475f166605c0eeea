/*
 * A run is an immutable sorted table (an SSTable) in two identical segments. A run set lists the
 * current runs, newest first. Both are reference-counted, but compaction may still remove the
 * segments of a run. Reads then fail with -ERR_RUN_REPLACED, and a newer run set has the same items.
 */
#ifndef PROTOFS_TREE_LSM_RUN_H
#define PROTOFS_TREE_LSM_RUN_H

#include <stdatomic.h>

#include "base/reterr.h"
#include "engine/engine.h"
#include "tree/lsm/block_summary.h"
#include "tree/lsm/fetch.h"
#include "tree/lsm/iterator.h"
#include "tree/lsm/log_header.h"
#include "tree/lsm/run_cache.h"

typedef void run_report_fn(void *arg, const struct reterr *event);

/* An entry of the block index. */
struct run_block {
	struct version_key first;
	uint64_t offset;
	uint64_t size;
	_Atomic(uint8_t *) keys; /* see run_find(); or nullptr */
};

/* The references of a run into one segment. */
struct segment_ref {
	struct uuid uuid;
	uint32_t number;
	enum engine_class class;
	uint64_t bytes; /* total size of the extents */
	uint64_t end;   /* greatest end offset of an extent */
};

struct run {
	atomic_uint users;
	struct engine_segment *segment; /* the copy that is read first */
	struct run_handle name;
	struct run_block *blocks;
	size_t block_count;
	struct key last; /* the greatest key */
	/* Upper bounds on the sequence numbers in this run, and in all older ones. */
	_Atomic uint64_t newest;
	uint64_t newest_below;
	_Atomic(struct run_summaries *) summaries; /* nullptr until a search needs them */
	struct segment_ref *refs;
	size_t ref_count;
	run_report_fn *report; /* receives the first corruption found; may be nullptr */
	void *report_arg;
	atomic_bool fell_back; /* a read has needed the other copy */
};

/* Whether the key range of RUN overlaps [FROM, TO]. */
static inline bool run_reaches(const struct run *run, struct key from, struct key to)
{
	return key_compare(run->last, from) >= 0 && key_compare(run->blocks[0].first.key, to) <= 0;
}

/* Loads the block index and references. -ENOENT: missing or incomplete. -EBADMSG: corrupt. */
[[nodiscard]] int run_open(struct engine *e, run_report_fn *report, void *arg,
			   const struct run_handle *name, struct run **ret, struct reterr *err);
struct run *run_get(struct run *run);
void run_put(struct run *run); /* accepts nullptr */

/* Returns the UUID of either copy, given that of the other. Log headers name only the first. */
struct uuid run_twin(const struct uuid *uuid);
struct engine_segment *run_spare(struct engine *e,
				 const struct run *run); /* the other copy, or nullptr */
enum run_redundancy {
	RUN_REDUNDANT,
	RUN_ONE_SEGMENT, /* an earlier version has put both copies there */
	RUN_DEGRADED,    /* a copy is absent, short, or known to be damaged */
};
enum run_redundancy run_redundancy(struct engine *e, const struct run *run); /* does no I/O */
/* Removes both copies. After a failure, the next checkpoint does. */
void run_remove(struct engine *e, const struct run *run);

struct run_set {
	atomic_uint users;
	unsigned count;
	struct run *runs[RUNS_MAX];
};

/* Builds a set of FIRST and all but the newest SKIPPED runs of OLD. Both may be nullptr. */
[[nodiscard]] int run_set_new(struct run *first, const struct run_set *old, unsigned skipped,
			      struct run_set **ret);
/* No version in SET is newer than SEQ. Runs of earlier versions do not record such a bound. */
void run_set_bound(const struct run_set *set, uint64_t seq);
bool run_set_has(const struct run_set *set, const struct uuid *segment); /* as either copy */
struct run_set *run_set_get(struct run_set *set);
void run_set_put(struct run_set *set); /* accepts nullptr */

/* The versions of a run, in order. */
struct run_iterator {
	struct iterator base;
	struct engine *engine;
	struct run_cache *cache; /* nullptr bypasses the cache */
	struct run *run;
	const struct selection *selection; /* nullptr: all blocks */
	struct block *block;
	struct slice rest; /* unread part of BLOCK */
	size_t next;       /* number of the next block */
};

/* Seeks to POSITION, and borrows RUN. Call run_iterator_done() even after an error. */
[[nodiscard]] int run_iterator_start(struct run_iterator *iter, struct engine *e,
				     struct run_cache *cache, struct run *run,
				     const struct version_key *position);
/* Likewise, but skips blocks that have no version of SELECTION, which it borrows. */
[[nodiscard]] int run_iterator_select(struct run_iterator *iter, struct engine *e,
				      struct run_cache *cache, struct run *run,
				      const struct selection *selection);
/*
 * Likewise for the version of one key. Returns 1 with RET, which lasts as long as ITER, or 0.
 * Each new name is searched in every run, at a random place. So a block of a large directory keeps a
 * filter of its keys in memory, once a search of it has failed.
 */
[[nodiscard]] int run_find(struct run_iterator *iter, struct engine *e, struct run_cache *cache,
			   struct run *run, const struct version_key *position,
			   struct version *ret);
void run_iterator_done(struct run_iterator *iter);

#endif
