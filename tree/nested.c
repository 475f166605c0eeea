/* The paths of the directories of records, and what keeps their rules; see nested.h. */
#include "tree/nested.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/core.h"

#define PARENT "../"

unsigned nested_depth(struct slice path)
{
	unsigned depth = 0;

	for (size_t i = 0; i < path.size; i++)
		depth += path.data[i] == '/';
	return depth;
}

struct slice nested_skip_parents(struct slice target)
{
	while (target.size >= strlen(PARENT) && memcmp(target.data, PARENT, strlen(PARENT)) == 0) {
		target.data += strlen(PARENT);
		target.size -= strlen(PARENT);
	}
	return target;
}

/* As nested_path(). TXN may be NULL. */
static int path_in(struct tree_index *index, struct transaction *txn, uint64_t directory,
		   const char *name, char ret[static NESTED_PATH_SIZE])
{
	const struct key key = key_of(ITEM_TARGET, directory, 0);
	struct item_copy item;
	size_t size = 0;

	if (directory != TREE_NAMES) {
		const int r = txn ? txn_get(txn, key, &item) : index_get(index, key, &item);
		if (r < 0)
			return r == -ENOENT ? -ESTALE : r;
		size = item.value.size;
	}
	if (size + strlen(name) >= NESTED_PATH_SIZE)
		return -ENAMETOOLONG;
	if (size > 0)
		memcpy(ret, item.value.data, size);
	memcpy(ret + size, name, strlen(name) + 1);
	return (int)nested_depth((struct slice){.data = (const uint8_t *)ret, .size = size});
}

int nested_path(struct tree *tree, uint64_t directory, const char *name,
		char ret[static NESTED_PATH_SIZE])
{
	return path_in(tree->index, NULL, directory, name, ret);
}

/* ---- Finding -------------------------------------------------------------------------------- */

int nested_descend(struct tree *tree, const char **path, uint64_t *ret)
{
	struct tree_attr attr = {.inode = TREE_NAMES};
	char name[TREE_NAME_MAX + 1];

	for (const char *slash; (slash = strchr(*path, '/')) != NULL; *path = slash + 1) {
		if (slash - *path > TREE_NAME_MAX)
			return -ENOENT;
		(void)snprintf(name, sizeof(name), "%.*s", (int)(slash - *path), *path);
		const int r = tree_lookup(tree, attr.inode, name, &attr);
		if (r < 0)
			return r;
		if (!S_ISDIR(attr.mode))
			return -ENOTDIR;
	}
	*ret = attr.inode;
	return 0;
}

int nested_lookup(struct tree *tree, const char *path, struct tree_attr *ret)
{
	uint64_t directory = 0;

	const int r = nested_descend(tree, &path, &directory);
	return r < 0 ? r : tree_lookup(tree, directory, path, ret);
}

/* A removed directory may have left items, but no inode. */
static bool note_inode(void *arg, const struct item *item)
{
	if (key_type(item->key) != ITEM_INODE)
		return true;
	*(uint64_t *)arg = item->key.object;
	return false;
}

int nested_next(struct tree *tree, uint64_t directory, uint64_t *ret)
{
	const struct key from = {.object = directory == TREE_NAMES ? TREE_NESTED : directory + 1};
	const struct key to = {.object = TREE_HIDDEN_MIN - 1, .sub = UINT64_MAX};

	*ret = 0;
	return index_range(tree->index, from, to, note_inode, ret);
}

int nested_list(struct tree *tree, uint64_t directory, uint64_t after, tree_list_fn *fn, void *arg)
{
	struct inode inode;

	const int r = tree_list(tree, directory, after, fn, arg);
	/* The error has other causes too, after which the names are unknown. */
	return r == -ESTALE && index_inode(tree->index, directory, &inode) == -ESTALE ? 0 : r;
}

/* ---- Within a transaction ------------------------------------------------------------------- */

int nested_put_path(struct transaction *txn, uint64_t number, uint64_t parent, const char *name)
{
	char path[NESTED_PATH_SIZE];

	const int depth = path_in(txn->log->index, txn, parent, name, path);
	if (depth < 0)
		return depth;
	const size_t size = strlen(path) + 1;
	if (depth >= NESTED_DEPTH_MAX || size + TREE_NAME_MAX >= sizeof(path))
		return -ENAMETOOLONG;
	path[size - 1] = '/';
	return txn_put(txn, key_of(ITEM_TARGET, number, 0), path, size);
}

int nested_move_link(struct transaction *txn, uint64_t number, struct inode *link,
		     uint64_t directory)
{
	CLEANUP(buf_done) struct buf target = {.max = ITEM_VALUE_MAX};
	const struct key key = key_of(ITEM_TARGET, number, 0);
	char path[NESTED_PATH_SIZE];
	struct item_copy old;

	const int depth = path_in(txn->log->index, txn, directory, "", path);
	int r = depth < 0 ? depth : txn_get(txn, key, &old);
	if (r != 0)
		return r;
	const struct slice rest = nested_skip_parents(old.value);
	for (int i = 0; r == 0 && i <= depth; i++)
		r = buf_append_text(&target, PARENT);
	if (r == 0)
		r = buf_append(&target, rest.data, rest.size);
	if (r < 0 || target.size == old.value.size)
		return r;
	link->size = target.size;
	return txn_put(txn, key, target.data, target.size);
}

int nested_touch_top(struct transaction *txn)
{
	struct inode top;

	const int r = txn_inode(txn, TREE_NAMES, &top);
	if (r < 0)
		return r;
	index_set_modified(txn->log->index, &top);
	return txn_put_inode(txn, TREE_NAMES, &top);
}
