/*
 * Runs: sorted items that never change again, each run in a segment of its own. docs/internals/metadata.md has the bytes.
 *
 * A view is the runs that count at some moment, the newest first. Whoever reads has a view or a run of his own until he puts
 * it. A checkpoint may remove the segment of a run meanwhile; reading it is -EREMCHG then, and a newer view has the same items.
 */
#ifndef PROTOFS_TREE_LSM_RUN_H
#define PROTOFS_TREE_LSM_RUN_H

#include <stdatomic.h>

#include "base/reterr.h"
#include "engine/engine.h"
#include "tree/lsm/block_cache.h"
#include "tree/lsm/iterator.h"
#include "tree/lsm/log_header.h"

struct tree;

/* Where a block is, and what it begins with. */
struct run_block {
	struct place first;
	uint64_t offset;
	uint64_t size;
};

/* What a run needs of the segment NUMBER. */
struct run_need {
	struct uuid uuid;
	uint32_t number;
	enum engine_class class;
	uint64_t bytes; /* to which its items point */
	uint64_t end;   /* of the last of them */
};

struct run {
	atomic_uint users;
	struct engine_segment *segment;
	struct head_run name;
	struct run_block *blocks;
	size_t block_count;
	struct key last; /* of its items */
	struct run_need *needs;
	size_t need_count;
	/* Of the tree's options. A run can outlive the tree that has opened it. */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
	atomic_bool damage_told;
};

/* Whether RUN may have an item from FROM to TO. */
static inline bool run_reaches(const struct run *run, struct key from, struct key to)
{
	return key_compare(run->last, from) >= 0 && key_compare(run->blocks[0].first.key, to) <= 0;
}

/* Reads what describes the run. -ENOENT it is not there, or not whole. -EBADMSG. */
MUST_CHECK int run_open(struct tree *tree, const struct head_run *name, struct run **ret,
			struct reterr *err);
struct run *run_get(struct run *run);
void run_put(struct run *run); /* accepts NULL */

struct view {
	atomic_uint users;
	unsigned count;
	struct run *runs[HEAD_RUNS_MAX];
};

/* Takes FIRST (may be NULL) and the runs of OLD behind the first SKIPPED ones. OLD may be NULL. */
MUST_CHECK int view_new(struct run *first, const struct view *old, unsigned skipped,
			struct view **ret);
struct view *view_get(struct view *view);
void view_put(struct view *view); /* accepts NULL */

/* The versions of a run, in order. */
struct run_source {
	struct source source;
	struct engine *engine;
	struct block_cache *cache; /* NULL: what is read is not kept */
	struct run *run;
	struct block *block;
	struct slice rest; /* of the block */
	size_t next;       /* block */
};

/* From PLACE on. RUN is borrowed. Then run_source_done(), also after an error. */
MUST_CHECK int run_source_start(struct run_source *source, struct engine *e,
				struct block_cache *cache, struct run *run,
				const struct place *place);
void run_source_done(struct run_source *source);

/* ---- Writing -------------------------------------------------------------------------------- */

struct run_writer {
	struct tree *tree;
	struct engine_segment *segment;
	struct head_run name;
	struct buf block, index;
	struct key last;
	struct run_need *needs; /* by number */
	size_t need_capacity;
};

MUST_CHECK int run_write_start(struct run_writer *writer, struct tree *tree);
/* Versions come in order. */
MUST_CHECK int run_write(struct run_writer *writer, const struct version *version);
/* RET is durable, or NULL if nothing was written. What it points to need not be durable. */
MUST_CHECK int run_write_end(struct run_writer *writer, struct run **ret);
/* In any case. Without run_write_end() what was written is removed. */
void run_write_done(struct run_writer *writer);

#endif
