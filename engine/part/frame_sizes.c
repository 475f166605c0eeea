/* The sizes of an open part's frames, kept for its atom index. */
#include "engine/part/frame_sizes.h"

void frame_sizes_add(struct frame_sizes *list, uint64_t offset, uint64_t size)
{
	uint8_t bytes[sizeof(uint32_t)];

	if (list->sizes.size == 0)
		list->first = list->next = offset;
	if (offset != list->next || size > UINT32_MAX)
		return;
	store_le32(bytes, (uint32_t)size);
	if (buf_append(&list->sizes, bytes, sizeof(bytes)) == 0)
		list->next += ENGINE_FRAME_HEADER_SIZE + size;
}

bool frame_sizes_cover(const struct frame_sizes *list, uint64_t first, uint64_t end)
{
	return list->sizes.size > 0 && list->first == first &&
	       list->next + ENGINE_FRAME_HEADER_SIZE > end;
}

uint64_t frame_sizes_each(const struct frame_sizes *list, uint64_t end, frame_scan_fn *found,
			  void *arg)
{
	uint64_t offset = list->first;

	for (size_t at = 0; offset + ENGINE_FRAME_HEADER_SIZE <= end; at += sizeof(uint32_t)) {
		const uint64_t size = load_le32(list->sizes.data + at);
		found(arg, offset, size);
		offset += ENGINE_FRAME_HEADER_SIZE + size;
	}
	return offset;
}
