/* What the item INODE says of a file, a directory or a link; item.h has its bytes. */
#ifndef PROTOFS_TREE_LSM_INODE_H
#define PROTOFS_TREE_LSM_INODE_H

#include "tree/lsm/extent_map.h"
#include "tree/lsm/item.h"

enum { INODE_HEADER_SIZE = 80, INODE_SIZE_MAX = INODE_HEADER_SIZE + MAP_SIZE_MAX };

struct inode {
	uint32_t mode, links, uid, gid, device, flags;
	uint64_t size;
	uint64_t stored; /* bytes that its extents have */
	int64_t atime_ns, mtime_ns, ctime_ns, birth_ns;
	uint64_t parent;       /* of a directory; 0 */
	struct extent_map map; /* of chunk 0 */
};

/* The time for a new timestamp. It comes from the coarse clock, as on ext4. */
int64_t inode_now_ns(void);
/* Writes at most INODE_SIZE_MAX bytes; their number. */
size_t inode_store(const struct inode *inode, uint8_t *out);
/* -EBADMSG IN is none. */
MUST_CHECK int inode_parse(struct slice in, struct inode *ret);
/* The map that ITEM has, as an inode or for itself. False: none. */
bool item_map(const struct item *item, struct extent_map *ret);
/* Only that of a stored inode. */
uint64_t inode_stored(struct slice in);

#endif
