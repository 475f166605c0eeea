/* Builds and parses the objects of the atom index. */
#include "cloud/manifest/atom_index.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/leb128.h"

constexpr int IDENTITY_SIZE = 40;
constexpr int HEADER_SIZE = 56;
constexpr int SUM_SIZE = 8;
constexpr int FRAME_SIZE_MIN = 9;

static void store_identity(uint8_t out[static IDENTITY_SIZE], const struct atom_span *span)
{
	static const char magic[] = "PFSIDX02";

	memcpy(out, magic, sizeof(magic) - 1);
	memcpy(out + 8, span->segment.bytes, sizeof(span->segment.bytes));
	store_le64(out + 24, span->created_ns);
	store_le64(out + 32, span->start);
}

int atom_index_begin(struct buf *out, const struct atom_span *span,
		     const struct timeline_point *origin)
{
	uint8_t header[HEADER_SIZE];

	store_identity(header, span);
	store_le64(header + 40, origin->n);
	store_le64(header + 48, origin->session);
	return buf_append(out, header, sizeof(header));
}

int atom_index_add(struct buf *out, uint64_t distance)
{
	uint8_t bytes[LEB128_MAX];
	const size_t size = leb128_store(bytes, distance);

	return buf_append(out, bytes, size);
}

int atom_index_end(struct buf *out)
{
	uint8_t sum[SUM_SIZE];

	store_le64(sum, hash64_of(out->data, out->size));
	return buf_append(out, sum, sizeof(sum));
}

/* Only counts the frames if INDEX has no array for them. */
static int take_boundaries(struct slice in, uint64_t start, struct atom_index *index)
{
	uint64_t at, size;

	if (leb128_take(&in, &at) < 0)
		return -EBADMSG;
	for (index->count = 0; in.size > 0; index->count++) {
		if (at >= ATOM_INDEX_SPAN || leb128_take(&in, &size) < 0 || size < FRAME_SIZE_MIN)
			return -EBADMSG;
		if (index->frames)
			index->frames[index->count] = (uint32_t)at;
		at += size;
	}
	index->last = start + at;
	return 0;
}

int atom_index_parse(struct slice in, const struct atom_span *span, struct atom_index *ret)
{
	struct atom_index index = {};
	uint8_t identity[IDENTITY_SIZE];

	store_identity(identity, span);
	if (in.size < HEADER_SIZE + SUM_SIZE || memcmp(in.data, identity, IDENTITY_SIZE) != 0 ||
	    load_le64(in.data + in.size - SUM_SIZE) != hash64_of(in.data, in.size - SUM_SIZE))
		return -EBADMSG;
	index.origin = (struct timeline_point){load_le64(in.data + 40), load_le64(in.data + 48)};
	const struct slice body = {.data = in.data + HEADER_SIZE,
				   .size = in.size - HEADER_SIZE - SUM_SIZE};
	int r = take_boundaries(body, span->start, &index);
	if (r == 0 && index.count > 0) {
		index.frames = calloc(index.count, sizeof(*index.frames));
		r = index.frames ? take_boundaries(body, span->start, &index) : -ENOMEM;
	}
	if (r < 0)
		free(index.frames);
	else
		*ret = index;
	return r;
}
