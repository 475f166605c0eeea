/* Builds and splits the keys of names, and the node ids of their directories. */
#include "fs/core/node/name_key.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tree/hidden.h"

/* NOLINTNEXTLINE(misc-redundant-expression): they are defined apart */
static_assert(NODE_NESTED_MIN == TREE_NESTED && NODE_NESTED_COUNT == TREE_NESTED_COUNT,
	      "node_kind() must recognize the tree's numbers");

const char *name_key(uint64_t directory, const char *name, char ret[static NAME_KEY_SIZE])
{
	if (directory == TREE_NAMES)
		return name;
	(void)snprintf(ret, NAME_KEY_SIZE, "%" PRIu64 "/%s", directory, name);
	return ret;
}

uint64_t name_key_directory(const char *key)
{
	return strchr(key, '/') ? strtoull(key, nullptr, 10) : TREE_NAMES;
}

const char *name_key_leaf(const char *key)
{
	const char *slash = strchr(key, '/');

	return slash ? slash + 1 : key;
}

uint64_t node_of_names(uint64_t top, uint64_t directory)
{
	return directory == TREE_NAMES ? top : node_of_tree(directory) | top * NODE_INCARNATION_ONE;
}

uint64_t node_top(uint64_t id)
{
	return node_kind(id) == NODE_NESTED ? (id & NODE_INCARNATION_MASK) / NODE_INCARNATION_ONE
					    : id;
}

uint64_t node_names_directory(uint64_t id)
{
	return node_kind(id) == NODE_NESTED ? node_tree_inode(id) : TREE_NAMES;
}

struct node *node_get_top(struct node_table *table, uint64_t id)
{
	const uint64_t top = node_top(id);

	return node_kind(top) == NODE_ALLOCATED ? node_get(table, top) : nullptr;
}
