/* Walks the extents of a subtree by reading only the index. */
#include "tree/placement.h"

#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/array.h"
#include "engine/tier.h"
#include "tree/core.h"

void tree_note_reader(struct tree *tree, uint64_t inode)
{
	files_note_reader(tree->files, inode);
}

size_t tree_take_in_use(struct tree *tree, uint64_t *ret, size_t max)
{
	return files_take_in_use(tree->files, ret, max);
}

uint64_t tree_generation(const struct tree *tree)
{
	return atomic_load(&tree->index->changes);
}

bool tree_leave_segment(struct tree *tree, struct engine_segment *segment)
{
	constexpr int CHECKPOINTS = 2; /* the first may have its replay point in SEGMENT */
	const bool replayed = engine_is_resident(segment);

	mutex_lock(&tree->log->lock);
	const bool open = tree->log->data && tree->log->data->engine == segment;
	mutex_unlock(&tree->log->lock);
	if (open)
		(void)data_segment_end(tree->log);
	for (int i = 0; i < CHECKPOINTS && engine_is_resident(segment); i++) {
		mutex_lock(&tree->gc->lock);
		if (checkpoint_is_ours(tree->gc))
			(void)checkpoint(tree->gc, COMPACT_SMALL, nullptr);
		mutex_unlock(&tree->gc->lock);
	}
	return open || replayed;
}

struct walker {
	struct tree *tree;
	const struct tree_walk *walk;
	uint64_t *directories; /* found, and not listed yet */
	size_t count, capacity;
	void *linked; /* visited inodes with several names: a tree of search.h */
	int result;
	bool corrupt;
};

/* Records the result of reading metadata. An inode may have been deleted since it was listed. */
static void note_read(struct walker *w, int r)
{
	if (r == -EBADMSG)
		w->corrupt = true;
	else if (r != -ESTALE && w->result == 0)
		w->result = r;
}

static void visit_map(struct walker *w, const struct extent_map *map)
{
	for (unsigned i = 0; w->result == 0 && i < map->count; i++) {
		const struct extent *extent = &map->extents[i];
		const struct tree_extent found = {
			.segment = segment_of_pointer(w->tree->index, extent->pointer, nullptr),
			.offset = pointer_offset(extent->pointer),
			.size = extent_stored(extent)};
		if (found.segment)
			w->result = w->walk->extent(w->walk->arg, &found);
	}
}

static bool visit_item(void *arg, const struct item *item)
{
	struct walker *w = arg;
	struct extent_map map;

	if (item_map(item, &map))
		visit_map(w, &map);
	return w->result == 0;
}

static int compare_inodes(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(uint64_t));
}

/* TREE_WALK_SKIP if the walk has been at INODE. */
static int note_linked(struct walker *w, uint64_t inode)
{
	if (tfind(&inode, &w->linked, compare_inodes))
		return TREE_WALK_SKIP;
	uint64_t *copy = malloc(sizeof(*copy));
	if (!copy)
		return -ENOMEM;
	*copy = inode;
	if (tsearch(copy, &w->linked, compare_inodes))
		return 0;
	free(copy);
	return -ENOMEM;
}

static void visit_inode(struct walker *w, uint64_t number)
{
	struct tree_attr attr;
	struct inode inode;

	int r = index_inode(w->tree->index, number, &inode);
	if (r < 0) {
		note_read(w, r);
		return;
	}
	attr_of(number, &inode, &attr);
	if (S_ISREG(attr.mode) && attr.links > 1)
		r = note_linked(w, number);
	if (r == 0)
		r = w->walk->inode(w->walk->arg, &attr);
	if (r != 0) {
		w->result = r == TREE_WALK_SKIP ? 0 : r;
	} else if (S_ISDIR(attr.mode)) {
		w->result = ARRAY_APPEND(w, directories, number);
	} else {
		visit_map(w, &inode.map);
		note_read(w,
			  index_each(w->tree->index, key_of(ITEM_MAP, number, 0), visit_item, w));
	}
}

static bool visit_entry(void *arg, const char *, uint64_t inode, uint32_t, uint64_t)
{
	struct walker *w = arg;

	visit_inode(w, inode);
	return w->result == 0;
}

int tree_walk(struct tree *tree, uint64_t inode, const struct tree_walk *walk)
{
	struct walker w = {.tree = tree, .walk = walk};

	visit_inode(&w, inode);
	while (w.result == 0 && w.count > 0) {
		const uint64_t directory = w.directories[--w.count];
		note_read(&w, tree_list(tree, directory, 0, visit_entry, &w));
	}
	free(w.directories);
	tdestroy(w.linked, free);
	return w.result == 0 && w.corrupt ? -EBADMSG : w.result;
}

int tree_resolve(struct tree *tree, const char *path, uint64_t *ret)
{
	struct dir_entry entry = {.inode = TREE_TOP, .mode = S_IFDIR};

	for (const char *at = strcmp(path, ".") == 0 ? "" : path; *at;) {
		const size_t length = strcspn(at, "/");
		char name[TREE_NAME_MAX + 1] = "";

		if (length == 0 || length > TREE_NAME_MAX || !S_ISDIR(entry.mode))
			return -ENOENT;
		memcpy(name, at, length);
		int r = tree_check_names(tree, entry.inode);
		if (r == 0)
			r = dirent_find(tree->index, nullptr, entry.inode, name, &entry);
		if (r < 0)
			return r;
		at += length + (at[length] == '/');
	}
	*ret = entry.inode;
	return 0;
}
