/* The items of extended attributes. A function that is passed a struct inode updates it, and the caller puts it. */
#ifndef PROTOFS_TREE_LOG_XATTR_ITEM_H
#define PROTOFS_TREE_LOG_XATTR_ITEM_H

#include "tree/log/log.h"

constexpr int XATTR_INLINE_MAX = 1024; /* the largest inline value */

/* A decoded item. The name of a malformed one is empty. */
struct xattr_item {
	struct slice name, value;
	bool in_pages;
};

struct xattr_item xattr_item_of(struct slice item);

struct xattr_found {
	const char *name;
	size_t size; /* of the name */
	bool found, in_pages;
	uint64_t hash;
	struct buf *value; /* may be nullptr */
	int result;
};

/* Appends an inline value to VALUE. */
struct xattr_found xattr_find(struct tree_index *index, uint64_t inode, const char *name,
			      struct buf *value);
/* -ENOENT: the value was changed or relocated, and the caller must retry. */
[[nodiscard]] int xattr_read_pages(struct tree_index *index, uint64_t inode, uint64_t hash,
				   struct buf *ret);

/* Returns 0 if the attribute exists, and -ENODATA if not. */
[[nodiscard]] int xattr_probe(struct tree_index *index, uint64_t inode, const char *name);
[[nodiscard]] int xattr_put(struct transaction *txn, uint64_t number, struct inode *inode,
			    const char *name, struct slice value);
/* Gives the inode NUMBER the access ACL of FROM, if that has one. */
[[nodiscard]] int acl_copy(struct transaction *txn, uint64_t from, uint64_t number,
			   struct inode *inode);
/* Succeeds also if the attribute does not exist. */
[[nodiscard]] int xattr_drop(struct transaction *txn, uint64_t number, struct inode *inode,
			     const char *name);

#endif
