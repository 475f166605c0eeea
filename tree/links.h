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

struct found_link {
	uint64_t directory, slot;
	char name[TREE_NAME_MAX + 1];
};

/* Finds one entry of the inode NUMBER, where its hint (lsm/inode.h) is right in constant time. -ENOENT. */
[[nodiscard]] int links_find_one(struct tree_index *index, uint64_t number,
				 const struct inode *inode, struct found_link *ret);

#endif
