/* The flock(2) table of a mount, and the cluster's root lock; see flock.h. */
#include "fs/core/cluster/flock.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/queue.h>
#include <time.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/hash.h"
#include "base/lock.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/core/core.h"
#include "fs/shared/locks.h"

constexpr int POLL_MS = 250; /* how often a waiter checks for an interrupt */
/* close(2) does not wait for the RELEASE that ends its lock, so LOCK_NB waits this long for it. */
constexpr int GRACE_MS = 20;
constexpr int BUCKETS = 4096;

enum flock_state {
	FLOCK_WAITING,   /* for a local holder */
	FLOCK_IN_FLIGHT, /* a request to the leader is in flight */
	FLOCK_HELD,
};

struct flock_entry {
	struct flock_key key;
	uint64_t owner;
	pid_t process; /* of the root lock; 0: unknown */
	bool exclusive;
	enum flock_state state;
	pthread_cond_t may_proceed;
	TAILQ_ENTRY(flock_entry) of_key;
	LIST_ENTRY(flock_entry) of_owner;
};

TAILQ_HEAD(flock_queue, flock_entry);

struct flock_table {
	struct mutex lock;                  /* protects the fields below */
	struct flock_queue by_key[BUCKETS]; /* in the order of their arrival */
	LIST_HEAD(flock_list, flock_entry) by_owner[BUCKETS];
	unsigned count, waiters;
	struct flock_base base;
	bool stopped;
};

static void entry_free(struct flock_entry *entry)
{
	(void)pthread_cond_destroy(&entry->may_proceed);
	free(entry);
}

int flock_table_new(struct flock_table **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	mutex_init(&(*ret)->lock, "fs.flock");
	for (size_t i = 0; i < BUCKETS; i++)
		TAILQ_INIT(&(*ret)->by_key[i]);
	return 0;
}

void flock_table_free(struct flock_table *table)
{
	if (!table)
		return;
	for (size_t i = 0; i < BUCKETS; i++) {
		for (struct flock_entry *at = TAILQ_FIRST(&table->by_key[i]), *next; at;
		     at = next) {
			next = TAILQ_NEXT(at, of_key);
			entry_free(at);
		}
	}
	mutex_done(&table->lock);
	free(table);
}

void flock_table_stop(struct flock_table *table, bool stopped)
{
	mutex_lock(&table->lock);
	table->stopped = stopped;
	for (size_t i = 0; table->waiters > 0 && i < BUCKETS; i++)
		for (struct flock_entry *at = TAILQ_FIRST(&table->by_key[i]); at;
		     at = TAILQ_NEXT(at, of_key))
			(void)pthread_cond_signal(&at->may_proceed);
	mutex_unlock(&table->lock);
}

/* ---- With the table's mutex ------------------------------------------------------------------ */

static struct flock_queue *queue_of(struct flock_table *table, struct flock_key key)
{
	return &table->by_key[hash64_of(&key, sizeof(key)) % BUCKETS];
}

static struct flock_list *list_of(struct flock_table *table, uint64_t owner)
{
	return &table->by_owner[hash64_of(&owner, sizeof(owner)) % BUCKETS];
}

static bool key_equal(struct flock_key a, struct flock_key b)
{
	return a.node == b.node && a.name_hash == b.name_hash;
}

static bool is_root_lock(const struct flock_entry *entry)
{
	return entry->key.node == NODE_ROOT_LOCK && entry->exclusive;
}

static struct flock_entry *root_holder(struct flock_table *table)
{
	struct flock_entry *at =
		TAILQ_FIRST(queue_of(table, (struct flock_key){.node = NODE_ROOT_LOCK}));

	while (at && !(is_root_lock(at) && at->state == FLOCK_HELD))
		at = TAILQ_NEXT(at, of_key);
	return at;
}

static struct flock_entry *find_held(struct flock_table *table, uint64_t owner)
{
	struct flock_entry *at = LIST_FIRST(list_of(table, owner));

	while (at && !(at->owner == owner && at->state == FLOCK_HELD))
		at = LIST_NEXT(at, of_owner);
	return at;
}

/*
 * As in the kernel, waiters block no other request. But the root lock is FIFO, so that no member
 * starves. Threads that share an open file do not exclude each other.
 */
static bool must_wait(struct flock_table *table, const struct flock_entry *entry)
{
	bool is_earlier = true;

	for (const struct flock_entry *other = TAILQ_FIRST(queue_of(table, entry->key)); other;
	     other = TAILQ_NEXT(other, of_key)) {
		if (other == entry)
			is_earlier = false;
		else if (key_equal(other->key, entry->key) &&
			 (other->exclusive || entry->exclusive) &&
			 (other->owner != entry->owner || other->state == FLOCK_IN_FLIGHT) &&
			 (other->state != FLOCK_WAITING || (is_earlier && is_root_lock(entry))))
			return true;
	}
	return false;
}

static void add(struct flock_table *table, struct flock_entry *entry)
{
	TAILQ_INSERT_TAIL(queue_of(table, entry->key), entry, of_key);
	LIST_INSERT_HEAD(list_of(table, entry->owner), entry, of_owner);
	table->count++;
}

/* Of the exclusive waiters it wakes only the first, whose own removal wakes the next. */
static void drop(struct flock_table *table, struct flock_entry *entry)
{
	struct flock_queue *queue = queue_of(table, entry->key);
	bool wakes_exclusive = true;

	TAILQ_REMOVE(queue, entry, of_key);
	LIST_REMOVE(entry, of_owner);
	table->count--;
	for (struct flock_entry *at = TAILQ_FIRST(queue); at; at = TAILQ_NEXT(at, of_key)) {
		if (at->state != FLOCK_WAITING || !key_equal(at->key, entry->key) ||
		    (at->exclusive && !wakes_exclusive))
			continue;
		wakes_exclusive &= !at->exclusive;
		(void)pthread_cond_signal(&at->may_proceed);
	}
	entry_free(entry);
}

/* Releases the mutex meanwhile. */
static int wait_for_turn(struct fs_request *request, struct flock_table *table,
			 struct flock_entry *entry, bool waits)
{
	const uint64_t deadline_ms = clock_now_ms() + GRACE_MS;
	int r = 0;

	if (table->waiters >= FLOCK_WAITERS_MAX)
		return waits ? -ENOLCK : -EAGAIN;
	table->waiters++;
	mutex_unlock(&table->lock);
	(waits ? request_wait : request_block)(request);
	mutex_lock(&table->lock);
	while (r == 0 && must_wait(table, entry)) {
		const struct timespec until = cond_deadline(waits ? POLL_MS : GRACE_MS);
		if (table->stopped || request_interrupted(request))
			r = table->stopped ? -ECANCELED : -EINTR;
		else if (!waits && clock_now_ms() >= deadline_ms)
			r = -EAGAIN;
		else
			(void)cond_timedwait(&entry->may_proceed, &table->lock, &until);
	}
	table->waiters--;
	return r == 0 && request_interrupted(request) ? -EINTR : r;
}

/* Acquires the cluster's root lock. Releases the mutex meanwhile. */
static int lock_cluster(struct fs_request *request, struct flock_table *table, bool wait)
{
	const struct fs_cluster *cluster = request->fs->options.cluster;
	const struct remote_caller caller = request_caller(request);
	struct engine_root root = {.seq = 0};

	mutex_unlock(&table->lock);
	(wait ? request_wait : request_block)(request);
	int r = cluster->lock(cluster->arg, wait, &caller);
	/* If the root cannot be read, nothing can be published on top of it. */
	if (r == 0 && visible_root_current(request, &root) < 0)
		root = (struct engine_root){.seq = 0};
	mutex_lock(&table->lock);
	table->base = (struct flock_base){root.seq, root.pointer};
	return r;
}

/* Excludes the other members from a record. Releases the mutex meanwhile. */
static int publish(struct fs_request *request, const struct flock_entry *entry, bool wait)
{
	mutex_unlock(&request->fs->flocks->lock);
	const int r = locks_set_name(request, entry->key.node, entry->key.name_hash, entry->owner,
				     entry->exclusive, wait);
	mutex_lock(&request->fs->flocks->lock);
	return r;
}

static int take(struct fs_request *request, struct flock_table *table, struct flock_entry *entry,
		bool wait)
{
	const struct fs *fs = request->fs;

	add(table, entry);
	int r = table->count > FLOCKS_MAX ? -ENOLCK
		: must_wait(table, entry) ? wait_for_turn(request, table, entry, wait)
					  : 0;
	if (r == -ENOLCK)
		(void)reterr_set(&request->err, r,
				 "a mount supports at most %d flock(2) locks and %d waiters",
				 FLOCKS_MAX, FLOCK_WAITERS_MAX);
	const bool is_held = find_held(table, entry->owner) != nullptr; /* by another thread */
	entry->state = FLOCK_IN_FLIGHT;
	if (r == 0 && !is_held && is_root_lock(entry) && fs->options.cluster)
		r = lock_cluster(request, table, wait);
	if (r == 0 && !is_held && entry->key.name_hash && fs->locks)
		r = publish(request, entry, wait);
	entry->state = FLOCK_HELD;
	if (r < 0 || is_held)
		drop(table, entry);
	return r;
}

/* ---- Without it ------------------------------------------------------------------------------ */

void flock_release(struct fs *fs, uint64_t owner)
{
	struct flock_table *table = fs->flocks;
	const struct fs_cluster *cluster = fs->options.cluster;

	mutex_lock(&table->lock);
	struct flock_entry *entry = find_held(table, owner);
	if (entry && cluster) {
		entry->state = FLOCK_IN_FLIGHT;
		mutex_unlock(&table->lock);
		if (is_root_lock(entry))
			cluster->unlock(cluster->arg);
		if (entry->key.name_hash && fs->locks) {
			locks_forget_handle(fs, entry->key.node, owner);
			locks_settle(fs, entry->key.node);
		}
		mutex_lock(&table->lock);
	}
	if (entry)
		drop(table, entry);
	mutex_unlock(&table->lock);
}

int flock_apply(struct fs_request *request, struct flock_key key, uint64_t owner, int op)
{
	struct flock_table *table = request->fs->flocks;
	const bool exclusive = op & LOCK_EX;

	mutex_lock(&table->lock);
	const struct flock_entry *held = find_held(table, owner);
	const bool stays = held && !(op & LOCK_UN) && held->exclusive == exclusive;
	mutex_unlock(&table->lock);
	if (held && !stays)
		flock_release(request->fs, owner);
	if (stays || (op & LOCK_UN))
		return 0;

	struct flock_entry *entry = malloc(sizeof(*entry));
	if (!entry)
		return -ENOMEM;
	*entry = (struct flock_entry){.key = key, .owner = owner, .exclusive = exclusive};
	cond_init_monotonic(&entry->may_proceed);
	if (is_root_lock(entry) && request_process(request, &entry->process) < 0)
		entry->process = 0;
	mutex_lock(&table->lock);
	const int r = take(request, table, entry, !(op & LOCK_NB));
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
