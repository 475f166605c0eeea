/* The streaming JSON writer: separators, indentation and escapes. */
#include "base/text/json_writer.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "base/invariant.h"

static void put(struct json_writer *w, const void *data, size_t size)
{
	if (w->error == 0 && w->out)
		w->error = buf_append(w->out, data, size);
	else if (w->error == 0 && w->stream)
		(void)fwrite(data, 1, size, w->stream);
}

static void put_line(struct json_writer *w)
{
	char line[1 + 4 * JSON_DEPTH_MAX];
	if (w->style < JSON_INDENT_2)
		return;
	size_t size = 1 + (w->style == JSON_INDENT_2 ? 2 : 4) * w->depth;
	memset(line, ' ', size);
	line[0] = '\n';
	put(w, line, size);
}

/* What stands between the last thing written and a value or key. */
static void begin(struct json_writer *w)
{
	if (w->after_key) {
		w->after_key = false;
		return;
	}
	if (w->depth == 0)
		return;
	if (w->filled)
		put(w, ", ", w->style == JSON_LINE ? 2 : 1);
	w->filled = true;
	put_line(w);
}

static int end(struct json_writer *w, bool key)
{
	if (key) {
		w->after_key = true;
		put(w, ": ", w->style == JSON_COMPACT ? 1 : 2);
	}
	return w->error;
}

int json_open(struct json_writer *w, enum json_container kind)
{
	begin(w);
	if (w->error < 0)
		return w->error;
	if (w->depth == JSON_DEPTH_MAX) {
		w->too_deep = true;
		w->error = -EFBIG;
		return w->error;
	}
	w->depth++;
	w->filled = false;
	put(w, kind == JSON_MAP ? "{" : "[", 1);
	return w->error;
}

int json_close(struct json_writer *w, enum json_container kind)
{
	if (w->error < 0)
		return w->error;
	invariant(w->depth > 0 && !w->after_key);
	w->depth--;
	if (w->filled)
		put_line(w);
	w->filled = true; /* the one around it now holds this one */
	put(w, kind == JSON_MAP ? "}" : "]", 1);
	return w->error;
}

int json_verbatim(struct json_writer *w, struct slice text, bool key)
{
	begin(w);
	put(w, text.data, text.size);
	return end(w, key);
}

/* The escape of C, nullptr if it needs none. SPARE holds it where it is no constant. */
static const char *escape_of(uint8_t c, char spare[static 8])
{
	switch (c) {
	case '"':
		return "\\\"";
	case '\\':
		return "\\\\";
	case '\b':
		return "\\b";
	case '\f':
		return "\\f";
	case '\n':
		return "\\n";
	case '\r':
		return "\\r";
	case '\t':
		return "\\t";
	default:
		if (c >= 0x20)
			return nullptr;
		(void)snprintf(spare, 8, "\\u%04x", c);
		return spare;
	}
}

static void put_escaped(struct json_writer *w, struct slice text)
{
	char spare[8];
	size_t done = 0;

	if (text.size == 0)
		return;
	for (size_t i = 0; w->error == 0 && i < text.size; i++) {
		const char *escape = escape_of(text.data[i], spare);
		if (!escape)
			continue;
		put(w, text.data + done, i - done);
		put(w, escape, strlen(escape));
		done = i + 1;
	}
	put(w, text.data + done, text.size - done);
}

int json_string(struct json_writer *w, struct slice utf8, bool key)
{
	begin(w);
	put(w, "\"", 1);
	put_escaped(w, utf8);
	put(w, "\"", 1);
	return end(w, key);
}

static void base64_group(const uint8_t *bytes, size_t count, char out[static 4])
{
	static const char digits[] =
		"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
	uint32_t bits = (uint32_t)bytes[0] << 16;
	if (count > 1)
		bits |= (uint32_t)bytes[1] << 8;
	if (count > 2)
		bits |= bytes[2];
	out[0] = digits[bits >> 18];
	out[1] = digits[bits >> 12 & 63];
	out[2] = count > 1 ? digits[bits >> 6 & 63] : '=';
	out[3] = count > 2 ? digits[bits & 63] : '=';
}

int json_base64(struct json_writer *w, struct slice bytes, bool key)
{
	constexpr int GROUPS = 256;
	char text[4 * GROUPS];
	begin(w);
	put(w, "\"", 1);

	while (w->error == 0 && bytes.size > 0) {
		size_t size = 0;
		while (bytes.size > 0 && size < sizeof(text)) {
			size_t count = bytes.size < 3 ? bytes.size : 3;
			base64_group(bytes.data, count, text + size);
			bytes.data += count;
			bytes.size -= count;
			size += 4;
		}
		put(w, text, size);
	}
	put(w, "\"", 1);
	return end(w, key);
}

int json_text(struct json_writer *w, const char *json)
{
	return json_verbatim(w, slice_of_text(json), false);
}

int json_key(struct json_writer *w, const char *name)
{
	return json_string(w, slice_of_text(name), true);
}

int json_name_string(struct json_writer *w, const char *name, const char *value)
{
	json_key(w, name);
	return value ? json_string(w, slice_of_text(value), false) : json_text(w, "null");
}

int json_name_uint(struct json_writer *w, const char *name, uint64_t value)
{
	char text[24];
	(void)snprintf(text, sizeof(text), "%" PRIu64, value);
	json_key(w, name);
	return json_text(w, text);
}

int json_name_bool(struct json_writer *w, const char *name, bool value)
{
	json_key(w, name);
	return json_text(w, value ? "true" : "false");
}

int json_name_double(struct json_writer *w, const char *name, double value, int decimals)
{
	char text[384];
	(void)snprintf(text, sizeof(text), "%.*f", decimals, value);
	json_key(w, name);
	return json_text(w, isfinite(value) ? text : "null");
}

int json_name_uuid(struct json_writer *w, const char *name, const struct uuid *value)
{
	char text[UUID_TEXT_LENGTH + 1];
	return json_name_string(w, name, uuid_format(value, text));
}

struct json_writer json_line_begin(FILE *stream)
{
	struct json_writer w = {.stream = stream, .style = JSON_LINE};
	json_open(&w, JSON_MAP);
	return w;
}

void json_line_end(struct json_writer *w)
{
	if (json_close(w, JSON_MAP) == 0)
		put(w, "\n", 1);
}
