/* Decodes a string that yajl has validated. */
#include "codec/json_string.h"

#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"

constexpr int ESCAPE_SIZE = 6 /* \uXXXX */;

/* The text between the quotes of the string that ends before END. */
static struct slice string_before(struct slice text, size_t end)
{
	invariant(end >= 2 && end <= text.size);
	size_t start = end - 1;

	/* A backslash precedes every quote within a string, but never the opening one. */
	while (text.data[start - 1] != '"' || (start > 1 && text.data[start - 2] == '\\'))
		start--;
	return (struct slice){.data = text.data + start, .size = end - 1 - start};
}

/* The code unit of the \u escape at AT, or 0 if there is none. */
static uint32_t unit_at(struct slice string, size_t at)
{
	char digits[5] = "";

	if (string.size - at >= ESCAPE_SIZE && memcmp(string.data + at, "\\u", 2) == 0)
		memcpy(digits, string.data + at + 2, 4);
	return (uint32_t)strtoul(digits, nullptr, 16);
}

static int append_code_point(struct buf *out, uint32_t code)
{
	static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
	const size_t last = (size_t)(code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
	uint8_t bytes[4];

	for (size_t i = last; i > 0; i--, code >>= 6)
		bytes[i] = (uint8_t)(0x80 | (code & 0x3f));
	bytes[0] = (uint8_t)(leads[last] | code);
	return buf_append(out, bytes, last + 1);
}

/* Returns the code point of the escape at *AT, and advances past it. */
static uint32_t take_escape(struct slice string, size_t *at)
{
	static const char letters[] = "bfnrt", controls[] = "\b\f\n\r\t";
	const uint8_t letter = string.data[*at + 1];

	if (letter != 'u') {
		const char *found = strchr(letters, letter);
		*at += 2;
		return found ? (uint8_t)controls[found - letters] : letter;
	}
	const uint32_t high = unit_at(string, *at), low = unit_at(string, *at + ESCAPE_SIZE);
	*at += ESCAPE_SIZE;
	if ((high & 0xfc00) != 0xd800 || (low & 0xfc00) != 0xdc00)
		return high;
	*at += ESCAPE_SIZE;
	return 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff));
}

int json_string_unescape(struct slice string, struct buf *out)
{
	int r = 0;

	buf_clear(out);
	for (size_t at = 0; r == 0 && at < string.size;) {
		const uint8_t *escape = memchr(string.data + at, '\\', string.size - at);
		const size_t end = escape ? (size_t)(escape - string.data) : string.size;
		r = buf_append(out, string.data + at, end - at);
		at = end;
		if (r == 0 && escape)
			r = append_code_point(out, take_escape(string, &at));
	}
	return r;
}

int json_string_decode(yajl_handle yajl, struct slice text, struct buf *out)
{
	return json_string_unescape(string_before(text, yajl_get_bytes_consumed(yajl)), out);
}
