/* State transitions, latches and the commit wait queue of a segment; see segment_state.h. */
#include "engine/segment/segment_state.h"

#include <errno.h>

#include "engine/core.h"

#define FROM(state) (1u << (state))

/* The allowed predecessors of each state, as drawn in segment_state.h. */
static const unsigned may_enter[] = {
	[SEGMENT_FOUND] = FROM(SEGMENT_NEW) | FROM(SEGMENT_SEALED),
	[SEGMENT_EMPTIED] = FROM(SEGMENT_OPEN),
	[SEGMENT_OPEN] = FROM(SEGMENT_NEW) | FROM(SEGMENT_FOUND) | FROM(SEGMENT_EMPTIED) |
			 FROM(SEGMENT_OPEN) | FROM(SEGMENT_SEALED),
	[SEGMENT_SEALED] = FROM(SEGMENT_NEW) | FROM(SEGMENT_OPEN),
	[SEGMENT_DAMAGED] = ~0u,
	[SEGMENT_REMOVED] = ~0u,
};

/* The conditions of the table in segment_state.h, as far as the segment alone shows them. */
static bool holds(const struct engine_segment *segment, enum segment_state state)
{
	switch (state) {
	case SEGMENT_NEW:
	case SEGMENT_EMPTIED:
		return !segment->open_part && segment->length == 0;
	case SEGMENT_FOUND:
	case SEGMENT_REMOVED:
		return !segment->open_part;
	case SEGMENT_OPEN:
		return segment->sealed <= segment->durable && segment->durable <= segment->length;
	case SEGMENT_SEALED:
		return !segment->open_part && segment->sealed == segment->durable &&
		       segment->durable == segment->length;
	case SEGMENT_DAMAGED:
		return true;
	}
	return false;
}

static bool is_shown(enum segment_state state)
{
	return state != SEGMENT_NEW && state != SEGMENT_EMPTIED && state != SEGMENT_REMOVED;
}

/* Updates the mtime of the directories that list segments. */
static void note_change(const struct engine_segment *segment, enum segment_state state)
{
	struct engine *e = segment_engine(segment);
	uint64_t at_ns = is_shown(state) ? segment->created_ns : e->clock->wall_ns(e->clock);
	uint64_t before = atomic_load(&e->segments_changed_ns);

	while (at_ns > before &&
	       !atomic_compare_exchange_weak(&e->segments_changed_ns, &before, at_ns))
		;
}

void segment_enter(struct engine_segment *segment, enum segment_state state)
{
	if (segment->state == SEGMENT_REMOVED ||
	    (segment->state == SEGMENT_DAMAGED && state != SEGMENT_REMOVED))
		return;
	invariant(may_enter[state] & FROM(segment->state));
	invariant(holds(segment, state));
	if (is_shown(segment->state) != is_shown(state))
		note_change(segment, state);
	segment->state = state;
	if (state == SEGMENT_REMOVED)
		disk_usage_forget(segment);
	else
		disk_usage_touch(segment);
	if (state == SEGMENT_REMOVED)
		slot_hide(segment);
	change_log_note(segment);
	if (state == SEGMENT_REMOVED)
		(void)atomic_fetch_add(&segment_engine(segment)->counters.segments_removed, 1);
}

void segment_set_full(struct engine_segment *segment)
{
	if (segment->full || segment->state == SEGMENT_REMOVED)
		return;
	segment->full = true;
	change_log_note(segment);
}

enum engine_segment_state segment_public_state(const struct engine_segment *segment)
{
	switch (segment->state) {
	case SEGMENT_NEW:
	case SEGMENT_EMPTIED:
		return ENGINE_SEGMENT_VOLATILE;
	case SEGMENT_FOUND:
	case SEGMENT_OPEN:
		return ENGINE_SEGMENT_OPEN;
	case SEGMENT_SEALED:
		return ENGINE_SEGMENT_SEALED;
	case SEGMENT_DAMAGED:
		return ENGINE_SEGMENT_DAMAGED;
	case SEGMENT_REMOVED:
		break;
	}
	return ENGINE_SEGMENT_REMOVED;
}

/* ---- The open part -------------------------------------------------------------------------- */

void segment_set_open_part(struct engine_segment *segment, struct open_part *open_part)
{
	segment->open_part = open_part;
	disk_usage_touch(segment);
	if (segment->open_state != OPEN_PART_FAILED)
		segment->open_state = open_part ? OPEN_PART_OPEN : OPEN_PART_NONE;
}

void segment_poison(struct engine_segment *segment, int result)
{
	/* A commit and the slice written ahead of the next one fail together: that counts once. */
	if (segment->open_state != OPEN_PART_OPEN)
		return;
	if (result != -ENOSPC)
		segment->poisoned_in_a_row++;
	segment->open_state = segment->poisoned_in_a_row > 1 ? OPEN_PART_FAILED
							     : OPEN_PART_POISONED;
}

void segment_fail(struct engine_segment *segment)
{
	segment->open_state = OPEN_PART_FAILED;
}

/* ---- Latches -------------------------------------------------------------------------------- */

struct commit_waiter {
	struct sleeper sleeper;
	uint64_t length;
	bool leads; /* woken to lead the next group commit */
	struct commit_waiter *next;
};

static void wake_commit_queue(struct engine_segment *segment)
{
	struct sleeper *woken = nullptr;

	for (struct commit_waiter *waiter = segment->commit_queue; waiter; waiter = waiter->next)
		sleepers_add(&woken, &waiter->sleeper);
	segment->commit_queue = nullptr;
	sleepers_wake(woken);
}

bool segment_latched(const struct engine_segment *segment, unsigned latches)
{
	return segment->latches & latches;
}

void segment_wait(struct engine_segment *segment)
{
	struct slot_lock *lock = slot_lock_of(segment);

	cond_wait(&lock->changed, &lock->mutex);
}

void segment_await(struct engine_segment *segment, unsigned latches)
{
	while (segment_latched(segment, latches))
		segment_wait(segment);
}

void segment_take(struct engine_segment *segment, unsigned latches)
{
	segment_await(segment, latches);
	segment->latches |= latches;
}

void segment_release(struct engine_segment *segment, unsigned latches)
{
	invariant((segment->latches & latches) == latches);
	segment->latches &= ~latches;
	segment_wake(segment);
	if (latches & SEGMENT_COMMITTING)
		wake_commit_queue(segment);
}

/* ---- Waiting for a commit ------------------------------------------------------------------- */

static bool can_commit(const struct engine_segment *segment, uint64_t length)
{
	return segment->durable < length && segment->open_state == OPEN_PART_OPEN &&
	       !open_part_ahead_in_the_way(segment->open_part);
}

void segment_await_commit(struct engine_segment *segment, uint64_t length)
{
	struct commit_waiter waiter = {.length = length, .next = segment->commit_queue};

	invariant(segment_latched(segment, SEGMENT_COMMITTING));
	sleeper_init(&waiter.sleeper);
	segment->commit_queue = &waiter;
	segment_unlock(segment);
	sleeper_sleep(&waiter.sleeper);
	sleeper_done(&waiter.sleeper);
	segment_lock(segment);
	/* A sleeping waiter may hold a latch that this thread needs. */
	/* NOLINTBEGIN(clang-analyzer-core.StackAddressEscape): its waker has dequeued WAITER */
	if (waiter.leads && !segment_latched(segment, SEGMENT_COMMITTING) &&
	    !can_commit(segment, length))
		wake_commit_queue(segment);
	/* NOLINTEND(clang-analyzer-core.StackAddressEscape) */
}

struct sleeper *segment_end_commit(struct engine_segment *segment)
{
	struct commit_waiter *leader = nullptr;
	struct sleeper *woken = nullptr;

	invariant(segment_latched(segment, SEGMENT_COMMITTING));
	segment->latches &= ~(unsigned)SEGMENT_COMMITTING;
	segment_wake(segment);
	for (struct commit_waiter **next = &segment->commit_queue; *next;) {
		struct commit_waiter *waiter = *next;
		if (waiter->length <= segment->durable) {
			*next = waiter->next;
			sleepers_add(&woken, &waiter->sleeper);
		} else if (!leader) {
			*next = waiter->next;
			leader = waiter;
		} else {
			next = &waiter->next;
		}
	}
	if (leader) {
		leader->leads = true;
		sleepers_add(&woken, &leader->sleeper);
	}
	return woken;
}
