#include "tree/lsm/item.h"

#include <errno.h>

enum { LENGTH_GONE = 0xffff };

int item_append(struct buf *out, const struct item *item)
{
	uint8_t header[ITEM_HEADER_SIZE];

	store_le64(header, item->key.object);
	store_le64(header + 8, item->key.sub);
	store_le16(header + 16, item->gone ? LENGTH_GONE : (uint16_t)item->value.size);
	int r = buf_reserve(out, sizeof(header) + item->value.size);
	if (r == 0)
		r = buf_append(out, header, sizeof(header));
	if (r == 0 && !item->gone)
		r = buf_append(out, item->value.data, item->value.size);
	return r;
}

int item_take(struct slice *in, struct item *ret)
{
	struct slice rest = *in, header, value = {0};

	if (slice_take(&rest, ITEM_HEADER_SIZE, &header) < 0)
		return -EBADMSG;
	uint16_t length = load_le16(header.data + 16);
	if (length != LENGTH_GONE &&
	    (length > ITEM_VALUE_MAX || slice_take(&rest, length, &value) < 0))
		return -EBADMSG;
	*ret = (struct item){
		.key = {.object = load_le64(header.data), .sub = load_le64(header.data + 8)},
		.gone = length == LENGTH_GONE,
		.value = value,
	};
	*in = rest;
	return 0;
}
