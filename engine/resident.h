/*
 * What the tree and the store need to know of disk_max (limit.h).
 *
 * Resident segments are never evicted. Without its metadata, a store could not read the changes
 * that only it has. The tree's runs and log segments are resident until the tree says otherwise.
 */
#ifndef PROTOFS_ENGINE_RESIDENT_H
#define PROTOFS_ENGINE_RESIDENT_H

#include "engine/engine.h"

/* Applies until the engine is closed. Any lock may be held. */
void engine_set_resident(struct engine_segment *segment, bool resident);

/*
 * The disk usage that counts against disk_max. What cannot be evicted counts for at most half of that
 * limit: the deletions and checkpoints that shrink it need space too.
 */
uint64_t engine_disk_charged(struct engine *e);
/* The part of it that is evictable once it is sealed and uploaded. */
uint64_t engine_disk_evictable(struct engine *e);
/* What disk_max leaves for bytes that await their upload, beside metadata and a half-uploaded part. */
uint64_t engine_backlog_max(struct engine *e);

/*
 * The tree appends under its locks, so its segments may exceed disk_max by a slack before an append
 * waits. Returns how much file data it may accept now, which includes half of the slack; 0 above disk_max.
 */
uint64_t engine_room(struct engine *e);
/* Waits for eviction if there is no room. 0: check again; -ENOSPC. */
[[nodiscard]] int engine_await_room(struct engine *e);
/* The disk is full: waits if an automatic limit calls for eviction. Returns whether to check again. */
bool engine_await_disk(struct engine *e);
/*
 * No lock held: delays a write of SIZE bytes while the upload is too far behind for disk_max, or for
 * durability=cloud. Returns how many bytes the caller may buffer before it appends them.
 */
uint64_t engine_throttle(struct engine *e, uint64_t size);

/* The callbacks get engine_options.room_arg, in any thread. */
struct engine_eviction {
	bool automatic;            /* the limit follows the free space of the disk */
	void (*begins)(void *arg); /* an automatic limit takes effect; called once */
	uint64_t (*throttle)(void *arg, uint64_t size);
};

/* EVICTION must outlive the engine. */
void engine_set_eviction(struct engine *e, const struct engine_eviction *eviction);
/* Whether there is a limit, or will be one before the disk is full. */
bool engine_evicts(const struct engine *e);
bool engine_limit_is_auto(const struct engine *e);
/* The limit in effect, or 0. It never returns to 0. Lock-free. */
uint64_t engine_disk_max(const struct engine *e);
/* The same, after fitting an automatic limit to the disk. */
uint64_t engine_limit_update(struct engine *e);
/* Changes a fixed limit. SIZE is not 0. */
void engine_limit_resize(struct engine *e, uint64_t size);
/* An automatic limit must leave SIZE bytes of the disk free. */
void engine_limit_leave(struct engine *e, uint64_t size);

/* As engine_disk_available(), without the space that the reserve has released for the moment. */
uint64_t engine_disk_unreserved(struct engine *e, uint64_t *ret_total);

#endif
