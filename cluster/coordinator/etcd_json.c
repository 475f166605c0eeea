/*
 * The gateway sends keys and values in base64, and 64-bit numbers as strings. It omits false and
 * zero. It ignores a misspelt field, so that a wrong comparison would succeed silently:
 * test_etcd_json.c checks each request byte for byte.
 */
#include "cluster/coordinator/etcd_json.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <openssl/evp.h>
#include <yajl/yajl_tree.h>

#include "base/text/decimal.h"
#include "base/text/json_writer.h"
#include "net/base64.h"

constexpr int FULL_KEY_SIZE = ETCD_PREFIX_SIZE + ETCD_KEY_SIZE;
constexpr int TTL_MAX_S = 1 << 30;
constexpr int CONTAINERS_MAX = 1024;
constexpr int QUOTED_MAX = 120;

#define NOT_ETCD "unexpected reply: etcd 3.4 or later with its JSON gateway is required"

const char *etcd_json_path(enum etcd_call call)
{
	static const char *const paths[] = {
		[ETCD_GRANT] = "/v3/lease/grant",
		[ETCD_KEEPALIVE] = "/v3/lease/keepalive",
		[ETCD_REVOKE] = "/v3/lease/revoke",
		[ETCD_TXN] = "/v3/kv/txn",
	};

	return paths[call];
}

/* ---- Requests. The writer's errors are sticky ------------------------------------------------ */

static void put_number(struct json_writer *w, const char *name, uint64_t value)
{
	char text[DECIMAL_SIZE];

	(void)json_name_string(w, name, decimal_format(value, text));
}

static void put_bytes(struct json_writer *w, const char *name, const char *text)
{
	(void)json_key(w, name);
	(void)json_base64(w, (struct slice){(const uint8_t *)text, strlen(text)}, false);
}

static void put_key(struct json_writer *w, const char *prefix, const char *key)
{
	char full[FULL_KEY_SIZE];

	(void)snprintf(full, sizeof(full), "%s%s", prefix, key);
	put_bytes(w, "key", full);
}

static void put_compare(struct json_writer *w, const char *prefix, const struct etcd_entry *entry)
{
	(void)json_open(w, JSON_MAP);
	(void)json_name_string(w, "target", entry->exists ? "VALUE" : "CREATE");
	(void)json_name_string(w, "result", "EQUAL");
	put_key(w, prefix, entry->key);
	if (entry->exists)
		put_bytes(w, "value", entry->value);
	else
		put_number(w, "create_revision", 0);
	(void)json_close(w, JSON_MAP);
}

static void open_operation(struct json_writer *w, const char *name)
{
	(void)json_open(w, JSON_MAP);
	(void)json_key(w, name);
	(void)json_open(w, JSON_MAP);
}

static void close_operation(struct json_writer *w)
{
	(void)json_close(w, JSON_MAP);
	(void)json_close(w, JSON_MAP);
}

static void put_write(struct json_writer *w, const char *prefix, const struct etcd_entry *entry)
{
	open_operation(w, entry->exists ? "request_put" : "request_delete_range");
	put_key(w, prefix, entry->key);
	if (entry->exists)
		put_bytes(w, "value", entry->value);
	if (entry->exists && entry->lease != 0)
		put_number(w, "lease", entry->lease);
	close_operation(w);
}

/* A branch of a transaction: COUNT writes, and a read of all keys. */
static void put_branch(struct json_writer *w, const char *name, const char *prefix,
		       const struct etcd_entry *writes, unsigned count)
{
	char end[ETCD_PREFIX_SIZE];

	(void)snprintf(end, sizeof(end), "%s", prefix);
	end[strlen(end) - 1]++;
	(void)json_key(w, name);
	(void)json_open(w, JSON_ARRAY);
	for (unsigned i = 0; i < count; i++)
		put_write(w, prefix, &writes[i]);
	open_operation(w, "request_range");
	put_bytes(w, "key", prefix);
	put_bytes(w, "range_end", end);
	close_operation(w);
	(void)json_close(w, JSON_ARRAY);
}

static void put_txn(struct json_writer *w, const char *prefix, const struct etcd_request *request)
{
	(void)json_key(w, "compare");
	(void)json_open(w, JSON_ARRAY);
	for (unsigned i = 0; i < request->compare_count; i++)
		put_compare(w, prefix, &request->compares[i]);
	(void)json_close(w, JSON_ARRAY);
	put_branch(w, "success", prefix, request->writes, request->write_count);
	put_branch(w, "failure", prefix, nullptr, 0);
}

int etcd_json_write(const struct etcd_request *request, const char *prefix, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_COMPACT};

	(void)json_open(&w, JSON_MAP);
	if (request->call == ETCD_TXN)
		put_txn(&w, prefix, request);
	else if (request->call == ETCD_GRANT)
		put_number(&w, "TTL", request->ttl_s);
	else
		put_number(&w, "ID", request->lease);
	return json_close(&w, JSON_MAP);
}

int etcd_json_write_login(const char *user, struct slice password, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_COMPACT};

	(void)json_open(&w, JSON_MAP);
	(void)json_name_string(&w, "name", user);
	(void)json_key(&w, "password");
	(void)json_string(&w, password, false);
	return json_close(&w, JSON_MAP);
}

/* ---- Replies --------------------------------------------------------------------------------- */

/* nullptr if MAP is nullptr, or has no such field of TYPE. */
static yajl_val field(yajl_val map, const char *name, yajl_type type)
{
	return yajl_tree_get(map, (const char *[]){name, nullptr}, type);
}

static const char *text_field(yajl_val map, const char *name)
{
	yajl_val value = field(map, name, yajl_t_string);

	return value ? value->u.string : nullptr;
}

static int take_number(yajl_val map, const char *name, uint64_t *ret)
{
	const char *text = text_field(map, name);

	*ret = 0;
	return !text || decimal_parse(text, ret) == 0 ? 0 : -EBADMSG;
}

/* Decodes a field that holds text, of less than SIZE bytes. SIZE is at most ETCD_VALUE_SIZE. */
static int take_bytes(yajl_val map, const char *name, char *ret, size_t size)
{
	unsigned char bytes[ETCD_VALUE_SIZE + 3];
	const char *text = text_field(map, name);
	const size_t length = text ? strlen(text) : 0;

	ret[0] = '\0';
	if (length == 0)
		return 0;
	const int count = base64_decode(slice_of_text(text), bytes, sizeof(bytes));
	if (count < 0 || (size_t)count >= size || memchr(bytes, '\0', (size_t)count))
		return -EBADMSG;
	memcpy(ret, bytes, (size_t)count);
	ret[count] = '\0';
	return 0;
}

static int take_entry(yajl_val map, const char *prefix, struct etcd_entry *ret)
{
	const size_t skipped = strlen(prefix);
	char full[FULL_KEY_SIZE] = "";

	if (take_bytes(map, "key", full, skipped + ETCD_KEY_SIZE) < 0 ||
	    strncmp(full, prefix, skipped) != 0)
		return -EBADMSG;
	memcpy(ret->key, full + skipped, sizeof(ret->key));
	ret->exists = true;
	int r = take_number(map, "lease", &ret->lease);
	return r < 0 ? r : take_bytes(map, "value", ret->value, sizeof(ret->value));
}

static int take_keys(yajl_val range, const char *prefix, struct etcd_snapshot *ret)
{
	yajl_val keys = field(range, "kvs", yajl_t_array);
	const size_t count = keys ? keys->u.array.len : 0;

	if (count > ETCD_ENTRIES_MAX)
		return -EBADMSG;
	for (ret->count = 0; ret->count < count; ret->count++)
		if (take_entry(keys->u.array.values[ret->count], prefix,
			       &ret->entries[ret->count]) < 0)
			return -EBADMSG;
	return 0;
}

/* The read is the last operation of either branch. */
static yajl_val range_of(yajl_val top)
{
	yajl_val all = field(top, "responses", yajl_t_array);

	return all && all->u.array.len > 0 ? field(all->u.array.values[all->u.array.len - 1],
						   "response_range", yajl_t_object)
					   : nullptr;
}

static int take_reply(enum etcd_call call, const char *prefix, yajl_val top, struct etcd_reply *ret,
		      struct reterr *err)
{
	/* KEEPALIVE is a stream, which wraps its result. */
	yajl_val result = call == ETCD_KEEPALIVE ? field(top, "result", yajl_t_object) : top;
	yajl_val range = range_of(top);

	ret->succeeded = field(top, "succeeded", yajl_t_true) != nullptr;
	if (!field(result, "header", yajl_t_object) || (call == ETCD_TXN && !range) ||
	    take_number(result, "ID", &ret->lease) < 0 ||
	    take_number(result, "TTL", &ret->ttl_s) < 0 || ret->ttl_s > TTL_MAX_S ||
	    (call == ETCD_GRANT && (ret->lease == 0 || ret->ttl_s == 0)))
		return reterr_set(err, -EBADMSG, NOT_ETCD);
	if (take_keys(range, prefix, &ret->snapshot) < 0)
		return reterr_set(err, -EBADMSG,
				  "it has keys below %s that protofs did not write. Delete them",
				  prefix);
	return 0;
}

/* yajl frees a tree recursively, so its depth must be bounded. */
static bool is_small(const char *text)
{
	size_t containers = 0;

	for (; *text; text++)
		containers += *text == '{' || *text == '[';
	return containers <= CONTAINERS_MAX;
}

/* By the message, as etcd's own client does: unrelated errors share their gRPC codes. */
static int code_of(const char *message)
{
	static const struct {
		const char *text;
		int code;
	} known[] = {
		{"user name is empty", -ENOKEY},
		{"invalid auth token", -ENOKEY},
		{"revision of auth store is old", -ENOKEY},
		{"revision in header is old", -ENOKEY},
		{"authentication failed", -EPERM},
		{"permission denied", -EPERM},
		{"database space exceeded", -ENOSPC},
	};

	for (size_t i = 0; i < ARRAY_SIZE(known); i++)
		if (strstr(message, known[i].text))
			return known[i].code;
	return -EIO;
}

/* The length of the printable ASCII with which TEXT begins, up to MAX. */
static int printable_length(const char *text, int max)
{
	int length = 0;

	while (length < max && text[length] >= ' ' && text[length] <= '~')
		length++;
	return length;
}

/* etcd's HTTP server, and proxies, refuse in plain text. Broken JSON may hold a token. */
static int explain_plain(const char *text, struct reterr *err)
{
	const int length = strchr(text, '{') ? 0 : printable_length(text, QUOTED_MAX);

	if (length == 0)
		return reterr_set(err, -EBADMSG, NOT_ETCD);
	if (strstr(text, "CommonName"))
		return reterr_set(
			err, -EPERM,
			"%.*s. With authentication enabled, use --etcd-user, and a client "
			"certificate without a CommonName",
			length, text);
	return reterr_set(err, -EBADMSG, NOT_ETCD ": %.*s", length, text);
}

/* Fails if TEXT reports an error. Otherwise the caller frees *RET. */
static int parse(const char *text, yajl_val *ret, struct reterr *err)
{
	yajl_val top = is_small(text) ? yajl_tree_parse(text, nullptr, 0) : nullptr;
	yajl_val wrapped = field(top, "error", yajl_t_object); /* by a stream */
	const char *error = text_field(wrapped ? wrapped : top, "message");

	if (!top)
		return explain_plain(text, err);
	if (!error) {
		*ret = top;
		return 0;
	}
	int r = reterr_set(err, code_of(error), "%.200s", error);
	yajl_tree_free(top);
	return r;
}

int etcd_json_read(enum etcd_call call, const char *prefix, const char *text,
		   struct etcd_reply *ret, struct reterr *err)
{
	yajl_val top = nullptr;

	int r = parse(text, &top, err);
	if (r == 0)
		r = take_reply(call, prefix, top, ret, err);
	yajl_tree_free(top);
	return r;
}

int etcd_json_read_login(const char *text, char ret[static ETCD_TOKEN_SIZE], struct reterr *err)
{
	yajl_val top = nullptr;

	int r = parse(text, &top, err);
	if (r < 0)
		return r;
	const char *token = text_field(top, "token");
	if (token && token[0] && token[printable_length(token, ETCD_TOKEN_SIZE - 1)] == '\0')
		(void)snprintf(ret, ETCD_TOKEN_SIZE, "%s", token);
	else
		r = reterr_set(err, -EBADMSG, "the reply has no usable authentication token");
	yajl_tree_free(top);
	return r;
}
