/* Unsigned LEB128 numbers below 2^42, which is enough for the size of any frame. */
#ifndef PROTOFS_BASE_LEB128_H
#define PROTOFS_BASE_LEB128_H

#include "base/slice.h"

constexpr int LEB128_MAX = 6;

/* Returns the number of bytes. */
static inline size_t leb128_store(uint8_t out[static LEB128_MAX], uint64_t value)
{
	size_t n = 0;

	for (; value >= 0x80 && n < LEB128_MAX - 1; value >>= 7)
		out[n++] = (uint8_t)(value | 0x80);
	out[n++] = (uint8_t)value;
	return n;
}

/* Stores COUNT numbers, and returns their end. Each is cut to 42 bits. */
static inline uint8_t *leb128_store_all(uint8_t *out, const uint64_t *values, size_t count)
{
	for (size_t i = 0; i < count; i++)
		out += leb128_store(out, values[i] & ((UINT64_C(1) << (7 * LEB128_MAX)) - 1));
	return out;
}

/* -ENODATA truncated; -EBADMSG out of range. */
[[nodiscard]] static inline int leb128_take(struct slice *in, uint64_t *ret)
{
	uint64_t value = 0;

	for (unsigned i = 0; i < LEB128_MAX; i++) {
		if (i >= in->size)
			return -ENODATA;
		uint8_t byte = in->data[i];
		value |= (uint64_t)(byte & 0x7f) << (7 * i);
		if (!(byte & 0x80)) {
			in->data += i + 1;
			in->size -= i + 1;
			*ret = value;
			return 0;
		}
	}
	return -EBADMSG;
}

[[nodiscard]] static inline int leb128_take_all(struct slice *in, uint64_t *const *ret,
						size_t count)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++)
		r = leb128_take(in, ret[i]);
	return r;
}

#endif
