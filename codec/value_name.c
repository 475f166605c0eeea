/* Escapes the map keys of an atom into file names. */
#include "codec/atom_tree.h"

#include <inttypes.h>

#include "base/hash.h"

constexpr int HASH_SUFFIX_SIZE = 17; /* '%' and 16 digits */

/* Whether the byte AT of KEY must be written as '%' and two digits. DOTS: only dots came before. */
static bool is_escaped(struct slice key, size_t at, bool dots)
{
	uint8_t byte = key.data[at];
	return byte == '/' || byte == '%' || byte == '\0' || (dots && byte == '.');
}

static bool continues_character(uint8_t byte)
{
	return (byte & 0xc0) == 0x80;
}

/*
 * Appends as much of KEY as fits into SIZE_MAX bytes, never a part of a character or of an escape. RET says
 * whether that was all of it.
 */
[[nodiscard]] static int append_escaped(struct slice key, size_t size_max, struct buf *out,
					bool *ret)
{
	size_t begin = out->size, whole = begin; /* WHOLE: where the last character ended */
	bool dots = true;

	for (size_t i = 0; i < key.size; i++) {
		bool escaped = is_escaped(key, i, dots);
		dots = dots && key.data[i] == '.';
		if (!continues_character(key.data[i]))
			whole = out->size;
		if (out->size - begin + (escaped ? 3 : 1) > size_max) {
			out->size = whole;
			*ret = false;
			return 0;
		}
		int r = escaped ? buf_printf(out, "%%%02X", key.data[i])
				: buf_append(out, &key.data[i], 1);
		if (r < 0)
			return r;
	}
	*ret = true;
	return 0;
}

int value_name(struct slice key, struct buf *out)
{
	size_t begin = out->size;
	bool whole;

	int r = key.size ? append_escaped(key, VALUE_NAME_MAX, out, &whole)
			 : buf_append_text(out, "%");
	if (r == 0 && key.size && !whole) {
		out->size = begin;
		r = append_escaped(key, VALUE_NAME_MAX - HASH_SUFFIX_SIZE, out, &whole);
		if (r == 0)
			r = buf_printf(out, "%%%016" PRIx64, hash64_of(key.data, key.size));
	}
	return r < 0 ? r : buf_append(out, "", 1);
}
