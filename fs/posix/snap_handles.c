/* Assigns slots to snapshots, and caches their open trees; see snap_handles.h. */
#include "fs/posix/snap_handles.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/clock.h"
#include "base/lock.h"
#include "fs/core/node/node.h"

constexpr int SLOTS = NODE_SNAP_SLOT_MAX + 1;
constexpr int QUARANTINE_SIZE = SLOTS / 4;
constexpr int IDLE_MAX = 8;
constexpr int LINGER_MS = 10000;
constexpr int DELETED_MIN = 16; /* fewer handles of deleted snapshots are not worth a search */

struct slot {
	struct snap_handle handle; /* first */
	struct hash_link by_slot, by_number;
	TAILQ_ENTRY(slot) idle; /* linked while the tree is open but has no users */
	unsigned users;         /* operations in progress */
	unsigned pins;          /* open files */
	uint64_t read_until_ms; /* LINGER_MS after the last close */
};

struct snap_handles {
	atomic_bool assigned; /* assign_slots() has succeeded */
	struct mutex lock;    /* protects the fields below, and all slots */
	struct hash_table by_slot, by_number;
	TAILQ_HEAD(idle_slots, slot) idle; /* least recently used first */
	unsigned idle_count;
	uint64_t taken[SLOTS / 64];           /* bitmap of the slots in use or in quarantine */
	uint16_t quarantine[QUARANTINE_SIZE]; /* a ring of the slots that were freed last */
	uint64_t freed;
};

int snap_handles_new(struct snap_handles **ret)
{
	struct snap_handles *handles = calloc(1, sizeof(*handles));

	if (!handles)
		return -ENOMEM;
	mutex_init(&handles->lock, "fs.snap_handles");
	TAILQ_INIT(&handles->idle);
	*ret = handles;
	return 0;
}

/* ---- With the lock held ---------------------------------------------------------------------- */

static struct slot *slot_find(const struct snap_handles *handles, uint32_t number)
{
	return HASH_ENTRY(hash_table_find(&handles->by_slot, &number, sizeof(number)), struct slot,
			  by_slot);
}

static struct slot *slot_next(const struct snap_handles *handles, const struct slot *slot)
{
	return HASH_ENTRY(hash_table_next(&handles->by_slot, slot ? &slot->by_slot : nullptr),
			  struct slot, by_slot);
}

static void close_idle(struct snap_handles *handles, struct slot *slot)
{
	TAILQ_REMOVE(&handles->idle, slot, idle);
	handles->idle_count--;
	(void)tree_close(slot->handle.tree, nullptr); /* nothing was written to it */
	slot->handle.tree = nullptr;
}

static void slot_free(struct snap_handles *handles, struct slot *slot)
{
	uint16_t *oldest = &handles->quarantine[handles->freed % QUARANTINE_SIZE];

	if (handles->freed++ >= QUARANTINE_SIZE)
		handles->taken[*oldest / 64] &= ~((uint64_t)1 << *oldest % 64);
	*oldest = (uint16_t)slot->handle.slot;
	if (slot->handle.tree)
		close_idle(handles, slot);
	hash_table_remove(&handles->by_slot, &slot->by_slot);
	hash_table_remove(&handles->by_number, &slot->by_number);
	free(slot);
}

/* Frees the slots of deleted snapshots, once there are enough of them to pay for the search. */
static void free_deleted(struct snap_handles *handles, struct tree *live)
{
	int64_t unused;
	const size_t count = tree_snapshot_count(live, &unused);

	if (handles->by_slot.count < count + count / 4 + DELETED_MIN)
		return;
	for (struct slot *slot = slot_next(handles, nullptr), *next; slot; slot = next) {
		next = slot_next(handles, slot);
		if (slot->users == 0 && slot->pins == 0 &&
		    tree_snapshot_check(live, &slot->handle.snapshot) == -ESTALE)
			slot_free(handles, slot);
	}
}

/* Returns the first free slot from FIRST on, cyclically, or SLOTS. */
static uint32_t first_free(const struct snap_handles *handles, uint32_t first)
{
	for (uint32_t at = first; at < first + SLOTS; at += 64 - at % 64) {
		const uint64_t vacant = ~handles->taken[at % SLOTS / 64] >> at % 64;
		if (vacant)
			return at % SLOTS + (uint32_t)__builtin_ctzll(vacant);
	}
	return SLOTS;
}

/* A failover can give the number of SNAPSHOT to another one. */
static struct slot *slot_find_snapshot(const struct snap_handles *handles,
				       const struct tree_snapshot *snapshot)
{
	struct hash_link *link =
		hash_table_find(&handles->by_number, &snapshot->number, sizeof(snapshot->number));

	for (; link; link = hash_table_find_next(link)) {
		struct slot *slot = HASH_ENTRY(link, struct slot, by_number);
		if (slot->handle.snapshot.time_ns == snapshot->time_ns)
			return slot;
	}
	return nullptr;
}

/* Finds or adds the slot of SNAPSHOT. */
[[nodiscard]] static int slot_of(struct snap_handles *handles, const struct tree_snapshot *snapshot,
				 struct slot **ret)
{
	*ret = slot_find_snapshot(handles, snapshot);
	if (*ret)
		return 0;
	const uint32_t number = first_free(handles, (uint32_t)(snapshot->number % SLOTS));
	if (number == SLOTS)
		return -ENOSPC;
	struct slot *slot = malloc(sizeof(*slot));
	if (!slot)
		return -ENOMEM;
	*slot = (struct slot){.handle = {.slot = number, .snapshot = *snapshot}};
	handles->taken[number / 64] |= (uint64_t)1 << number % 64;
	hash_table_insert(&handles->by_slot, &slot->by_slot, &slot->handle.slot, sizeof(number));
	hash_table_insert(&handles->by_number, &slot->by_number, &slot->handle.snapshot.number,
			  sizeof(snapshot->number));
	*ret = slot;
	return 0;
}

[[nodiscard]] static int slot_use(struct snap_handles *handles, struct tree *live,
				  struct slot *slot, struct snap_handle **ret)
{
	if (!slot->handle.tree) {
		int r = tree_snapshot_open(live, &slot->handle.snapshot, &slot->handle.tree);
		if (r < 0)
			return r;
	} else if (slot->users == 0) {
		TAILQ_REMOVE(&handles->idle, slot, idle);
		handles->idle_count--;
	}
	slot->users++;
	*ret = &slot->handle;
	return 0;
}

/* ---- Entry points ---------------------------------------------------------------------------- */

struct assignment {
	struct snap_handles *handles;
	int result;
};

static bool assign_slot(void *arg, const struct tree_snapshot *snapshot)
{
	struct assignment *assignment = arg;
	struct slot *slot;

	mutex_lock(&assignment->handles->lock);
	assignment->result = slot_of(assignment->handles, snapshot, &slot);
	mutex_unlock(&assignment->handles->lock);
	return assignment->result == 0;
}

/* The first access assigns all slots, oldest first, so that each mount resolves collisions alike. */
[[nodiscard]] static int assign_slots(struct snap_handles *handles, struct tree *live)
{
	struct assignment assignment = {.handles = handles};

	if (atomic_load(&handles->assigned))
		return 0;
	int r = tree_snapshots(live, assign_slot, &assignment);
	if (r == 0 && assignment.result != -ENOSPC)
		r = assignment.result;
	if (r == 0)
		atomic_store(&handles->assigned, true);
	return r;
}

bool snap_handles_are_used(const struct snap_handles *handles)
{
	return atomic_load(&handles->assigned);
}

int snap_handle_of(struct snap_handles *handles, struct tree *live,
		   const struct tree_snapshot *snapshot, struct snap_handle **ret)
{
	struct slot *slot;

	int r = assign_slots(handles, live);
	if (r < 0)
		return r;
	mutex_lock(&handles->lock);
	free_deleted(handles, live);
	r = slot_of(handles, snapshot, &slot);
	if (r == 0)
		r = slot_use(handles, live, slot, ret);
	mutex_unlock(&handles->lock);
	return r;
}

int snap_handle_of_slot(struct snap_handles *handles, struct tree *live, uint32_t slot,
			struct snap_handle **ret)
{
	int r = assign_slots(handles, live);
	if (r < 0)
		return r;
	mutex_lock(&handles->lock);
	struct slot *found = slot_find(handles, slot);
	r = found ? slot_use(handles, live, found, ret) : -ESTALE;
	mutex_unlock(&handles->lock);
	return r;
}

int snap_handle_put(struct snap_handles *handles, struct tree *live, struct snap_handle *handle,
		    int r)
{
	struct slot *slot = (struct slot *)handle;
	const int exists = tree_snapshot_check(live, &handle->snapshot);

	mutex_lock(&handles->lock);
	if (--slot->users == 0) {
		TAILQ_INSERT_TAIL(&handles->idle, slot, idle);
		if (++handles->idle_count > IDLE_MAX)
			close_idle(handles, TAILQ_FIRST(&handles->idle));
	}
	mutex_unlock(&handles->lock);
	return exists < 0 ? exists : r;
}

int snap_slot_pin(struct snap_handles *handles, uint32_t slot)
{
	mutex_lock(&handles->lock);
	struct slot *found = slot_find(handles, slot);
	if (found)
		found->pins++;
	mutex_unlock(&handles->lock);
	return found ? 0 : -ESTALE;
}

void snap_slot_unpin(struct snap_handles *handles, uint32_t slot)
{
	mutex_lock(&handles->lock);
	struct slot *found = slot_find(handles, slot);
	if (found) {
		found->pins--;
		found->read_until_ms = clock_now_ms() + LINGER_MS;
	}
	mutex_unlock(&handles->lock);
}

bool snap_handles_is_read(struct snap_handles *handles, const struct tree_snapshot *snapshot)
{
	mutex_lock(&handles->lock);
	const struct slot *slot = slot_find_snapshot(handles, snapshot);
	const bool is_read = slot && (slot->pins > 0 || clock_now_ms() < slot->read_until_ms);
	mutex_unlock(&handles->lock);
	return is_read;
}

void snap_handles_suspend(struct snap_handles *handles)
{
	while (!TAILQ_EMPTY(&handles->idle))
		close_idle(handles, TAILQ_FIRST(&handles->idle));
}

void snap_handles_free(struct snap_handles *handles)
{
	if (!handles)
		return;
	for (struct slot *slot = slot_next(handles, nullptr), *next; slot; slot = next) {
		next = slot_next(handles, slot);
		slot_free(handles, slot);
	}
	hash_table_done(&handles->by_slot);
	hash_table_done(&handles->by_number);
	mutex_done(&handles->lock);
	free(handles);
}
