/*
 * A streaming JSON writer, into a buffer or a stdio stream. With neither it only checks the depth.
 *
 * Calls come in the order of the text: a key before each value of a map, a close for each open.
 *
 * Errors are sticky, so checking the last json_close() is enough: -EFBIG nested deeper than
 * JSON_DEPTH_MAX, or the buffer is full; -ENOMEM. Errors of a stream are left to ferror().
 */
#ifndef PROTOFS_BASE_TEXT_JSON_WRITER_H
#define PROTOFS_BASE_TEXT_JSON_WRITER_H

#include <stdint.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/slice.h"
#include "base/uuid.h"

constexpr int JSON_DEPTH_MAX = 128;

enum json_style {
	JSON_COMPACT,  /* {"a":1,"b":2} */
	JSON_LINE,     /* {"a": 1, "b": 2} */
	JSON_INDENT_2, /* one value per line */
	JSON_INDENT_4,
};

struct json_writer {
	struct buf *out;
	FILE *stream;
	enum json_style style;
	unsigned depth; /* number of open containers */
	bool filled;    /* the innermost container has a value */
	bool after_key;
	int error;
	bool too_deep; /* distinguishes the two causes of -EFBIG */
};

enum json_container { JSON_MAP, JSON_ARRAY };

int json_open(struct json_writer *w, enum json_container kind);
int json_close(struct json_writer *w, enum json_container kind);

/* Each of these writes a value or, with KEY, the key of the next value. */
int json_verbatim(struct json_writer *w, struct slice text, bool key); /* TEXT is JSON already */
int json_string(struct json_writer *w, struct slice utf8, bool key);
int json_base64(struct json_writer *w, struct slice bytes, bool key); /* RFC 4648, padded */

/* Shorthands for C strings. json_name_*() write a key and its value; a nullptr string is null. */
int json_text(struct json_writer *w, const char *json);
int json_key(struct json_writer *w, const char *name);
int json_name_string(struct json_writer *w, const char *name, const char *value);
int json_name_uint(struct json_writer *w, const char *name, uint64_t value);
int json_name_double(struct json_writer *w, const char *name, double value, int decimals);
int json_name_bool(struct json_writer *w, const char *name, bool value);
int json_name_uuid(struct json_writer *w, const char *name, const struct uuid *value);

/* A map on one line of STREAM, as --json prints it. */
struct json_writer json_line_begin(FILE *stream);
void json_line_end(struct json_writer *w);

#endif
