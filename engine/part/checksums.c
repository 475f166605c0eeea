/* Incremental checksums of a part, per page and per MiB of its segment. */
#include "engine/part/checksums.h"

#include <errno.h>
#include <stdlib.h>

#include "base/invariant.h"
#include "base/slice.h"
#include "engine/engine.h"
#include "engine/part/format.h"

int part_checksums_new(uint64_t start, uint64_t length_max, const void *head,
		       struct part_checksums **ret)
{
	struct part_checksums *sums = calloc(1, sizeof(*sums));
	if (!sums)
		return -ENOMEM;
	sums->start = start;
	sums->length_max = length_max;
	sums->mib_first = start / ENGINE_SUM_SIZE;
	sums->pages = calloc((size_t)(length_max / PART_PAGE_SIZE) + 1, sizeof(struct hash));
	sums->mibs = calloc((size_t)(length_max / ENGINE_SUM_SIZE) + 2, sizeof(struct hash));
	if (!sums->pages || !sums->mibs || hash_stream_new(&sums->page) < 0 ||
	    hash_stream_new(&sums->mib) < 0) {
		part_checksums_free(sums);
		return -ENOMEM;
	}
	if (start % ENGINE_SUM_SIZE)
		hash_stream_update(sums->mib, head, (size_t)(start % ENGINE_SUM_SIZE));
	*ret = sums;
	return 0;
}

int part_checksums_add_blocks(struct part_checksums *sums)
{
	sums->blocks = malloc((size_t)(sums->length_max / DISK_BLOCK_SIZE) * sizeof(uint64_t));
	return sums->blocks ? hash_stream_new(&sums->block) : -ENOMEM;
}

void part_checksums_free(struct part_checksums *sums)
{
	if (!sums)
		return;
	hash_stream_free(sums->page);
	hash_stream_free(sums->mib);
	hash_stream_free(sums->block);
	free(sums->blocks);
	free(sums->pages);
	free(sums->mibs);
	free(sums);
}

/* Feeds STREAM, and stores a checksum at each multiple of UNIT. */
static void feed_units(struct hash_stream *stream, uint64_t position, uint64_t unit,
		       const uint8_t *data, size_t size, struct hash *sums)
{
	while (size) {
		uint64_t allocated = unit - position % unit;
		size_t take = size < allocated ? size : (size_t)allocated;
		hash_stream_update(stream, data, take);
		if (take == allocated) {
			*sums++ = hash_stream_sum(stream);
			hash_stream_reset(stream);
		}
		position += take;
		data += take;
		size -= take;
	}
}

static void feed_blocks(struct part_checksums *sums, const uint8_t *data, size_t size)
{
	for (size_t done = 0, take; done < size; done += take) {
		const uint64_t at = sums->length + done;
		const size_t left = DISK_BLOCK_SIZE - (size_t)(at % DISK_BLOCK_SIZE);
		struct hash sum = {};

		take = size - done < left ? size - done : left;
		feed_units(sums->block, at, DISK_BLOCK_SIZE, data + done, take, &sum);
		if (take == left)
			sums->blocks[at / DISK_BLOCK_SIZE] = load_le64(sum.bytes);
	}
}

void part_checksums_feed(struct part_checksums *sums, const void *data, size_t size)
{
	invariant(size <= sums->length_max - sums->length);

	uint64_t position = sums->start + sums->length;
	feed_units(sums->page, sums->length, PART_PAGE_SIZE, data, size,
		   sums->pages + sums->length / PART_PAGE_SIZE);
	feed_units(sums->mib, position, ENGINE_SUM_SIZE, data, size,
		   sums->mibs + (position / ENGINE_SUM_SIZE - sums->mib_first));
	if (sums->blocks)
		feed_blocks(sums, data, size);
	sums->length += size;
}

struct hash part_checksums_tail(const struct part_checksums *sums)
{
	return hash_stream_sum(sums->page);
}
