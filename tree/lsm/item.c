/* Encodes and decodes items, for both the log and runs. */
#include "tree/lsm/item.h"

#include <errno.h>
#include <limits.h>

constexpr int LENGTH_TOMBSTONE = 0xffff;

int item_append(struct buf *out, const struct item *item)
{
	uint8_t header[ITEM_HEADER_SIZE];

	store_le64(header, item->key.object);
	store_le64(header + 8, item->key.sub);
	store_le16(header + 16, item->tombstone ? LENGTH_TOMBSTONE : (uint16_t)item->value.size);
	int r = buf_reserve(out, sizeof(header) + item->value.size);
	if (r == 0)
		r = buf_append(out, header, sizeof(header));
	if (r == 0 && !item->tombstone)
		r = buf_append(out, item->value.data, item->value.size);
	return r;
}

/* Readers copy the names of entries and snapshots into fixed buffers, and rely on this check. */
static bool has_valid_size(const struct item *item)
{
	constexpr int ENTRY_PREFIX_SIZE = 9;
	constexpr int SNAPSHOT_PREFIX_SIZE = 8;
	const size_t size = item->value.size;

	if (key_type(item->key) == ITEM_NAME)
		return size >= ENTRY_PREFIX_SIZE && size <= ENTRY_PREFIX_SIZE + NAME_MAX;
	if (key_type(item->key) == ITEM_SNAPSHOT)
		return size >= SNAPSHOT_PREFIX_SIZE && size <= SNAPSHOT_PREFIX_SIZE + NAME_MAX;
	return true;
}

int item_take(struct slice *in, struct item *ret)
{
	struct slice rest = *in, header, value = {};

	if (slice_take(&rest, ITEM_HEADER_SIZE, &header) < 0)
		return -EBADMSG;
	uint16_t length = load_le16(header.data + 16);
	if (length != LENGTH_TOMBSTONE &&
	    (length > ITEM_VALUE_MAX || slice_take(&rest, length, &value) < 0))
		return -EBADMSG;
	const struct item item = {
		.key = {.object = load_le64(header.data), .sub = load_le64(header.data + 8)},
		.tombstone = length == LENGTH_TOMBSTONE,
		.value = value,
	};
	if (!item.tombstone && !has_valid_size(&item))
		return -EBADMSG;
	*ret = item;
	*in = rest;
	return 0;
}
