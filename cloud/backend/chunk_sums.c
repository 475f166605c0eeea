/* Computes and checks the checksums of an object's chunks. The header describes their format. */
#include "cloud/backend/chunk_sums.h"

#include <string.h>

#include <openssl/evp.h>

#include "base/slice.h"

constexpr int SHIFT_MIN = 18;
constexpr int SHIFT_MAX = 26;
constexpr int CHUNKS_MAX = 23;
constexpr int SUM_SIZE = 8;
constexpr int BYTES_MAX = (CHUNK_SUMS_SIZE - 1) / 4 * 3;

static_assert(1 + CHUNKS_MAX * SUM_SIZE <= BYTES_MAX, "the text holds every checksum");

static uint8_t shift_of(uint64_t size)
{
	uint8_t shift = SHIFT_MIN;

	while (shift < SHIFT_MAX && size > (uint64_t)CHUNKS_MAX << shift)
		shift++;
	return shift;
}

uint64_t chunk_size_of(uint64_t size)
{
	return (uint64_t)1 << shift_of(size);
}

bool chunk_sums_of(const void *data, size_t size, struct chunk_sums *ret)
{
	uint8_t bytes[BYTES_MAX] = {shift_of(size)};
	const size_t chunk = (size_t)chunk_size_of(size);
	size_t length = 1;

	if (size <= chunk || size > CHUNKS_MAX * chunk)
		return false;
	for (size_t at = 0; at < size; at += chunk, length += SUM_SIZE)
		store_le64(bytes + length, hash64_of((const uint8_t *)data + at,
						     size - at < chunk ? size - at : chunk));
	(void)EVP_EncodeBlock((unsigned char *)ret->text, bytes, (int)length);
	return true;
}

bool chunk_sums_match(const struct chunk_sums *sums, const void *data, size_t size, uint64_t offset)
{
	const size_t text_length = strnlen(sums->text, CHUNK_SUMS_SIZE - 1);
	uint8_t bytes[BYTES_MAX] = {};

	const int length = EVP_DecodeBlock(bytes, (const uint8_t *)sums->text, (int)text_length);
	if (length < 1 || bytes[0] < SHIFT_MIN || bytes[0] > SHIFT_MAX)
		return false;
	const size_t chunk = (size_t)1 << bytes[0], count = (size_t)(length - 1) / SUM_SIZE;
	if (size == 0 || offset % chunk != 0)
		return false;
	for (size_t at = 0; at < size; at += chunk) {
		const uint64_t i = offset / chunk + at / chunk;
		const size_t piece = size - at < chunk ? size - at : chunk;
		if (i >= count || load_le64(bytes + 1 + i * SUM_SIZE) !=
					  hash64_of((const uint8_t *)data + at, piece))
			return false;
	}
	return true;
}
