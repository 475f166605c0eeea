/*
 * How extended attributes are stored. Each is an item keyed by the hash of its name, with linear probing.
 *
 * A short value is inline: {u8 name length, name, value}. A longer one is stored like file data,
 * under the extent map of chunk CHUNKS_OF_XATTRS | hash; the item is {u8 0, u8 name length, name}.
 */
#include "tree/log/xattr_item.h"

#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "base/invariant.h"
#include "tree/acl.h"

/* ---- Items ---------------------------------------------------------------------------------- */

struct xattr_item xattr_item_of(struct slice item)
{
	struct xattr_item stored = {.in_pages = item.size > 0 && item.data[0] == 0};
	size_t header = stored.in_pages ? 2 : 1;

	if (item.size < header || item.size - header < item.data[header - 1])
		return (struct xattr_item){};
	stored.name = (struct slice){.data = item.data + header, .size = item.data[header - 1]};
	stored.value = (struct slice){.data = stored.name.data + stored.name.size,
				      .size = item.size - header - stored.name.size};
	return stored;
}

static bool match(void *arg, const struct item *item)
{
	struct xattr_found *attribute = arg;
	struct xattr_item stored = xattr_item_of(item->value);

	if (stored.name.size == 0) {
		attribute->result = -EBADMSG;
		return false;
	}
	if (stored.name.size != attribute->size ||
	    memcmp(stored.name.data, attribute->name, attribute->size) != 0)
		return true;
	attribute->found = true;
	attribute->in_pages = stored.in_pages;
	attribute->hash = key_rest(item->key);
	if (attribute->value)
		attribute->result =
			buf_append(attribute->value, stored.value.data, stored.value.size);
	return false;
}

struct xattr_found xattr_find(struct tree_index *index, uint64_t inode, const char *name,
			      struct buf *value)
{
	struct xattr_found attribute = {.name = name, .size = strlen(name), .value = value};
	int r = index_each(index, key_of(ITEM_XATTR, inode, 0), match, &attribute);
	if (r < 0)
		attribute.result = r;
	return attribute;
}

int xattr_probe(struct tree_index *index, uint64_t inode, const char *name)
{
	const struct xattr_found attribute = xattr_find(index, inode, name, nullptr);
	return attribute.found || attribute.result < 0 ? attribute.result : -ENODATA;
}

/* ---- Values in pages ------------------------------------------------------------------------ */

static struct key pages_key(uint64_t inode, uint64_t hash)
{
	return key_of(ITEM_MAP, inode, CHUNKS_OF_XATTRS | hash);
}

/* -ENOENT: the value has no extent map. */
[[nodiscard]] static int pages_map(struct tree_index *index, struct key key, struct extent_map *ret)
{
	struct item_copy item;
	int r = index_get(index, key, &item);
	return r < 0 ? r : map_parse(item.value, ret);
}

int xattr_read_pages(struct tree_index *index, uint64_t inode, uint64_t hash, struct buf *ret)
{
	struct extent_map map;
	size_t size = ret->size;

	int r = pages_map(index, pages_key(inode, hash), &map);
	if (r == 0)
		r = buf_reserve(ret, (size_t)map_stored(&map));
	for (unsigned i = 0; r == 0 && i < map.count; i++) {
		const struct extent *extent = &map.extents[i];
		r = segment_read_pointer(index, extent->pointer, ret->data + size,
					 (size_t)extent_stored(extent));
		size += (size_t)extent_stored(extent);
	}
	if (r == 0)
		ret->size = size;
	return r;
}

[[nodiscard]] static int pages_drop(struct transaction *txn, uint64_t number, struct inode *inode,
				    uint64_t hash)
{
	struct extent_map map;
	int r = pages_map(txn->log->index, pages_key(number, hash), &map);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	inode->stored -= map_stored(&map);
	return txn_delete(txn, pages_key(number, hash));
}

/* Embeds the value in the transaction. */
[[nodiscard]] static int pages_put(struct transaction *txn, uint64_t number, struct inode *inode,
				   uint64_t hash, struct slice value)
{
	size_t pages = (value.size + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	struct extent_map map = {.count = 1};

	map.extents[0] = (struct extent){
		.pages = (uint8_t)pages,
		.missing = (uint16_t)(pages * PAGE_SIZE_ - value.size),
	};
	int r = txn_embed(txn, value.data, value.size, &map.extents[0].pointer);
	return r < 0 ? r : txn_put_map(txn, number, inode, CHUNKS_OF_XATTRS | hash, 0, &map);
}

/* ---- Setting and removing -------------------------------------------------------------------- */

int xattr_drop(struct transaction *txn, uint64_t number, struct inode *inode, const char *name)
{
	struct xattr_found attribute = xattr_find(txn->log->index, number, name, nullptr);
	if (!attribute.found)
		return attribute.result;
	int r = attribute.in_pages ? pages_drop(txn, number, inode, attribute.hash) : 0;
	return r < 0 ? r : txn_delete(txn, key_of(ITEM_XATTR, number, attribute.hash));
}

int xattr_put(struct transaction *txn, uint64_t number, struct inode *inode, const char *name,
	      struct slice value)
{
	uint8_t item[2 + TREE_NAME_MAX + XATTR_INLINE_MAX];
	struct xattr_found attribute = xattr_find(txn->log->index, number, name, nullptr);
	struct item_copy existing;
	size_t size = 0;
	int r = attribute.result;

	if (r < 0)
		return r;
	invariant(attribute.size <= TREE_NAME_MAX && value.size <= TREE_XATTR_MAX);
	if (!attribute.found) {
		attribute.hash = hash64_of(name, attribute.size) & (CHUNKS_OF_XATTRS - 1);
		while ((r = txn_get(txn, key_of(ITEM_XATTR, number, attribute.hash), &existing)) ==
		       0)
			attribute.hash++;
		r = r == -ENOENT ? 0 : r;
	}
	if (attribute.in_pages)
		r = pages_drop(txn, number, inode, attribute.hash);
	if (r == 0 && value.size > XATTR_INLINE_MAX)
		r = pages_put(txn, number, inode, attribute.hash, value);
	if (r < 0)
		return r;
	if (value.size > XATTR_INLINE_MAX)
		item[size++] = 0;
	item[size++] = (uint8_t)attribute.size;
	memcpy(item + size, name, attribute.size);
	size += attribute.size;
	if (value.size > 0 && value.size <= XATTR_INLINE_MAX) {
		memcpy(item + size, value.data, value.size);
		size += value.size;
	}
	return txn_put(txn, key_of(ITEM_XATTR, number, attribute.hash), item, size);
}

int acl_copy(struct transaction *txn, uint64_t from, uint64_t number, struct inode *inode)
{
	CLEANUP(buf_done) struct buf acl = {.max = TREE_XATTR_MAX};
	const struct xattr_found attribute = xattr_find(txn->log->index, from, ACL_ACCESS, &acl);

	if (!attribute.found || attribute.result < 0)
		return attribute.result;
	const int r = attribute.in_pages
			      ? xattr_read_pages(txn->log->index, from, attribute.hash, &acl)
			      : 0;
	return r < 0 ? r : xattr_put(txn, number, inode, ACL_ACCESS, buf_slice(&acl));
}
