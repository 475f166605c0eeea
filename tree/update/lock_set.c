/* Conflicts, splitting, merging and the encoding of locks; see lock_set.h. */
#include "tree/update/lock_set.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/invariant.h"
#include "base/le.h"

void lock_set_done(struct lock_set *set)
{
	free(set->locks);
	*set = (struct lock_set){};
}

int lock_set_append(struct lock_set *set, const struct file_lock *lock)
{
	return ARRAY_APPEND(set, locks, *lock);
}

int lock_set_append_all(struct lock_set *set, const struct lock_set *more)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < more->count; i++)
		r = lock_set_append(set, &more->locks[i]);
	return r;
}

/* ---- Comparing ------------------------------------------------------------------------------- */

static bool overlap(const struct file_lock *a, const struct file_lock *b)
{
	return a->kind == b->kind && a->first <= b->last && b->first <= a->last;
}

static bool covers(const struct file_lock *a, const struct file_lock *b)
{
	return a->kind == b->kind && a->mode >= b->mode && a->first <= b->first &&
	       a->last >= b->last;
}

const struct file_lock *lock_set_conflict(const struct lock_set *set,
					  const struct file_lock *wanted)
{
	for (size_t i = 0; wanted->mode != LOCK_MODE_NONE && i < set->count; i++) {
		const struct file_lock *held = &set->locks[i];
		if (held->owner != wanted->owner && overlap(held, wanted) &&
		    (held->mode == LOCK_MODE_EXCLUSIVE || wanted->mode == LOCK_MODE_EXCLUSIVE))
			return held;
	}
	return nullptr;
}

bool lock_set_covers(const struct lock_set *set, const struct file_lock *lock)
{
	for (size_t i = 0; i < set->count; i++) {
		if (covers(&set->locks[i], lock))
			return true;
	}
	return false;
}

bool lock_set_covers_all(const struct lock_set *set, const struct lock_set *other)
{
	for (size_t i = 0; i < other->count; i++) {
		if (!lock_set_covers(set, &other->locks[i]))
			return false;
	}
	return true;
}

/* ---- Changing -------------------------------------------------------------------------------- */

int lock_set_reserve(struct lock_set *set)
{
	return array_reserve(&set->locks, &set->capacity, set->count + LOCK_SET_GROWTH_MAX,
			     sizeof(*set->locks));
}

static bool merges(const struct file_lock *a, const struct file_lock *b)
{
	return a->kind == b->kind && a->mode == b->mode && a->first <= b->last + 1 &&
	       b->first <= a->last + 1;
}

static bool is_in_force(const struct lock_set *set, const struct file_lock *wanted)
{
	for (size_t i = 0; i < set->count; i++) {
		const struct file_lock *held = &set->locks[i];
		if (held->owner == wanted->owner && overlap(held, wanted))
			return held->mode == wanted->mode && covers(held, wanted);
	}
	return wanted->mode == LOCK_MODE_NONE;
}

bool lock_set_apply(struct lock_set *set, const struct file_lock *wanted)
{
	struct file_lock added = *wanted, tail = {.mode = LOCK_MODE_NONE};
	size_t kept = 0;

	invariant(set->count + LOCK_SET_GROWTH_MAX <= set->capacity);
	if (is_in_force(set, wanted))
		return false;
	for (size_t i = 0; i < set->count; i++) {
		struct file_lock held = set->locks[i];
		if (held.owner == wanted->owner && merges(&held, wanted)) {
			added.first = held.first < added.first ? held.first : added.first;
			added.last = held.last > added.last ? held.last : added.last;
			continue;
		}
		if (held.owner == wanted->owner && overlap(&held, wanted)) {
			if (held.last > wanted->last) {
				tail = held;
				tail.first = wanted->last + 1;
			}
			if (held.first >= wanted->first)
				continue;
			held.last = wanted->first - 1;
		}
		set->locks[kept++] = held;
	}
	if (tail.mode != LOCK_MODE_NONE)
		set->locks[kept++] = tail;
	if (added.mode != LOCK_MODE_NONE)
		set->locks[kept++] = added;
	set->count = kept;
	return true;
}

static bool drop(struct lock_set *set, bool by_handle, uint64_t value)
{
	const size_t count = set->count;

	set->count = 0;
	for (size_t i = 0; i < count; i++) {
		if ((by_handle ? set->locks[i].handle : set->locks[i].owner) != value)
			set->locks[set->count++] = set->locks[i];
	}
	return set->count < count;
}

bool lock_set_drop_owner(struct lock_set *set, uint64_t owner)
{
	return drop(set, false, owner);
}

bool lock_set_drop_handle(struct lock_set *set, uint64_t handle)
{
	return drop(set, true, handle);
}

int lock_set_summarize(const struct lock_set *set, uint64_t owner, struct lock_set *ret)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < set->count; i++) {
		struct file_lock lock = set->locks[i];
		lock.owner = owner;
		if (!lock_set_covers(ret, &lock))
			r = lock_set_append(ret, &lock);
	}
	return r;
}

/* ---- Encoding -------------------------------------------------------------------------------- */

constexpr int FIRST_AT = 8;
constexpr int LAST_AT = 16;
constexpr int PID_AT = 24;
constexpr int KIND_AT = 28;
constexpr int MODE_AT = 29;

int lock_set_encode(const struct lock_set *set, struct buf *out)
{
	uint8_t bytes[LOCK_ENCODED_SIZE];
	int r = 0;

	for (size_t i = 0; r == 0 && i < set->count; i++) {
		const struct file_lock *lock = &set->locks[i];
		store_le64(bytes, lock->owner);
		store_le64(bytes + FIRST_AT, lock->first);
		store_le64(bytes + LAST_AT, lock->last);
		store_le32(bytes + PID_AT, lock->pid);
		bytes[KIND_AT] = (uint8_t)lock->kind;
		bytes[MODE_AT] = (uint8_t)lock->mode;
		r = buf_append(out, bytes, sizeof(bytes));
	}
	return r;
}

int lock_set_decode(struct slice in, struct lock_set *ret)
{
	struct slice bytes;
	int r = 0;

	while (r == 0 && in.size > 0) {
		if (slice_take(&in, LOCK_ENCODED_SIZE, &bytes) < 0)
			return -EBADMSG;
		const uint8_t kind = bytes.data[KIND_AT], mode = bytes.data[MODE_AT];
		const uint64_t first = load_le64(bytes.data + FIRST_AT);
		const uint64_t last = load_le64(bytes.data + LAST_AT);
		if (kind >= LOCK_KINDS || mode == LOCK_MODE_NONE || mode > LOCK_MODE_EXCLUSIVE ||
		    first > last || last > LOCK_END)
			return -EBADMSG;
		r = lock_set_append(ret, &(struct file_lock){.owner = load_le64(bytes.data),
							     .first = first,
							     .last = last,
							     .pid = load_le32(bytes.data + PID_AT),
							     .kind = kind,
							     .mode = mode});
	}
	return r;
}
