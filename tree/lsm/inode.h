/* The decoded value of an INODE item. item.h describes the encoding. */
#ifndef PROTOFS_TREE_LSM_INODE_H
#define PROTOFS_TREE_LSM_INODE_H

#include "tree/lsm/extent_map.h"
#include "tree/lsm/item.h"

constexpr int INODE_HEADER_SIZE = 80;
constexpr int INODE_SIZE_MAX = INODE_HEADER_SIZE + MAP_SIZE_MAX;

/* In FLAGS: it is only a victim (gc/victims.h), and counts neither as a file nor against the quota. */
constexpr uint32_t INODE_SHELVED = 1 << 0;
/*
 * The other flags and PARENT are a *hint* of where its newest name is: the directory, and the highest bits
 * of the entry's slot. Only the parent of a directory is certain. Format 8 has no other part of it.
 */
constexpr int INODE_HINT_SHIFT = 8;
constexpr int INODE_SLOT_SHIFT = 31;

struct inode {
	uint32_t mode, links, uid, gid, device, flags;
	uint64_t size;
	uint64_t stored; /* total bytes of its extents */
	int64_t atime_ns, mtime_ns, ctime_ns, birth_ns;
	uint64_t parent;
	struct extent_map map; /* of chunk 0 */
};

static inline void inode_set_hint(struct inode *inode, uint64_t directory, uint64_t slot)
{
	inode->parent = directory;
	inode->flags = (inode->flags & ((1U << INODE_HINT_SHIFT) - 1)) |
		       (uint32_t)(slot >> INODE_SLOT_SHIFT << INODE_HINT_SHIFT);
}

/* The time for a new timestamp. It comes from the coarse clock, as on ext4. */
int64_t inode_now_ns(void);
constexpr int CLOCK_TICK_MAX_NS = 20 * 1000 * 1000;
/* Encodes INODE, and returns the size: at most INODE_SIZE_MAX. */
size_t inode_store(const struct inode *inode, uint8_t *out);
/* -EBADMSG: IN is malformed. */
[[nodiscard]] int inode_parse(struct slice in, struct inode *ret);
/* Decodes the extent map of an INODE or MAP item. Returns false if ITEM has none. */
bool item_map(const struct item *item, struct extent_map *ret);
/* Whether A and B are versions of one inode that differ in the access time, and in nothing else. */
bool item_is_access(const struct item *a, const struct item *b);
/* Decodes only the field STORED of an encoded inode. */
uint64_t inode_stored(struct slice in);
bool inode_is_unlinked(
	struct slice in); /* it has no name, and lasts only while it is open or a victim */
bool inode_is_shelved(struct slice in);

/* What an inode with STORED bytes counts against the quota: whole pages. */
static inline uint64_t inode_allocated(uint64_t stored)
{
	return (stored + PAGE_SIZE_ - 1) / PAGE_SIZE_ * PAGE_SIZE_;
}

/* The same for ITEM; 0 unless it is an inode that is not shelved. */
uint64_t item_allocated(const struct item *item);

#endif
