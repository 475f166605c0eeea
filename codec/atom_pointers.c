/* The renderers validate an atom. The search has a stack of its own, since atoms may be deeper than they go. */
#include "codec/atom_pointers.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <yajl/yajl_parse.h>

#include "base/array.h"
#include "base/text/decimal.h"
#include "base/text/utf8.h"
#include "codec/msgpack_reader.h"
#include "codec/render_impl.h"

constexpr int STRING_WINDOW_SIZE = 1 << 20;

/* An open map or array. */
struct container {
	enum {
		KEY_NONE,
		KEY_OTHER,
		KEY_SEGMENT,
		KEY_OFFSET,
		KEY_CLASS,
		KEY_REF,
		KEY_COLLECTOR
	} key;       /* of the next value */
	bool is_ref; /* the array of "@ref", whose first elements count as KEY_SEGMENT and KEY_OFFSET */
	bool has_segment, has_offset, has_class, has_more;
	bool is_map;   /* MessagePack only */
	uint64_t left; /* its keys and values that have yet to begin; MessagePack only */
	struct engine_pointer pointer;
};

struct search {
	atom_pointer_fn *fn;
	void *arg;
	struct buf window; /* on a string */
	int result;
	struct reterr *err;
	bool is_protobase; /* 0.1.0 */
	bool is_protobase_2;
	struct container *open; /* the first one surrounds the atom */
	size_t count, capacity;
};

/* ---- Events, which return whether the search goes on ------------------------------------------- */

static struct container *innermost(const struct search *search)
{
	return &search->open[search->count - 1];
}

static bool search_string(struct search *search, const unsigned char *text, size_t size)
{
	for (size_t at = 0; search->result >= 0 && at + UUID_TEXT_LENGTH < size;
	     at += STRING_WINDOW_SIZE - ATOM_POINTERS_GUESS_SPAN) {
		buf_clear(&search->window);
		search->result =
			buf_append(&search->window, text + at, MIN(size - at, STRING_WINDOW_SIZE));
		if (search->result == 0)
			search->result =
				atom_pointers_guess(&search->window, search->fn, search->arg);
	}
	return search->result >= 0;
}

static int on_key(void *arg, const unsigned char *text, size_t size)
{
	struct search *search = arg;
	struct container *map = innermost(search);
	const struct slice key = {.data = text, .size = size};

	if (search->count == 2 && map->key == KEY_NONE)
		search->is_protobase = slice_is_text(key, "className");
	search->is_protobase_2 |= search->count == 2 && slice_is_text(key, "oid");
	map->key = slice_is_text(key, "transaction_id")    ? KEY_SEGMENT
		   : slice_is_text(key, "offset")          ? KEY_OFFSET
		   : slice_is_text(key, "className")       ? KEY_CLASS
		   : slice_is_text(key, "@ref")            ? KEY_REF
		   : slice_is_text(key, "needs_collector") ? KEY_COLLECTOR
							   : KEY_OTHER;
	map->has_class |= map->key == KEY_CLASS;
	map->has_more |= map->key == KEY_OTHER || map->key >= KEY_REF;
	return search_string(search, text, size);
}

/* Ends each string, number or binary value. */
static void note_offset(struct container *map, uint64_t offset)
{
	if (map->key == KEY_OFFSET) {
		map->has_offset = true;
		map->pointer.offset = offset;
	}
	if (map->is_ref)
		map->key = map->key == KEY_SEGMENT ? KEY_OFFSET : KEY_OTHER;
}

static int on_scalar(void *arg, const char *text, size_t size)
{
	struct container *map = innermost(arg);
	char value[UUID_TEXT_LENGTH + 1] = "";
	uint64_t offset;

	if (size < sizeof(value))
		memcpy(value, text, size);
	if (map->key == KEY_SEGMENT)
		map->has_segment = uuid_parse_typed(value, &map->pointer.segment) == 0;
	note_offset(map,
		    decimal_parse_digits(value, &offset) == 0 ? offset : ATOM_POINTERS_BAD_OFFSET);
	return true;
}

static int on_string(void *arg, const unsigned char *text, size_t size)
{
	return on_scalar(arg, (const char *)text, size) && search_string(arg, text, size);
}

static int on_open(void *arg)
{
	struct search *search = arg;

	search->result = search->count > ATOM_POINTERS_DEPTH_MAX
				 ? -EFBIG
				 : ARRAY_APPEND(search, open, (struct container){});
	return search->result >= 0;
}

static int on_array(void *arg)
{
	const bool is_ref = innermost(arg)->key == KEY_REF;

	if (!on_open(arg))
		return false;
	if (is_ref)
		*innermost(arg) = (struct container){.key = KEY_SEGMENT, .is_ref = true};
	return true;
}

static int check_format(const struct search *search, uint64_t format)
{
	return format <= ATOM_POINTERS_PROTOBASE_FORMAT
		       ? 0
		       : reterr_set(search->err, -ENOTSUP,
				    "the database has ProtoBase's format %" PRIu64
				    ", and this version knows only those up to %" PRIu64,
				    format, ATOM_POINTERS_PROTOBASE_FORMAT);
}

static int on_close(void *arg)
{
	struct search *search = arg;
	const struct container *map = &search->open[--search->count];
	enum atom_pointer_kind kind = map->has_more ? ATOM_POINTER_ANNOTATED : ATOM_POINTER_BARE;

	if (!map->has_segment || !map->has_offset)
		return search->result >= 0;
	if ((search->is_protobase && search->count > (map->has_class ? 2 : 1)) ||
	    (search->is_protobase_2 && !map->is_ref))
		kind = ATOM_POINTER_DATA;
	if (search->count == 2 && innermost(search)->key == KEY_COLLECTOR &&
	    uuid_is_zero(&map->pointer.segment))
		search->result = check_format(search, map->pointer.offset);
	else
		search->result = search->fn(search->arg, kind, &map->pointer);
	return search->result >= 0;
}

/* ---- The formats ------------------------------------------------------------------------------ */

static int search_json(struct search *search, struct slice payload)
{
	static const yajl_callbacks callbacks = {
		.yajl_number = on_scalar,
		.yajl_string = on_string,
		.yajl_start_map = on_open,
		.yajl_map_key = on_key,
		.yajl_end_map = on_close,
		.yajl_start_array = on_array,
		.yajl_end_array = on_close,
	};
	CLEANUP(buf_done) struct buf masked = {.max = payload.size};

	utf8_skip_mark(&payload);
	const int r = render_mask_non_finite(payload, &masked);
	if (r < 0)
		return r;
	yajl_handle yajl = yajl_alloc(&callbacks, nullptr, search);
	if (!yajl)
		return -ENOMEM;
	(void)yajl_config(yajl, yajl_dont_validate_strings, 1);
	yajl_status status =
		yajl_parse(yajl, masked.size ? masked.data : payload.data, payload.size);
	if (status == yajl_status_ok)
		status = yajl_complete_parse(yajl);
	yajl_free(yajl);
	return status == yajl_status_error ? -EBADMSG : search->result;
}

static void on_item(struct search *search, const struct msgpack_item *item)
{
	struct container *around = innermost(search);
	const bool is_key = around->is_map && around->left % 2 == 0;
	const bool is_map = item->kind == MSGPACK_KIND_MAP;

	around->left--;
	if (item->kind == MSGPACK_KIND_STRING) {
		(void)(is_key ? on_key : on_string)(search, item->data.data, item->data.size);
		return;
	}
	if (is_key)
		(void)on_key(search, (const unsigned char *)"", 0);
	if (is_map || item->kind == MSGPACK_KIND_ARRAY) {
		if (!(is_map ? on_open : on_array)(search))
			return;
		innermost(search)->is_map = is_map;
		innermost(search)->left = (uint64_t)item->count * (is_map ? 2 : 1);
	} else if (item->kind != MSGPACK_KIND_NIL && item->kind != MSGPACK_KIND_BOOL) {
		if (around->is_ref && around->key == KEY_SEGMENT)
			around->has_segment = msgpack_as_uuid(item, &around->pointer.segment);
		note_offset(around, item->kind == MSGPACK_KIND_UINT ? item->unsigned_value
								    : ATOM_POINTERS_BAD_OFFSET);
	}
}

static int search_msgpack(struct search *search, struct slice rest)
{
	struct msgpack_item item;

	innermost(search)->left = 1;
	while (search->result >= 0 && search->count > 0) {
		if (innermost(search)->left == 0)
			(void)on_close(search);
		else if (msgpack_take(&rest, &item) == 0)
			on_item(search, &item);
		else
			return -EBADMSG;
	}
	return search->result >= 0 && rest.size > 0 ? -EBADMSG : search->result;
}

int atom_pointers(uint8_t format, struct slice payload, atom_pointer_fn *fn, void *arg,
		  struct reterr *err)
{
	const bool is_json = format == ENGINE_FORMAT_JSON;
	struct search search = {
		.fn = fn, .arg = arg, .err = err, .window.max = STRING_WINDOW_SIZE + 1};
	struct json_writer w = {};

	int r = is_json ? render_json(payload, &w, err) : render_msgpack(payload, &w, err);
	if (r < 0 && !w.too_deep)
		return r;
	if (!on_open(&search))
		return search.result;
	r = is_json ? search_json(&search, payload) : search_msgpack(&search, payload);
	if (r == -EFBIG && search.count > ATOM_POINTERS_DEPTH_MAX)
		reterr_set(err, r, "it is nested too deeply");
	free(search.open);
	buf_done(&search.window);
	return r;
}

/* ---- Guesses ---------------------------------------------------------------------------------- */

uint8_t atom_pointers_guess_format(uint8_t first)
{
	/* fixmap and fixarray; then array 16 to map 32 */
	if ((first >= 0x80 && first <= 0x9f) || (first >= 0xdc && first <= 0xdf))
		return ENGINE_FORMAT_MSGPACK;
	/* 0xef begins a byte-order mark. */
	return first != 0 && strchr("{[ \t\r\n\xef", first) ? ENGINE_FORMAT_JSON
							    : ENGINE_FORMAT_RAW;
}

bool atom_pointers_is_text(struct slice start)
{
	for (size_t i = 0; i < start.size; i++) {
		if (start.data[i] != '\0' && start.data[i] < '\t')
			return false;
	}
	return true;
}

/* Tries POINTER's segment with each number that begins in TEXT before END. */
static int guess_offsets(const char *text, const char *end, struct engine_pointer pointer,
			 atom_pointer_fn *fn, void *arg)
{
	int r = 0;

	while (r == 0 && text < end) {
		if (decimal_take_digits(&text, &pointer.offset) == 0)
			r = fn(arg, ATOM_POINTER_MENTION, &pointer);
		else
			text++;
	}
	return r;
}

/* Reports the mentions for the UUID at AT in TEXT, if there is one. A NUL follows the SIZE bytes. */
static int guess_at(const char *text, size_t size, size_t at, bool is_record, atom_pointer_fn *fn,
		    void *arg)
{
	const size_t near = ATOM_POINTERS_GUESS_SPAN / 4;
	const char *after = text + at;
	struct engine_pointer pointer = {};

	if (uuid_take(&after, &pointer.segment) < 0)
		return 0;
	const char *digits = after + 1;
	if (*after == '/' && decimal_take_digits(&digits, &pointer.offset) == 0)
		return fn(arg, ATOM_POINTER_MENTION, &pointer);
	if (!is_record)
		return 0;
	const size_t from = at - MIN(at, near), to = MIN(size, at + UUID_TEXT_LENGTH + near);
	int r = fn(arg, ATOM_POINTER_MENTION, &pointer);
	if (r == 0)
		r = guess_offsets(text + from, text + at, pointer, fn, arg);
	return r != 0 ? r : guess_offsets(after, text + to, pointer, fn, arg);
}

int atom_pointers_guess(struct buf *text, atom_pointer_fn *fn, void *arg)
{
	size_t size = 0;

	for (size_t i = 0; i < text->size; i++) {
		if (text->data[i] != '\0')
			text->data[size++] = (uint8_t)tolower(text->data[i]);
	}
	text->size = size;
	int r = buf_append_zeros(text, 1);
	const bool is_record = r == 0 && strpbrk((const char *)text->data, "{}\"") != nullptr;
	for (size_t at = 0; r == 0 && at + UUID_TEXT_LENGTH <= size; at++)
		r = guess_at((const char *)text->data, size, at, is_record, fn, arg);
	return r;
}
