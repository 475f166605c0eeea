/*
 * Snapshots. A snapshot is an item that records the sequence number of its own transaction. It sees
 * the newest version of each item up to that number, and compaction preserves those versions.
 *
 * Files are written back one by one, so a snapshot could contain a write and lack an earlier one to
 * another file. Therefore no write returns while the gate is closed for the last writeback. The
 * snapshot has every write that has returned, and never waits for one that is in progress.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/thread/waiting.h"
#include "tree/core.h"
#include "tree/snapshot/aging.h"
#include "tree/snapshot/snapshot_atoms.h"
#include "tree/snapshot/undo.h"

enum snapshot_origin { BY_USER, BY_SCHEDULE, FOR_UNDO };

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

int64_t tree_snapshot_oldest_ns(struct tree *tree)
{
	struct tree_index *index = tree->index;
	struct tree_snapshot oldest;

	rwlock_rdlock(&index->lock);
	const uint64_t number = index->snapshot_count ? index->snapshots[index->snapshot_count - 1]
						      : 0;
	rwlock_unlock(&index->lock);
	return snapshot_by_number(index, number, &oldest) ? oldest.time_ns : 0;
}

size_t tree_snapshots_newest(struct tree *tree, struct tree_snapshot *ret, size_t max)
{
	return snapshots_newest(tree->index, ret, max);
}

static bool skip(void *, const struct tree_snapshot *)
{
	return true;
}

/* The table of a damaged tree is incomplete if its SNAPSHOT items cannot be read. */
[[nodiscard]] static int why_absent(struct tree *tree, int otherwise)
{
	int r = tree_is_damaged(tree) ? tree_snapshots(tree, skip, nullptr) : 0;
	return r < 0 ? r : otherwise;
}

int tree_snapshot_find(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	if (snapshot_by_name(tree->index, name, ret))
		return 0;
	return why_absent(tree, -ENOENT);
}

int tree_snapshot_date(const char *prefix, int64_t seconds, char ret[static SNAPSHOT_DATED_SIZE])
{
	char date[32];
	struct tm utc;

	if (!gmtime_r(&(time_t){seconds}, &utc) ||
	    strftime(date, sizeof(date), "%Y-%m-%dT%H-%M-%SZ", &utc) == 0)
		return -EOVERFLOW;
	(void)snprintf(ret, SNAPSHOT_DATED_SIZE, "%s%s", prefix, date);
	return 0;
}

[[nodiscard]] static int log_snapshot(struct tree *tree, const char *name,
				      enum snapshot_origin origin, struct tree_snapshot *ret)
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
	r = snapshot_put_root(tree, &txn);
	if (r < 0)
		return txn_end(&txn, r);
	*ret = (struct tree_snapshot){.number = txn.seq,
				      .time_ns = tree_wall_ns(tree),
				      .scheduled = origin != BY_USER,
				      .undo = origin == FOR_UNDO};
	ret->stamp_ns = ret->scheduled ? tree_aging_now_ns(tree) : ret->time_ns;
	memcpy(ret->name, name, strlen(name) + 1);
	const size_t size = snapshot_store(ret, value);
	txn.completes = true;
	return txn_end(&txn, txn_put(&txn, key_of(ITEM_SNAPSHOT, 0, txn.seq), value, size));
}

void snapshot_pass_gate(struct tree *tree)
{
	waiting_rdlock(&tree->snapshot_gate);
	rwlock_unlock(&tree->snapshot_gate);
}

[[nodiscard]] static int snapshot_take(struct tree *tree, const char *name,
				       enum snapshot_origin origin, struct tree_snapshot *ret)
{
	waiting_wrlock(&tree->snapshot_gate);
	int r = writeback_all(tree->files, false);
	if (r == 0)
		r = log_snapshot(tree, name, origin, ret);
	rwlock_unlock(&tree->snapshot_gate);
	return r;
}

[[nodiscard]] static int make(struct tree *tree, const char *name, enum snapshot_origin origin,
			      struct tree_snapshot *ret)
{
	if (strlen(name) + (origin != BY_USER ? SNAPSHOT_FLAGS_SIZE : 0) > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	int r = free_space_take(tree->gc, SNAPSHOT_SIZE_MAX);
	if (r == 0)
		r = tree_flush(tree);
	return r < 0 ? r : snapshot_take(tree, name, origin, ret);
}

int tree_snapshot_make(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	return make(tree, name, BY_USER, ret);
}

int tree_snapshot_make_scheduled(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	return make(tree, name, BY_SCHEDULE, ret);
}

int tree_undo_make(struct tree *tree, const char *name, struct tree_snapshot *ret)
{
	return make(tree, name, FOR_UNDO, ret);
}

[[nodiscard]] static int remove_named(struct tree *tree, const char *name, bool only_scheduled)
{
	struct tree_snapshot snapshot;
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	if (!snapshot_by_name(tree->index, name, &snapshot) ||
	    (only_scheduled && !snapshot.scheduled))
		return txn_end(&txn, -ENOENT);
	txn.completes = !only_scheduled; /* any write may delete those, to make room */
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

struct comparison {
	uint64_t since;
	bool changed;       /* NEWEST has no older version yet that differs only by an access */
	struct item newest; /* of the current key */
	uint8_t value[INODE_SIZE_MAX];
};

static int compare_version(void *arg, const struct version *version)
{
	struct comparison *comparison = arg;
	const struct item *item = &version->item;

	if (key_compare(item->key, comparison->newest.key) == 0) {
		if (!comparison->changed || version->seq > comparison->since)
			return 0;
		comparison->changed = !item_is_access(&comparison->newest, item);
		return comparison->changed;
	}
	/* Object 0 has the snapshots, and the attributes of TREE_SPACE have their roots and the settings. */
	if (comparison->changed || item->key.object == 0 || key_type(item->key) == ITEM_CHANGE ||
	    (item->key.object == TREE_SPACE && key_type(item->key) != ITEM_NAME))
		return comparison->changed;
	comparison->changed = true;
	if (item->tombstone || key_type(item->key) != ITEM_INODE ||
	    item->value.size > sizeof(comparison->value))
		return 1;
	comparison->newest = *item;
	comparison->newest.value.data =
		memcpy(comparison->value, item->value.data, item->value.size);
	return 0;
}

[[nodiscard]] static int root_has_changed(struct tree *tree, uint64_t number)
{
	struct engine_root now, then;
	struct tree *past = nullptr;

	int r = engine_root_current(tree->engine, &now);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = number ? tree_open_past(tree, number, &past) : -ENOENT;
	if (r == 0)
		r = tree_snapshot_root(past, &then);
	tree_free(past);
	if (r == 0)
		return then.seq != now.seq;
	return r == -ENOENT ? 1 : r;
}

int tree_changed_since(struct tree *tree, uint64_t number)
{
	struct comparison comparison = {.since = number};
	struct tree_dirty dirty;

	tree_dirty(tree, &dirty);
	if (dirty.files > 0)
		return 1;
	const int r = index_changes(tree->index, number, compare_version, &comparison);
	if (r < 0)
		return r;
	return comparison.changed ? 1 : root_has_changed(tree, number);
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
	(*ret)->files->buffers = tree->files->buffers;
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
