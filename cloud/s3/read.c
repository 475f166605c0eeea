/* GET, ranged GET and HEAD of S3 objects. Bodies go directly into the caller's bounded buffer. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include <openssl/evp.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/hex.h"
#include "cloud/backend/block_key.h"
#include "cloud/s3/block_store.h"

/* How long a bucket is assumed to exist after it was last seen. */
constexpr int BUCKET_TRUSTED_MS = 60000;

/* ---- Denied or missing ---- */

static int compare_first(void *arg, const char *key, uint64_t)
{
	const struct s3_request *request = arg;
	return strcmp(key, request->call.what) == 0 ? -EEXIST : -ENOENT;
}

/* The reply to a HEAD has no error code. */
static bool is_denied(const struct s3_error *error)
{
	return error->status == 403 && !error->foreign &&
	       (!error->code[0] || s3_error_is(error, "AccessDenied"));
}

/*
 * Sends a GET or HEAD. If s3:ListBucket is granted only for the prefix, Ceph answers 403 for a
 * missing key. A listing tells that from a real denial.
 */
static int request_object(struct s3_request *request, struct s3_store *store, struct reterr *err)
{
	struct reterr why = {};
	const int r = s3_request_do(request, store, err);
	if (r != -EACCES || !is_denied(&request->error))
		return r;

	const int listed = block_store_list(&store->base, request->call.what, "", compare_first,
					    request, &why);
	if (listed == -EACCES)
		return r;
	s3_forget(err);
	if (listed == 0 || listed == -ENOENT)
		return s3_request_refuse(request, -ENOENT, "there is no such object", err);
	if (listed == -EEXIST) /* it may have been created between the two requests */
		return s3_request_do(request, store, err);
	if (err)
		*err = why;
	return listed;
}

/* ---- get ---- */

/* Where the bytes of a reply go. */
struct body {
	uint8_t *data;
	size_t size_max;
	size_t size;         /* so far */
	uint64_t offset;     /* of get_range: where the first of them lies in the block */
	uint64_t skipped;    /* bytes discarded because the server ignored the range */
	const char *refused; /* why the body was rejected */
};

static void begin_body(void *arg)
{
	struct body *body = arg;
	body->size = 0;
	body->skipped = 0;
	body->refused = nullptr;
}

static int take_whole(void *arg, const struct s3_headers *headers, const void *data, size_t size)
{
	struct body *body = arg;
	bool too_large = headers->has_length && headers->length > body->size_max;
	if (headers->status != 200) {
		body->refused = "the server returned a partial object, but no range was requested";
		return -EIO;
	}
	if (too_large || size > body->size_max - body->size) {
		body->refused = "the object is larger than expected";
		return -EFBIG;
	}
	memcpy(body->data + body->size, data, size);
	body->size += size;
	return 0;
}

static void fill_head(const struct s3_headers *headers, uint64_t size, struct block_head *ret)
{
	*ret = (struct block_head){
		.size = size,
		.first_frame = headers->first_frame,
		.modified_ns = headers->modified_s * SECOND_NS,
		.recorded = headers->has_hash,
		.archived = headers->archived,
	};
	memcpy(ret->etag, headers->etag, sizeof(ret->etag));
	if (headers->has_hash)
		ret->hash = headers->hash;
}

/* Whether the ETag is not the MD5 of DATA. False if MD5 is unavailable. */
static bool md5_differs(const char *etag, const void *data, size_t size)
{
	uint8_t sum[EVP_MAX_MD_SIZE];
	char text[33];
	/* Not there in a FIPS build. */
	EVP_MD *md5 = EVP_MD_fetch(nullptr, "MD5", nullptr);
	bool done = md5 && EVP_Digest(data, size, sum, nullptr, md5, nullptr) == 1;
	EVP_MD_free(md5);
	if (!done)
		return false;
	return strcasecmp(hex_format(sum, 16, text), etag) != 0;
}

int s3_store_get(struct block_store *base, const char *key, void *data, size_t size_max,
		 struct block_head *ret, struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);
	struct s3_request request;
	struct body body = {.data = data, .size_max = size_max};
	int r = s3_request_init(&request, store, BLOCK_REQUEST_GET, "GET", key, err);
	if (r < 0)
		return r;
	request.call.take = take_whole;
	request.call.begin = begin_body;
	request.call.arg = &body;
	r = request_object(&request, store, err);
	if (body.refused)
		return s3_request_refuse(&request, r, body.refused, err);
	if (r == 0)
		r = s3_request_check(&request, err);
	if (r < 0)
		return r;

	fill_head(&request.headers, body.size, ret);
	if (ret->recorded)
		return 0;
	/* The object was copied without its metadata, so only the ETag can be checked. */
	ret->hash = hash_of(data, body.size);
	if (s3_headers_etag_is_md5(&request.headers) &&
	    md5_differs(request.headers.etag, data, body.size))
		return s3_request_refuse(&request, -EBADMSG, "the bytes do not match the ETag",
					 err);
	return 0;
}

/* Whether the server has ignored the range. Some send a part with status 200. */
static bool is_whole(const struct s3_headers *headers)
{
	return headers->status == 200 && !headers->has_range;
}

/* Extracts the requested range from a reply that may start earlier. */
static int take_part(void *arg, const struct s3_headers *headers, const void *data, size_t size)
{
	struct body *body = arg;
	const uint8_t *bytes = data;
	const bool whole = is_whole(headers);
	if (!whole && (!headers->has_range || headers->range_first != body->offset ||
		       headers->range_last - headers->range_first >= body->size_max)) {
		body->refused = "the server returned a different range than requested";
		return -EIO;
	}
	if (whole && body->skipped < body->offset) {
		uint64_t skip = body->offset - body->skipped;
		if (skip > size)
			skip = size;
		body->skipped += skip;
		bytes += skip;
		size -= (size_t)skip;
	}
	size_t room = body->size_max - body->size;
	if (size > room && !whole) {
		body->refused = "the reply is longer than its headers state";
		return -EIO;
	}
	size_t taken = size < room ? size : room;
	memcpy(body->data + body->size, bytes, taken);
	body->size += taken;
	return whole && body->size == body->size_max ? 1 : 0;
}

/* A short read is valid only at the end of the object. */
static const char *check_part(const struct s3_headers *headers, const struct body *body)
{
	if (is_whole(headers))
		return nullptr;
	if (!headers->has_range)
		return "the reply has no valid Content-Range";
	if (body->size != headers->range_last - headers->range_first + 1)
		return "the reply is shorter than its headers state";
	if (body->size < body->size_max && headers->range_total != UINT64_MAX &&
	    headers->range_total != headers->range_last + 1)
		return "the reply is shorter than the requested range";
	return nullptr;
}

int s3_store_get_chunks(struct block_store *base, const char *key, void *data, size_t size,
			uint64_t offset, size_t *ret, struct chunk_sums *ret_sums,
			struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);
	struct s3_request request;
	struct body body = {.data = data, .size_max = size, .offset = offset};
	char range[64];

	int r = s3_request_init(&request, store, BLOCK_REQUEST_GET, "GET", key, err);
	if (r < 0)
		return r;
	if (size == 0 || offset > BLOCK_KEY_POSITION_MAX) {
		struct block_head head;
		r = s3_store_head(base, key, &head, err);
		if (r == 0)
			*ret = 0;
		return r;
	}
	(void)snprintf(range, sizeof(range), "bytes=%" PRIu64 "-%" PRIu64, offset,
		       offset + size - 1);
	const struct sigv4_pair headers[] = {{"Range", range}};
	request.call.headers = headers;
	request.call.header_count = 1;
	request.call.take = take_part;
	request.call.begin = begin_body;
	request.call.arg = &body;
	r = request_object(&request, store, err);
	if (body.refused)
		return s3_request_refuse(&request, r, body.refused, err);
	/* The range starts past the end. A missing object would be 404. */
	if (request.error.status == 416 || (r == 0 && request.headers.range_at_end)) {
		s3_forget(err);
		*ret = 0;
		return 0;
	}
	if (r == 0)
		r = s3_request_check(&request, err);
	if (r < 0)
		return r;
	const char *why = check_part(&request.headers, &body);
	if (why)
		return s3_request_refuse(&request, -EIO, why, err);
	*ret = body.size;
	if (ret_sums)
		*ret_sums = request.headers.chunks;
	return 0;
}

int s3_store_get_range(struct block_store *base, const char *key, void *data, size_t size,
		       uint64_t offset, size_t *ret, struct reterr *err)
{
	return s3_store_get_chunks(base, key, data, size, offset, ret, nullptr, err);
}

/* ---- head ---- */

/*
 * A 404 to a HEAD has no body that says whether the object or the bucket is missing. Unless the
 * bucket was seen recently, a one-byte GET finds out.
 */
static int confirm_absence(struct s3_store *store, const char *key, struct reterr *err)
{
	struct s3_client *client = &store->client;
	uint64_t seen_ms = atomic_load(&client->bucket_seen_ms);
	if (seen_ms && client->clock->now_ms(client->clock) - seen_ms < BUCKET_TRUSTED_MS)
		return -ENOENT;

	uint8_t byte;
	size_t got;
	int r = s3_store_get_range(&store->base, key, &byte, 1, 0, &got, err);
	if (r == 0)
		return reterr_set(err, -EAGAIN, "HEAD %s: the object was created concurrently",
				  key);
	return r;
}

/*
 * Status 400 has many causes, such as an expired token or a wrong region. Only the reply to a GET
 * names them. If the client could correct the cause, the HEAD is repeated.
 */
static int request_head(struct s3_request *request, struct s3_store *store, struct reterr *err)
{
	struct reterr why = {};
	uint8_t byte;
	size_t got;

	const int r = request_object(request, store, err);
	if (r == 0 || request->error.status != 400)
		return r;
	const int cause =
		s3_store_get_range(&store->base, request->call.what, &byte, 1, 0, &got, &why);
	if (cause == 0 || cause == -ENOENT) {
		s3_forget(err);
		return request_object(request, store, err);
	}
	if (!why.answered)
		return r;
	if (err)
		*err = why;
	return cause;
}

static int take_hash(void *arg, const struct s3_headers *, const void *data, size_t size)
{
	hash_stream_update(arg, data, size);
	return 0;
}

static void begin_hash(void *arg)
{
	hash_stream_reset(arg);
}

/* Downloads and hashes an object that has no checksum metadata. */
static int read_hash(struct s3_store *store, const char *key, struct block_head *head,
		     struct reterr *err)
{
	struct s3_request request;
	struct hash_stream *stream = nullptr;
	/* protofs writes no object this large. */
	if (head->size > BLOCK_STORE_OBJECT_MAX)
		return 0;
	int r = s3_request_init(&request, store, BLOCK_REQUEST_GET, "GET", key, err);
	if (r == 0 && (r = hash_stream_new(&stream)) < 0)
		(void)reterr_set(err, r, "GET %s: %s", key, strerror(-r));
	if (r == 0) {
		request.call.take = take_hash;
		request.call.begin = begin_hash;
		request.call.arg = stream;
		r = request_object(&request, store, err);
	}
	if (r == 0)
		head->hash = hash_stream_sum(stream);
	hash_stream_free(stream);
	return r;
}

int s3_store_head(struct block_store *base, const char *key, struct block_head *ret,
		  struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);
	struct s3_request request;
	struct block_head head;
	int r = s3_request_init(&request, store, BLOCK_REQUEST_HEAD, "HEAD", key, err);
	if (r < 0)
		return r;
	r = request_head(&request, store, err);
	if (r == -ENOENT && !request.headers.error_code[0])
		return confirm_absence(store, key, err);
	if (r == 0)
		r = s3_request_check(&request, err);
	if (r < 0)
		return r;
	if (!request.headers.has_length)
		return s3_request_refuse(&request, -EIO,
					 "the reply does not state the object's size", err);
	fill_head(&request.headers, request.headers.length, &head);
	r = head.recorded ? 0 : read_hash(store, key, &head, err);
	if (r == 0)
		*ret = head;
	return r;
}
