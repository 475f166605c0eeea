/* Finds and lists the directories of records; see nested.h. */
#include "tree/records/nested.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/core.h"

int nested_descend(struct tree *tree, const char **path, uint64_t *ret)
{
	struct tree_attr attr = {.inode = TREE_NAMES};
	char name[TREE_NAME_MAX + 1];

	for (const char *slash; (slash = strchr(*path, '/')) != nullptr; *path = slash + 1) {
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
