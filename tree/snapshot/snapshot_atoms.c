/*
 * The SNAPSHOT item has no room for a root, so the same transaction sets an attribute of TREE_SPACE:
 *
 *    0  u64  number of the snapshot      32  UUID  segment of the root's atom
 *    8  u64  seq of the root             48  u32   node that published the root
 *   16  u64  time of the root in ns      52        payload of the root
 *   24  u64  offset of the root's atom
 *
 * It is valid only in the snapshot with that number, because earlier versions leave it unchanged.
 */
#include "tree/snapshot/snapshot_atoms.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/le.h"
#include "tree/core.h"

static const char attribute[] = "protofs.snapshot-root";

constexpr int HEADER_SIZE = 52;

int snapshot_put_root(struct tree *tree, struct transaction *txn)
{
	uint8_t value[HEADER_SIZE + ENGINE_ROOT_PAYLOAD_MAX];
	struct engine_root root;

	const int r = engine_root_current(tree->engine, &root);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	store_le64(value, txn->seq);
	store_le64(value + 8, root.seq);
	store_le64(value + 16, root.time_ns);
	store_le64(value + 24, root.pointer.offset);
	memcpy(value + 32, &root.pointer.segment, sizeof(root.pointer.segment));
	store_le32(value + 48, root.node);
	memcpy(value + HEADER_SIZE, root.payload, root.payload_size);
	return xattr_put(txn, TREE_SPACE, &(struct inode){}, attribute,
			 (struct slice){.data = value, .size = HEADER_SIZE + root.payload_size});
}

int tree_snapshot_root(struct tree *state, struct engine_root *ret)
{
	CLEANUP(buf_done) struct buf value = {.max = TREE_XATTR_MAX};

	const int r = tree_getxattr(state, TREE_SPACE, attribute, &value);
	if (r < 0)
		return r == -ENODATA ? -ENOENT : r;
	if (value.size < HEADER_SIZE || value.size - HEADER_SIZE > sizeof(ret->payload))
		return -EBADMSG;
	if (state->options.is_snapshot && load_le64(value.data) != state->index->at)
		return -ENOENT;
	*ret = (struct engine_root){.seq = load_le64(value.data + 8),
				    .time_ns = load_le64(value.data + 16),
				    .pointer.offset = load_le64(value.data + 24),
				    .node = load_le32(value.data + 48),
				    .payload_size = (uint32_t)(value.size - HEADER_SIZE)};
	memcpy(&ret->pointer.segment, value.data + 32, sizeof(ret->pointer.segment));
	memcpy(ret->payload, value.data + HEADER_SIZE, ret->payload_size);
	return 0;
}

/* RET stays unchanged if there is no root. */
[[nodiscard]] static int root_of(struct tree *state, struct engine_root *ret)
{
	const int r = state->options.is_snapshot ? tree_snapshot_root(state, ret)
						 : engine_root_current(state->engine, ret);
	return r == -ENOENT ? 0 : r;
}

int tree_snapshot_root_change(struct tree *from, struct tree *to)
{
	struct engine_root old = {}, new = {};

	int r = root_of(from, &old);
	if (r == 0)
		r = root_of(to, &new);
	if (r < 0 || (uuid_equal(&old.pointer.segment, &new.pointer.segment) &&
		      old.pointer.offset == new.pointer.offset))
		return r;
	return old.seq == 0 ? '+' : new.seq == 0 ? '-' : 'M';
}

struct scan {
	struct tree *tree, *past;
	tree_held_fn *fn;
	void *arg;
	struct version_key newer;   /* the version before the current one */
	struct version_key removal; /* the newest tombstone of a directory's inode */
};

/* Finds the oldest snapshot that sees transaction SEQ. */
static bool snapshot_since(struct tree_index *index, uint64_t seq, struct tree_snapshot *ret)
{
	uint64_t number;

	do {
		rwlock_rdlock(&index->lock);
		const size_t at = read_points_from(index->snapshots, index->snapshot_count, seq);
		number = at > 0 ? index->snapshots[at - 1] : 0; /* they descend */
		rwlock_unlock(&index->lock);
		seq = number + 1;
	} while (number && !snapshot_by_number(index, number, ret));
	return number != 0;
}

[[nodiscard]] static int visit(const struct scan *scan, const struct tree_snapshot *snapshot,
			       const char *name, uint64_t inode)
{
	scan->past->index->at = snapshot->number;
	return scan->fn(scan->arg, &(struct tree_held){snapshot, scan->past, name, inode});
}

/* Visits VERSION if it is a name that a snapshot from before transaction END has. */
static int visit_until(const struct scan *scan, const struct version *version, uint64_t end)
{
	char name[TREE_NAME_MAX + 1];
	struct tree_snapshot snapshot;
	struct dir_entry entry;

	if (!tree_holds_names(version->item.key.object) ||
	    !path_entry(&version->item, &entry, name) || S_ISDIR(entry.mode) ||
	    !snapshot_since(scan->tree->index, version->seq, &snapshot) || snapshot.number >= end)
		return 0;
	return visit(scan, &snapshot, name, entry.inode);
}

static int visit_if_replaced(void *arg, const struct version *version)
{
	struct scan *scan = arg;
	const struct version_key newer = scan->newer;

	scan->newer = (struct version_key){version->item.key, version->seq};
	return key_compare(newer.key, version->item.key) == 0
		       ? visit_until(scan, version, newer.seq)
		       : 0;
}

/* Compaction drops the tombstones of a removed directory's entries. That of its inode stands for them. */
static int visit_if_in_removed(void *arg, const struct version *version)
{
	struct scan *scan = arg;
	const struct key key = version->item.key;
	const bool is_newest = key_compare(scan->newer.key, key) != 0;

	if (!tree_is_nested(key.object))
		return 0;
	scan->newer = (struct version_key){key, version->seq};
	if (scan->removal.key.object == key.object)
		return is_newest ? visit_until(scan, version, scan->removal.seq) : 0;
	if (key_type(key) == ITEM_INODE && version->item.tombstone)
		scan->removal = scan->newer;
	return 0;
}

int tree_snapshots_held(struct tree *tree, tree_held_fn *fn, void *arg)
{
	struct scan scan = {.tree = tree, .fn = fn, .arg = arg};
	struct tree_snapshot snapshot;

	mutex_lock(&tree->log->lock); /* waits for a snapshot that has read its root */
	mutex_unlock(&tree->log->lock);
	if (!snapshot_since(tree->index, 0, &snapshot))
		return 0;
	const uint64_t oldest = snapshot.number;
	int r = tree_open_past(tree, oldest, &scan.past);
	for (uint64_t seq = oldest; r == 0 && snapshot_since(tree->index, seq, &snapshot);
	     seq = snapshot.number + 1)
		r = visit(&scan, &snapshot, nullptr, 0);
	const struct key from = {.object = TREE_NESTED};
	if (r == 0)
		r = index_changes_from(tree->index, from, oldest, visit_if_replaced, &scan);
	/* This is a second scan, because a compaction can drop those tombstones during the first. */
	scan.newer = (struct version_key){};
	if (r == 0)
		r = index_changes_from(tree->index, from, oldest, visit_if_in_removed, &scan);
	tree_free(scan.past);
	return r;
}
