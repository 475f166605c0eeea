/* Finds the directory entries that lead to given inodes. The index has no back references. */
#ifndef PROTOFS_TREE_LINKS_H
#define PROTOFS_TREE_LINKS_H

#include "tree/index/index.h"

/* Receives an entry. Returns 0 or an error. */
typedef int link_fn(void *arg, const struct item *entry);

struct link_query {
	const uint64_t *inodes; /* sorted; at least one */
	size_t count;
	uint64_t directory; /* that holds all entries; 0 if unknown */
	uint64_t links;     /* the search ends after this many */
};

[[nodiscard]] int links_find(struct tree_index *index, const struct link_query *query, link_fn *fn,
			     void *arg);

#endif
