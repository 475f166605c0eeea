/*
 * Lazy access times. A read must not cause a write or an upload, so access times are logged only
 * along with other changes, when the table is full, or at unmount. A crash may lose them.
 *
 * Nor may a read prevent a take-back. So a new owner logs none before its first change. And since a
 * successor may have ended any segment that is wholly uploaded, they never extend such a segment.
 *
 * An entry is removed only under log.lock, once the logged inode has that time or a newer one.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/hash_table.h"
#include "base/lock.h"
#include "tree/core.h"

constexpr int PENDING_MAX = 1 << 13;
constexpr int WRITTEN_AT_ONCE = 512; /* inodes per transaction */

struct access {
	uint64_t inode;
	int64_t time_ns;
	struct hash_link link;
};

struct atimes {
	struct mutex lock; /* a leaf */
	atomic_uint count;
	atomic_ullong settled; /* log.seq after the last complete flush */
	struct hash_table by_inode;
};

int atimes_new(struct atimes **ret)
{
	struct atimes *atimes = calloc(1, sizeof(*atimes));
	if (!atimes)
		return -ENOMEM;
	mutex_init(&atimes->lock, "tree.atime");
	*ret = atimes;
	return 0;
}

void atimes_free(struct atimes *atimes)
{
	if (!atimes)
		return;
	hash_table_free_all(&atimes->by_inode, offsetof(struct access, link));
	mutex_done(&atimes->lock);
	free(atimes);
}

static struct access *find(struct atimes *atimes, uint64_t inode)
{
	mutex_assert_held(&atimes->lock);
	return HASH_ENTRY(hash_table_find(&atimes->by_inode, &inode, sizeof(inode)), struct access,
			  link);
}

bool atimes_get(struct tree *tree, uint64_t inode, int64_t *ret)
{
	struct atimes *atimes = tree->atimes;

	if (atomic_load(&atimes->count) == 0)
		return false;
	mutex_lock(&atimes->lock);
	const struct access *access = find(atimes, inode);
	if (access)
		*ret = access->time_ns;
	mutex_unlock(&atimes->lock);
	return access != nullptr;
}

/* Removes the entry of a logged access, unless the file has been read again since. */
static void drop(struct atimes *atimes, const struct access *access)
{
	mutex_lock(&atimes->lock);
	struct access *existing = find(atimes, access->inode);
	if (existing && existing->time_ns == access->time_ns) {
		hash_table_remove(&atimes->by_inode, &existing->link);
		free(existing);
		atomic_fetch_sub(&atimes->count, 1);
	}
	mutex_unlock(&atimes->lock);
}

void atimes_forget(struct tree *tree, uint64_t inode)
{
	mutex_assert_held(&tree->log->lock);
	struct access access = {.inode = inode};
	if (atimes_get(tree, inode, &access.time_ns))
		drop(tree->atimes, &access);
}

/* ---- Writing -------------------------------------------------------------------------------- */

/* Copies a batch of pending accesses to RET, and returns its size. */
static size_t take(struct atimes *atimes, struct access *ret)
{
	size_t count = 0;

	mutex_lock(&atimes->lock);
	for (struct hash_link *at = nullptr;
	     count < WRITTEN_AT_ONCE && (at = hash_table_next(&atimes->by_inode, at));)
		ret[count++] = *HASH_ENTRY(at, struct access, link);
	mutex_unlock(&atimes->lock);
	return count;
}

static bool may_be_uploaded(const struct tree *tree)
{
	const struct tree_log *log = tree->log;
	struct engine_segment_info info;

	if (tree->options.only_copy || !log->segment)
		return false;
	engine_segment_info(log->engine, log->segment->engine, &info);
	return info.durable == info.length;
}

/* -EAGAIN they must wait for a change. Only URGENT ones are worth a new segment. */
[[nodiscard]] static int prepare_log(struct tree *tree, bool urgent)
{
	int r = 0;

	if (log_is_untouched(tree->log))
		return -EAGAIN;
	mutex_lock(&tree->log->lock);
	if (may_be_uploaded(tree)) {
		r = urgent ? log_prepare_rotation(tree->log) : -EAGAIN;
		if (r == 0)
			r = log_rotate(tree->log);
	}
	mutex_unlock(&tree->log->lock);
	return r;
}

[[nodiscard]] static int write_all(struct tree *tree, bool urgent)
{
	struct access accesses[WRITTEN_AT_ONCE];
	unsigned batches = PENDING_MAX / WRITTEN_AT_ONCE; /* readers may keep refilling the table */
	int r = atomic_load(&tree->atimes->count) > 0 ? prepare_log(tree, urgent) : 0;

	while (r == 0 && batches-- > 0 && atomic_load(&tree->atimes->count) > 0) {
		struct transaction txn;
		struct inode inode;
		r = txn_begin(tree->log, &txn);
		if (r < 0)
			return r;
		size_t count = take(tree->atimes, accesses);
		for (size_t i = 0; r == 0 && i < count; i++) {
			r = index_inode(tree->index, accesses[i].inode, &inode);
			inode.atime_ns = accesses[i].time_ns;
			r = r == 0         ? txn_put_inode(&txn, accesses[i].inode, &inode)
			    : r == -ESTALE ? 0
					   : r; /* the file was deleted */
		}
		r = txn_finish(&txn, r);
		for (size_t i = 0; r == 0 && i < count; i++)
			drop(tree->atimes, &accesses[i]);
		mutex_unlock(&tree->log->lock);
	}
	return r;
}

void atimes_flush(struct tree *tree)
{
	const bool stops = atomic_load(&tree->gc->stop_wanted) || atomic_load(&tree->gc->stopping);

	if (log_last_seq(tree->log) != atomic_load(&tree->atimes->settled) &&
	    write_all(tree, stops) == 0)
		atomic_store(&tree->atimes->settled, log_last_seq(tree->log));
}

/* ---- Reading -------------------------------------------------------------------------------- */

void tree_accessed(struct tree *tree, uint64_t inode)
{
	struct atimes *atimes = tree->atimes;

	for (int tries = 0; tries < 2; tries++) {
		mutex_lock(&atimes->lock);
		struct access *access = find(atimes, inode);
		if (!access && atimes->by_inode.count < PENDING_MAX &&
		    (access = malloc(sizeof(*access)))) {
			access->inode = inode;
			hash_table_insert(&atimes->by_inode, &access->link, &access->inode,
					  sizeof(inode));
			atomic_fetch_add(&atimes->count, 1);
		}
		if (access)
			access->time_ns = index_now_ns(tree->index);
		mutex_unlock(&atimes->lock);
		if (access)
			return;
		/* A failure loses only this access time. */
		(void)write_all(tree, true);
	}
}
