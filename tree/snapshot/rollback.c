/*
 * Rolls the files back to a snapshot. The change can exceed a transaction, so it bypasses the log:
 *
 *  1. A checkpoint empties the memtable.
 *  2. Each item that has changed since the snapshot gets its old value, or a tombstone, under the
 *     next sequence number. These versions form a new run.
 *  3. A second checkpoint publishes that run. Its log header is the atomic commit.
 *
 * History only grows, so later snapshots and the inode counter are unaffected. The hidden
 * directories belong with the atoms and roots, and keep their present state, except for the names
 * if the caller includes them.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/compare.h"
#include "tree/core.h"
#include "tree/journal/journal.h"
#include "tree/records/draft.h"
#include "tree/snapshot/snapshot_atoms.h"

static_assert(RUNS_MAX_WITH_USAGE < RUNS_MAX, "a checkpoint leaves room for the run of step 2");

struct rollback {
	struct tree *tree;
	uint64_t at, seq; /* of the snapshot, and of the rollback */
	bool with_names;
	struct run_writer writer;
	uint64_t *exempt; /* the inodes in the hidden directories, then and now; sorted */
	size_t exempt_count, exempt_capacity;
	int result;

	struct key key;        /* whose versions are being scanned */
	bool pending;          /* the snapshot's version of KEY has not come yet */
	bool exists;           /* KEY exists in the present */
	uint64_t restored;     /* the last inode that exists after the rollback */
	bool revived;          /* it had been deleted */
	uint64_t freed;        /* upper bound on the bytes that the present ceases to use */
	struct totals present; /* what KEY counts for now */
	struct totals change;  /* by the versions written so far, modulo 2^64 */
};

static bool is_reverted_root(const struct rollback *rollback, uint64_t inode)
{
	return inode == TREE_TOP || (inode == TREE_NAMES && rollback->with_names);
}

static bool add_exempt(void *arg, const char *, uint64_t inode, uint32_t, uint64_t)
{
	struct rollback *rollback = arg;

	rollback->result = array_reserve(&rollback->exempt, &rollback->exempt_capacity,
					 rollback->exempt_count + 1, sizeof(inode));
	if (rollback->result == 0)
		rollback->exempt[rollback->exempt_count++] = inode;
	return rollback->result == 0;
}

static int exempt_draft(void *arg, const struct tree_draft *draft)
{
	const struct rollback *rollback = arg;

	return add_exempt(arg, nullptr, draft->inode, S_IFREG, 0) ? 0 : rollback->result;
}

/* Adds the hidden directories and everything below them, as STATE has them. Drafts belong with the names. */
[[nodiscard]] static int exempt_hidden(struct rollback *rollback, struct tree *state)
{
	size_t next = rollback->exempt_count;

	for (uint64_t root = TREE_HIDDEN_MIN; rollback->result == 0 && tree_is_hidden(root); root++)
		if (!is_reverted_root(rollback, root))
			(void)add_exempt(rollback, nullptr, root, S_IFDIR, 0);
	while (rollback->result == 0 && next < rollback->exempt_count) {
		int r = tree_list(state, rollback->exempt[next++], 0, add_exempt, rollback);
		if (r < 0 && r != -ENOTDIR)
			return r;
	}
	return rollback->result < 0 || rollback->with_names
		       ? rollback->result
		       : tree_drafts(state, exempt_draft, rollback);
}

static bool is_exempt(const struct rollback *rollback, uint64_t inode)
{
	return SEARCH(&inode, rollback->exempt, rollback->exempt_count, compare_u64) != nullptr;
}

/* The other items of an inode that does not survive need no tombstones. */
static bool is_affected(const struct rollback *rollback, struct key key)
{
	if (key.object == 0)
		return (key_type(key) == ITEM_ORPHAN || key_type(key) == ITEM_PROMISE ||
			key_type(key) == ITEM_DRAFT) &&
		       !is_exempt(rollback, key_rest(key));
	if (key_type(key) == ITEM_INODE)
		return !is_exempt(rollback, key.object);
	return key.object == rollback->restored || is_reverted_root(rollback, key.object);
}

/* No program holds the files that were unlinked but open in the snapshot, so they do not return. */
static bool returns(const struct item *item)
{
	struct inode inode;

	if (item->tombstone)
		return false;
	if (item->key.object == 0)
		return key_type(item->key) != ITEM_ORPHAN;
	return key_type(item->key) != ITEM_INODE || inode_parse(item->value, &inode) < 0 ||
	       inode.links > 0;
}

static struct totals totals_of(const struct item *item)
{
	return (struct totals){.files = item_is_file(item), .allocated = item_allocated(item)};
}

/* ITEM has the current key. */
[[nodiscard]] static int put(struct rollback *rollback, const struct item *item)
{
	rollback->change.files += totals_of(item).files - rollback->present.files;
	rollback->change.allocated += totals_of(item).allocated - rollback->present.allocated;
	return run_write(&rollback->writer, &(struct version){.item = *item, .seq = rollback->seq});
}

/* A root directory had no item in the snapshot. It becomes empty, but keeps its owner and mode. */
[[nodiscard]] static int empty_root(struct rollback *rollback)
{
	uint8_t value[INODE_SIZE_MAX];
	struct inode top;

	int r = index_inode(rollback->tree->index, rollback->key.object, &top);
	if (r < 0)
		return r;
	index_set_modified(rollback->tree->index, &top);
	top.links = 2;
	top.flags = 0;
	top.size = top.stored = 0;
	const struct slice bytes = {.data = value, .size = inode_store(&top, value)};
	return put(rollback, &(struct item){.key = rollback->key, .value = bytes});
}

/* Deletes the current key, unless it has been restored. */
[[nodiscard]] static int end_key(struct rollback *rollback)
{
	const bool deletes = rollback->pending && rollback->exists;

	rollback->pending = false;
	if (!deletes)
		return 0;
	if (key_type(rollback->key) == ITEM_INODE && tree_is_root(rollback->key.object))
		return empty_root(rollback);
	return put(rollback, &(struct item){.key = rollback->key, .tombstone = true});
}

/* The scan has passed over the inode item of OBJECT, which is therefore as in the snapshot. */
[[nodiscard]] static int keep_inode(struct rollback *rollback, uint64_t object)
{
	struct inode inode;

	int r = index_inode(rollback->tree->index, object, &inode);
	if (r == 0 && !is_exempt(rollback, object)) {
		rollback->restored = object;
		rollback->revived = false;
	}
	return r == -ESTALE ? 0 : r;
}

[[nodiscard]] static int begin_key(struct rollback *rollback, const struct version *newest)
{
	const struct item *item = &newest->item;
	struct extent_map map;

	int r = end_key(rollback);
	if (r == 0 && item->key.object != rollback->key.object && key_type(item->key) != ITEM_INODE)
		r = keep_inode(rollback, item->key.object);
	rollback->key = item->key;
	rollback->pending = is_affected(rollback, item->key);
	rollback->exists = !item->tombstone;
	rollback->present = totals_of(item);
	if (newest->seq > rollback->at && item_map(item, &map))
		rollback->freed += map_stored(&map);
	return r;
}

static int revert_version(void *arg, const struct version *version)
{
	struct rollback *rollback = arg;
	const struct item *item = &version->item;
	const bool is_newest = key_compare(item->key, rollback->key) != 0;

	int r = is_newest ? begin_key(rollback, version) : 0;
	if (r < 0 || !rollback->pending || version->seq > rollback->at)
		return r;
	if (!returns(item))
		return end_key(rollback);
	rollback->pending = false;
	if (key_type(item->key) == ITEM_INODE) {
		rollback->restored = item->key.object;
		rollback->revived = !rollback->exists;
	}
	/* Compaction drops an inode's tombstone together with all items that are older. */
	return is_newest && !rollback->revived ? 0 : put(rollback, item);
}

/* Step 2. RET is nullptr if nothing has changed. */
[[nodiscard]] static int write_run(struct rollback *rollback, struct run **ret)
{
	SORT(rollback->exempt, rollback->exempt_count, compare_u64);
	rollback->seq = log_last_seq(rollback->tree->log) + 1;
	int r = run_write_start(&rollback->writer, rollback->tree->index, 0);
	if (r == 0)
		r = index_changes(rollback->tree->index, rollback->at, revert_version, rollback);
	if (r == 0)
		r = end_key(rollback);
	if (r == 0)
		r = run_write_end(&rollback->writer, ret);
	run_write_done(&rollback->writer);
	return r;
}

/* Step 3. After a failure, no transaction may follow the sequence number that the log lacks. */
[[nodiscard]] static int commit_run(struct tree *tree, struct run *run, uint64_t seq,
				    struct totals change)
{
	struct run_set *set;

	int r = run_set_new(run, tree->index->run_set, 0, &set);
	if (r < 0)
		return r;
	mutex_lock(&tree->log->lock);
	memtable_free(index_install(tree->index, &set));
	tree->log->seq = seq;
	const struct totals totals = log_totals(tree->log);
	if (totals_are_known(totals))
		log_set_totals(tree->log, (struct totals){totals.files + change.files,
							  totals.allocated + change.allocated});
	else
		allocated_forget(tree->log);
	atomic_fetch_add(&tree->index->changes, 1);
	mutex_unlock(&tree->log->lock);
	run_set_put(set);
	r = checkpoint(tree->gc, COMPACT_NEWEST, nullptr);
	if (r < 0)
		tree->log->read_only = true;
	else
		promises_recount(tree->gc, false);
	return r;
}

[[nodiscard]] static int roll_back(struct tree *tree, const struct tree_snapshot *snapshot,
				   bool with_names)
{
	struct rollback rollback = {.tree = tree, .at = snapshot->number, .with_names = with_names};
	struct tree *past = nullptr;
	struct run *run = nullptr;

	if (tree->log->read_only)
		return -EROFS;
	if (tree->flusher || tree->index->frozen)
		return -EBUSY;
	int r = tree_snapshot_check(tree, snapshot);
	if (r == 0)
		r = tree_flush(tree);
	if (r == 0)
		r = tree_journal_forget(tree, true);
	if (r == 0)
		r = tree_remove_orphans(tree);
	if (r == 0)
		r = tree_snapshot_open(tree, snapshot, &past);
	if (r == 0)
		r = exempt_hidden(&rollback, past);
	if (r == 0)
		r = exempt_hidden(&rollback, tree);
	tree_free(past);
	mutex_lock(&tree->gc->lock);
	if (r == 0)
		r = checkpoint(tree->gc, COMPACT_NEWEST, nullptr);
	if (r == 0)
		r = write_run(&rollback, &run);
	atomic_fetch_add(&tree->log->garbage, rollback.freed);
	if (r == 0 && run)
		r = commit_run(tree, run, rollback.seq, rollback.change);
	mutex_unlock(&tree->gc->lock);
	run_put(run);
	free(rollback.exempt);
	return r;
}

int tree_rollback(struct tree *tree, const struct tree_snapshot *snapshot)
{
	return roll_back(tree, snapshot, false);
}

int tree_rollback_with_names(struct tree *tree, const struct tree_snapshot *snapshot)
{
	return roll_back(tree, snapshot, true);
}
