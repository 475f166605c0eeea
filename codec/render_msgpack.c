/* Renders MessagePack as JSON. render.h specifies the mapping. */
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/utf8.h"
#include "codec/msgpack_reader.h"
#include "codec/render.h"
#include "codec/render_impl.h"
#include "codec/text.h"

struct decoder {
	struct slice rest;
	size_t size; /* of the whole payload: where we are is SIZE - rest.size */
	struct reterr *err;
};

/* Mutually recursive. The JSON writer bounds the depth. */
[[nodiscard]] static int decode_value(struct decoder *d, struct json_writer *w);
[[nodiscard]] static int decode_key(struct decoder *d, struct json_writer *w);

[[nodiscard]] static int take_item(struct decoder *d, struct msgpack_item *ret)
{
	size_t at = d->size - d->rest.size;
	int r = msgpack_take(&d->rest, ret);
	if (r == -ENODATA)
		return reterr_set(d->err, -EBADMSG, "byte %zu: the payload ends within this value",
				  at);
	if (r < 0)
		return reterr_set(d->err, r, "byte %zu: no MessagePack value begins with 0xc1", at);

	/* Each value takes at least a byte, so an impossible count is refused early. */
	bool map = ret->kind == MSGPACK_KIND_MAP;
	if ((uint64_t)ret->count * (map ? 2 : 1) > d->rest.size)
		return reterr_set(d->err, -EBADMSG,
				  "byte %zu: %s of %" PRIu32
				  " entries does not fit in the remaining %zu bytes",
				  at, map ? "a map" : "an array", ret->count, d->rest.size);
	return 0;
}

constexpr int NUMBER_SIZE = 40;

static void format_float(const struct msgpack_item *item, char text[static NUMBER_SIZE])
{
	/* Readers of JSON parse doubles, so the shortest text of a float would change its value. */
	double value = item->kind == MSGPACK_KIND_FLOAT32 ? (double)item->float32 : item->float64;
	if (isnan(value) || isinf(value)) {
		(void)snprintf(text, NUMBER_SIZE, "%s",
			       isnan(value) ? "NaN" : (value < 0 ? "-Infinity" : "Infinity"));
		return;
	}
	/* 17 digits always read back to the same value. */
	for (int digits = 15; digits <= 17; digits++) {
		(void)snprintf(text, NUMBER_SIZE - 2, "%.*g", digits, value);
		if (strtod(text, nullptr) == value)
			break;
	}
	if (!strpbrk(text, ".e"))
		memcpy(text + strlen(text), ".0", sizeof(".0"));
}

/* Numbers, booleans and nil: bare as values, in quotes as keys. */
[[nodiscard]] static int put_word(struct json_writer *w, const char *word, bool key)
{
	return key ? json_string(w, slice_of_text(word), true) : json_text(w, word);
}

[[nodiscard]] static int put_float(struct json_writer *w, const struct msgpack_item *item, bool key)
{
	char text[NUMBER_SIZE];
	format_float(item, text);
	bool number = strpbrk(text, "0123456789") != nullptr;
	return number ? put_word(w, text, key) : json_string(w, slice_of_text(text), key);
}

[[nodiscard]] static int put_scalar(struct json_writer *w, const struct msgpack_item *item,
				    bool key)
{
	char text[NUMBER_SIZE];

	switch (item->kind) {
	case MSGPACK_KIND_NIL:
		return put_word(w, "null", key);
	case MSGPACK_KIND_BOOL:
		return put_word(w, item->boolean ? "true" : "false", key);
	case MSGPACK_KIND_UINT:
		(void)snprintf(text, sizeof(text), "%" PRIu64, item->unsigned_value);
		return put_word(w, text, key);
	case MSGPACK_KIND_INT:
		(void)snprintf(text, sizeof(text), "%" PRId64, item->signed_value);
		return put_word(w, text, key);
	case MSGPACK_KIND_FLOAT32:
	case MSGPACK_KIND_FLOAT64:
		return put_float(w, item, key);
	case MSGPACK_KIND_STRING:
		if (utf8_valid(item->data, nullptr))
			return json_string(w, item->data, key);
		return json_base64(w, item->data, key);
	case MSGPACK_KIND_BINARY:
		return json_base64(w, item->data, key);
	case MSGPACK_KIND_EXT:
	case MSGPACK_KIND_ARRAY:
	case MSGPACK_KIND_MAP:
		break;
	}
	return -EBADMSG; /* containers never come here */
}

static bool is_scalar(const struct msgpack_item *item)
{
	return item->kind != MSGPACK_KIND_EXT && item->kind != MSGPACK_KIND_ARRAY &&
	       item->kind != MSGPACK_KIND_MAP;
}

[[nodiscard]] static int put_ext(struct json_writer *w, const struct msgpack_item *item)
{
	char type[8];
	(void)snprintf(type, sizeof(type), "%d", item->ext_type);
	json_open(w, JSON_MAP);
	json_key(w, "ext");
	json_text(w, type);
	json_key(w, "data");
	json_base64(w, item->data, false);
	return json_close(w, JSON_MAP);
}

/* Takes the rest of a map with one key, if that is ProtoBase's {"@ref": [SEGMENT, OFFSET, TYPE]}, up to TYPE. */
static bool take_reference(struct slice *rest, struct engine_pointer *ret)
{
	struct msgpack_item key, list, segment, offset;
	struct slice after = *rest;

	if (msgpack_take(&after, &key) < 0 || key.kind != MSGPACK_KIND_STRING ||
	    !slice_is_text(key.data, "@ref") || msgpack_take(&after, &list) < 0 ||
	    list.kind != MSGPACK_KIND_ARRAY || list.count != 3 ||
	    msgpack_take(&after, &segment) < 0 || !msgpack_as_uuid(&segment, &ret->segment) ||
	    msgpack_take(&after, &offset) < 0 || offset.kind != MSGPACK_KIND_UINT)
		return false;
	ret->offset = offset.unsigned_value;
	*rest = after;
	return true;
}

[[nodiscard]] static int put_reference(struct decoder *d, struct json_writer *w,
				       const struct engine_pointer *pointer)
{
	char text[TEXT_POINTER_LENGTH];

	int r = json_open(w, JSON_MAP);
	if (r < 0)
		return r;
	json_name_string(w, "@ref", text_pointer(pointer, text));
	json_key(w, "type");
	r = decode_value(d, w);
	return r < 0 ? r : json_close(w, JSON_MAP);
}

[[nodiscard]] static int decode_container(struct decoder *d, struct json_writer *w,
					  const struct msgpack_item *item)
{
	struct engine_pointer pointer;

	if (item->kind == MSGPACK_KIND_EXT)
		return put_ext(w, item);
	if (item->kind == MSGPACK_KIND_MAP && item->count == 1 &&
	    take_reference(&d->rest, &pointer))
		return put_reference(d, w, &pointer);

	bool map = item->kind == MSGPACK_KIND_MAP;
	enum json_container kind = map ? JSON_MAP : JSON_ARRAY;
	int r = json_open(w, kind);
	for (uint32_t i = 0; r == 0 && i < item->count; i++) {
		if (map)
			r = decode_key(d, w);
		if (r == 0)
			r = decode_value(d, w);
	}
	return r < 0 ? r : json_close(w, kind);
}

static int decode_value(struct decoder *d, struct json_writer *w)
{
	struct msgpack_item item;
	int r = take_item(d, &item);
	if (r < 0)
		return r;
	return is_scalar(&item) ? put_scalar(w, &item, false) : decode_container(d, w, &item);
}

/*
 * A container used as a key is rendered compactly into a string. It inherits the map's depth, which
 * bounds keys nested within keys.
 */
static int decode_key(struct decoder *d, struct json_writer *w)
{
	struct msgpack_item item;
	int r = take_item(d, &item);
	if (r < 0)
		return r;
	if (is_scalar(&item))
		return put_scalar(w, &item, true);

	CLEANUP(buf_done) struct buf text = {.max = w->out ? w->out->max : 0};
	struct json_writer inner = {.out = w->out ? &text : nullptr, .depth = w->depth};
	r = decode_container(d, &inner, &item);
	w->too_deep = inner.too_deep;
	if (r < 0)
		return r;
	return json_string(w, buf_slice(&text), true);
}

int render_msgpack(struct slice payload, struct json_writer *w, struct reterr *err)
{
	struct decoder d = {.rest = payload, .size = payload.size, .err = err};
	int r = decode_value(&d, w);
	if (r == 0 && d.rest.size > 0)
		return reterr_set(err, -EBADMSG, "byte %zu: %zu bytes follow the value",
				  d.size - d.rest.size, d.rest.size);
	return r;
}
