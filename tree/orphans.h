/*
 * Orphans: inodes without a name. Normally one exists only while it is open here. A cluster with
 * writers=any keeps each until no member has it open. Thread-safe.
 */
#ifndef PROTOFS_TREE_ORPHANS_H
#define PROTOFS_TREE_ORPHANS_H

#include "tree/tree.h"

/* If KEEPS, each last unlink leaves an orphan, which only tree_free_orphan() deletes. */
void tree_keep_orphans(struct tree *tree, bool keeps);

enum orphan_kind { ORPHANS_OPEN, ORPHANS_CLOSED }; /* as tree_hold() has counted on this tree */
/* Lists at most MAX orphans of KIND, in ascending order. */
MUST_CHECK int tree_list_orphans(struct tree *tree, enum orphan_kind kind, size_t max,
				 uint64_t *ret_inodes, size_t *ret_count);
/* Deletes INODE, unless it has a name, is open here, or is gone. */
MUST_CHECK int tree_free_orphan(struct tree *tree, uint64_t inode);

#endif
