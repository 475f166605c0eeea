/* Publication of roots. */
#ifndef PROTOFS_ENGINE_WRITE_ROOTS_H
#define PROTOFS_ENGINE_WRITE_ROOTS_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

struct publisher {
	struct mutex lock; /* of all below */
	pthread_cond_t changed;
	bool publishing;          /* the latch on the root log, held across I/O */
	bool sweeping;            /* engine_holders_remove() keeps new roots waiting */
	int held_back;            /* publishers that have waited for that, and lack the latch */
	int unlinks;              /* removals under way in engine_segment_remove_unneeded() */
	atomic_bool has_dangling; /* also read without the lock, by every append */
	struct engine_root dangling;
	uint64_t dangling_base; /* seq that was current when it was held */
	uint64_t dropped_count; /* dangling roots, since the open */
	struct engine_pointer dropped_last;
	atomic_bool newest_is_lost; /* see engine_history_expect(); needs no lock */
};

void publisher_init(struct publisher *publisher);
void publisher_done(struct publisher *publisher);
/* Fills in the dropped roots. */
void publisher_stats(struct publisher *publisher, struct engine_stats *stats);

/* Replaces the log by COUNT consecutive ROOTS of another store, which are newer than its own. */
[[nodiscard]] int roots_begin(struct engine *e, const struct engine_root *roots, size_t count,
			      struct reterr *err);
/* Publishes ROOT as it was published by another member. -EINVAL it does not follow the newest one. */
[[nodiscard]] int roots_copy(struct engine *e, const struct engine_root *root, struct reterr *err);
/* Publishes ROOT, which is newer than the newest one, without the roots between them. */
[[nodiscard]] int roots_skip_to(struct engine *e, const struct engine_root *root,
				struct reterr *err);
/* Drops all roots above SEQ. */
[[nodiscard]] int roots_cut(struct engine *e, uint64_t seq, struct reterr *err);
/* engine_root_prune, also in a follower's engine. */
[[nodiscard]] int roots_prune(struct engine *e, uint64_t keep_from, bool dry_run,
			      uint64_t *ret_dropped, struct reterr *err);
/* Republishes ROOT if it is the newest and its frame is local. Returns 1 if it did. */
[[nodiscard]] int roots_put_back(struct engine *e, const struct engine_root *root,
				 struct reterr *err);
/*
 * Waits for a publication in progress. The caller may own APPENDING of an empty segment, which no
 * publisher waits for.
 */
void roots_await_publisher(struct engine *e);
/* At a clean close: publishes the dangling root, or drops it. */
void roots_end(struct engine *e);
/* Invalidates the record of a failed publication. On a full disk the flusher retries. */
void roots_invalidate_failed(struct engine *e);

#endif
