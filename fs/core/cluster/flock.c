/* The flock(2) table of a cluster member, and the cluster's root lock; see flock.h. */
#include "fs/core/cluster/flock.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/file.h>
#include <time.h>

#include "base/cond.h"
#include "base/lock.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/core/core.h"

constexpr int POLL_MS = 50; /* how often a waiter checks for an interrupt */

enum flock_state {
	FLOCK_WAITING,   /* for a local holder */
	FLOCK_IN_FLIGHT, /* a request to the leader is in flight */
	FLOCK_HELD,
};

struct flock_entry {
	uint64_t node, owner;
	pid_t process; /* of the root lock; 0: unknown */
	bool exclusive;
	enum flock_state state;
	struct flock_entry *next;
};

struct flock_table {
	struct mutex lock; /* protects the fields below */
	pthread_cond_t changed;
	struct flock_entry *first; /* in the order of their arrival */
	unsigned count, waiters;
	struct flock_base base;
	bool stopped;
};

int flock_table_new(struct flock_table **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	mutex_init(&(*ret)->lock, "fs.flock");
	cond_init_monotonic(&(*ret)->changed);
	return 0;
}

void flock_table_free(struct flock_table *table)
{
	if (!table)
		return;
	for (struct flock_entry *entry = table->first, *next; entry; entry = next) {
		next = entry->next;
		free(entry);
	}
	pthread_cond_destroy(&table->changed);
	mutex_done(&table->lock);
	free(table);
}

void flock_table_stop(struct flock_table *table, bool stopped)
{
	mutex_lock(&table->lock);
	table->stopped = stopped;
	pthread_cond_broadcast(&table->changed);
	mutex_unlock(&table->lock);
}

/* ---- With the table's mutex ------------------------------------------------------------------ */

static bool is_root_lock(const struct flock_entry *entry)
{
	return entry->node == NODE_ROOT_LOCK && entry->exclusive;
}

static struct flock_entry *root_holder(const struct flock_table *table)
{
	struct flock_entry *entry = table->first;

	while (entry && !(is_root_lock(entry) && entry->state == FLOCK_HELD))
		entry = entry->next;
	return entry;
}

static struct flock_entry *find_held(const struct flock_table *table, uint64_t node, uint64_t owner)
{
	struct flock_entry *entry = table->first;

	while (entry &&
	       !(entry->node == node && entry->owner == owner && entry->state == FLOCK_HELD))
		entry = entry->next;
	return entry;
}

/*
 * As in the kernel, waiters block no other request. But the root lock is FIFO, so that no member
 * starves.
 */
static bool must_wait(const struct flock_table *table, const struct flock_entry *entry)
{
	bool is_earlier = true;

	for (const struct flock_entry *other = table->first; other; other = other->next) {
		if (other == entry)
			is_earlier = false;
		else if (other->node == entry->node && (other->exclusive || entry->exclusive) &&
			 (other->state != FLOCK_WAITING || (is_earlier && is_root_lock(entry))))
			return true;
	}
	return false;
}

static void add(struct flock_table *table, struct flock_entry *entry)
{
	struct flock_entry **end = &table->first;

	while (*end)
		end = &(*end)->next;
	*end = entry;
	table->count++;
}

static void drop(struct flock_table *table, struct flock_entry *entry)
{
	struct flock_entry **next = &table->first;

	while (*next != entry)
		next = &(*next)->next;
	*next = entry->next;
	table->count--;
	free(entry);
	pthread_cond_broadcast(&table->changed);
}

static int wait_for_turn(struct fs_request *request, struct flock_table *table,
			 const struct flock_entry *entry)
{
	while (must_wait(table, entry)) {
		if (table->stopped || request_interrupted(request))
			return table->stopped ? -ECANCELED : -EINTR;
		const struct timespec until = cond_deadline(POLL_MS);
		table->waiters++;
		(void)cond_timedwait(&table->changed, &table->lock, &until);
		table->waiters--;
	}
	return 0;
}

/* Acquires the cluster's root lock. Releases the mutex meanwhile. */
static int lock_cluster(struct fs_request *request, struct flock_table *table, bool wait)
{
	const struct fs_cluster *cluster = request->fs->options.cluster;
	const struct remote_caller caller = request_caller(request);
	struct engine_root root = {.seq = 0};

	mutex_unlock(&table->lock);
	int r = cluster->lock(cluster->arg, wait, &caller);
	/* If the root cannot be read, nothing can be published on top of it. */
	if (r == 0 && visible_root_current(request, &root) < 0)
		root = (struct engine_root){.seq = 0};
	mutex_lock(&table->lock);
	table->base = (struct flock_base){root.seq, root.pointer};
	return r;
}

static int take(struct fs_request *request, struct flock_table *table, struct flock_entry *entry,
		bool wait)
{
	int r = 0;

	add(table, entry);
	if (table->count > FLOCKS_MAX)
		r = -ENOLCK;
	else if (must_wait(table, entry))
		r = !wait                                 ? -EAGAIN
		    : table->waiters >= FLOCK_WAITERS_MAX ? -ENOLCK
							  : wait_for_turn(request, table, entry);
	if (r == -ENOLCK)
		(void)reterr_set(
			&request->err, r,
			"a cluster member supports at most %d flock(2) locks and %d waiters",
			FLOCKS_MAX, FLOCK_WAITERS_MAX);
	entry->state = FLOCK_IN_FLIGHT;
	if (r == 0 && is_root_lock(entry))
		r = lock_cluster(request, table, wait);
	entry->state = FLOCK_HELD;
	if (r < 0)
		drop(table, entry);
	return r;
}

/* ---- Without it ------------------------------------------------------------------------------ */

void flock_release(struct fs *fs, uint64_t node, uint64_t owner)
{
	struct flock_table *table = fs->flocks;

	mutex_lock(&table->lock);
	struct flock_entry *entry = find_held(table, node, owner);
	if (entry && is_root_lock(entry)) {
		entry->state = FLOCK_IN_FLIGHT;
		mutex_unlock(&table->lock);
		fs->options.cluster->unlock(fs->options.cluster->arg);
		mutex_lock(&table->lock);
	}
	if (entry)
		drop(table, entry);
	mutex_unlock(&table->lock);
}

int flock_apply(struct fs_request *request, uint64_t owner, int op)
{
	struct flock_table *table = request->fs->flocks;
	const bool exclusive = op & LOCK_EX, wait = !(op & LOCK_NB);

	mutex_lock(&table->lock);
	const struct flock_entry *held = find_held(table, request->id, owner);
	const bool stays = held && !(op & LOCK_UN) && held->exclusive == exclusive;
	mutex_unlock(&table->lock);
	if (!stays)
		flock_release(request->fs, request->id, owner);
	if (stays || (op & LOCK_UN))
		return 0;

	struct flock_entry *entry = malloc(sizeof(*entry));
	if (!entry)
		return -ENOMEM;
	*entry = (struct flock_entry){.node = request->id, .owner = owner, .exclusive = exclusive};
	if (is_root_lock(entry) && request->fs->options.fence_root &&
	    request_process(request, &entry->process) < 0)
		entry->process = 0;
	if (wait)
		request_wait(request);
	else
		request_block(request);
	mutex_lock(&table->lock);
	int r = take(request, table, entry, wait);
	mutex_unlock(&table->lock);
	return r;
}

bool flock_has_root(struct fs *fs, pid_t process)
{
	mutex_lock(&fs->flocks->lock);
	const struct flock_entry *holder = root_holder(fs->flocks);
	const bool has = holder && holder->process == process;
	mutex_unlock(&fs->flocks->lock);
	return has;
}

bool flock_get_base(struct fs *fs, struct flock_base *ret)
{
	mutex_lock(&fs->flocks->lock);
	const bool held = root_holder(fs->flocks) != nullptr;
	*ret = fs->flocks->base;
	mutex_unlock(&fs->flocks->lock);
	return held;
}

void flock_set_base(struct fs *fs, const struct flock_base *base)
{
	mutex_lock(&fs->flocks->lock);
	fs->flocks->base = *base;
	mutex_unlock(&fs->flocks->lock);
}
