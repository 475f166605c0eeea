/* Reads and writes the items of a transaction that is being built. */
#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "tree/log/log.h"

static int add_item(struct transaction *txn, const struct item *item)
{
	if (txn->count - txn->declarations == TXN_ITEMS_MAX ||
	    txn->items.size + txn->data.size + item->value.size + ITEM_HEADER_SIZE > TXN_BODY_MAX)
		return -EFBIG;
	txn->count++;
	return item_append(&txn->items, item);
}

int txn_delete(struct transaction *txn, struct key key)
{
	txn->releases = true;
	return add_item(txn, &(struct item){.key = key, .tombstone = true});
}

/* Finds the transaction's own latest write to KEY. */
static bool own_item(const struct transaction *txn, struct key key, struct item *ret)
{
	struct slice rest = {.data = txn->items.data, .size = txn->items.size};
	struct item item;
	bool any = false;

	while (rest.size > 0) {
		int r = item_take(&rest, &item);
		invariant(r == 0); /* encoded by add_item() */
		if (key_compare(item.key, key) == 0) {
			*ret = item;
			any = true;
		}
	}
	return any;
}

/* Records a reference to SEGMENT up to offset END, and logs the segment's number if necessary. */
static int declare_segment(struct transaction *txn, struct tree_segment *segment, uint64_t end)
{
	uint8_t value[sizeof(segment->uuid.bytes) + 1];
	struct item item = {.key = key_of(ITEM_SEGMENT, 0, segment->number),
			    .value = {.data = value, .size = sizeof(value)}};
	struct item existing;

	if (segment == txn->log->data && end > txn->data_referenced)
		txn->data_referenced = end;
	if (segment->declared || own_item(txn, item.key, &existing))
		return 0;
	memcpy(value, segment->uuid.bytes, sizeof(segment->uuid.bytes));
	value[sizeof(segment->uuid.bytes)] = (uint8_t)segment->class;
	int r = add_item(txn, &item);
	txn->declarations += r == 0;
	return r;
}

/* Declares the segments of unchanged extents too: a concurrent relocation drops them from the run. */
int txn_put(struct transaction *txn, struct key key, const void *value, size_t size)
{
	const struct item item = {.key = key, .value = {.data = value, .size = size}};
	struct tree_segment *segment = nullptr;
	struct extent_map map;
	int r = 0;

	invariant(size <= ITEM_VALUE_MAX);
	const unsigned count = item_map(&item, &map) ? map.count : 0;
	for (unsigned i = 0; r == 0 && i < count; i++) {
		const struct extent *extent = &map.extents[i];
		segment = log_segment_of(txn->log, extent->pointer, segment);
		if (segment) /* otherwise the data is embedded */
			r = declare_segment(txn, segment,
					    pointer_offset(extent->pointer) +
						    extent_stored(extent));
	}
	return r < 0 ? r : add_item(txn, &item);
}

int txn_get(struct transaction *txn, struct key key, struct item_copy *ret)
{
	struct item found;

	if (!own_item(txn, key, &found))
		return index_get(txn->log->index, key, ret);
	if (found.tombstone)
		return -ENOENT;
	memcpy(ret->bytes, found.value.data, found.value.size);
	ret->value = (struct slice){.data = ret->bytes, .size = found.value.size};
	return 0;
}

int txn_inode(struct transaction *txn, uint64_t number, struct inode *ret)
{
	struct item_copy item;
	int r = txn_get(txn, key_of(ITEM_INODE, number, 0), &item);
	return index_decode_inode(txn->log->index, number, r, &item, ret);
}

int txn_put_inode(struct transaction *txn, uint64_t number, const struct inode *inode)
{
	uint8_t value[INODE_SIZE_MAX];
	size_t size = inode_store(inode, value);
	return txn_put(txn, key_of(ITEM_INODE, number, 0), value, size);
}

int txn_put_map(struct transaction *txn, uint64_t number, struct inode *inode, uint64_t chunk,
		uint64_t stored_before, const struct extent_map *map)
{
	const struct key key = key_of(ITEM_MAP, number, chunk);
	uint8_t value[MAP_SIZE_MAX];

	inode->stored = inode->stored - stored_before + map_stored(map);
	if (chunk == 0) {
		inode->map = *map;
		return 0;
	}
	if (map->count == 0)
		return stored_before ? txn_delete(txn, key) : 0;
	return txn_put(txn, key, value, map_store(map, value));
}

int txn_take_inode(struct transaction *txn, bool is_nested)
{
	const uint64_t next = txn->log->inode_last + 1;

	if (next >= (is_nested ? TREE_NESTED_COUNT : TREE_NESTED))
		return -ENOSPC;
	txn->created = is_nested ? TREE_NESTED + next : next;
	txn->log->inode_last = next; /* never reused, even if the transaction fails */
	return 0;
}

int txn_embed(struct transaction *txn, const void *data, size_t size, uint64_t *ret)
{
	if (txn->items.size + txn->data.size + size > TXN_BODY_MAX)
		return -EFBIG;
	*ret = pointer_make(0, ENGINE_FRAME_HEADER_SIZE + TXN_HEADER_SIZE + txn->data.size);
	return buf_append(&txn->data, data, size);
}
