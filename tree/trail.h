/*
 * A trail is the set of directory entries that lead from the top directory to what differs between
 * two states. In a directory that both states have, all other entries are equal, as is all below them.
 */
#ifndef PROTOFS_TREE_TRAIL_H
#define PROTOFS_TREE_TRAIL_H

#include "tree/index/index.h"

struct key_set {
	struct key *keys;
	size_t count, capacity;
};

/* Returns 1 if INODE, which both states have, differs between them; 0 or an error. */
typedef int trail_modified_fn(void *arg, uint64_t inode);

/* The caller frees RET->keys, also after an error. -E2BIG: too much differs to hold it in memory. */
[[nodiscard]] int trail_find(struct tree_index *one, struct tree_index *other,
			     trail_modified_fn *fn, void *arg, struct key_set *ret);
/* The keys are sorted. Returns the index of the first that is in DIRECTORY or a later one. */
size_t trail_seek(const struct key_set *trail, uint64_t directory);

#endif
