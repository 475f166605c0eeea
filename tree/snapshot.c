/*
 * Snapshots. A snapshot is an item that records the sequence number of its own transaction. It sees
 * the newest version of each item up to that number, and compaction preserves those versions.
 */
#include <errno.h>
#include <string.h>

#include "tree/core.h"

enum { SNAPSHOT_HEADER_SIZE = 8 };

struct visiting {
	tree_snapshot_fn *fn;
	void *arg;
};

/* The value: s64 time, name. */
static bool visit(void *arg, const struct item *item)
{
	const struct visiting *visiting = arg;
	struct tree_snapshot snapshot = {.number = key_rest(item->key)};

	if (item->value.size <= SNAPSHOT_HEADER_SIZE ||
	    item->value.size > SNAPSHOT_HEADER_SIZE + TREE_NAME_MAX)
		return true;
	snapshot.time_ns = (int64_t)load_le64(item->value.data);
	memcpy(snapshot.name, item->value.data + SNAPSHOT_HEADER_SIZE,
	       item->value.size - SNAPSHOT_HEADER_SIZE);
	return visiting->fn(visiting->arg, &snapshot);
}

int tree_snapshots(struct tree *tree, tree_snapshot_fn *fn, void *arg)
{
	struct visiting visiting = {.fn = fn, .arg = arg};

	if (tree_log_is_unreachable(tree))
		return -EIO;
	return index_each(tree->index, key_of(ITEM_SNAPSHOT, 0, 0), visit, &visiting);
}

struct finding {
	const char *name;
	uint64_t number; /* 0: not found */
};

static bool find(void *arg, const struct tree_snapshot *snapshot)
{
	struct finding *finding = arg;
	if (strcmp(snapshot->name, finding->name) != 0)
		return true;
	finding->number = snapshot->number;
	return false;
}

int tree_snapshot_make(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	struct finding finding = {.name = name};
	uint8_t value[SNAPSHOT_HEADER_SIZE + TREE_NAME_MAX + 1];
	size_t size = strlen(name);
	struct transaction txn;

	if (size > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	int r = free_space_take(tree->gc, sizeof(value));
	if (r == 0)
		r = tree_flush(tree);
	if (r == 0)
		r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	*ret = (struct tree_snapshot){.number = txn.seq, .time_ns = inode_now_ns()};
	memcpy(ret->name, name, size);
	store_le64(value, (uint64_t)ret->time_ns);
	memcpy(value + SNAPSHOT_HEADER_SIZE, name, size + 1);
	r = tree_snapshots(tree, find, &finding);
	if (r == 0 && finding.number)
		r = -EEXIST;
	if (r == 0)
		r = txn_put(&txn, key_of(ITEM_SNAPSHOT, 0, txn.seq), value,
			    SNAPSHOT_HEADER_SIZE + size);
	return txn_end(&txn, r);
}

int tree_snapshot_remove(struct tree *tree, const char *name)
{
	struct finding finding = {.name = name};
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = tree_snapshots(tree, find, &finding);
	if (r == 0 && finding.number == 0)
		r = -ENOENT;
	if (r == 0)
		r = txn_delete(&txn, key_of(ITEM_SNAPSHOT, 0, finding.number));
	return txn_end(&txn, r);
}

/* Compares the time too: after a failover, the number of an uncommitted snapshot can be reused. */
int tree_snapshot_check(struct tree *tree, const struct tree_snapshot *snapshot)
{
	struct item_copy item;

	int r = index_get(tree->index, key_of(ITEM_SNAPSHOT, 0, snapshot->number), &item);
	if (r == 0 && (item.value.size <= SNAPSHOT_HEADER_SIZE ||
		       (int64_t)load_le64(item.value.data) != snapshot->time_ns))
		r = -ENOENT;
	return r == -ENOENT ? -ESTALE : r;
}

int tree_snapshot_open(struct tree *tree, const struct tree_snapshot *snapshot, struct tree **ret)
{
	int r = tree_log_is_unreachable(tree) ? -EIO
					      : tree_blank(tree->engine, &tree->options, ret);
	if (r < 0)
		return r;
	(*ret)->log->present = tree->log;
	(*ret)->index->present = tree->index;
	(*ret)->index->at = snapshot->number;
	(*ret)->log->read_only = true;
	atomic_store(&(*ret)->index->seed, atomic_load(&tree->index->seed));
	(*ret)->index->opened_ns = tree->index->opened_ns;
	return 0;
}
