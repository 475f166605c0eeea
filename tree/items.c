/*
 * Reading items: from the table in memory, from the one that a checkpoint is writing, and from runs. The first one that has
 * the item has its newest version.
 *
 * Tables are read under items_lock, runs without any lock. A checkpoint may remove a run meanwhile: then the view of that
 * moment has the same items.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "tree/core.h"
#include "tree/lsm/run.h"

enum {
	VIEWS_TRIED_MAX = 8,  /* times that a checkpoint may remove a run from under a reader */
	BATCH_SIZE = 16 << 10 /* bytes of items that are copied from a table at once */
};

/*
 * After a run was removed from under a reader for the TRIES-th time: 0, the view of this moment is worth a look. To a follower the
 * newer runs come by tree_follow(), which another thread calls. It cannot while this one reads a file: -EREMCHG, begin anew.
 */
MUST_CHECK static int look_again(const struct tree *tree, unsigned tries)
{
	const struct timespec pause = {.tv_nsec = 1000000L << tries};

	if (tries == VIEWS_TRIED_MAX)
		return tree->options.follows ? -EREMCHG : -EIO;
	if (tree->options.follows)
		(void)nanosleep(&pause, NULL);
	return 0;
}

/* Also if the item is gone: -ENOENT. */
static int copy_item(const struct version *version, struct item_copy *ret)
{
	const struct slice *value = &version->item.value;

	if (version->item.gone)
		return -ENOENT;
	memcpy(ret->bytes, value->data, value->size);
	ret->value = (struct slice){.data = ret->bytes, .size = value->size};
	return 0;
}

/* 1: RUN has a version of KEY up to the change AT, and RET the result of reading it; 0: none. */
MUST_CHECK static int get_of_run(struct tree *tree, struct run *run, struct key key, uint64_t at,
				 struct item_copy *copy, int *ret)
{
	const struct place place = {.key = key, .seq = at};
	struct run_source source;
	struct version version;

	if (!run_reaches(run, key, key))
		return 0;
	int r = run_source_start(&source, tree->engine, tree->blocks, run, &place);
	if (r == 0)
		r = source.source.next(&source.source, &version);
	if (r == 1 && key_compare(version.item.key, key) == 0)
		*ret = copy_item(&version, copy);
	else if (r == 1)
		r = 0;
	run_source_done(&source);
	return r;
}

MUST_CHECK static int get_of_view(struct tree *tree, const struct view *view, struct key key,
				  uint64_t at, struct item_copy *ret)
{
	int result = -ENOENT, r = 0;
	for (unsigned i = 0; r == 0 && i < view->count; i++)
		r = get_of_run(tree, view->runs[i], key, at, ret, &result);
	return r < 0 ? r : result;
}

/* items_lock: whether a table has it. */
static bool get_of_tables(const struct tree *tree, struct key key, uint64_t at, struct version *ret)
{
	return memtable_get(tree->items, key, at, ret) ||
	       (tree->frozen && memtable_get(tree->frozen, key, at, ret));
}

int items_get(struct tree *of, struct key key, struct item_copy *ret)
{
	struct tree *tree = of->present;
	struct version version;
	unsigned tries = 0;
	uint64_t at = of->at;
	int r = 0;

	do {
		struct view *view = NULL;
		(void)pthread_rwlock_rdlock(&tree->items_lock);
		if (get_of_tables(tree, key, at, &version))
			r = copy_item(&version, ret);
		else if (tree->view->count == 0)
			r = -ENOENT;
		else
			view = view_get(tree->view);
		(void)pthread_rwlock_unlock(&tree->items_lock);
		if (view)
			r = get_of_view(tree, view, key, at, ret);
		view_put(view);
	} while (r == -EREMCHG && (r = look_again(tree, ++tries)) == 0);
	return r;
}

/* ---- Many at once --------------------------------------------------------------------------- */

/* The next items of a range, from all places. */
struct batch {
	struct tree *tree;
	struct key from, to; /* TO is the last one of this batch */
	uint64_t at;
	struct buf items, frozen; /* copies from the tables */
	struct view *view;
};

/* items_lock: copies what TABLE has up to batch->to, and ends the batch earlier if that is much. */
MUST_CHECK static int copy_range(struct batch *batch, const struct memtable *table, struct buf *ret)
{
	struct memtable_cursor cursor;
	struct version version;
	struct key last = batch->from;
	int r = 0;

	memtable_seek(table, batch->from, &cursor);
	while (r == 0 && memtable_next(&cursor, &version) &&
	       key_compare(version.item.key, batch->to) <= 0) {
		/* All versions of an item are in one batch. */
		if (ret->size >= BATCH_SIZE && key_compare(version.item.key, last) != 0) {
			batch->to = last;
			break;
		}
		last = version.item.key;
		r = version_append(ret, &version);
	}
	return r;
}

MUST_CHECK static int copy_tables(struct batch *batch)
{
	struct tree *tree = batch->tree;

	buf_clear(&batch->items);
	buf_clear(&batch->frozen);
	(void)pthread_rwlock_rdlock(&tree->items_lock);
	int r = copy_range(batch, tree->items, &batch->items);
	if (r == 0 && tree->frozen)
		r = copy_range(batch, tree->frozen, &batch->frozen);
	batch->view = view_get(tree->view);
	(void)pthread_rwlock_unlock(&tree->items_lock);
	return r;
}

/* Calls FN for the newest version of each item up to the change AT; 1: it said that this is enough. */
MUST_CHECK static int each_merged(const struct batch *batch, struct merge *merge, struct key *next,
				  items_fn *fn, void *arg)
{
	struct version version;
	int r = merge_start(merge);

	while (r == 0 && (r = merge_next(merge, &version)) == 1) {
		struct key key = version.item.key;
		r = 0;
		if (key_compare(key, batch->to) > 0)
			break;
		if (version.seq > batch->at || key_compare(key, *next) < 0)
			continue; /* the second: an older version */
		*next = key_after(key);
		if (!version.item.gone && !fn(arg, &version.item))
			return 1;
	}
	return r;
}

MUST_CHECK static int each_of_batch(struct batch *batch, struct key *next, items_fn *fn, void *arg)
{
	const struct place from = {.key = batch->from, .seq = UINT64_MAX};
	struct run_source runs[HEAD_RUNS_MAX];
	struct bytes_source items, frozen;
	struct merge merge = {.sources = {&items.source, &frozen.source}, .count = 2};
	unsigned count = 0;
	int r = 0;

	bytes_source_start(&items, (struct slice){batch->items.data, batch->items.size});
	bytes_source_start(&frozen, (struct slice){batch->frozen.data, batch->frozen.size});
	for (unsigned i = 0; r == 0 && i < batch->view->count; i++) {
		struct run *run = batch->view->runs[i];
		if (!run_reaches(run, batch->from, batch->to))
			continue;
		r = run_source_start(&runs[count], batch->tree->engine, batch->tree->blocks, run,
				     &from);
		merge.sources[merge.count++] = &runs[count++].source;
	}
	if (r == 0)
		r = each_merged(batch, &merge, next, fn, arg);
	while (count > 0)
		run_source_done(&runs[--count]);
	return r;
}

/* TO is the last one. */
MUST_CHECK static int each_of_range(struct tree *tree, struct key from, struct key to, items_fn *fn,
				    void *arg)
{
	struct batch batch = {
		.tree = tree->present,
		.from = from,
		.at = tree->at,
		.items = {.max = 4 * BATCH_SIZE + CHANGE_SIZE_MAX},
		.frozen = {.max = 4 * BATCH_SIZE + CHANGE_SIZE_MAX},
	};
	unsigned tries = 0;
	int r = 0;

	while (r == 0 && key_compare(batch.from, to) <= 0) {
		struct key next = batch.from;
		batch.to = to;
		r = copy_tables(&batch);
		if (r == 0)
			r = each_of_batch(&batch, &next, fn, arg);
		view_put(batch.view);
		if (r == 0)
			next = key_after(batch.to);
		/* A checkpoint has removed a run: on from where we are. */
		else if (r == -EREMCHG)
			r = look_again(tree, ++tries);
		batch.from = next;
	}
	buf_done(&batch.items);
	buf_done(&batch.frozen);
	return r < 0 ? r : 0;
}

int items_each(struct tree *tree, struct key from, items_fn *fn, void *arg)
{
	const struct key to = {.object = from.object, .sub = from.sub | ITEM_REST_MAX};
	return each_of_range(tree, from, to, fn, arg);
}

struct all {
	items_fn *fn;
	void *arg;
	uint64_t inode; /* the last one that is there */
};

/* An inode comes before what belongs to it. */
static bool is_there(void *arg, const struct item *item)
{
	struct all *all = arg;
	uint64_t object = item->key.object;

	if (object != 0 && key_type(item->key) == ITEM_INODE)
		all->inode = object;
	if (object != 0 && object != TREE_TOP && object != TREE_SPACE && object != all->inode)
		return true;
	return all->fn(all->arg, item);
}

int items_all(struct tree *tree, items_fn *fn, void *arg)
{
	struct all all = {.fn = fn, .arg = arg};
	const struct key last = {.object = TREE_INODE_MAX, .sub = UINT64_MAX};
	return each_of_range(tree, (struct key){0}, last, is_there, &all);
}

/* ---- Inodes --------------------------------------------------------------------------------- */

/* TREE_TOP and TREE_SPACE are there before anything was changed. */
static struct inode first_directory(const struct tree *tree)
{
	return (struct inode){
		.mode = S_IFDIR | 0755,
		.links = 2,
		.uid = tree->options.uid,
		.gid = tree->options.gid,
		.atime_ns = tree->opened_ns,
		.mtime_ns = tree->opened_ns,
		.ctime_ns = tree->opened_ns,
		.birth_ns = tree->opened_ns,
	};
}

int inode_of(const struct tree *tree, uint64_t number, int r, const struct item_copy *item,
	     struct inode *ret)
{
	if (r == 0)
		return inode_parse(item->value, ret);
	if (r != -ENOENT)
		return r;
	if (number != TREE_TOP && number != TREE_SPACE)
		return -ESTALE;
	*ret = first_directory(tree);
	return 0;
}

int items_inode(struct tree *tree, uint64_t number, struct inode *ret)
{
	struct item_copy item;
	int r = items_get(tree, key_of(ITEM_INODE, number, 0), &item);
	return inode_of(tree, number, r, &item, ret);
}

bool tree_may_wait_for_cloud(struct tree *tree)
{
	struct engine_segment_info info;
	bool away = false;

	(void)pthread_rwlock_rdlock(&tree->items_lock);
	struct view *view = view_get(tree->view);
	(void)pthread_rwlock_unlock(&tree->items_lock);
	for (unsigned i = 0; i < view->count && !away; i++) {
		engine_segment_info(tree->engine, view->runs[i]->segment, &info);
		away = info.remote > 0;
	}
	view_put(view);
	return away;
}
