/*
 * Cache file headers: a decoded header has a key and bounded sizes, and round-trips. Each input is also tried with a
 * valid checksum.
 */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "cloud/backend/block_key.h"
#include "cloud/read/block_cache_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

constexpr int SUMMED = 4080;

static void judge(struct slice bytes)
{
	struct cache_header header, decoded;
	uint8_t encoded[CACHE_FILE_HEADER_SIZE];
	int r = cache_file_decode(bytes, &header);
	invariant(r == 0 || (r == -ENODATA && bytes.size < CACHE_FILE_HEADER_SIZE) ||
		  r == -EBADMSG);
	if (r < 0)
		return;
	const struct cache_file file = header.file;
	invariant(block_key_parse(file.key, nullptr) == 0);
	invariant(file.head.size <= BLOCK_STORE_SIZE_MAX);
	invariant(file.head.first_frame == BLOCK_NO_FRAME ||
		  file.head.first_frame < file.head.size);
	invariant(strnlen(file.head.etag, BLOCK_ETAG_SIZE) < BLOCK_ETAG_SIZE);

	cache_file_encode(&header, encoded);
	struct slice whole = {.data = encoded, .size = sizeof(encoded)};
	invariant(cache_file_decode(whole, &decoded) == 0);
	invariant(decoded.chunks == header.chunks &&
		  memcmp(decoded.sums, header.sums, sizeof(header.sums)) == 0);
	const struct cache_file again = decoded.file;
	invariant(strcmp(again.key, file.key) == 0 && strcmp(again.head.etag, file.head.etag) == 0);
	invariant(again.head.size == file.head.size &&
		  again.head.first_frame == file.head.first_frame &&
		  again.head.modified_ns == file.head.modified_ns &&
		  again.head.recorded == file.head.recorded &&
		  hash_equal(&again.head.hash, &file.head.hash));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	judge((struct slice){.data = data, .size = size});

	uint8_t header[CACHE_FILE_HEADER_SIZE] = {};
	if (size > 0)
		memcpy(header, data, size < SUMMED ? size : SUMMED);
	struct hash sum = hash_of(header, SUMMED);
	memcpy(header + SUMMED, sum.bytes, HASH_SIZE);
	judge((struct slice){.data = header, .size = sizeof(header)});
	return 0;
}
