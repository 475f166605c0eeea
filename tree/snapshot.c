/*
 * Snapshots. A snapshot is an item that records the sequence number of its own transaction. It sees
 * the newest version of each item up to that number, and compaction preserves those versions.
 *
 * Files are written back one by one, so a snapshot could contain a write and lack an earlier one to
 * another file. Therefore no write returns while the gate is closed for the last writeback. The
 * snapshot has every write that has returned, and never waits for one that is in progress.
 */
#include <errno.h>
#include <string.h>

#include "base/waiting.h"
#include "tree/core.h"

struct visiting {
	tree_snapshot_fn *fn;
	void *arg;
};

static bool visit(void *arg, const struct item *item)
{
	const struct visiting *visiting = arg;
	struct tree_snapshot snapshot;

	return !snapshot_parse(item, &snapshot) || visiting->fn(visiting->arg, &snapshot);
}

int tree_snapshots_after(struct tree *tree, uint64_t after, tree_snapshot_fn *fn, void *arg)
{
	struct visiting visiting = {.fn = fn, .arg = arg};

	if (tree_log_is_unreachable(tree) || log_check_whole(tree->log) < 0)
		return -EIO;
	if (after >= ITEM_REST_MAX)
		return 0;
	return index_each(tree->index, key_of(ITEM_SNAPSHOT, 0, after + 1), visit, &visiting);
}

int tree_snapshots(struct tree *tree, tree_snapshot_fn *fn, void *arg)
{
	return tree_snapshots_after(tree, 0, fn, arg);
}

size_t tree_snapshot_count(struct tree *tree, int64_t *ret_newest_ns)
{
	return snapshots_count(tree->index, ret_newest_ns);
}

size_t tree_snapshots_newest(struct tree *tree, struct tree_snapshot *ret, size_t max)
{
	return snapshots_newest(tree->index, ret, max);
}

static bool skip(void *arg, const struct tree_snapshot *snapshot)
{
	(void)arg;
	(void)snapshot;
	return true;
}

/* The table of a damaged tree is incomplete if its SNAPSHOT items cannot be read. */
MUST_CHECK static int why_absent(struct tree *tree, int otherwise)
{
	int r = tree_is_damaged(tree) ? tree_snapshots(tree, skip, NULL) : 0;
	return r < 0 ? r : otherwise;
}

int tree_snapshot_find(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	if (snapshot_by_name(tree->index, name, ret))
		return 0;
	return why_absent(tree, -ENOENT);
}

MUST_CHECK static int log_snapshot(struct tree *tree, const char *name, bool scheduled,
				   struct tree_snapshot *ret)
{
	uint8_t value[SNAPSHOT_SIZE_MAX];
	struct tree_snapshot existing;
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	if (snapshot_by_name(tree->index, name, &existing))
		return txn_end(&txn, -EEXIST);
	if (tree->index->snapshot_count >= TREE_SNAPSHOTS_MAX)
		return txn_end(&txn, -EMLINK);
	*ret = (struct tree_snapshot){
		.number = txn.seq, .time_ns = inode_now_ns(), .scheduled = scheduled};
	memcpy(ret->name, name, strlen(name) + 1);
	const size_t size = snapshot_store(ret, value);
	return txn_end(&txn, txn_put(&txn, key_of(ITEM_SNAPSHOT, 0, txn.seq), value, size));
}

void snapshot_pass_gate(struct tree *tree)
{
	waiting_rdlock(&tree->snapshot_gate);
	rwlock_unlock(&tree->snapshot_gate);
}

MUST_CHECK static int make(struct tree *tree, const char *name, bool scheduled,
			   struct tree_snapshot *ret)
{
	if (strlen(name) + (scheduled ? SNAPSHOT_FLAGS_SIZE : 0) > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	int r = free_space_take(tree->gc, SNAPSHOT_SIZE_MAX);
	if (r == 0)
		r = tree_flush(tree); /* leaves little to do behind the gate */
	if (r < 0)
		return r;
	waiting_wrlock(&tree->snapshot_gate);
	r = writeback_all(tree->files, false);
	if (r == 0)
		r = log_snapshot(tree, name, scheduled, ret);
	rwlock_unlock(&tree->snapshot_gate);
	return r;
}

int tree_snapshot_make(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	return make(tree, name, false, ret);
}

int tree_snapshot_make_scheduled(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	return make(tree, name, true, ret);
}

MUST_CHECK static int remove_named(struct tree *tree, const char *name, bool only_scheduled)
{
	struct tree_snapshot snapshot;
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	if (!snapshot_by_name(tree->index, name, &snapshot) ||
	    (only_scheduled && !snapshot.scheduled))
		return txn_end(&txn, -ENOENT);
	txn.freed = gc_snapshot_garbage(tree->gc, snapshot.number);
	return txn_end(&txn, txn_delete(&txn, key_of(ITEM_SNAPSHOT, 0, snapshot.number)));
}

int tree_snapshot_remove(struct tree *tree, const char *name)
{
	return remove_named(tree, name, false);
}

int tree_snapshot_remove_scheduled(struct tree *tree, const char *name)
{
	return remove_named(tree, name, true);
}

/* Compares the time too: after a failover, the number of an uncommitted snapshot can be reused. */
int tree_snapshot_check(struct tree *tree, const struct tree_snapshot *snapshot)
{
	struct tree_snapshot found;

	if (!snapshot_by_number(tree->index, snapshot->number, &found))
		return why_absent(tree, -ESTALE);
	return found.time_ns == snapshot->time_ns ? 0 : -ESTALE;
}

int tree_open_past(struct tree *tree, uint64_t at, struct tree **ret)
{
	struct tree_options options = tree->options;

	options.is_snapshot = true;
	int r = tree_log_is_unreachable(tree) ? -EIO : tree_blank(tree->engine, &options, ret);
	if (r < 0)
		return r;
	(*ret)->log->present = tree->log;
	(*ret)->index->present = tree->index;
	(*ret)->index->at = at;
	(*ret)->log->read_only = true;
	atomic_store(&(*ret)->index->seed, atomic_load(&tree->index->seed));
	(*ret)->index->opened_ns = tree->index->opened_ns;
	return 0;
}

int tree_snapshot_open(struct tree *tree, const struct tree_snapshot *snapshot, struct tree **ret)
{
	return tree_open_past(tree, snapshot->number, ret);
}
