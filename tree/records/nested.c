/* The paths of the directories of records, and what keeps their rules; see nested.h. */
#include "tree/records/nested.h"

#include <errno.h>
#include <string.h>

#include "tree/core.h"

constexpr char PARENT[] = "../";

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

/* As nested_path(). TXN may be nullptr. */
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
	return path_in(tree->index, nullptr, directory, name, ret);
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
