/* Names, trailers and index entries of packs; pack_file.h has the format. */
#include "codec/pack_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/model/remnant.h"
#include "base/text/decimal.h"

constexpr int ADDRESS_SIZE = 24;
constexpr int OFFSET_BITS = 24;
constexpr int READ_SIZE = 1 << 20;

char *pack_name_format(const struct pack_name *name, char text[static PACK_NAME_SIZE])
{
	(void)snprintf(text, PACK_NAME_SIZE, "%012" PRIu64 "-%012" PRIu64 ".%s", name->from,
		       name->to, name->is_index ? "index" : "pack");
	return text;
}

bool pack_name_parse(const char *text, struct pack_name *ret)
{
	char canonical[PACK_NAME_SIZE];
	struct pack_name name = {};
	const char *at = text;

	if (decimal_take_digits(&at, &name.from) < 0 || *at != '-')
		return false;
	at++;
	if (decimal_take_digits(&at, &name.to) < 0 || name.from >= name.to ||
	    name.to > ENGINE_FOREIGN_LENGTH_MAX)
		return false;
	name.is_index = strcmp(at, ".index") == 0;
	if (!name.is_index && (name.from % PACK_WINDOW != 0 || name.to - name.from > PACK_WINDOW))
		return false;
	if (strcmp(text, pack_name_format(&name, canonical)) != 0)
		return false;
	*ret = name;
	return true;
}

static void store_address(uint8_t bytes[static ADDRESS_SIZE], const struct uuid *segment,
			  uint64_t offset)
{
	memcpy(bytes, segment->bytes, sizeof(segment->bytes));
	store_le64(bytes + sizeof(segment->bytes), offset);
}

size_t pack_trailer_size(size_t lost_count)
{
	return sizeof(uint32_t) + lost_count * SEGMENT_RANGE_ENCODED_SIZE + ADDRESS_SIZE +
	       HASH_SIZE;
}

int pack_seal(const struct segment_range *range, const struct segment_ranges *lost,
	      struct buf *file)
{
	uint8_t address[ADDRESS_SIZE];

	store_address(address, &range->segment, range->from);
	int r = segment_ranges_encode(lost, file);
	if (r == 0)
		r = buf_append(file, address, sizeof(address));
	if (r < 0)
		return r;
	const struct hash hash = hash_of(file->data, file->size);
	return buf_append(file, hash.bytes, HASH_SIZE);
}

int pack_verify(struct slice file, const struct segment_range *range, struct segment_ranges *lost)
{
	uint8_t address[ADDRESS_SIZE];
	struct slice rest = file, bytes;

	if (slice_take(&rest, (size_t)(range->to - range->from), &bytes) < 0)
		return -EBADMSG;
	int r = segment_ranges_decode(&rest, lost);
	if (r < 0 || rest.size != ADDRESS_SIZE + HASH_SIZE)
		return r == -ENOMEM ? r : -EBADMSG;
	for (size_t i = 0; i < lost->count; i++)
		if (!uuid_equal(&lost->items[i].segment, &range->segment))
			return -EBADMSG;
	const struct hash hash = hash_of(file.data, file.size - HASH_SIZE);
	store_address(address, &range->segment, range->from);
	const bool matches = memcmp(rest.data, address, ADDRESS_SIZE) == 0 &&
			     memcmp(rest.data + ADDRESS_SIZE, hash.bytes, HASH_SIZE) == 0;
	return matches ? 0 : -EBADMSG;
}

size_t pack_entry_size(const struct uuid *segment)
{
	return uuid_is_remnant(segment) ? PACK_ENTRY_SIZE_MAX : PACK_ENTRY_SIZE;
}

int pack_entry_append(const struct uuid *segment, const struct pack_entry *entry, uint64_t from,
		      struct buf *index)
{
	uint8_t bytes[PACK_ENTRY_SIZE_MAX];

	store_le32(bytes, (uint32_t)(entry->frame.offset - from) | (uint32_t)entry->frame.format
									   << OFFSET_BITS);
	store_le32(bytes + sizeof(uint32_t), entry->checksum);
	store_address(bytes + PACK_ENTRY_SIZE, &entry->file.segment, entry->file.offset);
	return buf_append(index, bytes, pack_entry_size(segment));
}

int pack_entry_parse(const struct uuid *segment, struct slice in, const struct pack_name *index,
		     struct pack_entry *ret)
{
	const uint32_t mask = (1U << OFFSET_BITS) - 1;
	uint32_t word, checksum, next;
	struct slice file;

	if (slice_take_le32(&in, &word) < 0 || slice_take_le32(&in, &checksum) < 0 ||
	    slice_take(&in, pack_entry_size(segment) - PACK_ENTRY_SIZE, &file) < 0)
		return -EBADMSG;
	const uint64_t offset = index->from + (word & mask);
	const uint64_t end = slice_take_le32(&in, &next) == 0 ? index->from + (next & mask)
							      : index->to;
	if (end > index->to || end < offset + ENGINE_FRAME_HEADER_SIZE)
		return -EBADMSG;
	*ret = (struct pack_entry){
		.frame = {.offset = offset,
			  .size = end - offset - ENGINE_FRAME_HEADER_SIZE,
			  .format = (uint8_t)(word >> OFFSET_BITS)},
		.checksum = checksum,
		.file = {*segment, offset},
	};
	if (file.size > 0) {
		memcpy(ret->file.segment.bytes, file.data, sizeof(*segment));
		ret->file.offset = load_le64(file.data + sizeof(*segment));
	}
	return 0;
}

int pack_entry_checksum(const struct uuid *segment, const struct engine_frame *frame,
			engine_source_fn *read, void *arg, uint32_t *ret)
{
	const size_t step = frame->size < READ_SIZE ? (size_t)frame->size : READ_SIZE;
	uint8_t head[ADDRESS_SIZE + ENGINE_FRAME_HEADER_SIZE];
	struct hash_stream *stream = nullptr;
	void *data = malloc(step + 1);

	store_address(head, segment, frame->offset);
	store_le64(head + ADDRESS_SIZE, frame->size);
	head[sizeof(head) - 1] = frame->format;
	int r = data ? hash_stream_new(&stream) : -ENOMEM;
	if (r == 0)
		hash_stream_update(stream, head, sizeof(head));
	for (uint64_t at = 0; r == 0 && at < frame->size; at += step) {
		const size_t size = frame->size - at < step ? (size_t)(frame->size - at) : step;
		r = read(arg, data, size, at);
		if (r == 0)
			hash_stream_update(stream, data, size);
	}
	if (r == 0) {
		const struct hash hash = hash_stream_sum(stream);
		*ret = load_le32(hash.bytes);
	}
	hash_stream_free(stream);
	free(data);
	return r;
}
