/*
 * JSON, indented. yajl validates the syntax; the tokens are copied from the payload, not from what
 * yajl decoded: "\u00e9", 1.10 and 1E400 stay what their author wrote.
 *
 * yajl parses the payload in one piece, so that at each callback its count of consumed bytes is
 * where the token ends. Between the end of one token and the begin of the next there are only
 * spaces, commas and colons, which is how a string's first quote is found.
 *
 * Python writes NaN and the infinities as bare words, which yajl rejects. yajl therefore parses a
 * copy in which digits stand for their letters, and on_number() writes the words as strings.
 */
#include <errno.h>
#include <string.h>
#include <yajl/yajl_parse.h>

#include "base/invariant.h"
#include "base/text/utf8.h"
#include "codec/render_impl.h"

struct indenter {
	yajl_handle yajl;
	struct json_writer *w;
	struct slice text;
	size_t token_end; /* of the last token */
	int result;       /* of the writer; stops the parser */
};

constexpr int GO_ON = 1;
constexpr int STOP = 0;

static int done(struct indenter *in, int r)
{
	in->token_end = yajl_get_bytes_consumed(in->yajl);
	in->result = r;
	return r < 0 ? STOP : GO_ON;
}

static int on_null(void *arg)
{
	struct indenter *in = arg;
	return done(in, json_text(in->w, "null"));
}

static int on_boolean(void *arg, int value)
{
	struct indenter *in = arg;
	return done(in, json_text(in->w, value ? "true" : "false"));
}

static int on_number(void *arg, const char *text, size_t size)
{
	struct indenter *in = arg;
	struct slice number = {.data = (const uint8_t *)text, .size = size};
	struct slice written = {.data = in->text.data + in->token_end, .size = size};

	while (*written.data <= ' ' || *written.data == ',' || *written.data == ':')
		written.data++;
	if (memcmp(written.data, text, size) != 0)
		return done(in, json_string(in->w, written, false));
	return done(in, json_verbatim(in->w, number, false));
}

static int on_any_string(struct indenter *in, bool key)
{
	size_t end = yajl_get_bytes_consumed(in->yajl);
	invariant(end <= in->text.size && in->token_end < end);
	const uint8_t *start = memchr(in->text.data + in->token_end, '"', end - in->token_end);
	invariant(start != nullptr);
	struct slice string = {.data = start, .size = (size_t)(in->text.data + end - start)};
	return done(in, json_verbatim(in->w, string, key));
}

static int on_string(void *arg, const unsigned char *, size_t)
{
	return on_any_string(arg, false);
}

static int on_key(void *arg, const unsigned char *, size_t)
{
	return on_any_string(arg, true);
}

static int on_map(void *arg)
{
	struct indenter *in = arg;
	return done(in, json_open(in->w, JSON_MAP));
}

static int on_map_end(void *arg)
{
	struct indenter *in = arg;
	return done(in, json_close(in->w, JSON_MAP));
}

static int on_array(void *arg)
{
	struct indenter *in = arg;
	return done(in, json_open(in->w, JSON_ARRAY));
}

static int on_array_end(void *arg)
{
	struct indenter *in = arg;
	return done(in, json_close(in->w, JSON_ARRAY));
}

static const yajl_callbacks callbacks = {
	.yajl_null = on_null,
	.yajl_boolean = on_boolean,
	.yajl_number = on_number,
	.yajl_string = on_string,
	.yajl_start_map = on_map,
	.yajl_map_key = on_key,
	.yajl_end_map = on_map_end,
	.yajl_start_array = on_array,
	.yajl_end_array = on_array_end,
};

/* Reports yajl's message, without its "parse error: " prefix and newline. */
static int syntax_error(struct indenter *in, size_t at, struct reterr *err)
{
	static const char prefix[] = "parse error: ";
	unsigned char *message = yajl_get_error(in->yajl, 0, nullptr, 0);
	const char *text = message ? (const char *)message : "invalid JSON";
	if (strncmp(text, prefix, sizeof(prefix) - 1) == 0)
		text += sizeof(prefix) - 1;
	int r = reterr_set(err, -EBADMSG, "byte %zu: %.*s", at, (int)strcspn(text, "\n"), text);
	if (message)
		yajl_free_error(in->yajl, message);
	return r;
}

static bool is_non_finite(struct slice word)
{
	return slice_is_text(word, "NaN") || slice_is_text(word, "Infinity") ||
	       slice_is_text(word, "-Infinity");
}

/* memchr(3) rules most short texts out sooner than memmem(3) is prepared. */
static bool contains(struct slice text, const char *word)
{
	return text.size > 0 && memchr(text.data, *word, text.size) &&
	       memmem(text.data, text.size, word, strlen(word));
}

bool render_may_be_non_finite(struct slice text)
{
	return contains(text, "NaN") || contains(text, "Infinity");
}

int render_mask_non_finite(struct slice text, struct buf *ret)
{
	bool in_string = false;

	if (!render_may_be_non_finite(text))
		return 0;
	for (size_t i = 0, start = 0; i <= text.size; i++) {
		const uint8_t c = i < text.size ? text.data[i] : ' ';
		if (in_string) {
			in_string = c != '"';
			i += c == '\\';
		} else if (c > ' ' && !strchr("\"{}[],:", c)) {
			continue;
		} else if (c == '"') {
			in_string = true;
		} else if (is_non_finite(
				   (struct slice){.data = text.data + start, .size = i - start})) {
			int r = ret->size == 0 ? buf_append(ret, text.data, text.size) : 0;
			if (r < 0)
				return r;
			memset(ret->data + start, '1', i - start);
		}
		start = i + 1;
	}
	return 0;
}

[[nodiscard]] static int parse(struct indenter *in, struct reterr *err)
{
	CLEANUP(buf_done) struct buf masked = {.max = in->text.size};

	int r = render_mask_non_finite(in->text, &masked);
	if (r < 0)
		return r;
	yajl_status status =
		yajl_parse(in->yajl, masked.size ? masked.data : in->text.data, in->text.size);
	if (status == yajl_status_client_canceled)
		return in->result;
	if (status == yajl_status_error)
		return syntax_error(in, yajl_get_bytes_consumed(in->yajl), err);

	const size_t end = in->token_end;
	/* A number at the very end is only known to be whole now. */
	status = yajl_complete_parse(in->yajl);
	if (status == yajl_status_client_canceled)
		return in->result;
	if (status != yajl_status_ok)
		return syntax_error(in, in->text.size, err);
	/* yajl overlooks an unterminated string after the value. */
	return end < in->text.size && memchr(in->text.data + end, '"', in->text.size - end)
		       ? reterr_set(err, -EBADMSG, "byte %zu: trailing garbage", end)
		       : 0;
}

int render_json(struct slice payload, struct json_writer *w, struct reterr *err)
{
	size_t bad;
	utf8_skip_mark(&payload);
	if (!utf8_valid(payload, &bad))
		return reterr_set(err, -EBADMSG, "byte %zu: not UTF-8", bad);

	struct indenter in = {.w = w, .text = payload};
	in.yajl = yajl_alloc(&callbacks, nullptr, &in);
	if (!in.yajl)
		return -ENOMEM;
	(void)yajl_config(in.yajl, yajl_dont_validate_strings, 1); /* utf8_valid is stricter */
	int r = parse(&in, err);
	yajl_free(in.yajl);
	return r;
}
