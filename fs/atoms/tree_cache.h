/*
 * The trees of the atoms that were looked into lately: `ls -l` and a shell's walk ask for one again and again.
 *
 * Atoms never change, so what is kept is never wrong. Segments are numbered, and no number is used twice in a mount.
 */
#ifndef PROTOFS_FS_ATOMS_TREE_CACHE_H
#define PROTOFS_FS_ATOMS_TREE_CACHE_H

#include <stdint.h>

#include "base/attr.h"
#include "codec/atom_tree.h"

/* An atom's tree. Immutable, and there until tree_cache_put(). */
struct cached_tree {
	struct atom_tree *tree;
	uint32_t segment;    /* its number */
	uint64_t begin, end; /* of the atom's frame */
};

struct tree_cache;
MUST_CHECK int tree_cache_new(struct tree_cache **ret);
void tree_cache_free(struct tree_cache *cache); /* accepts NULL; nobody uses a tree any more */

/* The tree of the atom whose frame has the byte ADDRESS; NULL: it is not here. */
const struct cached_tree *tree_cache_get(struct tree_cache *cache, uint32_t segment,
					 uint64_t address);
/* Takes over WANTED.tree, also if it fails, and gives it as tree_cache_get() does. -ENOMEM. */
MUST_CHECK int tree_cache_add(struct tree_cache *cache, const struct cached_tree *wanted,
			      const struct cached_tree **ret);
void tree_cache_put(struct tree_cache *cache, const struct cached_tree *tree); /* accepts NULL */

#endif
