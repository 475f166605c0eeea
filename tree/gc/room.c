/*
 * Admission under disk_max. A write waits for eviction here, before it takes any lock. What it is
 * granted fits into the engine's slack (resident.h), so writeback and the log do not wait.
 */
#include <errno.h>

#include "base/clock.h"
#include "base/waiting.h"
#include "engine/resident.h"
#include "tree/gc/collector.h"

enum {
	CREDIT_MAX = 16 << 20, /* the most that is granted between two checks */
	POLL_MS = 2,
	TRIES_MAX = 500, /* then a write that smaller ones keep overtaking goes ahead */
};

/* Counts the write first, and reads the room last, so that bytes on their way are never missed. */
static bool try_take(struct collector *gc, uint64_t size, bool insists)
{
	uint64_t others = atomic_fetch_add(&gc->room_taken, size);

	if (atomic_fetch_sub(&gc->room_credit, (int64_t)size) >= (int64_t)size)
		return true;
	others += files_size(gc->files);
	const uint64_t room = engine_room(gc->engine);
	atomic_store(&gc->room_credit,
		     (int64_t)size_min(size_minus(room, others + size) / 2, CREDIT_MAX));
	if (room > 0 && (others + size <= room || others == 0 || insists))
		return true;
	room_release(gc, size);
	return false;
}

int room_take(struct collector *gc, uint64_t size)
{
	if (engine_disk_max(gc->engine) == 0)
		return 0;
	for (unsigned tries = 0; !try_take(gc, size, tries >= TRIES_MAX); tries++) {
		waiting_begin();
		(void)!writeback_all(gc->files, false); /* the flusher reports failures */
		const int r = engine_await_room(gc->engine);
		if (r < 0 || waiting_is_abandoned())
			return r < 0 ? r : -EINTR;
		if (tries > 0)
			clock_sleep_ms(POLL_MS);
	}
	return 0;
}

void room_release(struct collector *gc, uint64_t size)
{
	if (engine_disk_max(gc->engine) > 0)
		(void)atomic_fetch_sub(&gc->room_taken, size);
}
