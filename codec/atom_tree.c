/* Builds the directory tree of an atom's values from its JSON text. */
#include "codec/atom_tree.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <yajl/yajl_parse.h>

#include "base/invariant.h"
#include "base/text/decimal.h"
#include "base/text/json_writer.h"
#include "base/uuid.h"
#include "codec/json_string.h"
#include "codec/render.h"

struct atom_tree {
	struct buf values; /* struct value, by number */
	struct buf texts;  /* names, files' bytes, links' targets */
	uint32_t *entries; /* numbers of values: each directory's in one piece */
};

static struct value *values_of(const struct atom_tree *tree)
{
	return (struct value *)(void *)tree->values.data;
}

static size_t value_count(const struct atom_tree *tree)
{
	return tree->values.size / sizeof(struct value);
}

static const char *text_at(const struct atom_tree *tree, uint32_t at)
{
	return (const char *)tree->texts.data + at;
}

/* ---- Parsing -------------------------------------------------------------------------------- */

/* Tracks whether the current map is a reference to another atom. */
struct reference {
	bool has_segment, has_offset;
	bool has_ref;  /* it has "@ref", so "type" is no other key */
	bool has_more; /* it has other keys, so it is not a reference */
	char segment[UUID_TEXT_LENGTH + 1];
	uint64_t offset;
};

struct level {
	uint32_t directory;
	bool list;
	uint32_t entries;
	struct reference reference;
};

enum key { KEY_OTHER, KEY_SEGMENT, KEY_OFFSET, KEY_CLASS, KEY_REF, KEY_TYPE };

struct builder {
	struct atom_tree *tree;
	yajl_handle yajl;
	struct slice json;
	struct buf string; /* the one being parsed */
	/* The first is <offset>.d itself, as if it were a map around an atom that is a single value. */
	struct level levels[JSON_DEPTH_MAX + 1];
	unsigned depth; /* of the innermost level */
	enum key key;   /* the last one, and its name in the tree's texts */
	uint32_t name;
	int result; /* why the parser was stopped */
};

constexpr int GO_ON = 1;
constexpr int STOP = 0;

static int done(struct builder *b, int r)
{
	b->result = r;
	return r < 0 ? STOP : GO_ON;
}

[[nodiscard]] static int add_value(struct builder *b, enum value_kind kind, uint32_t *ret)
{
	struct atom_tree *tree = b->tree;
	struct level *level = &b->levels[b->depth];
	uint32_t parent = level->directory;
	struct value value = {
		.kind = kind,
		.parent = parent,
		.name = b->name,
		.depth = parent ? values_of(tree)[parent].depth + 1 : 0,
	};

	if (level->list) {
		char text[DECIMAL_SIZE];
		const char *index = decimal_format(level->entries, text);
		value.name = (uint32_t)tree->texts.size;
		int r = buf_append(&tree->texts, index, strlen(index) + 1);
		if (r < 0)
			return r;
	}
	level->entries++;
	*ret = (uint32_t)value_count(tree);
	return buf_append(&tree->values, &value, sizeof(value));
}

[[nodiscard]] static int add_file(struct builder *b, struct slice text)
{
	uint32_t number;
	int r = add_value(b, VALUE_FILE, &number);
	if (r < 0)
		return r;
	struct value *value = &values_of(b->tree)[number];
	value->text = (uint32_t)b->tree->texts.size;
	value->size = (uint32_t)text.size;
	return buf_append(&b->tree->texts, text.data, text.size);
}

static void note_segment(struct reference *reference, struct slice text)
{
	struct uuid uuid;
	if (text.size != UUID_TEXT_LENGTH)
		return;
	memcpy(reference->segment, text.data, text.size);
	reference->has_segment = uuid_parse(reference->segment, &uuid) == 0 && !uuid_is_zero(&uuid);
}

static void note_offset(struct reference *reference, struct slice text)
{
	char digits[DECIMAL_SIZE];
	if (text.size >= sizeof(digits))
		return;
	memcpy(digits, text.data, text.size);
	digits[text.size] = '\0';
	reference->has_offset = decimal_parse(digits, &reference->offset) == 0;
}

static void note_pointer(struct reference *reference, struct slice text)
{
	if (text.size <= UUID_TEXT_LENGTH || text.data[UUID_TEXT_LENGTH] != '/')
		return;
	reference->has_ref = true;
	note_segment(reference, (struct slice){text.data, UUID_TEXT_LENGTH});
	note_offset(reference, (struct slice){text.data + UUID_TEXT_LENGTH + 1,
					      text.size - UUID_TEXT_LENGTH - 1});
}

static int on_word(struct builder *b, const char *word, size_t size)
{
	return done(b, add_file(b, (struct slice){.data = (const uint8_t *)word, .size = size}));
}

static int on_null(void *arg)
{
	return on_word(arg, "null", 4);
}

static int on_boolean(void *arg, int value)
{
	return value ? on_word(arg, "true", 4) : on_word(arg, "false", 5);
}

static int on_number(void *arg, const char *text, size_t size)
{
	struct builder *b = arg;
	if (b->key == KEY_OFFSET)
		note_offset(&b->levels[b->depth].reference,
			    (struct slice){.data = (const uint8_t *)text, .size = size});
	return on_word(b, text, size);
}

static int on_string(void *arg, const unsigned char *, size_t)
{
	struct builder *b = arg;

	const int r = json_string_decode(b->yajl, b->json, &b->string);
	if (r < 0)
		return done(b, r);
	const struct slice string = buf_slice(&b->string);
	if (b->key == KEY_SEGMENT)
		note_segment(&b->levels[b->depth].reference, string);
	if (b->key == KEY_REF)
		note_pointer(&b->levels[b->depth].reference, string);
	return done(b, add_file(b, string));
}

static int on_key(void *arg, const unsigned char *, size_t)
{
	struct builder *b = arg;

	const int r = json_string_decode(b->yajl, b->json, &b->string);
	if (r < 0)
		return done(b, r);
	const struct slice key = buf_slice(&b->string);
	b->key = slice_is_text(key, "transaction_id") ? KEY_SEGMENT
		 : slice_is_text(key, "offset")       ? KEY_OFFSET
		 : slice_is_text(key, "className")    ? KEY_CLASS
		 : slice_is_text(key, "@ref")         ? KEY_REF
		 : slice_is_text(key, "type")         ? KEY_TYPE
						      : KEY_OTHER;
	struct reference *reference = &b->levels[b->depth].reference;
	reference->has_more |= b->key == KEY_OTHER || (b->key == KEY_TYPE && !reference->has_ref);
	b->name = (uint32_t)b->tree->texts.size;
	return done(b, value_name(key, &b->tree->texts));
}

static int open_directory(struct builder *b, bool list)
{
	uint32_t directory = 0; /* the outermost map or list is <offset>.d itself */
	int r = value_count(b->tree) > 1 || b->depth > 0 ? add_value(b, VALUE_DIRECTORY, &directory)
							 : 0;
	if (r < 0)
		return done(b, r);
	invariant(b->depth < JSON_DEPTH_MAX); /* the renderer has counted */
	b->depth++;
	b->levels[b->depth] = (struct level){.directory = directory, .list = list};
	b->key = KEY_OTHER;
	return done(b, 0);
}

static int on_map(void *arg)
{
	return open_directory(arg, false);
}

static int on_array(void *arg)
{
	return open_directory(arg, true);
}

/* Replaces the directory just parsed, which is a reference, with a symbolic link. */
[[nodiscard]] static int make_link(struct atom_tree *tree, uint32_t number,
				   const struct reference *reference)
{
	tree->values.size = (number + 1) * sizeof(struct value);
	struct value *value = &values_of(tree)[number];
	value->kind = VALUE_LINK;
	value->text = (uint32_t)tree->texts.size;
	int r = buf_printf(&tree->texts, "%s/%" PRIu64 ".d", reference->segment, reference->offset);
	value->size = (uint32_t)tree->texts.size - value->text;
	return r;
}

static int close_directory(void *arg)
{
	struct builder *b = arg;
	const struct level *level = &b->levels[b->depth--];
	const struct reference *reference = &level->reference;

	b->key = KEY_OTHER;
	if (level->directory == 0 || reference->has_more || !reference->has_segment ||
	    !reference->has_offset)
		return done(b, 0);
	return done(b, make_link(b->tree, level->directory, reference));
}

static const yajl_callbacks callbacks = {
	.yajl_null = on_null,
	.yajl_boolean = on_boolean,
	.yajl_number = on_number,
	.yajl_string = on_string,
	.yajl_start_map = on_map,
	.yajl_map_key = on_key,
	.yajl_end_map = close_directory,
	.yajl_start_array = on_array,
	.yajl_end_array = close_directory,
};

[[nodiscard]] static int parse(struct builder *b, struct slice json)
{
	yajl_handle yajl = yajl_alloc(&callbacks, nullptr, b);
	if (!yajl)
		return -ENOMEM;
	b->yajl = yajl;
	b->json = json;
	b->string.max = json.size;
	(void)yajl_config(yajl, yajl_dont_validate_strings, 1);
	yajl_status status = yajl_parse(yajl, json.data, json.size);
	if (status == yajl_status_ok)
		status = yajl_complete_parse(yajl);
	yajl_free(yajl);
	buf_done(&b->string);
	if (status == yajl_status_client_canceled)
		return b->result;
	return status == yajl_status_ok ? 0 : -EBADMSG;
}

/* ---- Entries -------------------------------------------------------------------------------- */

static int compare_names(const void *a, const void *b, void *arg)
{
	const struct atom_tree *tree = arg;
	uint32_t first = *(const uint32_t *)a, second = *(const uint32_t *)b;
	int order = strcmp(text_at(tree, values_of(tree)[first].name),
			   text_at(tree, values_of(tree)[second].name));
	if (order != 0)
		return order;
	return first < second ? -1 : 1;
}

/* Sorts by name for lookup. Of duplicate names the last one wins. */
static void sort_entries(struct atom_tree *tree, struct value *directory)
{
	uint32_t *entries = tree->entries + directory->first, kept = 0;

	qsort_r(entries, directory->count, sizeof(*entries), compare_names, tree);
	for (uint32_t i = 0; i < directory->count; i++) {
		if (kept > 0 && strcmp(text_at(tree, values_of(tree)[entries[kept - 1]].name),
				       text_at(tree, values_of(tree)[entries[i]].name)) == 0)
			kept--;
		entries[kept++] = entries[i];
	}
	directory->count = kept;
}

[[nodiscard]] static int collect_entries(struct atom_tree *tree)
{
	struct value *values = values_of(tree);
	size_t count = value_count(tree);
	uint32_t next = 0;

	tree->entries = calloc(count, sizeof(*tree->entries));
	if (!tree->entries)
		return -ENOMEM;
	for (size_t i = 1; i < count; i++)
		values[values[i].parent].count++;
	for (size_t i = 0; i < count; i++) {
		values[i].first = next;
		next += values[i].count;
		values[i].count = 0;
	}
	for (uint32_t i = 1; i < count; i++) {
		struct value *parent = &values[values[i].parent];
		tree->entries[parent->first + parent->count++] = i;
	}
	for (size_t i = 0; i < count; i++) {
		if (values[i].count > 1)
			sort_entries(tree, &values[i]);
	}
	return 0;
}

/* ---- The tree ------------------------------------------------------------------------------- */

void atom_tree_free(struct atom_tree *tree)
{
	if (!tree)
		return;
	buf_done(&tree->values);
	buf_done(&tree->texts);
	free(tree->entries);
	free(tree);
}

/* Adds the top directory, and the name "value" for a scalar atom. */
[[nodiscard]] static int builder_begin(struct builder *b)
{
	static const char single[] = "value";
	struct value top = {.kind = VALUE_DIRECTORY};

	b->tree = calloc(1, sizeof(*b->tree));
	if (!b->tree)
		return -ENOMEM;
	b->tree->values.max = ATOM_TREE_VALUES_MAX * sizeof(struct value);
	b->tree->texts.max = 2 * RENDER_TEXT_MAX; /* escaped names are longer than their keys */
	int r = buf_append(&b->tree->values, &top, sizeof(top));
	return r < 0 ? r : buf_append(&b->tree->texts, single, sizeof(single));
}

[[nodiscard]] static int builder_end(struct builder *b, int r, struct atom_tree **ret)
{
	if (r == 0)
		r = collect_entries(b->tree);
	if (r == 0)
		*ret = b->tree;
	else
		atom_tree_free(b->tree);
	return r;
}

int atom_tree_new(struct slice json, struct atom_tree **ret, struct reterr *err)
{
	struct builder b = {};
	int r = builder_begin(&b);
	if (r == 0)
		r = parse(&b, json);
	r = builder_end(&b, r, ret);
	if (r == -EFBIG)
		reterr_set(err, r, "it has more than %d values", ATOM_TREE_VALUES_MAX);
	return r;
}

int atom_tree_new_link(const char *target, struct atom_tree **ret)
{
	struct builder b = {};
	uint32_t number;
	int r = builder_begin(&b);
	if (r == 0)
		r = add_value(&b, VALUE_LINK, &number);
	if (r == 0) {
		struct value *value = &values_of(b.tree)[number];
		value->text = (uint32_t)b.tree->texts.size;
		value->size = (uint32_t)strlen(target);
		r = buf_append_text(&b.tree->texts, target);
	}
	return builder_end(&b, r, ret);
}

const struct value *atom_tree_value(const struct atom_tree *tree, uint64_t number)
{
	return number < value_count(tree) ? &values_of(tree)[number] : nullptr;
}

const char *atom_tree_name(const struct atom_tree *tree, const struct value *value)
{
	return text_at(tree, value->name);
}

struct slice atom_tree_text(const struct atom_tree *tree, const struct value *value)
{
	return (struct slice){.data = tree->texts.data + value->text, .size = value->size};
}

uint32_t atom_tree_find(const struct atom_tree *tree, const struct value *directory,
			const char *name)
{
	uint32_t low = 0, high = directory->count;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		uint32_t entry = tree->entries[directory->first + middle];
		int order = strcmp(name, text_at(tree, values_of(tree)[entry].name));
		if (order == 0)
			return entry;
		if (order < 0)
			high = middle;
		else
			low = middle + 1;
	}
	return 0;
}

uint32_t atom_tree_entry(const struct atom_tree *tree, const struct value *directory,
			 uint64_t position)
{
	return position < directory->count ? tree->entries[directory->first + position] : 0;
}

size_t atom_tree_size(const struct atom_tree *tree)
{
	return sizeof(*tree) + tree->values.capacity + tree->texts.capacity +
	       value_count(tree) * sizeof(*tree->entries);
}
