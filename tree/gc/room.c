/*
 * Admission under disk_max. A write waits for eviction here, before it takes any lock. What it is
 * granted fits into the engine's slack (resident.h), so writeback and the log do not wait.
 */
#include <errno.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "engine/resident.h"
#include "tree/gc/collector.h"

constexpr int CREDIT_MAX = 16 << 20; /* the most that is granted between two checks */
constexpr int POLL_MS = 2;

/* Reads the counters in the order in which bytes pass through them, so that none is missed. */
static bool try_take(struct collector *gc, uint64_t size)
{
	mutex_lock(&gc->room_lock);
	if (gc->room_credit < size) {
		uint64_t pending = atomic_load(&gc->room_taken);
		pending += files_size(gc->files);
		const uint64_t room = engine_room(gc->engine);
		const bool fits = pending + size <= room || (room > 0 && pending == 0);
		gc->room_credit =
			fits ? size + min_u64(size_minus(room, pending + size) / 2, CREDIT_MAX) : 0;
	}
	const bool granted = gc->room_credit >= size;
	if (granted) {
		gc->room_credit -= size;
		(void)atomic_fetch_add(&gc->room_taken, size);
	}
	mutex_unlock(&gc->room_lock);
	return granted;
}

/* The throttle cannot see dirty pages, so it limits how many a writeback may append at once. */
[[nodiscard]] static int throttle(struct collector *gc, uint64_t size)
{
	const uint64_t dirty_max = engine_throttle(gc->engine, size);

	if (waiting_is_abandoned())
		return -EINTR;
	while (files_size(gc->files) > dirty_max) {
		waiting_begin();
		/* A file that fails stays dirty, and its own fsync reports that. */
		if (writeback_oldest(gc->files, false) != 0)
			break;
	}
	return 0;
}

int room_take(struct collector *gc, uint64_t size)
{
	int r = throttle(gc, size);
	if (r < 0)
		return r;
	if (engine_disk_max(gc->engine) == 0) { /* a limit may take effect before the release */
		(void)atomic_fetch_add(&gc->room_taken, size);
		return 0;
	}
	for (bool again = false; !try_take(gc, size); again = true) {
		waiting_begin();
		r = engine_await_room(gc->engine);
		if (r == -ENOSPC && undo_yield_room(gc))
			continue;
		if (r == 0) /* dirty pages take room, but cannot be evicted */
			r = writeback_all(gc->files, false);
		if (r < 0 || waiting_is_abandoned())
			return r < 0 ? r : -EINTR;
		if (again)
			clock_sleep_ms(POLL_MS);
	}
	return 0;
}

void room_release(struct collector *gc, uint64_t size)
{
	(void)atomic_fetch_sub(&gc->room_taken, size);
}
