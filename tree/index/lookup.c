/*
 * Point lookups and range scans. The newest version of a key is in the first of these that has one:
 * the memtable, the frozen memtable, the runs from newest to oldest.
 *
 * Runs are read without a lock. If compaction removes one, the reader retries on the new run set.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/model/errors.h"
#include "base/thread/backoff.h"
#include "engine/locate.h"
#include "tree/index/index.h"

constexpr int READ_TRIES_MAX = 8;    /* compaction may remove a run during a read */
constexpr int BATCH_SIZE = 16 << 10; /* bytes copied from a memtable at a time */
constexpr int BATCH_VISITS = 4096; /* versions of a memtable that a selection examines at a time */

/*
 * Returns 0 if a read that lost its run should be retried. A follower gets new runs from
 * log_follow(), which a file read blocks; the final -ERR_RUN_REPLACED makes that read start over.
 */
[[nodiscard]] static int prepare_retry(const struct tree_index *index, unsigned tries)
{
	if (tries == READ_TRIES_MAX)
		return index->options->follows ? -ERR_RUN_REPLACED : -EIO;
	if (index->options->follows)
		clock_sleep_ms(backoff_after(tries + 1, 1, UINT64_MAX));
	return 0;
}

/* -ENOENT for a tombstone. */
static int copy_item(const struct version *version, struct item_copy *ret)
{
	const struct slice *value = &version->item.value;

	if (version->item.tombstone)
		return -ENOENT;
	memcpy(ret->bytes, value->data, value->size);
	ret->value = (struct slice){.data = ret->bytes, .size = value->size};
	return 0;
}

/* Returns 1 if RUN has a version of KEY as of AT, with the result of copy_item() in RET; else 0. */
[[nodiscard]] static int get_from_run(struct tree_index *index, struct run *run, struct key key,
				      uint64_t at, struct item_copy *copy, int *ret)
{
	const struct version_key position = {.key = key, .seq = at};
	struct run_iterator iter;
	struct version version;

	if (!run_reaches(run, key, key))
		return 0;
	const int r = run_find(&iter, index->engine, index->blocks, run, &position, &version);
	if (r == 1)
		*ret = copy_item(&version, copy);
	run_iterator_done(&iter);
	return r;
}

[[nodiscard]] static int get_from_runs(struct tree_index *index, const struct run_set *set,
				       struct key key, uint64_t at, struct item_copy *ret)
{
	int result = -ENOENT, r = 0;
	for (unsigned i = 0; r == 0 && i < set->count; i++)
		r = get_from_run(index, set->runs[i], key, at, ret, &result);
	return r < 0 ? r : result;
}

/* Requires index.lock. */
static bool get_from_memtables(const struct tree_index *index, struct key key, uint64_t at,
			       struct version *ret)
{
	return memtable_get(index->memtable, key, at, ret) ||
	       (index->frozen && memtable_get(index->frozen, key, at, ret));
}

int index_get(struct tree_index *of, struct key key, struct item_copy *ret)
{
	struct tree_index *index = of->present, *contents = index_contents(of);
	struct version version;
	unsigned tries = 0;
	uint64_t at = of->at;
	int r = 0;

	do {
		struct run_set *set = nullptr;
		rwlock_rdlock(&index->lock);
		if (get_from_memtables(contents, key, at, &version))
			r = copy_item(&version, ret);
		else if (contents->run_set->count == 0)
			r = -ENOENT;
		else
			set = run_set_get(contents->run_set);
		rwlock_unlock(&index->lock);
		if (set)
			r = get_from_runs(index, set, key, at, ret);
		run_set_put(set);
	} while (r == -ERR_RUN_REPLACED && (r = prepare_retry(of, ++tries)) == 0);
	return r;
}

/* ---- Range scans ----------------------------------------------------------------------------- */

/* One step of a scan. It works on copies of the memtables, so that callbacks run without a lock. */
struct batch {
	struct tree_index *index, *contents;
	struct key from, to; /* inclusive */
	uint64_t at;
	version_fn *every; /* if not nullptr, it receives all versions, and AT is ignored */
	const struct selection *selection; /* if not nullptr, it restricts those versions */
	uint64_t skipped;                  /* tombstones, in all batches so far */
	struct buf items, frozen;          /* copied from the memtables */
	struct run_set *set;
};

/* Under index.lock: copies what the batch selects, and lowers batch->to if the range is too large. */
[[nodiscard]] static int copy_range(struct batch *batch, const struct memtable *table,
				    struct buf *ret)
{
	struct memtable_cursor cursor;
	struct version version;
	struct key last = batch->from;
	size_t visits = 0;
	int r = 0;

	memtable_seek(table, batch->from, &cursor);
	while (r == 0 && memtable_next(&cursor, &version) &&
	       key_compare(version.item.key, batch->to) <= 0) {
		/* Never split the versions of one key. */
		if ((ret->size >= BATCH_SIZE || ++visits > BATCH_VISITS) &&
		    key_compare(version.item.key, last) != 0) {
			batch->to = last;
			break;
		}
		last = version.item.key;
		if (!batch->selection || selection_has(batch->selection, &version))
			r = version_append(ret, &version);
		else
			memtable_skip(&cursor, batch->selection);
	}
	return r;
}

[[nodiscard]] static int copy_tables(struct batch *batch)
{
	struct tree_index *index = batch->index, *contents = batch->contents;

	buf_clear(&batch->items);
	buf_clear(&batch->frozen);
	rwlock_rdlock(&index->lock);
	int r = copy_range(batch, contents->memtable, &batch->items);
	if (r == 0 && contents->frozen)
		r = copy_range(batch, contents->frozen, &batch->frozen);
	batch->set = run_set_get(contents->run_set);
	rwlock_unlock(&index->lock);
	return r;
}

/* Calls FN for the visible version of each key. Returns 1 if FN has ended the scan. */
[[nodiscard]] static int each_merged(struct batch *batch, struct merge *merge, struct key *next,
				     item_fn *fn, void *arg)
{
	struct version version;
	int r = merge_start(merge);

	while (r == 0 && (r = merge_next(merge, &version)) == 1) {
		struct key key = version.item.key;
		r = 0;
		if (key_compare(key, batch->to) > 0)
			break;
		if (batch->every) {
			*next = key;
			if (!batch->selection || selection_has(batch->selection, &version))
				r = batch->every(arg, &version);
			continue;
		}
		if (version.seq > batch->at || key_compare(key, *next) < 0)
			continue; /* too new, or superseded */
		*next = key_after(key);
		batch->skipped += version.item.tombstone;
		if (!version.item.tombstone && fn && !fn(arg, &version.item))
			return 1;
	}
	return r;
}

[[nodiscard]] static int each_of_batch(struct batch *batch, struct key *next, item_fn *fn,
				       void *arg)
{
	const struct version_key from = {.key = batch->from, .seq = UINT64_MAX};
	struct selection selection = batch->selection ? *batch->selection : (struct selection){};
	const struct tree_index *index = batch->index;
	struct run_iterator runs[RUNS_MAX];
	struct bytes_iterator items, frozen;
	struct merge merge = {.inputs = {&items.base, &frozen.base}, .count = 2};
	unsigned count = 0;
	int r = 0;

	selection.from = batch->from;
	selection.to = batch->to;
	bytes_iterator_start(&items, (struct slice){batch->items.data, batch->items.size});
	bytes_iterator_start(&frozen, (struct slice){batch->frozen.data, batch->frozen.size});
	for (unsigned i = 0; r == 0 && i < batch->set->count; i++) {
		struct run *run = batch->set->runs[i];
		if (!run_reaches(run, batch->from, batch->to) ||
		    (batch->selection && atomic_load(&run->newest) <= selection.after))
			continue;
		r = batch->selection ? run_iterator_select(&runs[count], index->engine,
							   index->blocks, run, &selection)
				     : run_iterator_start(&runs[count], index->engine,
							  index->blocks, run, &from);
		merge.inputs[merge.count++] = &runs[count++].base;
	}
	if (r == 0)
		r = each_merged(batch, &merge, next, fn, arg);
	while (count > 0)
		run_iterator_done(&runs[--count]);
	return r;
}

/* The caller sets the range of BATCH, and what it receives. */
[[nodiscard]] static int scan(struct tree_index *index, struct batch batch, item_fn *fn, void *arg)
{
	const struct key to = batch.to;
	unsigned tries = 0;
	int r = 0;

	batch.index = index->present;
	batch.contents = index_contents(index);
	batch.at = index->at;
	batch.items.max = batch.frozen.max = SIZE_MAX; /* a version of a key for each snapshot */
	while (r == 0 && key_compare(batch.from, to) <= 0) {
		struct key next = batch.from;
		batch.to = to;
		r = copy_tables(&batch);
		if (r == 0)
			r = each_of_batch(&batch, &next, fn, arg);
		run_set_put(batch.set);
		if (key_compare(next, batch.from) > 0) /* a long scan outlasts many compactions */
			tries = 0;
		if (r == 0)
			next = key_after(batch.to);
		/* Compaction has removed a run. Resume at the next key. */
		else if (r == -ERR_RUN_REPLACED)
			r = prepare_retry(index, ++tries);
		batch.from = next;
	}
	if (batch.skipped >= TOMBSTONES_MANY)
		atomic_fetch_add(&index->skipped, batch.skipped);
	buf_done(&batch.items);
	buf_done(&batch.frozen);
	return r < 0 ? r : 0;
}

int index_range(struct tree_index *index, struct key from, struct key to, item_fn *fn, void *arg)
{
	return scan(index, (struct batch){.from = from, .to = to}, fn, arg);
}

int index_each(struct tree_index *index, struct key from, item_fn *fn, void *arg)
{
	const struct key to = {.object = from.object, .sub = from.sub | ITEM_REST_MAX};
	return index_range(index, from, to, fn, arg);
}

int index_from(struct tree_index *index, uint64_t object, item_fn *fn, void *arg)
{
	const struct key from = {.object = object};
	return index_range(index, from, KEY_LAST, fn, arg);
}

struct all {
	item_fn *fn;
	void *arg;
	uint64_t inode; /* the last live inode seen */
};

/* Skips the items of deleted inodes. An inode item sorts before the other items of its inode. */
static bool visit_if_live(void *arg, const struct item *item)
{
	struct all *all = arg;
	uint64_t object = item->key.object;

	if (object != 0 && key_type(item->key) == ITEM_INODE)
		all->inode = object;
	if (object != 0 && !tree_is_root(object) && object != all->inode)
		return true;
	return all->fn(all->arg, item);
}

int index_all(struct tree_index *index, item_fn *fn, void *arg)
{
	struct all all = {.fn = fn, .arg = arg};
	return index_from(index, 0, visit_if_live, &all);
}

int index_versions(struct tree_index *index, version_fn *fn, void *arg)
{
	return index_versions_from(index, (struct key){}, fn, arg);
}

int index_versions_from(struct tree_index *index, struct key from, version_fn *fn, void *arg)
{
	return scan(index, (struct batch){.from = from, .to = KEY_LAST, .every = fn}, nullptr, arg);
}

int index_select(struct tree_index *index, const struct selection *selection, version_fn *fn,
		 void *arg)
{
	const struct batch batch = {
		.from = selection->from, .to = selection->to, .every = fn, .selection = selection};
	return scan(index, batch, nullptr, arg);
}

struct retained {
	struct filter filter;
	retained_fn *fn;
	void *arg;
	uint64_t shelved; /* the last such inode */
};

static int visit_if_retained(void *arg, const struct version *version)
{
	struct retained *retained = arg;
	bool unused;

	if (!filter_keeps(&retained->filter, version, &unused))
		return 0;
	const struct item *item = &version->item;
	const bool present = retained->filter.viewer == 0;
	if (present && key_is_file(item->key) && inode_is_shelved(item->value))
		retained->shelved = item->key.object;
	return retained->fn(
		retained->arg, item,
		present && (item->key.object == 0 || item->key.object != retained->shelved));
}

int index_retained(struct tree_index *index, retained_fn *fn, void *arg)
{
	struct retained retained = {.fn = fn, .arg = arg};

	rwlock_rdlock(&index->lock);
	const size_t count = index->snapshot_count + 1;
	uint64_t *read_points = malloc(count * sizeof(*read_points));
	for (size_t i = 0; read_points && i < count; i++)
		read_points[i] = i ? index->snapshots[i - 1] : UINT64_MAX;
	rwlock_unlock(&index->lock);
	int r = read_points ? filter_start(&retained.filter, read_points, count, true) : -ENOMEM;
	if (r == 0) {
		r = index_versions(index, visit_if_retained, &retained);
		filter_done(&retained.filter);
	}
	free(read_points);
	return r;
}

/* ---- Inodes --------------------------------------------------------------------------------- */

/* The default inode of a root directory, which exists before it has an item. */
static struct inode first_directory(const struct tree_index *index)
{
	return (struct inode){
		.mode = S_IFDIR | 0755,
		.links = 2,
		.uid = index->options->uid,
		.gid = index->options->gid,
		.atime_ns = index->opened_ns,
		.mtime_ns = index->opened_ns,
		.ctime_ns = index->opened_ns,
		.birth_ns = index->opened_ns,
	};
}

int index_decode_inode(const struct tree_index *index, uint64_t number, int r,
		       const struct item_copy *item, struct inode *ret)
{
	if (r == 0)
		return inode_parse(item->value, ret);
	if (r != -ENOENT)
		return r;
	if (!tree_is_root(number))
		return -ESTALE;
	*ret = first_directory(index);
	return 0;
}

int index_inode(struct tree_index *index, uint64_t number, struct inode *ret)
{
	struct item_copy item;
	int r = index_get(index, key_of(ITEM_INODE, number, 0), &item);
	return index_decode_inode(index, number, r, &item, ret);
}

bool index_is_remote(struct tree_index *index)
{
	bool remote = false;

	rwlock_rdlock(&index->lock);
	struct run_set *set = run_set_get(index->run_set);
	rwlock_unlock(&index->lock);
	for (unsigned i = 0; i < set->count && !remote; i++)
		remote = !engine_is_local(set->runs[i]->segment);
	run_set_put(set);
	return remote;
}

int index_extent_map(struct tree_index *index, uint64_t inode, uint64_t number,
		     struct extent_map *ret)
{
	struct item_copy item;
	struct inode there;
	int r;

	if (number == 0) {
		r = index_inode(index, inode, &there);
		*ret = there.map;
		return r;
	}
	r = index_get(index, key_of(ITEM_MAP, inode, number), &item);
	ret->count = 0;
	if (r == -ENOENT)
		return 0;
	return r < 0 ? r : map_parse(item.value, ret);
}

int index_load_maps(struct tree_index *index, uint64_t inode, uint64_t first, uint64_t last)
{
	struct extent_map map;

	/* The inode holds the map of chunk 0. */
	if (last == 0 || index->options->only_copy || !index_is_remote(index))
		return 0;
	return first == last ? index_extent_map(index, inode, first, &map)
			     : index_range(index, key_of(ITEM_MAP, inode, first),
					   key_of(ITEM_MAP, inode, last), nullptr, nullptr);
}

bool index_has_space(struct tree_index *index)
{
	struct item_copy item;
	return index_get(index, key_of(ITEM_INODE, TREE_SPACE, 0), &item) == 0;
}

size_t index_recent_maps(struct tree_index *index, struct key from, size_t max, struct key *ret)
{
	struct memtable_cursor cursor;
	struct version version;
	struct extent_map map;
	size_t count = 0;

	rwlock_rdlock(&index->lock);
	memtable_seek(index->memtable, from, &cursor);
	while (count < max && memtable_next(&cursor, &version)) {
		bool again = count > 0 && key_compare(ret[count - 1], version.item.key) == 0;
		if (!again && item_map(&version.item, &map) && map.count > 0)
			ret[count++] = version.item.key;
	}
	rwlock_unlock(&index->lock);
	return count;
}
