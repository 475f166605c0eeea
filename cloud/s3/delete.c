/*
 * Deletes S3 objects, up to 1000 per DeleteObjects request. On a server without that request, the
 * caller deletes them one by one.
 */
#include <errno.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/utf8.h"
#include "cloud/backend/block_key.h"
#include "cloud/s3/block_store.h"
#include "cloud/s3/xml.h"

constexpr int BODY_SIZE_MAX = 4 << 20;

static void note_versions(struct s3_store *store, bool versions)
{
	if (versions)
		atomic_store(&store->versions, true);
}

int s3_store_delete(struct block_store *base, const char *key, struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);
	struct s3_request request;
	int r = s3_request_init(&request, store, BLOCK_REQUEST_DELETE, "DELETE", key, err);
	if (r < 0)
		return r;
	r = s3_request_do(&request, store, err);
	if (r == 0)
		note_versions(store, request.headers.delete_marker && request.headers.has_version);
	if (r != -ENOENT)
		return r;
	s3_forget(err);
	return 0;
}

/* ---- Many at once --------------------------------------------------------------------------- */

static int make_body(const struct s3_store *store, const char *const *keys, size_t count,
		     struct buf *body, struct reterr *err)
{
	int r = buf_append_text(body, "<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
	for (size_t i = 0; i < count && r == 0; i++) {
		if (block_check_key(keys[i], err) < 0)
			return -EINVAL;
		r = buf_append_text(body, "<Object><Key>");
		if (r == 0)
			r = utf8_append_markup(body, slice_of_text(store->client.settings.prefix));
		if (r == 0)
			r = buf_append_text(body, keys[i]);
		if (r == 0)
			r = buf_append_text(body, "</Key></Object>");
	}
	if (r == 0)
		r = buf_append_text(body, "</Delete>");
	return r < 0 ? reterr_set(err, r, "cannot delete %zu objects: out of memory", count) : 0;
}

static void begin_reply(void *arg)
{
	buf_clear(arg);
}

static int take_reply(void *arg, const struct s3_headers *, const void *data, size_t size)
{
	return buf_append(arg, data, size);
}

/* Checks the reply, which lists the objects that could not be deleted. */
static int check_reply(struct s3_store *store, const struct buf *reply, const char *what,
		       struct reterr *err)
{
	struct s3_xml_deleted deleted;
	int r = s3_xml_deleted_parse(reply->data, reply->size, &deleted);
	if (r < 0)
		return reterr_set(err, r == -ENOMEM ? r : -EIO, "DELETE %s...: invalid S3 reply",
				  what);
	note_versions(store, deleted.versions);
	if (deleted.failed == 0)
		return 0;
	struct s3_error error = {.status = 200};
	memcpy(error.code, deleted.first.code, sizeof(error.code));
	memcpy(error.message, deleted.first.message, sizeof(error.message));
	return s3_error_render(&error, "DELETE", what, err);
}

static int delete_at_once(struct s3_store *store, const char *const *keys, size_t count,
			  struct reterr *err)
{
	static const struct sigv4_pair query[] = {{"delete", ""}};
	CLEANUP(buf_done) struct buf body = {.max = BODY_SIZE_MAX};
	CLEANUP(buf_done) struct buf reply = {.max = S3_PAGE_SIZE_MAX};
	char md5[SIGV4_MD5_TEXT_SIZE];
	struct s3_headers headers;
	struct s3_error error;
	int r = make_body(store, keys, count, &body, err);
	if (r < 0)
		return r;
	if (!sigv4_md5(body.data, body.size, md5))
		return reterr_set(err, -EIO,
				  "the request needs MD5, which is unavailable on this machine");
	const struct sigv4_pair content = {"Content-MD5", md5};
	const struct s3_call call = {
		.kind = BLOCK_REQUEST_DELETE,
		.method = "POST",
		.object = "",
		.verb = "DELETE",
		.what = keys[0],
		.query = query,
		.query_count = ARRAY_SIZE(query),
		.headers = &content,
		.header_count = 1,
		.body = body.data,
		.body_size = body.size,
		.take = take_reply,
		.begin = begin_reply,
		.arg = &reply,
	};
	r = s3_client_call(&store->client, &call, &headers, &error, err);
	return r < 0 ? r : check_reply(store, &reply, keys[0], err);
}

int s3_store_delete_all(struct block_store *base, const char *const *keys, size_t count,
			struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);
	if (count < 2 || atomic_load(&store->one_by_one))
		return -EOPNOTSUPP;
	int r = delete_at_once(store, keys, count, err);
	if (r == 0 || r == -EAGAIN || r == -ECANCELED || r == -ENOMEM || r == -EINVAL)
		return r;
	s3_forget(err);
	r = s3_store_delete(base, keys[0], err);
	if (r < 0)
		return r;
	/* Single deletes work, so the server lacks DeleteObjects. */
	atomic_store(&store->one_by_one, true);
	return -EOPNOTSUPP;
}
