/*
 * Two directories that, like TREE_SPACE, have no name and no parent, and always exist. No path from
 * TREE_TOP reaches them, so snapshots do not list them, and a plain rollback spares them.
 *
 */
#ifndef PROTOFS_TREE_HIDDEN_H
#define PROTOFS_TREE_HIDDEN_H

#include "tree/tree.h"

/* The names of atoms, as symbolic links. */
#define TREE_NAMES (TREE_SPACE - 1)
/* What has been copied into .protofs/data, and is not imported yet. */
#define TREE_INCOMING (TREE_SPACE - 2)
/* The lowest of the hidden directories. Every allocated inode number is lower. */
#define TREE_HIDDEN_MIN TREE_INCOMING

static inline bool tree_is_hidden(uint64_t inode)
{
	return inode >= TREE_HIDDEN_MIN && inode <= TREE_SPACE;
}

/*
 * Added to the inode number of each directory below TREE_NAMES. The entries of all those directories
 * are then one range of keys, just before the hidden directories. No other inode is that high.
 */
#define TREE_NESTED (TREE_INODE_MAX / 4 * 3)
#define TREE_NESTED_COUNT (TREE_INODE_MAX / 8) /* the numbers to which it is added are lower */

static inline bool tree_is_nested(uint64_t inode)
{
	return inode >= TREE_NESTED && inode < TREE_HIDDEN_MIN;
}

/* Whether the entries of INODE are records and their directories. */
static inline bool tree_holds_names(uint64_t inode)
{
	return inode == TREE_NAMES || tree_is_nested(inode);
}

/* A root directory has no entry, and exists even without an inode item. */
static inline bool tree_is_root(uint64_t inode)
{
	return inode == TREE_TOP || tree_is_hidden(inode);
}

/* Whether DIRECTORY has an entry: 1, 0 or an error. */
[[nodiscard]] int tree_has_entries(struct tree *tree, uint64_t directory);

#endif
