/* Streaming validators for JSON and MessagePack, in constant memory. */
#include "codec/format_check.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <yajl/yajl_parse.h>

#include "base/attr.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "codec/msgpack_reader.h"
#include "engine/engine.h"

constexpr int WINDOW_SIZE = 64 << 10;
constexpr int WORD_MAX = 1 << 20; /* of a number, which yajl rescans with each piece */
constexpr int MARK_SIZE = 3;

/*
 * yajl validates the structure. It would buffer and rescan a string that arrives in pieces, so
 * strings are validated here, and yajl sees only their quotes.
 */
struct json {
	yajl_handle yajl;
	unsigned mark; /* bytes of the byte-order mark so far */
	unsigned depth;
	size_t word; /* bytes of the number or name so far */
	enum { OUTSIDE, INSIDE, ESCAPE, HEX_1, HEX_2, HEX_3, HEX_4 } string;
	struct utf8 utf8;
};

struct msgpack {
	uint64_t left[JSON_DEPTH_MAX + 1]; /* values to come, level by level */
	unsigned depth;
	uint64_t data; /* bytes to come of a string or the like */
	uint8_t header[MSGPACK_HEADER_MAX];
	size_t header_size; /* bytes buffered of a header split across pieces */
};

struct format_check {
	uint8_t format;
	uint64_t at; /* bytes so far */
	union {
		struct json json;
		struct msgpack msgpack;
	};
};

/* ---- JSON ----------------------------------------------------------------------------------- */

static int refuse_json(uint64_t at, const char *why, struct reterr *err)
{
	return reterr_set(err, -EBADMSG, "invalid JSON at byte %" PRIu64 ": %s", at, why);
}

/* Reports yajl's message, without its prefix and newline. */
static int refuse_structure(struct json *json, uint64_t at, struct reterr *err)
{
	static const char prefix[] = "parse error: ";
	unsigned char *message = yajl_get_error(json->yajl, 0, nullptr, 0);
	char *text = message ? (char *)message : nullptr;

	if (text && strncmp(text, prefix, strlen(prefix)) == 0)
		text += strlen(prefix);
	if (text)
		text[strcspn(text, "\n")] = '\0';
	int r = refuse_json(at, text ? text : "syntax error", err);
	if (message)
		yajl_free_error(json->yajl, message);
	return r;
}

/* Returns false if BYTE is invalid at this point of a string. */
static bool step_string(struct json *json, uint8_t byte)
{
	switch (json->string) {
	case OUTSIDE:
	case INSIDE:
		if (byte == '"' || byte == '\\')
			json->string = byte == '"' ? OUTSIDE : ESCAPE;
		return byte >= ' ' && utf8_step(&json->utf8, byte);
	case ESCAPE:
		json->string = byte == 'u' ? HEX_1 : INSIDE;
		return byte && strchr("\"\\/bfnrtu", byte);
	case HEX_1:
	case HEX_2:
	case HEX_3:
		json->string++;
		break;
	case HEX_4:
		json->string = INSIDE;
		break;
	}
	return byte && strchr("0123456789abcdefABCDEF", byte);
}

/* Returns the end of the bytes from AT on that leave the state of a string as it is. */
static size_t skip_plain(const struct json *json, struct slice piece, size_t at)
{
	if (json->string != INSIDE || json->utf8.missing > 0)
		return at;
	while (at < piece.size && piece.data[at] >= ' ' && piece.data[at] < 0x80 &&
	       piece.data[at] != '"' && piece.data[at] != '\\')
		at++;
	return at;
}

static bool ends_word(uint8_t c)
{
	return c == '"' || c == '{' || c == '}' || c == '[' || c == ']' || c == ',' || c == ':' ||
	       c == ' ' || c == '\t' || c == '\n' || c == '\r';
}

static const char *why_no_string(uint8_t byte, bool in_character)
{
	if (in_character || byte >= 0x80)
		return "it is not UTF-8: save the file as UTF-8";
	return byte < ' ' ? "a control character in a string has to be escaped"
			  : "invalid escape sequence";
}

/* Handles a byte outside strings. */
static int step_structure(struct json *json, uint8_t byte, uint64_t at, struct reterr *err)
{
	if (byte == 0 || byte >= 0xfe)
		return refuse_json(at, "it is not UTF-8; if it is UTF-16, save it as UTF-8", err);
	if (byte == '"')
		json->string = INSIDE;
	if (byte == '{' || byte == '[')
		json->depth++;
	else if ((byte == '}' || byte == ']') && json->depth > 0)
		json->depth--;
	json->word = ends_word(byte) ? 0 : json->word + 1;
	if (json->depth > JSON_DEPTH_MAX)
		return reterr_set(err, -EFBIG, "nested deeper than %d levels at byte %" PRIu64,
				  JSON_DEPTH_MAX, at);
	if (json->word > WORD_MAX)
		return reterr_set(err, -EFBIG, "a number of more than %d digits at byte %" PRIu64,
				  WORD_MAX, at);
	return 0;
}

/* Whether yajl has stopped at what Python and JavaScript print for a float that is not finite. */
static bool is_at_non_finite(struct slice text, size_t consumed)
{
	static const char *const words[] = {"NaN", "Infinity"};

	for (size_t at = consumed ? consumed - 1 : 0; at <= consumed; at++)
		for (size_t i = 0; i < ARRAY_SIZE(words); i++)
			if (at + strlen(words[i]) <= text.size &&
			    memcmp(text.data + at, words[i], strlen(words[i])) == 0)
				return true;
	return false;
}

/* Passes SIZE bytes, which start at offset AT, to yajl. */
static int feed_yajl(struct json *json, const uint8_t *data, size_t size, uint64_t at,
		     struct reterr *err)
{
	if (size == 0 || yajl_parse(json->yajl, data, size) == yajl_status_ok)
		return 0;
	size_t consumed = yajl_get_bytes_consumed(json->yajl); /* with the byte it complains of */
	at += consumed ? consumed - 1 : 0;
	if (is_at_non_finite((struct slice){data, size}, consumed))
		return refuse_json(at, "JSON has no NaN or Infinity: write null, or a string", err);
	return refuse_structure(json, at, err);
}

static int feed_json(struct format_check *check, struct slice piece, struct reterr *err)
{
	static const uint8_t mark[MARK_SIZE] = {0xef, 0xbb, 0xbf};
	struct json *json = &check->json;
	size_t from = 0, i = 0; /* yajl has seen what is before FROM */
	struct reterr why = {};

	while (i < piece.size && json->mark == check->at + i && json->mark < MARK_SIZE &&
	       piece.data[i] == mark[json->mark]) {
		json->mark++;
		from = ++i;
	}
	if (i < piece.size && json->mark % MARK_SIZE != 0)
		return refuse_json(0, "it begins with an incomplete byte-order mark", err);
	for (; i < piece.size; i++) {
		const uint8_t byte = piece.data[i];
		const uint64_t at = check->at + i;
		if (json->string != OUTSIDE) {
			const bool in_character = json->utf8.missing > 0;
			if (!step_string(json, byte))
				return refuse_json(at, why_no_string(byte, in_character), err);
			i = skip_plain(json, piece, i + 1) - 1;
			from = i + (json->string != OUTSIDE); /* the quote that ends it is yajl's */
			continue;
		}
		int r = step_structure(json, byte, at, &why);
		if (r == 0 && json->string == OUTSIDE)
			continue;
		/* An earlier syntax error takes precedence. */
		int before = feed_yajl(json, piece.data + from, i + (r == 0) - from,
				       check->at + from, err);
		if (before < 0 || r < 0)
			return before < 0 ? before : reterr_set(err, r, "%s", why.text);
		from = i + 1;
	}
	return feed_yajl(json, piece.data + from, piece.size - from, check->at + from, err);
}

static int end_json(struct format_check *check, struct reterr *err)
{
	if (check->json.string != OUTSIDE)
		return refuse_json(check->at, "it ends within a string", err);
	if (yajl_complete_parse(check->json.yajl) != yajl_status_ok)
		return refuse_structure(&check->json, check->at, err);
	return 0;
}

/* ---- MessagePack ---------------------------------------------------------------------------- */

static bool is_whole(struct msgpack *msgpack)
{
	while (msgpack->left[msgpack->depth] == 0 && msgpack->depth > 0)
		msgpack->depth--;
	return msgpack->left[msgpack->depth] == 0 && msgpack->data == 0;
}

/* The next header, perhaps from several pieces. 1 it needs more bytes. */
static int take_header(struct msgpack *msgpack, struct slice *in, struct msgpack_item *ret)
{
	int r = msgpack->header_size ? -ENODATA : msgpack_take_header(in, ret);

	while (r == -ENODATA && in->size > 0) {
		msgpack->header[msgpack->header_size++] = *in->data++;
		in->size--;
		struct slice header = {.data = msgpack->header, .size = msgpack->header_size};
		r = msgpack_take_header(&header, ret);
	}
	if (r == 0)
		msgpack->header_size = 0;
	return r == -ENODATA ? 1 : r;
}

/* -EFBIG it is too deep. */
static int add_item(struct msgpack *msgpack, const struct msgpack_item *item)
{
	msgpack->left[msgpack->depth]--;
	msgpack->data = item->data_size;
	if (item->kind != MSGPACK_KIND_ARRAY && item->kind != MSGPACK_KIND_MAP)
		return 0;
	if (msgpack->depth == JSON_DEPTH_MAX)
		return -EFBIG;
	msgpack->left[++msgpack->depth] =
		(uint64_t)item->count * (item->kind == MSGPACK_KIND_MAP ? 2 : 1);
	return 0;
}

static int feed_msgpack(struct format_check *check, struct slice piece, struct reterr *err)
{
	struct msgpack *msgpack = &check->msgpack;
	struct slice rest = piece;
	struct msgpack_item item;

	for (;;) {
		size_t n = msgpack->data < rest.size ? (size_t)msgpack->data : rest.size;
		msgpack->data -= n;
		rest.data += n;
		rest.size -= n;
		if (rest.size == 0)
			return 0;
		const uint64_t at = check->at + (piece.size - rest.size);
		if (is_whole(msgpack))
			return reterr_set(err, -EBADMSG,
					  "invalid MessagePack: trailing data at byte %" PRIu64,
					  at);
		int r = take_header(msgpack, &rest, &item);
		if (r > 0)
			return 0;
		if (r < 0)
			return reterr_set(err, -EBADMSG, "invalid MessagePack at byte %" PRIu64,
					  at);
		r = add_item(msgpack, &item);
		if (r < 0)
			return reterr_set(err, r, "nested deeper than %d levels at byte %" PRIu64,
					  JSON_DEPTH_MAX, at);
	}
}

static int end_msgpack(struct format_check *check, struct reterr *err)
{
	return is_whole(&check->msgpack)
		       ? 0
		       : reterr_set(err, -EBADMSG,
				    "invalid MessagePack: it ends within a value, at byte %" PRIu64,
				    check->at);
}

/* ---- Both ----------------------------------------------------------------------------------- */

int format_check_new(uint8_t format, struct format_check **ret)
{
	struct format_check *check = calloc(1, sizeof(*check));
	if (!check)
		return -ENOMEM;
	check->format = format;
	if (format == ENGINE_FORMAT_MSGPACK) {
		check->msgpack.left[0] = 1;
	} else {
		check->json.yajl = yajl_alloc(nullptr, nullptr, nullptr);
		if (!check->json.yajl) {
			free(check);
			return -ENOMEM;
		}
	}
	*ret = check;
	return 0;
}

void format_check_free(struct format_check *check)
{
	if (check && check->format != ENGINE_FORMAT_MSGPACK)
		yajl_free(check->json.yajl);
	free(check);
}

int format_check_feed(struct format_check *check, struct slice piece, struct reterr *err)
{
	int r = check->format == ENGINE_FORMAT_MSGPACK ? feed_msgpack(check, piece, err)
						       : feed_json(check, piece, err);
	check->at += piece.size;
	return r;
}

int format_check_end(struct format_check *check, struct reterr *err)
{
	return check->format == ENGINE_FORMAT_MSGPACK ? end_msgpack(check, err)
						      : end_json(check, err);
}

/* MessagePack string and binary contents need not be read. */
static uint64_t skip_data(struct format_check *check, uint64_t rest)
{
	if (check->format != ENGINE_FORMAT_MSGPACK)
		return 0;
	uint64_t n = check->msgpack.data < rest ? check->msgpack.data : rest;
	check->msgpack.data -= n;
	check->at += n;
	return n;
}

int format_slice_source(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct slice *payload = arg;

	memcpy(data, payload->data + offset, size);
	return 0;
}

int format_check(uint8_t format, uint64_t size, format_source_fn *read, void *arg,
		 struct reterr *err)
{
	struct format_check *check = nullptr;
	uint8_t *window = malloc(size < WINDOW_SIZE ? (size_t)size + 1 : WINDOW_SIZE);
	int r = window ? format_check_new(format, &check) : -ENOMEM;

	for (uint64_t at = 0; r == 0 && at < size;) {
		at += skip_data(check, size - at);
		size_t n = size - at < WINDOW_SIZE ? (size_t)(size - at) : WINDOW_SIZE;
		r = n > 0 ? read(arg, window, n, at) : 0;
		if (r == 0)
			r = format_check_feed(check, (struct slice){.data = window, .size = n},
					      err);
		at += n;
	}
	if (r == 0)
		r = format_check_end(check, err);
	format_check_free(check);
	free(window);
	return r;
}
