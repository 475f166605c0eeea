/*
 * The memory of segments. A handle is the address of a slot, which the segment's number determines.
 * Any thread may keep a handle without counting references, even after the slot's memory is returned
 * to the kernel:
 *
 *  1. A slot stays mapped until the engine closes, and never holds another segment.
 *  2. A returned slot reads as zeros, which are a valid segment: REMOVED, empty, and in no list.
 *  3. The engine, number and lock of a segment derive from its address, so they outlive the slot.
 *  4. A page is returned under the locks of all its slots, and only if all of them are idle.
 *
 * So a thread that has neither the lock nor a latch must expect a removed segment to lose its UUID,
 * class and lengths. Segments share locks, so no other code may hold two, and wakeups may be spurious.
 */
#ifndef PROTOFS_ENGINE_SEGMENT_SEGMENT_SLOTS_H
#define PROTOFS_ENGINE_SEGMENT_SEGMENT_SLOTS_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

constexpr int SLOTS_PER_PAGE = 7;
constexpr int SLOT_LOCKS = 32 * SLOTS_PER_PAGE;
constexpr int SLOT_ARENAS = 1175;

struct slot_lock {
	struct mutex mutex;
	pthread_cond_t changed; /* durable grew, a latch was released, a part ended */
	char padding[64];       /* against false sharing */
};

struct segment_slots {
	_Atomic(struct slot_arena *) arenas[SLOT_ARENAS]; /* by number */
	struct slot_lock locks[SLOT_LOCKS];
};

enum slot_set {
	SLOTS_USED,     /* from slot_publish() to slot_free() */
	SLOTS_READABLE, /* until slot_hide() */
	SLOT_SETS,
};

void segment_slots_init(struct segment_slots *slots);
void segment_slots_done(struct segment_slots *slots);

/* These three require segment_table.lock. NUMBER must be new; nullptr without memory. */
struct engine_segment *slot_new(struct engine *e, uint32_t number);
void slot_publish(struct engine_segment *segment);
void slot_free(struct engine_segment *segment);

/* Segment locked: whether it is removed, and no thread or file depends on its fields. */
bool slot_is_idle(const struct engine_segment *segment);

/* The rest is lock-free. */
void slot_hide(struct engine_segment *segment);
struct engine_segment *slot_at(struct engine *e, uint32_t number); /* nullptr unless it is used */
/* The first segment of SET above number AFTER, or nullptr. */
struct engine_segment *slot_next(struct engine *e, enum slot_set set, uint32_t after);
struct slot_lock *slot_lock_of(const struct engine_segment *segment);
struct engine *segment_engine(const struct engine_segment *segment);

#endif
