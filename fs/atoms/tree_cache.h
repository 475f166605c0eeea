/*
 * A cache of parsed atoms, which a walk through <offset>.d/ needs repeatedly. It needs no
 * invalidation: atoms are immutable, and a mount never reuses a segment number.
 */
#ifndef PROTOFS_FS_ATOMS_TREE_CACHE_H
#define PROTOFS_FS_ATOMS_TREE_CACHE_H

#include <stdint.h>

#include "codec/atom_tree.h"

/* A parsed atom. Immutable, and valid until tree_cache_put(). */
struct cached_tree {
	struct atom_tree *tree;
	uint32_t segment;    /* its number */
	uint64_t begin, end; /* of the atom's frame */
};

struct tree_cache;
[[nodiscard]] int tree_cache_new(struct tree_cache **ret);
void tree_cache_free(struct tree_cache *cache); /* accepts nullptr; no tree may be in use */

/* The tree of the atom whose frame contains ADDRESS, or nullptr on a miss. */
const struct cached_tree *tree_cache_get(struct tree_cache *cache, uint32_t segment,
					 uint64_t address);
/* Takes ownership of WANTED.tree, also on failure, and returns it pinned. -ENOMEM. */
[[nodiscard]] int tree_cache_add(struct tree_cache *cache, const struct cached_tree *wanted,
				 const struct cached_tree **ret);
void tree_cache_put(struct tree_cache *cache, const struct cached_tree *tree); /* accepts nullptr */

#endif
