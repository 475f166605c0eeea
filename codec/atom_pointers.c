/* Renders an atom as compact JSON, which validates both formats, and searches that for pointers. */
#include "codec/atom_pointers.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <yajl/yajl_parse.h>

#include "base/decimal.h"
#include "base/invariant.h"
#include "codec/render_impl.h"

/* An open map or array. */
struct container {
	enum { KEY_OTHER, KEY_SEGMENT, KEY_OFFSET } key; /* of the next value */
	enum { OFFSET_ABSENT, OFFSET_VALID, OFFSET_INVALID } offset;
	bool has_segment;
	struct engine_pointer pointer;
};

struct search {
	atom_pointer_fn *referenced, *mentioned;
	void *arg;
	struct buf *string; /* scratch space */
	struct reterr *err;
	int result;
	unsigned depth;
	struct container open[JSON_DEPTH_MAX + 1];
};

/* Returns whether the search goes on. */
static bool search_string(struct search *search, const unsigned char *text, size_t size)
{
	if (size <= UUID_TEXT_LENGTH)
		return true;
	buf_clear(search->string);
	search->result = buf_append(search->string, text, size);
	if (search->result == 0)
		search->result =
			atom_pointers_guess(search->string, search->mentioned, search->arg);
	return search->result >= 0;
}

static int on_key(void *arg, const unsigned char *text, size_t size)
{
	struct search *search = arg;
	const struct slice key = {.data = text, .size = size};

	search->open[search->depth].key = slice_is_text(key, "transaction_id") ? KEY_SEGMENT
					  : slice_is_text(key, "offset")       ? KEY_OFFSET
									       : KEY_OTHER;
	return search_string(search, text, size);
}

static int on_scalar(void *arg, const char *text, size_t size)
{
	struct search *search = arg;
	struct container *map = &search->open[search->depth];
	char value[UUID_TEXT_LENGTH + 1] = "";

	if (size < sizeof(value))
		memcpy(value, text, size);
	if (map->key == KEY_SEGMENT)
		map->has_segment = uuid_parse_typed(value, &map->pointer.segment) == 0;
	if (map->key == KEY_OFFSET)
		map->offset = decimal_parse_digits(value, &map->pointer.offset) == 0
				      ? OFFSET_VALID
				      : OFFSET_INVALID;
	return true;
}

static int on_string(void *arg, const unsigned char *text, size_t size)
{
	return on_scalar(arg, (const char *)text, size) && search_string(arg, text, size);
}

static int on_open(void *arg)
{
	struct search *search = arg;

	invariant(search->depth < JSON_DEPTH_MAX); /* the renderer has checked it */
	search->open[++search->depth] = (struct container){0};
	return true;
}

static int on_close(void *arg)
{
	struct search *search = arg;
	const struct container *map = &search->open[search->depth--];

	if (map->has_segment && map->offset == OFFSET_VALID)
		search->result = search->referenced(search->arg, &map->pointer);
	if (map->has_segment && map->offset == OFFSET_INVALID)
		search->result =
			reterr_set(search->err, -EBADMSG, "a pointer has an invalid offset");
	return search->result >= 0;
}

int atom_pointers(uint8_t format, struct slice payload, atom_pointer_fn *referenced,
		  atom_pointer_fn *mentioned, void *arg, struct reterr *err)
{
	static const yajl_callbacks callbacks = {
		.yajl_number = on_scalar,
		.yajl_string = on_string,
		.yajl_start_map = on_open,
		.yajl_map_key = on_key,
		.yajl_end_map = on_close,
		.yajl_start_array = on_open,
		.yajl_end_array = on_close,
	};
	CLEANUP(buf_done) struct buf text = {.max = 4 * ATOM_POINTERS_PAYLOAD_MAX};
	CLEANUP(buf_done) struct buf string = {.max = text.max};
	struct json_writer w = {.out = &text, .style = JSON_COMPACT};
	struct search search = {.referenced = referenced,
				.mentioned = mentioned,
				.arg = arg,
				.string = &string,
				.err = err};

	int r = format == ENGINE_FORMAT_JSON ? render_json(payload, &w, err)
					     : render_msgpack(payload, &w, err);
	if (r < 0)
		return w.too_deep ? reterr_set(err, r, "it is nested too deeply") : r;
	yajl_handle yajl = yajl_alloc(&callbacks, NULL, &search);
	if (!yajl)
		return -ENOMEM;
	(void)yajl_config(yajl, yajl_dont_validate_strings, 1);
	r = yajl_parse(yajl, text.data, text.size) == yajl_status_error ? -EBADMSG : search.result;
	yajl_free(yajl);
	return r;
}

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
			r = fn(arg, &pointer);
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
	struct engine_pointer pointer = {0};

	if (uuid_take(&after, &pointer.segment) < 0)
		return 0;
	const char *digits = after + 1;
	if (*after == '/' && decimal_take_digits(&digits, &pointer.offset) == 0)
		return fn(arg, &pointer);
	if (!is_record)
		return 0;
	const size_t from = at - MIN(at, near), to = MIN(size, at + UUID_TEXT_LENGTH + near);
	int r = fn(arg, &pointer);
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
	const bool is_record = r == 0 && strpbrk((const char *)text->data, "{}\"") != NULL;
	for (size_t at = 0; r == 0 && at + UUID_TEXT_LENGTH <= size; at++)
		r = guess_at((const char *)text->data, size, at, is_record, fn, arg);
	return r;
}
