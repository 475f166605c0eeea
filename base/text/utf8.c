/* Validates and escapes UTF-8, and reads users' text files. */
#include "base/text/utf8.h"

#include <ctype.h>
#include <string.h>

#include "base/buf.h"

/* What may follow a lead byte: how many bytes, and the range of the first of them. */
static struct utf8 after_lead(uint8_t lead)
{
	if (lead >= 0xc2 && lead <= 0xdf)
		return (struct utf8){1, 0x80, 0xbf};
	if (lead == 0xe0)
		return (struct utf8){2, 0xa0, 0xbf}; /* below: overlong */
	if (lead == 0xed)
		return (struct utf8){2, 0x80, 0x9f}; /* above: surrogates */
	if (lead >= 0xe1 && lead <= 0xef)
		return (struct utf8){2, 0x80, 0xbf};
	if (lead == 0xf0)
		return (struct utf8){3, 0x90, 0xbf}; /* below: overlong */
	if (lead >= 0xf1 && lead <= 0xf3)
		return (struct utf8){3, 0x80, 0xbf};
	if (lead == 0xf4)
		return (struct utf8){3, 0x80, 0x8f}; /* above: more than U+10FFFF */
	return (struct utf8){};
}

bool utf8_step(struct utf8 *state, uint8_t byte)
{
	if (state->missing > 0) {
		bool fits = byte >= state->min && byte <= state->max;
		*state = (struct utf8){(uint8_t)(state->missing - 1), 0x80, 0xbf};
		return fits;
	}
	if (byte < 0x80)
		return true;
	*state = after_lead(byte);
	return state->missing > 0;
}

bool utf8_valid(struct slice text, size_t *ret_at)
{
	struct utf8 state = {};
	size_t good = 0;

	while (text.size - good >= sizeof(uint64_t) &&
	       !(load_le64(text.data + good) & 0x8080808080808080))
		good += sizeof(uint64_t);
	for (size_t i = good; i < text.size && utf8_step(&state, text.data[i]); i++)
		if (state.missing == 0)
			good = i + 1;
	if (ret_at)
		*ret_at = good;
	return good == text.size;
}

int utf8_append_escaped(struct buf *out, const char *text)
{
	const struct slice bytes = {.data = (const uint8_t *)text, .size = strlen(text)};
	const bool is_utf8 = utf8_valid(bytes, nullptr);
	int r = 0;

	for (size_t i = 0; r == 0 && i < bytes.size; i++) {
		const uint8_t byte = bytes.data[i];
		const bool plain = byte < 0x80 ? byte >= ' ' && byte != 0x7f && byte != '\\'
					       : is_utf8;

		r = plain ? buf_append(out, &byte, 1) : buf_printf(out, "\\x%02x", byte);
	}
	return r;
}

int utf8_append_markup(struct buf *out, struct slice text)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < text.size; i++)
		r = text.data[i] == '&'   ? buf_append_text(out, "&amp;")
		    : text.data[i] == '<' ? buf_append_text(out, "&lt;")
		    : text.data[i] == '>' ? buf_append_text(out, "&gt;")
					  : buf_append(out, &text.data[i], 1);
	return r;
}

void utf8_skip_mark(struct slice *text)
{
	if (text->size >= 3 && memcmp(text->data, "\xef\xbb\xbf", 3) == 0)
		*text = (struct slice){text->data + 3, text->size - 3};
}

struct slice utf8_strip(struct slice text)
{
	utf8_skip_mark(&text);
	while (text.size > 0 && isspace(text.data[text.size - 1]))
		text.size--;
	while (text.size > 0 && isspace(*text.data))
		text = (struct slice){text.data + 1, text.size - 1};
	return text;
}

struct slice utf8_trim(struct slice text)
{
	utf8_skip_mark(&text);
	while (text.size > 0 &&
	       (text.data[text.size - 1] == '\n' || text.data[text.size - 1] == '\r'))
		text.size--;
	return text;
}

int utf8_read(struct slice *text, const char *name, int code, struct reterr *err)
{
	if (text->size > 0 && memchr(text->data, '\0', text->size))
		return reterr_set(err, code, "%s is binary or UTF-16: save it as UTF-8", name);
	utf8_skip_mark(text);
	return 0;
}
