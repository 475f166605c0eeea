/* See json_members.h. */
#include "codec/json_members.h"

#include <ctype.h>
#include <yajl/yajl_parse.h>

struct search {
	struct slice text, *found;
	const struct slice *names;
	size_t count, missing;
	yajl_handle parser;
	unsigned depth;
	size_t current; /* the index of the last key; COUNT if it is not wanted */
	size_t key_end;
};

static bool equal(struct slice name, const unsigned char *text, size_t size)
{
	return name.size == size && memcmp(name.data, text, size) == 0;
}

static int on_key(void *arg, const unsigned char *text, size_t size)
{
	struct search *s = arg;

	if (s->depth != 1)
		return 1;
	s->key_end = yajl_get_bytes_consumed(s->parser);
	for (s->current = 0; s->current < s->count && !equal(s->names[s->current], text, size);)
		s->current++;
	return 1;
}

static int on_value_end(void *arg)
{
	struct search *s = arg;

	if (s->depth != 1 || s->current == s->count)
		return 1;
	size_t start = s->key_end;
	while (s->text.data[start] == ':' || isspace(s->text.data[start]))
		start++;
	s->missing -= !s->found[s->current].data;
	s->found[s->current] =
		(struct slice){s->text.data + start, yajl_get_bytes_consumed(s->parser) - start};
	return s->missing > 0;
}

static int on_boolean(void *arg, int)
{
	return on_value_end(arg);
}

static int on_number(void *arg, const char *, size_t)
{
	return on_value_end(arg);
}

static int on_string(void *arg, const unsigned char *, size_t)
{
	return on_value_end(arg);
}

static int on_open(void *arg)
{
	((struct search *)arg)->depth++;
	return 1;
}

static int on_close(void *arg)
{
	((struct search *)arg)->depth--;
	return on_value_end(arg);
}

int json_members_find(struct slice text, const struct slice *names, size_t count, struct slice *ret)
{
	static const yajl_callbacks callbacks = {.yajl_null = on_value_end,
						 .yajl_boolean = on_boolean,
						 .yajl_number = on_number,
						 .yajl_string = on_string,
						 .yajl_map_key = on_key,
						 .yajl_start_map = on_open,
						 .yajl_end_map = on_close,
						 .yajl_start_array = on_open,
						 .yajl_end_array = on_close};
	struct search s = {.text = text,
			   .found = ret,
			   .names = names,
			   .count = count,
			   .missing = count,
			   .current = count};

	memset(ret, 0, count * sizeof(*ret));
	s.parser = yajl_alloc(&callbacks, nullptr, &s);
	if (!s.parser)
		return -ENOMEM;
	const bool is_valid = yajl_parse(s.parser, text.data, text.size) == yajl_status_ok &&
			      yajl_complete_parse(s.parser) == yajl_status_ok;
	yajl_free(s.parser);
	return is_valid || s.missing == 0 ? 0 : -EBADMSG;
}
