/* Reads and writes roots as JSON. One pass collects the known members; callers then check them. */
#include "codec/root_json.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <yajl/yajl_parse.h>

#include "base/compare.h"
#include "base/hex.h"
#include "base/model/format.h"
#include "base/model/lineage.h"
#include "base/text/decimal.h"
#include "base/text/utc.h"
#include "base/text/utf8.h"
#include "codec/text.h"

constexpr int DEPTH_MAX = 16;
enum key {
	SEGMENT,
	OFFSET,
	SEQ,
	TIME,
	NODE,
	PAYLOAD,
	SEGMENTS,
	POINT_TIME,
	LENGTHS,
	CHECKSUMS,
	FOLLOWER,
	LOST,
	STORE,
	LINEAGE,
	BOOKMARK,
	ENCRYPTED,
	NAMES,
	NAME_CHECKSUMS,
	NAME_LIST,
	LAYOUT,
	PROPERTIES,
	BLOCK_SIZE,
	COMPRESSED,
	FIRST_ROOT,
	EARLIER_ROOTS,
	TIMES,
	DETAILS_CHECKSUM,
	RECORDS,
	UNKNOWN
};
enum type { ABSENT, STRING, NUMBER, LIST, MAP, LITERAL };

static const char *const key_names[UNKNOWN] = {
	"transaction_id", "offset",     "seq",
	"time",           "node",       "payload",
	"segments",       "point_time", "lengths",
	"checksums",      "follower",   "lost",
	"store",          "lineage",    "bookmark",
	"encrypted",      "names",      "name_checksums",
	"name_list",      "layout",     "properties",
	"block_size",     "compressed", "first_root",
	"earlier_roots",  "times",      "details_checksum",
	"records",
};

#define FORMAT_WORD "format "

struct document {
	enum type type[UNKNOWN];
	struct buf text[UNKNOWN]; /* of the value, or of each element; each ends in a NUL */
	enum key key;             /* the member being parsed */
	unsigned depth;
	uint32_t format;
	const char *problem;
	int error;
};

static void document_done(struct document *doc)
{
	for (size_t i = 0; i < UNKNOWN; i++)
		buf_done(&doc->text[i]);
}

/* Returns 0, which stops yajl. */
static int reject(struct document *doc, const char *problem)
{
	doc->problem = problem;
	doc->error = -EINVAL;
	return 0;
}

/* Formats 5 to 8 have words in place of a number. */
static bool take_format(struct document *doc, const char *text, size_t size)
{
	static const char *const words[] = {"portable", "compacted", "structured"};
	char word[UUID_TEXT_LENGTH] = "";
	uint64_t number;

	if (size >= sizeof(word))
		return false;
	memcpy(word, text, size);
	const char *rest = word;
	if (text_skip(&rest, FORMAT_WORD) && decimal_parse_digits(rest, &number) == 0 &&
	    number <= UINT32_MAX)
		doc->format = (uint32_t)number;
	else if (!text_is_one_of(word, words, ARRAY_SIZE(words)))
		return false;
	if (strcmp(word, "portable") == 0)
		doc->format = FORMAT_PREVIOUS;
	return true;
}

static int on_value(struct document *doc, enum type type, const void *text, size_t size)
{
	const unsigned depth = doc->depth;

	if ((type == LIST || type == MAP) && doc->depth++ == DEPTH_MAX)
		return reject(doc, "it is nested too deeply");
	if (depth == 0)
		return type == MAP || reject(doc, "it is not an object");
	if (doc->key == UNKNOWN)
		return 1;
	if (depth == 1)
		doc->type[doc->key] = type;
	if (depth == 1 && type == LIST)
		return 1;
	if (depth == 2 && doc->key == SEGMENTS && take_format(doc, text, size))
		return 1;
	/* An embedded NUL would truncate the string to one that may look valid. */
	struct buf *out = &doc->text[doc->key];
	doc->error = buf_append(out, text, memchr(text, '\0', size) ? 0 : size);
	if (doc->error == 0)
		doc->error = buf_append(out, "", 1);
	return doc->error == 0;
}

static int on_null(void *arg)
{
	return on_value(arg, LITERAL, "", 0);
}

static int on_boolean(void *arg, int)
{
	return on_value(arg, LITERAL, "", 0);
}

static int on_number(void *arg, const char *text, size_t size)
{
	return on_value(arg, NUMBER, text, size);
}

static int on_string(void *arg, const unsigned char *text, size_t size)
{
	return on_value(arg, STRING, text, size);
}

static int on_map(void *arg)
{
	return on_value(arg, MAP, "", 0);
}

static int on_list(void *arg)
{
	return on_value(arg, LIST, "", 0);
}

static int on_end(void *arg)
{
	struct document *doc = arg;
	doc->depth--;
	return 1;
}

static int on_key(void *arg, const unsigned char *text, size_t size)
{
	struct document *doc = arg;
	const struct slice name = {.data = text, .size = size};
	enum key key = SEGMENT;

	if (doc->depth != 1)
		return 1;
	while (key < UNKNOWN && !slice_is_text(name, key_names[key]))
		key++;
	if (key <= OFFSET && doc->type[key] != ABSENT)
		return reject(doc, "a member is repeated");
	doc->key = key < UNKNOWN && doc->type[key] == ABSENT ? key : UNKNOWN;
	return 1;
}

static int document_parse(struct document *doc, struct slice text)
{
	static const yajl_callbacks callbacks = {
		.yajl_null = on_null,
		.yajl_boolean = on_boolean,
		.yajl_number = on_number,
		.yajl_string = on_string,
		.yajl_start_map = on_map,
		.yajl_map_key = on_key,
		.yajl_end_map = on_end,
		.yajl_start_array = on_list,
		.yajl_end_array = on_end,
	};

	for (size_t i = 0; i < UNKNOWN; i++)
		doc->text[i].max = text.size;
	utf8_skip_mark(&text);
	yajl_handle yajl = yajl_alloc(&callbacks, nullptr, doc);
	if (!yajl)
		return -ENOMEM;
	yajl_status status = yajl_parse(yajl, text.data, text.size);
	if (status == yajl_status_ok)
		status = yajl_complete_parse(yajl);
	yajl_free(yajl);
	if (status == yajl_status_error)
		reject(doc, "it is not JSON");
	return doc->error;
}

/* Returns the text of member KEY, or nullptr if it is absent or not of TYPE. */
static const char *member(const struct document *doc, enum key key, enum type type)
{
	return doc->type[key] == type ? (const char *)doc->text[key].data : nullptr;
}

static int number(const struct document *doc, enum key key, uint64_t *ret)
{
	const char *digits = member(doc, key, NUMBER);
	return digits ? decimal_parse_digits(digits, ret) : -ENOENT;
}

static int pointer_of(struct document *doc, struct engine_pointer *ret)
{
	const char *uuid = member(doc, SEGMENT, STRING);
	struct engine_pointer pointer;

	if (!uuid || uuid_parse_typed(uuid, &pointer.segment) < 0)
		reject(doc, "\"transaction_id\" is missing or not a UUID");
	else if (number(doc, OFFSET, &pointer.offset) < 0)
		reject(doc, "\"offset\" is missing or not an unsigned integer");
	else if (pointer.offset > ROOT_JSON_OFFSET_MAX)
		reject(doc, "\"offset\" exceeds the maximum segment size");
	else
		*ret = pointer;
	return doc->error;
}

int root_json_parse(struct slice text, struct engine_pointer *ret, struct reterr *err)
{
	CLEANUP(document_done) struct document doc = {};

	if (text.size > ROOT_JSON_SIZE_MAX)
		return reterr_set(err, -EINVAL, "a root of %zu bytes exceeds the limit of %d",
				  text.size, ROOT_JSON_SIZE_MAX);
	int r = document_parse(&doc, text);
	if (r == 0)
		r = pointer_of(&doc, ret);
	return doc.problem ? reterr_set(err, r, "invalid root: %s", doc.problem) : r;
}

int root_parse(struct slice text, struct engine_root *ret)
{
	CLEANUP(document_done) struct document doc = {};
	struct engine_root root = {};
	uint64_t node = 0;

	int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	if (doc.type[SEGMENT] == ABSENT && doc.type[SEGMENTS] == LIST)
		return -ENOENT;
	const char *time = member(&doc, TIME, STRING);
	if (pointer_of(&doc, &root.pointer) < 0 || number(&doc, SEQ, &root.seq) == -EINVAL ||
	    number(&doc, NODE, &node) == -EINVAL || node > UINT32_MAX ||
	    number(&doc, TIME, &root.time_ns) == -EINVAL ||
	    (time && text_parse_time(time, &root.time_ns) < 0))
		return -EINVAL;
	root.node = (uint32_t)node;
	*ret = root;
	return 0;
}

int root_parse_payload(struct slice text, struct engine_root *root)
{
	CLEANUP(document_done) struct document doc = {};

	int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	const char *hex = member(&doc, PAYLOAD, STRING);
	r = hex ? hex_parse(hex, strlen(hex), root->payload, sizeof(root->payload)) : -ENOENT;
	if (r == 0)
		root->payload_size = (uint32_t)(strlen(hex) / 2);
	return r;
}

int root_parse_segments(struct slice text, struct buf *ret)
{
	CLEANUP(document_done) struct document doc = {};
	struct uuid uuid;

	int r = document_parse(&doc, text);
	if (r == 0 && doc.type[SEGMENTS] != LIST)
		return -ENOENT;
	const char *names = member(&doc, SEGMENTS, LIST);
	for (size_t at = 0; r == 0 && at < doc.text[SEGMENTS].size; at += strlen(names + at) + 1)
		r = uuid_parse_typed(names + at, &uuid) < 0 ? -EINVAL
							    : buf_append(ret, &uuid, sizeof(uuid));
	return r;
}

int root_parse_point_time(struct slice text, uint64_t *ret_ns)
{
	CLEANUP(document_done) struct document doc = {};

	int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	const char *time = member(&doc, POINT_TIME, STRING);
	return time ? text_parse_time(time, ret_ns) : -ENOENT;
}

bool root_is_of_follower(struct slice text)
{
	CLEANUP(document_done) struct document doc = {};

	return document_parse(&doc, text) == 0 && doc.type[FOLLOWER] == LITERAL;
}

int root_parse_layout(struct slice text, enum layout *ret)
{
	CLEANUP(document_done) struct document doc = {};

	const int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	const char *name = member(&doc, LAYOUT, STRING);
	return layout_parse(name ? name : "standard", ret);
}

int root_parse_properties(struct slice text, char *ret, size_t size)
{
	CLEANUP(document_done) struct document doc = {};

	const int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	const char *lines = member(&doc, PROPERTIES, STRING);
	return (size_t)snprintf(ret, size, "%s", lines ? lines : "") < size ? 0 : -EINVAL;
}

int root_parse_names(struct slice text, uint64_t *ret_count, struct buf *ret_checksums,
		     char **ret_list, char **ret_records)
{
	CLEANUP(document_done) struct document doc = {};

	const int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	if (number(&doc, NAMES, ret_count) < 0)
		*ret_count = 0;
	const char *list = member(&doc, NAME_LIST, STRING);
	*ret_list = list ? strdup(list) : nullptr;
	const char *records = member(&doc, RECORDS, STRING);
	*ret_records = records ? strdup(records) : nullptr;
	if ((list && !*ret_list) || (records && !*ret_records))
		return -ENOMEM;
	const char *hex = member(&doc, NAME_CHECKSUMS, STRING);
	return hex ? buf_append_text(ret_checksums, hex) : 0;
}

void root_json_format(struct json_writer *w, uint32_t format)
{
	char word[sizeof(FORMAT_WORD) + DECIMAL_SIZE];

	if (format == FORMAT_PREVIOUS) {
		json_string(w, slice_of_text("structured"), false);
		json_string(w, slice_of_text("portable"), false);
		return;
	}
	(void)snprintf(word, sizeof(word), FORMAT_WORD "%u", FORMAT_CURRENT);
	json_string(w, slice_of_text(word), false);
}

int root_parse_format(struct slice text, uint32_t *ret)
{
	CLEANUP(document_done) struct document doc = {};

	const int r = document_parse(&doc, text);
	*ret = doc.format;
	return doc.format > FORMAT_CURRENT ? -ENOTSUP : r;
}

/* Returns the element of list KEY at offset AT, and advances AT. nullptr at the end. */
static const char *next_element(const struct document *doc, enum key key, size_t *at)
{
	if (*at >= doc->text[key].size)
		return nullptr;
	const char *element = (const char *)doc->text[key].data + *at;
	*at += strlen(element) + 1;
	return element;
}

int root_parse_rows(struct slice text, root_row_fn *fn, void *arg)
{
	CLEANUP(document_done) struct document doc = {};
	size_t at[3] = {};

	int r = document_parse(&doc, text);
	if (r == 0 && doc.type[SEGMENTS] != LIST)
		r = -EINVAL;
	while (r == 0) {
		const char *uuid = next_element(&doc, SEGMENTS, &at[0]);
		const char *length = next_element(&doc, LENGTHS, &at[1]);
		const char *checksum = next_element(&doc, CHECKSUMS, &at[2]);
		if (!uuid && !length && !checksum)
			break;
		r = uuid && length && checksum ? fn(arg, uuid, length, checksum) : -EINVAL;
	}
	return r;
}

int root_parse_details(struct slice text, root_value_fn *fn, void *arg)
{
	CLEANUP(document_done) struct document doc = {};
	const char *value;

	int r = document_parse(&doc, text);
	for (enum key key = BLOCK_SIZE; key <= DETAILS_CHECKSUM; key++)
		for (size_t at = 0; r == 0 && (value = next_element(&doc, key, &at));)
			r = fn(arg, key_names[key], value);
	return r;
}

int root_parse_lost(struct slice text, struct segment_ranges *ret)
{
	CLEANUP(document_done) struct document doc = {};
	const char *item;
	size_t at = 0;

	int r = document_parse(&doc, text);
	while (r == 0 && (item = next_element(&doc, LOST, &at))) {
		struct segment_range range;
		if (uuid_take(&item, &range.segment) < 0 || *item != '/')
			return -EINVAL;
		item++;
		if (decimal_take_digits(&item, &range.from) < 0 || *item != '-' ||
		    decimal_parse_digits(item + 1, &range.to) < 0 || range.from >= range.to)
			return -EINVAL;
		r = segment_ranges_add(ret, &range);
	}
	return r;
}

int root_parse_origin(struct slice text, struct uuid *ret_store, struct lineage *ret_lineage,
		      uint64_t *ret_bookmark, bool *ret_encrypted)
{
	CLEANUP(document_done) struct document doc = {};

	int r = document_parse(&doc, text);
	if (r < 0)
		return r;
	const char *uuid = member(&doc, STORE, STRING);
	const char *lineage = member(&doc, LINEAGE, STRING);
	*ret_lineage = (struct lineage){};
	if (lineage && lineage_parse(slice_of_text(lineage), ret_lineage) < 0)
		return -EINVAL;
	const char *bookmark = member(&doc, BOOKMARK, STRING);
	*ret_bookmark = 0;
	if (bookmark && decimal_parse_digits(bookmark, ret_bookmark) < 0)
		return -EINVAL;
	*ret_encrypted = doc.type[ENCRYPTED] == LITERAL;
	return uuid ? uuid_parse(uuid, ret_store) : -ENOENT;
}

static void write_pointer(struct json_writer *w, const struct engine_pointer *pointer)
{
	json_name_uuid(w, "transaction_id", &pointer->segment);
	json_name_uint(w, "offset", pointer->offset);
}

void root_json_members(struct json_writer *w, const struct engine_root *root)
{
	char time[UTC_TEXT_SIZE];

	write_pointer(w, &root->pointer);
	json_name_uint(w, "seq", root->seq);
	json_name_string(w, "time", utc_format(root->time_ns, time));
	json_name_uint(w, "node", root->node);
}

void root_json_members_with_payload(struct json_writer *w, const struct engine_root *root)
{
	char payload[2 * sizeof(root->payload) + 1];

	if (root->seq == 0)
		return;
	root_json_members(w, root);
	if (root->payload_size > 0)
		json_name_string(w, "payload",
				 hex_format(root->payload, root->payload_size, payload));
}

int root_json_print(const struct engine_pointer *pointer, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_LINE};

	json_open(&w, JSON_MAP);
	write_pointer(&w, pointer);
	return json_close(&w, JSON_MAP);
}

int root_text_print(const struct engine_root *root, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_LINE};

	json_open(&w, JSON_MAP);
	root_json_members(&w, root);
	json_line_end(&w);
	return w.error;
}
