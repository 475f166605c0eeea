/*
 * Access times that the log does not have yet. To read a file must not make the disk or the cloud write. So an access time
 * goes to the log when something else has changed as well, when too many of them wait, or at the end of the mount. A crash
 * may take the last ones back.
 *
 * An entry leaves the table only under change_lock: then the inode in the log has its time, or a newer one.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/core.h"

enum {
	BUCKETS = 1 << 10,
	BUCKET_SIZE = 8,
	WRITTEN_AT_ONCE = 512, /* a change has room for so many inodes */
};

#define DAY_NS ((int64_t)24 * 60 * 60 * 1000000000)

struct access {
	uint64_t inode;
	int64_t time_ns;
};

struct bucket {
	struct access accesses[BUCKET_SIZE];
	unsigned count;
};

struct atimes {
	pthread_mutex_t lock; /* a leaf */
	atomic_uint count;
	atomic_ullong settled; /* the last change when all accesses went to the log */
	struct bucket buckets[BUCKETS];
};

int atimes_new(struct atimes **ret)
{
	struct atimes *atimes = calloc(1, sizeof(*atimes));
	if (!atimes)
		return -ENOMEM;
	(void)pthread_mutex_init(&atimes->lock, NULL);
	*ret = atimes;
	return 0;
}

void atimes_free(struct atimes *atimes)
{
	if (!atimes)
		return;
	(void)pthread_mutex_destroy(&atimes->lock);
	free(atimes);
}

/* L: NULL: there is none. */
static struct access *find(struct bucket *bucket, uint64_t inode)
{
	for (unsigned i = 0; i < bucket->count; i++) {
		if (bucket->accesses[i].inode == inode)
			return &bucket->accesses[i];
	}
	return NULL;
}

bool atimes_get(struct tree *tree, uint64_t inode, int64_t *ret)
{
	struct atimes *atimes = tree->atimes;

	if (atomic_load(&atimes->count) == 0)
		return false;
	(void)pthread_mutex_lock(&atimes->lock);
	const struct access *access = find(&atimes->buckets[inode % BUCKETS], inode);
	if (access)
		*ret = access->time_ns;
	(void)pthread_mutex_unlock(&atimes->lock);
	return access != NULL;
}

/* What was written of ACCESS is in the log. If INODE was read again meanwhile, its entry stays. */
static void drop(struct atimes *atimes, const struct access *access)
{
	struct bucket *bucket = &atimes->buckets[access->inode % BUCKETS];

	(void)pthread_mutex_lock(&atimes->lock);
	struct access *there = find(bucket, access->inode);
	if (there && there->time_ns == access->time_ns) {
		*there = bucket->accesses[--bucket->count];
		atomic_fetch_sub(&atimes->count, 1);
	}
	(void)pthread_mutex_unlock(&atimes->lock);
}

void atimes_forget(struct change *change, uint64_t inode)
{
	struct access access = {.inode = inode};
	if (atimes_get(change->tree, inode, &access.time_ns))
		drop(change->tree->atimes, &access);
}

/* ---- Writing -------------------------------------------------------------------------------- */

/* Some accesses from the bucket *NEXT on; their number. */
static size_t take(struct atimes *atimes, unsigned *next, struct access *ret)
{
	size_t count = 0;

	(void)pthread_mutex_lock(&atimes->lock);
	for (; *next < BUCKETS && count + BUCKET_SIZE <= WRITTEN_AT_ONCE; ++*next) {
		const struct bucket *bucket = &atimes->buckets[*next];
		for (unsigned i = 0; i < bucket->count; i++)
			ret[count++] = bucket->accesses[i];
	}
	(void)pthread_mutex_unlock(&atimes->lock);
	return count;
}

MUST_CHECK static int write_all(struct tree *tree)
{
	struct access accesses[WRITTEN_AT_ONCE];
	unsigned next = 0;
	int r = 0;

	while (r == 0 && next < BUCKETS && atomic_load(&tree->atimes->count) > 0) {
		struct change change;
		struct inode inode;
		r = change_begin(tree, &change);
		if (r < 0)
			return r;
		size_t count = take(tree->atimes, &next, accesses);
		for (size_t i = 0; r == 0 && i < count; i++) {
			r = items_inode(tree, accesses[i].inode, &inode);
			inode.atime_ns = accesses[i].time_ns;
			r = r == 0         ? change_put_inode(&change, accesses[i].inode, &inode)
			    : r == -ESTALE ? 0
					   : r; /* it was removed */
		}
		r = change_finish(&change, r);
		for (size_t i = 0; r == 0 && i < count; i++)
			drop(tree->atimes, &accesses[i]);
		(void)pthread_mutex_unlock(&tree->change_lock);
	}
	return r;
}

static uint64_t last_change(struct tree *tree)
{
	(void)pthread_mutex_lock(&tree->change_lock);
	uint64_t seq = tree->seq;
	(void)pthread_mutex_unlock(&tree->change_lock);
	return seq;
}

void atimes_settle(struct tree *tree)
{
	if (last_change(tree) != atomic_load(&tree->atimes->settled) && write_all(tree) == 0)
		atomic_store(&tree->atimes->settled, last_change(tree));
}

/* ---- Reading -------------------------------------------------------------------------------- */

bool tree_access_counts(struct tree *tree, uint64_t inode)
{
	struct tree_attr attr;

	if (tree->read_only || !tree_has_own_log(tree) || tree_attr(tree, inode, &attr) < 0)
		return false;
	return attr.atime_ns <= attr.mtime_ns || attr.atime_ns <= attr.ctime_ns ||
	       tree_now_ns() - attr.atime_ns >= DAY_NS;
}

void tree_accessed(struct tree *tree, uint64_t inode)
{
	struct atimes *atimes = tree->atimes;
	struct bucket *bucket = &atimes->buckets[inode % BUCKETS];

	for (int tries = 0; tries < 2; tries++) {
		(void)pthread_mutex_lock(&atimes->lock);
		struct access *access = find(bucket, inode);
		if (!access && bucket->count < BUCKET_SIZE) {
			access = &bucket->accesses[bucket->count++];
			access->inode = inode;
			atomic_fetch_add(&atimes->count, 1);
		}
		if (access)
			access->time_ns = tree_now_ns();
		(void)pthread_mutex_unlock(&atimes->lock);
		if (access)
			return;
		/* If that fails, the time of this access is lost, and nothing else. */
		(void)!write_all(tree);
	}
}
