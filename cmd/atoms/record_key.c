/* See record_key.h. */
#include "cmd/atoms/record_key.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/text/utf8.h"
#include "codec/json_members.h"
#include "codec/json_string.h"
#include "codec/render.h"
#include "fs/atoms/batch.h"

constexpr int SHOWN_MAX = 80; /* bytes of a refused key */

struct seen {
	struct hash_link link;
	struct hash name;
	uint64_t contents, line;
	const char *file;
};

/* A member whose own name has a dot takes precedence. The depth of TEXT bounds the recursion. */
[[nodiscard]] static int find_field(struct slice text, const char *field, struct slice *ret)
{
	const struct slice whole = slice_of_text(field);
	int r = json_members_find(text, &whole, 1, ret);

	for (const char *dot = field; r == 0 && !ret->data && (dot = strchr(dot, '.')); dot++) {
		const struct slice name = {whole.data, (size_t)(dot - field)};
		struct slice inner;

		r = json_members_find(text, &name, 1, &inner);
		if (r == 0 && inner.data)
			r = find_field(inner, dot + 1, ret);
	}
	return r;
}

/* MongoDB's Extended JSON wraps an id in an object that tells its type. */
[[nodiscard]] static int unwrap(struct slice *value)
{
	static const char *const types[] = {"$oid", "$numberLong", "$numberInt", "$uuid", "$date"};
	struct slice inner = {};
	int r = 0;

	for (size_t i = 0; r == 0 && !inner.data && i < ARRAY_SIZE(types); i++)
		r = find_field(*value, types[i], &inner);
	if (inner.data)
		*value = inner;
	return r;
}

[[nodiscard]] static int read_key(struct slice text, const char *field, struct buf *ret,
				  struct reterr *err)
{
	struct slice value;

	int r = find_field(text, field, &value);
	if (r == 0 && value.data && *value.data == '{')
		r = unwrap(&value);
	if (r < 0)
		return r;
	if (!value.data)
		return reterr_set(err, -EINVAL, "it has no field '%s'", field);
	if (*value.data == '"')
		return json_string_unescape((struct slice){value.data + 1, value.size - 2}, ret);
	if (*value.data == '-' || isdigit(*value.data))
		return buf_append(ret, value.data, value.size);
	if (*value.data == '{')
		return reterr_set(err, -EINVAL,
				  "its '%s' is an object: name a member, as in --key %s.NAME",
				  field, field);
	return reterr_set(err, -EINVAL, "its '%s' is not a number or a string", field);
}

/* Returns why VALUE gives no name, or else nullptr. */
static const char *make_name(struct slice value, char ret[static RECORD_KEY_NAME_SIZE])
{
	if (value.size == 0)
		return "it is empty";
	if (memchr(value.data, '\0', value.size))
		return "it contains a NUL character";
	if (value.size > NAME_MAX - strlen(".json"))
		return "with .json, it has more than 255 bytes";
	(void)snprintf(ret, RECORD_KEY_NAME_SIZE, "%.*s.json", (int)value.size,
		       (const char *)value.data);
	return batch_name_problem(ret);
}

[[nodiscard]] static int remember(struct record_key *key, const char *name, const struct seen *now,
				  struct reterr *err)
{
	const struct seen *before = HASH_ENTRY(
		hash_table_find(&key->seen, &now->name, sizeof(now->name)), struct seen, link);

	if (before && before->contents != now->contents)
		return reterr_set(err, -EEXIST,
				  "line %" PRIu64
				  " of '%s' has the same '%s', and other contents for '%s': "
				  "choose a unique key, or add --keep-last",
				  before->line, before->file, key->field, name);
	if (before)
		return 0;
	struct seen *seen = malloc(sizeof(*seen));
	if (!seen)
		return -ENOMEM;
	*seen = *now;
	hash_table_insert(&key->seen, &seen->link, &seen->name, sizeof(seen->name));
	return 0;
}

int record_key_name(struct record_key *key, struct slice text, const char *file, uint64_t line,
		    char ret[static RECORD_KEY_NAME_SIZE], struct reterr *err)
{
	CLEANUP(buf_done) struct buf value = {.max = RENDER_PAYLOAD_MAX};

	text = utf8_strip(text);
	const int r = read_key(text, key->field, &value, err);
	if (r < 0)
		return r;
	const char *problem = make_name(buf_slice(&value), ret);
	if (problem)
		return reterr_set(err, -EINVAL, "its '%s', \"%.*s%s\", cannot be a file name: %s",
				  key->field, value.size > SHOWN_MAX ? SHOWN_MAX : (int)value.size,
				  value.size ? (const char *)value.data : "",
				  value.size > SHOWN_MAX ? "..." : "", problem);
	if (key->keeps_last)
		return 0;
	const struct seen now = {.name = hash_of(ret, strlen(ret)),
				 .contents = hash64_of(text.data, text.size),
				 .line = line,
				 .file = file};
	return remember(key, ret, &now, err);
}

void record_key_done(struct record_key *key)
{
	hash_table_free_all(&key->seen, offsetof(struct seen, link));
}
