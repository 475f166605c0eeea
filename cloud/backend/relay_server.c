/* Answers one request of relay.h from a block store. */
#include <string.h>

#include "base/compare.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/relay.h"

struct page {
	struct buf *out;
	uint64_t left;
};

static int add_entry(void *arg, const struct block_entry *entry)
{
	struct page *page = arg;

	const int r = relay_append_entry(page->out, entry);
	return r == 0 && --page->left == 0 ? -ERANGE : r;
}

/* The directory backend turns a prefix into a path. */
static bool is_prefix(const char *text)
{
	return *text != '/' && !strchr(text, '.');
}

static int list(struct block_store *store, const struct relay_request *request, struct buf *out,
		struct reterr *err)
{
	struct page page = {.out = out, .left = request->size};

	if (page.left == 0 || !is_prefix(request->key))
		return reterr_set(err, -EINVAL, "not a valid listing");
	const int r =
		block_list_entries(store, request->key, request->after, add_entry, &page, err);
	return page.left == 0 ? 0 : r;
}

static int read_object(struct block_store *store, const struct relay_request *request,
		       struct buf *out, struct relay_reply *reply)
{
	struct reterr *err = &reply->error;
	const char *key = request->key;
	const size_t size = (size_t)request->size;
	size_t got = 0;

	if (block_check_key(key, err) < 0)
		return -EINVAL;
	if (text_after(key, BLOCK_KEY_KEYS) || text_after(key, BLOCK_KEY_RECORDS))
		return reterr_set(err, -EPERM, "%s: a daemon does not hand out key objects", key);
	if (request->method == RELAY_HEAD)
		return block_store_head(store, key, &reply->head, err);
	int r = buf_reserve(out, size);
	if (r < 0)
		return r;
	uint8_t *data = out->data + out->size;
	if (request->method == RELAY_GET) {
		r = block_store_get(store, key, data, size, &reply->head, err);
		got = (size_t)reply->head.size;
	} else if (request->flags & RELAY_SUMS) {
		r = block_store_get_chunks(store, key, data, size, request->offset, &got,
					   &reply->sums, err);
	} else {
		r = block_store_get_range(store, key, data, size, request->offset, &got, err);
	}
	if (r < 0)
		return r;
	reply->head.size = got;
	out->size += got;
	return 0;
}

static void describe(struct block_store *store, struct relay_reply *reply)
{
	struct block_store_status status = {};

	block_store_status(store, &status);
	reply->anonymous = status.anonymous;
	reply->encoded = status.encoded;
	reply->lacks_checksums = status.lacks_checksums;
}

static int begin(struct buf *out)
{
	out->max = RELAY_REPLY_MAX;
	return buf_append_zeros(out, RELAY_HEADER_SIZE);
}

int relay_serve(struct block_store *store, const struct relay_request *request, struct buf *out)
{
	struct relay_reply reply = {};

	int r = begin(out);
	if (r < 0)
		return r;
	if (request->method == RELAY_OPEN)
		describe(store, &reply);
	else if (request->method == RELAY_LIST)
		r = list(store, request, out, &reply.error);
	else
		r = read_object(store, request, out, &reply);
	if (r < 0 && !reply.error.text[0])
		(void)reterr_set(&reply.error, r, "%s: %s", request->key, strerror(-r));
	reply.error.code = r;
	relay_store_reply(&reply, out->data);
	return 0;
}

int relay_refuse(const struct reterr *error, struct buf *out)
{
	const int r = begin(out);
	if (r == 0)
		relay_store_reply(&(struct relay_reply){.error = *error}, out->data);
	return r;
}
