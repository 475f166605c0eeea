/* Encodes and decodes INODE items. */
#include "tree/lsm/inode.h"

#include <string.h>
#include <time.h>

#include "base/clock.h"

int64_t inode_now_ns(void)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_REALTIME_COARSE, &now);
	return (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec;
}

size_t inode_store(const struct inode *inode, uint8_t *out)
{
	store_le32(out, inode->mode);
	store_le32(out + 4, inode->links);
	store_le32(out + 8, inode->uid);
	store_le32(out + 12, inode->gid);
	store_le32(out + 16, inode->device);
	store_le32(out + 20, inode->flags);
	store_le64(out + 24, inode->size);
	store_le64(out + 32, inode->stored);
	store_le64(out + 40, (uint64_t)inode->atime_ns);
	store_le64(out + 48, (uint64_t)inode->mtime_ns);
	store_le64(out + 56, (uint64_t)inode->ctime_ns);
	store_le64(out + 64, (uint64_t)inode->birth_ns);
	store_le64(out + 72, inode->parent);
	return INODE_HEADER_SIZE + map_store(&inode->map, out + INODE_HEADER_SIZE);
}

bool inode_is_unlinked(struct slice in)
{
	return in.size >= INODE_HEADER_SIZE && load_le32(in.data + 4) == 0;
}

bool inode_is_shelved(struct slice in)
{
	return in.size >= INODE_HEADER_SIZE && load_le32(in.data + 20) & INODE_SHELVED;
}

uint64_t inode_stored(struct slice in)
{
	return in.size < INODE_HEADER_SIZE ? 0 : load_le64(in.data + 32);
}

int inode_parse(struct slice in, struct inode *ret)
{
	struct slice header;

	if (slice_take(&in, INODE_HEADER_SIZE, &header) < 0)
		return -EBADMSG;
	const uint8_t *at = header.data;
	ret->mode = load_le32(at);
	ret->links = load_le32(at + 4);
	ret->uid = load_le32(at + 8);
	ret->gid = load_le32(at + 12);
	ret->device = load_le32(at + 16);
	ret->flags = load_le32(at + 20);
	ret->size = load_le64(at + 24);
	ret->stored = load_le64(at + 32);
	ret->atime_ns = (int64_t)load_le64(at + 40);
	ret->mtime_ns = (int64_t)load_le64(at + 48);
	ret->ctime_ns = (int64_t)load_le64(at + 56);
	ret->birth_ns = (int64_t)load_le64(at + 64);
	ret->parent = load_le64(at + 72);
	return map_parse(in, &ret->map);
}

bool item_map(const struct item *item, struct extent_map *ret)
{
	struct slice value = item->value, header;
	bool is_inode = key_type(item->key) == ITEM_INODE;

	if (item->tombstone || item->key.object == 0 ||
	    (!is_inode && key_type(item->key) != ITEM_MAP))
		return false;
	if (is_inode && slice_take(&value, INODE_HEADER_SIZE, &header) < 0)
		return false;
	return map_parse(value, ret) == 0;
}

bool item_is_access(const struct item *a, const struct item *b)
{
	constexpr int ATIME_AT = 40;
	constexpr int ATIME_END = 48;
	const uint8_t *left = a->value.data, *right = b->value.data;

	if (key_compare(a->key, b->key) != 0 || key_type(a->key) != ITEM_INODE || a->tombstone ||
	    b->tombstone || a->value.size < INODE_HEADER_SIZE || a->value.size != b->value.size)
		return false;
	return load_le64(left + ATIME_AT) != load_le64(right + ATIME_AT) &&
	       memcmp(left, right, ATIME_AT) == 0 &&
	       memcmp(left + ATIME_END, right + ATIME_END, a->value.size - ATIME_END) == 0;
}

uint64_t item_allocated(const struct item *item)
{
	if (item->tombstone || item->key.object == 0 || key_type(item->key) != ITEM_INODE ||
	    inode_is_shelved(item->value))
		return 0;
	return inode_allocated(inode_stored(item->value));
}
