/*
 * Items are the key-value pairs of the index. A key is an object, usually an inode, and a second
 * number with the type in its top byte. The items of an inode are therefore adjacent, with the
 * inode first, and deleting the inode implicitly deletes the others.
 *
 *   type       object, rest of the key    value (numbers are little-endian)
 *   INODE      inode, 0                   u32 mode, links, uid, gid, device, flags; u64 size, bytes stored;
 *                                         s64 atime, mtime, ctime, birth in ns; u64 parent (inode.h);
 *                                         the map of chunk 0 (extent_map.h)
 *   MAP        inode, chunk               the map of the 256 KiB from chunk * 256 KiB on
 *   XATTR      inode, hash of the name    u8 length of the name, name, value
 *   NAME       directory, hash            u64 inode, u8 type (of a mode, >> 12), name; inode 0: see dirent.c
 *   TARGET     inode, 0                   the target of a symbolic link
 *   SEGMENT    0, number                  16 UUID, u8 class; declares a number for pointers
 *   SNAPSHOT   0, sequence number         s64 time in ns, name; if it is automatic, then a NUL, u8 flags (1, 0x81 for
 *                                         undo, 0xc1 for a rescue of format 8) and an optional s64 stamp (aging.h)
 *   ORPHAN     0, inode                   empty; the file was unlinked while open
 *   PROMISE    0, inode                   u64 sequence number; {u64 first page, u64 end} for each range of fallocate
 *   CHANGE     TREE_NAMES, number         the change feed of the records (log/feed.c)
 *              0, number                  the journal (journal/entry.h)
 *   REGISTRATION  0, node                 u64 the member's last registration (update.h); u8 1 unless that has ended
 *   RECEIPT    0, node << 8 | slot        u64 registration, sequence number, result
 *   LOCKS      0, inode                   the locks of all mounts on that file (update/lock_set.h)
 *   DRAFT      0, inode                   the record that the file is to become (records/draft.h)
 *   VICTIM     0, inode                   the journal keeps that inode, which has no link (gc/victims.c)
 *
 * In the log and in runs an item is {u64 object, u64 type << 56 | rest, u16 length, value}.
 * The length 0xffff marks a tombstone.
 */
#ifndef PROTOFS_TREE_LSM_ITEM_H
#define PROTOFS_TREE_LSM_ITEM_H

#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

enum item_type : uint8_t {
	ITEM_INODE = 0,
	ITEM_MAP = 1,
	ITEM_XATTR = 2,
	ITEM_NAME = 3,
	ITEM_TARGET = 4,
	ITEM_SEGMENT = 5,
	ITEM_SNAPSHOT = 6,
	ITEM_ORPHAN = 7,
	ITEM_PROMISE = 8,
	ITEM_CHANGE = 9,
	ITEM_REGISTRATION = 10,
	ITEM_RECEIPT = 11,
	ITEM_LOCKS = 12,
	ITEM_DRAFT = 13,
	ITEM_VICTIM = 14,
};

constexpr int ITEM_TYPE_SHIFT = 56;
constexpr int ITEM_VALUE_MAX = 4096; /* for a symlink target; other values are shorter */
constexpr int ITEM_HEADER_SIZE = 18;

/* A tombstone of LOCKS whose key has one of these flags, and the low bits of a node, is a signal. */
constexpr uint64_t SIGNAL_QUESTION = (uint64_t)1 << 55;
constexpr uint64_t SIGNAL_ANSWER = (uint64_t)1 << 54;
constexpr int SIGNAL_NODE_SHIFT = 46;
constexpr uint32_t SIGNAL_NODE_MASK = 0xff;

constexpr uint64_t ITEM_REST_MAX = ((uint64_t)1 << ITEM_TYPE_SHIFT) - 1;

struct key {
	uint64_t object;
	uint64_t sub; /* type << 56 | rest */
};

static inline struct key key_of(enum item_type type, uint64_t object, uint64_t rest)
{
	return (struct key){.object = object, .sub = (uint64_t)type << ITEM_TYPE_SHIFT | rest};
}

static inline enum item_type key_type(struct key key)
{
	return (enum item_type)(key.sub >> ITEM_TYPE_SHIFT);
}

static inline uint64_t key_rest(struct key key)
{
	return key.sub & ITEM_REST_MAX;
}

/* Returns a sign, like memcmp(3). */
static inline int key_compare(struct key a, struct key b)
{
	if (a.object != b.object)
		return a.object < b.object ? -1 : 1;
	return a.sub < b.sub ? -1 : a.sub > b.sub;
}

static inline struct key key_after(struct key key)
{
	key.sub++;
	key.object += key.sub == 0;
	return key;
}

/* The sort order of versions: by key, then by descending sequence number. */
struct version_key {
	struct key key;
	uint64_t seq;
};

static inline int version_key_compare(const struct version_key *a, const struct version_key *b)
{
	int order = key_compare(a->key, b->key);
	if (order != 0)
		return order;
	return a->seq > b->seq ? -1 : a->seq < b->seq;
}

struct item {
	struct key key;
	bool tombstone;
	struct slice value;
};

struct version {
	struct item item;
	uint64_t seq; /* of the transaction that wrote it */
};

[[nodiscard]] int item_append(struct buf *out, const struct item *item);
/* Consumes one item, whose value points into IN. -EBADMSG: IN is malformed. */
[[nodiscard]] int item_take(struct slice *in, struct item *ret);

#endif
