/* Guesses the stored position of chunks; range_guess.h has the rules. */
#include "cloud/encoding/range_guess.h"

#include "base/compare.h"

constexpr int RAW_CHUNK_SIZE = OBJECT_CHUNK_SIZE + CIPHER_TAG_SIZE;
constexpr int RANGE_SIZE_MAX = 1 << 20; /* bounds the cost of a wrong guess */
constexpr int MARGIN_PART = 8;
constexpr int DOUBT_TO_DISTRUST = 2;
constexpr int DOUBT_MAX = 4;

bool range_guess_make(const struct range_guesser *guesser, uint64_t offset, size_t size,
		      struct range_guess *ret)
{
	if (size == 0 || size > RANGE_SIZE_MAX || offset > BLOCK_STORE_SIZE_MAX)
		return false;
	const uint64_t first = offset / OBJECT_CHUNK_SIZE;
	const uint64_t end = (offset + size + OBJECT_CHUNK_SIZE - 1) / OBJECT_CHUNK_SIZE;
	const uint64_t stored = RAW_CHUNK_SIZE - guesser->saved;
	/* The error grows with the offset, and is small if chunks shrink very little or very much. */
	const uint64_t margin =
		min_u64(end * min_u64(stored, guesser->saved) / MARGIN_PART, OBJECT_CHUNK_SIZE);

	*ret = (struct range_guess){
		.from = (size_t)(first * stored - min_u64(first * stored, margin)),
		.to = (size_t)(OBJECT_START_SIZE + end * stored + margin),
		.trusted = guesser->doubt < DOUBT_TO_DISTRUST,
	};
	return true;
}

void range_guess_learn(struct range_guesser *guesser, const struct object_header *header,
		       bool right)
{
	const size_t whole = (size_t)(header->size / OBJECT_CHUNK_SIZE);

	if (whole > 0)
		guesser->saved =
			RAW_CHUNK_SIZE - (header->offsets[whole] - header->offsets[0]) / whole;
	if (right && guesser->doubt > 0)
		guesser->doubt--;
	if (!right && guesser->doubt < DOUBT_MAX)
		guesser->doubt++;
}
