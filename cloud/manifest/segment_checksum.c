/* The running checksum of a segment, in the form that manifests record. */
#include "cloud/manifest/segment_checksum.h"

#include <protofs/segment_source.h>

int segment_checksum_init(struct segment_checksum *sum, uint64_t length)
{
	*sum = (struct segment_checksum){.length = length};
	int r = hash_stream_new(&sum->chunk);
	return r < 0 ? r : hash_stream_new(&sum->total);
}

void segment_checksum_done(struct segment_checksum *sum)
{
	hash_stream_free(sum->chunk);
	hash_stream_free(sum->total);
}

void segment_checksum_add(struct segment_checksum *sum, const uint8_t *data, size_t size)
{
	while (size > 0 && sum->offset < sum->length) {
		uint64_t rest = SOURCE_SUM_SIZE - sum->offset % SOURCE_SUM_SIZE;
		if (rest > sum->length - sum->offset)
			rest = sum->length - sum->offset;
		const size_t n = size < rest ? size : (size_t)rest;
		hash_stream_update(sum->chunk, data, n);
		data += n;
		size -= n;
		sum->offset += n;
		if (n == rest) {
			const struct hash hash = hash_stream_sum(sum->chunk);
			hash_stream_update(sum->total, &hash, sizeof(hash));
			hash_stream_reset(sum->chunk);
		}
	}
}

bool segment_checksum_differs(const struct segment_checksum *sum, const struct hash *expected)
{
	const struct hash hash = hash_stream_sum(sum->total);
	return sum->length > 0 && sum->offset == sum->length && !hash_equal(&hash, expected);
}
