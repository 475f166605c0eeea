/* The collector: checkpoints, compaction, garbage collection, and accounting of free space. */
#ifndef PROTOFS_TREE_GC_COLLECTOR_H
#define PROTOFS_TREE_GC_COLLECTOR_H

#include "tree/files/files.h"

struct collector {
	struct engine *engine;
	struct tree_index *index;
	struct tree_log *log;
	const struct file_table *files;
	atomic_ullong runs_size;
	atomic_ullong live;  /* RUNS_SIZE plus the bytes to which runs point */
	atomic_llong credit; /* bytes that free_space_take() may grant without checking the disk */
	atomic_llong last_forced_ns; /* when a full disk last forced a collection */

	pthread_mutex_t lock; /* serializes checkpoints and collections, and protects the rest */
	struct replay_point frozen_at; /* end of the last transaction in the frozen memtable */
	uint64_t *read_points;         /* as of that moment: see struct filter */
	size_t read_point_count;
};

/* collector.c. gc_run() implements tree_collect(). */
MUST_CHECK int gc_new(struct file_table *files, struct collector **ret);
void gc_free(struct collector *gc); /* accepts NULL */
MUST_CHECK int gc_run(struct collector *gc, bool always);
bool gc_is_due(struct collector *gc);

/* relocate.c. A relocation remembers which pages it has copied out of victim segments. */
struct relocation;
MUST_CHECK int relocation_new(struct collector *gc, struct relocation **ret);
void relocation_free(struct relocation *relocation); /* accepts NULL */
/* If ITEM points into victims, copies that data and rebuilds ITEM in VALUE[INODE_SIZE_MAX]. */
MUST_CHECK int relocate_item(struct relocation *relocation, struct item *item, uint8_t *value);
/* Likewise for the items in the memtable, with a transaction each. Requires gc.lock. */
MUST_CHECK int relocate_changed(struct relocation *relocation);

/* checkpoint.c. Which runs to compact: the newest while they are small, the newest, or all. */
enum compaction { COMPACT_SMALL, COMPACT_NEWEST, COMPACT_ALL };
/* Writes a run, and removes dead segments. RELOCATION may be NULL. Requires gc.lock. */
MUST_CHECK int checkpoint(struct collector *gc, enum compaction compaction,
			  struct relocation *relocation);
/* Implements tree_checkpoint(). */
MUST_CHECK int checkpoint_run(struct collector *gc, bool always);
bool checkpoint_is_due(const struct collector *gc);
/* Returns true, once, when scans have wasted more work on tombstones than a full compaction costs. */
bool compaction_claim(struct collector *gc);
/* Recomputes the live bytes of each segment, and returns gc.live. Requires gc.lock. */
uint64_t gc_count_live(struct collector *gc);

/* free_space.c. Call it, with no lock held, before accepting SIZE bytes. Deletions skip it. */
MUST_CHECK int free_space_take(struct collector *gc, uint64_t size);
/* Likewise, but always checks the disk and never collects garbage. Both may return -ENOSPC. */
MUST_CHECK int free_space_check(struct collector *gc, uint64_t size);
bool free_space_is_exhausted(struct collector *gc);

#endif
