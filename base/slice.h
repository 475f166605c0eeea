/* A borrowed range of bytes, and the checked cursor through which all disk and wire bytes pass. */
#ifndef PROTOFS_BASE_SLICE_H
#define PROTOFS_BASE_SLICE_H

#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/le.h"

struct slice {
	const uint8_t *data;
	size_t size;
};

static inline struct slice slice_of_text(const char *text)
{
	return (struct slice){.data = (const uint8_t *)text, .size = strlen(text)};
}

static inline bool slice_is_text(struct slice in, const char *text)
{
	return in.size == strlen(text) && memcmp(in.data, text, in.size) == 0;
}

/*
 * Moves SIZE bytes from the front of IN to RET. -ENODATA, with nothing moved, if IN is shorter:
 * the comparison comes before any arithmetic, so that no size can overflow.
 */
[[nodiscard]] static inline int slice_take(struct slice *in, size_t size, struct slice *ret)
{
	if (size > in->size)
		return -ENODATA;
	*ret = (struct slice){.data = in->data, .size = size};
	in->data += size;
	in->size -= size;
	return 0;
}

[[nodiscard]] static inline int slice_take_le32(struct slice *in, uint32_t *ret)
{
	struct slice bytes;
	int r = slice_take(in, sizeof(*ret), &bytes);
	if (r < 0)
		return r;
	*ret = load_le32(bytes.data);
	return 0;
}

[[nodiscard]] static inline int slice_take_le64(struct slice *in, uint64_t *ret)
{
	struct slice bytes;
	int r = slice_take(in, sizeof(*ret), &bytes);
	if (r < 0)
		return r;
	*ret = load_le64(bytes.data);
	return 0;
}

/* Takes a line from IN. RET lacks the newline. False: no whole line is left. */
static inline bool slice_line(struct slice *in, struct slice *ret)
{
	const uint8_t *end = in->size ? memchr(in->data, '\n', in->size) : nullptr;
	if (!end)
		return false;
	*ret = (struct slice){.data = in->data, .size = (size_t)(end - in->data)};
	*in = (struct slice){.data = end + 1, .size = in->size - ret->size - 1};
	return true;
}

/* Equal to itself shifted by one, and the first byte is zero. */
static inline bool slice_is_zero(struct slice in)
{
	return in.size == 0 || (in.data[0] == 0 && memcmp(in.data, in.data + 1, in.size - 1) == 0);
}

#endif
