/*
 * The S3 backend. A block is the object <prefix>/<key>, with its checksums and first frame in
 * x-amz-meta-xxh3, x-amz-meta-chunks and x-amz-meta-first-frame. dialects/ has Google's and Azure's
 * names for these and other headers.
 *
 * A put sends If-None-Match: *, so the server lets one of two stores win. If the server rejects or
 * ignores that header, each put is preceded by a HEAD, and the status reports the weaker fencing. A
 * call makes one attempt. Blocks are at most 64 MiB, so multipart uploads are not needed.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/model/backend.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/s3/block_store.h"
#include "cloud/s3/checksum.h"

constexpr int CONNECTIONS_MAX = 3 * CLOUD_TRANSFERS_MAX; /* uploads, downloads, and all the rest */
constexpr int CONNECT_TIMEOUT_MS = 10000;
constexpr int STALL_TIMEOUT_MS = 30000;
constexpr int LISTING_TIMEOUT_MS = 5 * 60 * 1000;
constexpr int CRC_SIZE_MIN = 64 << 10;
constexpr int CRC_TEST_BYTES = 64 << 20; /* uploaded before a test of CRCs is worth its request */

int s3_request_init(struct s3_request *request, struct s3_store *store, enum block_request kind,
		    const char *method, const char *key, struct reterr *err)
{
	if (block_check_key(key, err) < 0)
		return -EINVAL;
	request->call = (struct s3_call){
		.kind = kind, .method = method, .object = request->object, .what = key};
	(void)snprintf(request->object, sizeof(request->object), "%s%s",
		       store->client.settings.prefix, key);
	return 0;
}

int s3_request_do(struct s3_request *request, struct s3_store *store, struct reterr *err)
{
	const int r = s3_client_call(&store->client, &request->call, &request->headers,
				     &request->error, err);
	if (r == 0 && request->headers.soft_deleted)
		atomic_store(&store->soft_deletes, true);
	if (r == 0 && request->headers.billed_days > 0)
		atomic_store(&store->billed_days, request->headers.billed_days);
	return r;
}

void s3_forget(struct reterr *err)
{
	if (err)
		*err = (struct reterr){};
}

int s3_request_refuse(const struct s3_request *request, int r, const char *why, struct reterr *err)
{
	(void)reterr_set(err, r, "%s %s: %s", request->call.method, request->call.what, why);
	if (err)
		err->answered = true;
	return r;
}

int s3_request_check(const struct s3_request *request, struct reterr *err)
{
	if (request->headers.etag[0] || request->headers.has_hash)
		return 0;
	return s3_request_refuse(request, -EIO, "the reply has no ETag: check the endpoint", err);
}

/* ---- put, replace ---- */

/*
 * Adds up to three headers, and returns how many. Only full blocks get the storage class: the other
 * objects are small and soon deleted, and colder classes bill a minimum size and age. The headers
 * point into STORAGE.
 */
static size_t storage_headers(const struct s3_store *store, const char *key,
			      struct cloud_storage *storage, struct sigv4_pair *headers)
{
	struct block_key parsed;
	size_t count = 0;

	if (!s3_store_dialect(store)->has_storage_options)
		return 0;
	*storage = store->client.settings.storage;
	if (store->storage)
		store->storage(store->storage_arg, storage);
	if (storage->sse[0] || storage->kms_key[0])
		headers[count++] = (struct sigv4_pair){"x-amz-server-side-encryption",
						       storage->sse[0] ? storage->sse : "aws:kms"};
	if (storage->kms_key[0])
		headers[count++] = (struct sigv4_pair){
			"x-amz-server-side-encryption-aws-kms-key-id", storage->kms_key};
	if (storage->class[0] && block_key_parse(key, &parsed) == 0 &&
	    parsed.kind == BLOCK_KEY_BLOCK)
		headers[count++] = (struct sigv4_pair){"x-amz-storage-class", storage->class};
	return count;
}

/*
 * Sends a PUT with the wrong CHECKSUM, and returns 0 if the server accepts it. A server checks the
 * permission before the body, and stores nothing, so no version is left behind. Bucket policies may
 * demand the other headers.
 */
static int put_corrupt(struct s3_store *store, const struct sigv4_pair *checksum,
		       struct s3_error *ret_error, struct reterr *err)
{
	static const char name[] = S3_WRITE_PROBE;
	struct sigv4_pair headers[5] = {*checksum};
	struct cloud_storage storage;
	const size_t count = 1 + storage_headers(store, name, &storage, headers + 1);
	struct s3_request request = {.call = {.kind = BLOCK_REQUEST_PUT,
					      .method = "PUT",
					      .what = name,
					      .headers = headers,
					      .header_count = count + 1,
					      .body = name,
					      .body_size = strlen(name)}};

	headers[count] = s3_store_dialect(store)->create_only;
	(void)snprintf(request.object, sizeof(request.object), "%s%s",
		       store->client.settings.prefix, name);
	request.call.object = request.object;
	int r = s3_request_do(&request, store, err);
	if (request.error.status == 501) { /* no conditional writes */
		request.call.header_count = count;
		r = s3_request_do(&request, store, err);
	}
	*ret_error = request.error;
	if (r < 0 && r != -EEXIST)
		return r;
	request.call = (struct s3_call){.kind = BLOCK_REQUEST_DELETE,
					.method = "DELETE",
					.object = request.object,
					.what = name};
	/* If this fails, the object stays, and listings skip it. */
	r = s3_request_do(&request, store, err);
	return r == -ECANCELED ? r : 0;
}

static struct sigv4_pair crc_header(const struct s3_store *store, const void *data, size_t size,
				    char text[static SIGV4_MD5_TEXT_SIZE])
{
	const struct sigv4_pair *header = &s3_store_dialect(store)->crc;

	s3_crc(data, size, stpcpy(text, header->value));
	return (struct sigv4_pair){header->name, text};
}

static void retest_crc_later(struct s3_store *store)
{
	atomic_store(&store->crc_bytes, 0);
	atomic_store(&store->crc, CRC_UNTESTED);
}

/* Whether to send a CRC with SIZE bytes. One caller tests the server, while the others use MD5. */
static bool uses_crc(struct s3_store *store, size_t size)
{
	char text[SIGV4_MD5_TEXT_SIZE];
	enum s3_crc_support support = CRC_UNTESTED;
	struct s3_error error;

	if (size < CRC_SIZE_MIN || !s3_store_dialect(store)->crc.name || !s3_crc_is_fast() ||
	    atomic_fetch_add(&store->crc_bytes, size) < CRC_TEST_BYTES)
		return false;
	if (!atomic_compare_exchange_strong(&store->crc, &support, CRC_UNUSED))
		return support == CRC_VERIFIED;
	const struct sigv4_pair wrong = crc_header(store, "", 0, text);
	const int r = put_corrupt(store, &wrong, &error, nullptr);
	if (r < 0 && s3_error_is_mismatch(&error)) {
		atomic_store(&store->crc, CRC_VERIFIED);
		return true;
	}
	if (r == -EAGAIN)
		retest_crc_later(store);
	return false;
}

/* Sends the PUT REQUEST with a checksum, for which its HEADERS have room. */
static int send_checked(struct s3_store *store, struct s3_request *request,
			struct sigv4_pair *headers, struct reterr *err)
{
	struct s3_call *call = &request->call;
	struct sigv4_pair *checksum = &headers[call->header_count++];
	const bool crc = uses_crc(store, call->body_size);
	int r;

	if (crc) {
		*checksum = crc_header(store, call->body, call->body_size, request->checksum);
		call->has_checksum = true;
		r = s3_request_do(request, store, err);
		if (r == 0 || (request->error.status != 400 && request->error.status != 501))
			return r;
		s3_forget(err);
	}
	*checksum = (struct sigv4_pair){"Content-MD5", request->checksum};
	call->has_checksum =
		sigv4_md5(call->body_size ? call->body : "", call->body_size, request->checksum);
	if (!call->has_checksum)
		call->header_count--;
	r = s3_request_do(request, store, err);
	if (crc && r == 0) /* the server may refuse correct CRCs too */
		retest_crc_later(store);
	return r;
}

static int put_object(struct s3_store *store, const char *key, const void *data, size_t size,
		      uint64_t first_frame, bool conditional, struct s3_error *ret_error,
		      struct reterr *err)
{
	struct s3_request request;
	struct sigv4_pair headers[8];
	struct chunk_sums sums;
	struct cloud_storage storage;
	size_t count = 0;
	char hash_text[HASH_TEXT_LENGTH + 1], frame_text[24];

	*ret_error = (struct s3_error){};
	int r = s3_request_init(&request, store, BLOCK_REQUEST_PUT, "PUT", key, err);
	if (r < 0)
		return r;
	struct hash hash = hash_of(data, size);
	headers[count++] = (struct sigv4_pair){s3_store_dialect(store)->meta_hash,
					       hash_format(&hash, hash_text)};
	if (first_frame != BLOCK_NO_FRAME) {
		(void)snprintf(frame_text, sizeof(frame_text), "%" PRIu64, first_frame);
		headers[count++] =
			(struct sigv4_pair){s3_store_dialect(store)->meta_first_frame, frame_text};
	}
	if (chunk_sums_of(data, size, &sums))
		headers[count++] =
			(struct sigv4_pair){s3_store_dialect(store)->meta_chunks, sums.text};
	if (conditional)
		headers[count++] = s3_store_dialect(store)->create_only;
	count += storage_headers(store, key, &storage, headers + count);
	request.call.headers = headers;
	request.call.header_count = count;
	request.call.body = data;
	request.call.body_size = size;
	r = send_checked(store, &request, headers, err);
	*ret_error = request.error;
	return r < 0 ? r : s3_request_check(&request, err);
}

static int refuse_existing(const char *key, struct reterr *err)
{
	return reterr_set(err, -EEXIST, "PUT %s: the object already exists", key);
}

/* For servers without conditional writes: HEAD, then PUT. */
static int put_if_absent(struct s3_store *store, const char *key, const void *data, size_t size,
			 uint64_t first_frame, struct reterr *err)
{
	struct block_head head;
	struct s3_error error;
	int r = s3_store_head(&store->base, key, &head, err);
	if (r == 0)
		return refuse_existing(key, err);
	if (r != -ENOENT)
		return r;
	s3_forget(err);
	return put_object(store, key, data, size, first_frame, false, &error, err);
}

static void advance_condition(struct s3_store *store, enum s3_condition to)
{
	enum s3_condition from = atomic_load(&store->condition);

	while (from < to && !atomic_compare_exchange_weak(&store->condition, &from, to))
		continue;
}

/*
 * Detects a server that silently ignores If-None-Match, by putting a stored manifest again. Google
 * and Cloudflare R2 throttle that for a second. The whole put then fails with -EAGAIN, so that its
 * retry repeats the test. After other errors, the next manifest does.
 */
static int test_condition(struct s3_store *store, const char *key, const void *data, size_t size,
			  uint64_t first_frame, struct reterr *err)
{
	struct s3_error error;

	const int r = put_object(store, key, data, size, first_frame, true, &error, err);
	advance_condition(store, r == 0         ? CONDITION_LACKING
				 : r == -EEXIST ? CONDITION_HONOURED
						: CONDITION_IN_DOUBT);
	if (r == -EAGAIN)
		return r;
	s3_forget(err);
	return 0;
}

/* Returns 0 if the manifest KEY is absent. If an earlier attempt has stored it, the test is repeated. */
static int check_absent(struct s3_store *store, const char *key, const void *data, size_t size,
			uint64_t first_frame, struct reterr *err)
{
	const struct hash hash = hash_of(data, size);
	struct block_head head;

	int r = s3_store_head(&store->base, key, &head, err);
	if (r == -ENOENT) {
		s3_forget(err);
		return 0;
	}
	if (r == 0 && hash_equal(&head.hash, &hash))
		r = test_condition(store, key, data, size, first_frame, err);
	return r < 0 ? r : refuse_existing(key, err);
}

static bool is_manifest(const char *key)
{
	struct block_key parsed;
	return block_key_parse(key, &parsed) == 0 && parsed.kind == BLOCK_KEY_ROOT;
}

static int put_new(struct block_store *base, const char *key, const void *data, size_t size,
		   uint64_t first_frame, struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);
	const enum s3_condition condition = atomic_load(&store->condition);
	const bool tests = condition < CONDITION_HONOURED && is_manifest(key);
	struct s3_error error;

	int r = block_check_size(key, size, err);
	if (r == 0 && tests && condition == CONDITION_IN_DOUBT)
		r = check_absent(store, key, data, size, first_frame, err);
	if (r < 0)
		return r;
	if (condition == CONDITION_LACKING)
		return put_if_absent(store, key, data, size, first_frame, err);

	r = put_object(store, key, data, size, first_frame, true, &error, err);
	if (tests && r == 0)
		return test_condition(store, key, data, size, first_frame, err);
	if (tests && r == -EEXIST)
		advance_condition(store, CONDITION_HONOURED);
	if (error.status != 501)
		return r;
	r = put_if_absent(store, key, data, size, first_frame, err);
	/* It succeeded without the condition, so the server does not support that. */
	if (r == 0 || r == -EEXIST)
		advance_condition(store, CONDITION_LACKING);
	return r;
}

/*
 * A server that lacks conditional writes may lack sorted listings too, and an upload would not
 * notice before its next audit. So a listing follows the first manifest, and ever fewer later ones.
 */
static int s3_put(struct block_store *base, const char *key, const void *data, size_t size,
		  uint64_t first_frame, struct reterr *err)
{
	struct s3_store *store = s3_store_of(base);

	const int r = put_new(base, key, data, size, first_frame, err);
	if (r < 0 || atomic_load(&store->condition) != CONDITION_LACKING || !is_manifest(key))
		return r;
	const uint64_t count = atomic_fetch_add(&store->weak_manifests, 1) + 1;
	if ((count & (count - 1)) == 0)
		s3_store_check_order(store);
	return r;
}

static int s3_replace(struct block_store *base, const char *key, const void *data, size_t size,
		      struct reterr *err)
{
	struct s3_error error;

	if (strcmp(key, "owner") != 0)
		return reterr_set(err, -EINVAL, "%.100s: only \"owner\" can be replaced", key);
	int r = block_check_size(key, size, err);
	return r < 0 ? r
		     : put_object(s3_store_of(base), key, data, size, BLOCK_NO_FRAME, false, &error,
				  err);
}

int s3_try_wrong_checksum(struct s3_store *store, struct reterr *err)
{
	static const struct sigv4_pair md5 = {"Content-MD5", "AAAAAAAAAAAAAAAAAAAAAA=="};
	struct s3_error error;

	const int r = put_corrupt(store, &md5, &error, err);
	/* Some servers have no code for a mismatch. A timeout or an expired token is a 400 too. */
	return s3_error_is_mismatch(&error) || (error.status == 400 && r == -EACCES) ? 1 : r;
}

static int s3_check_write(struct block_store *base, struct reterr *err)
{
	const int r = s3_try_wrong_checksum(s3_store_of(base), err);

	return r < 0 ? r : 0;
}

/* ---- Status and lifecycle ---- */

static void s3_status(struct block_store *base, struct block_store_status *ret)
{
	struct s3_store *store = s3_store_of(base);
	struct s3_client *client = &store->client;
	const enum s3_condition condition = atomic_load(&store->condition);
	*ret = (struct block_store_status){
		.place = backend_of_service(client->settings.service)->place,
		.conditional = condition != CONDITION_LACKING,
		.unproven = condition < CONDITION_HONOURED,
		.anonymous = true,
		.versions = atomic_load(&store->versions),
		.bytes_sent = atomic_load(&client->bytes_sent),
		.bytes_received = atomic_load(&client->bytes_received),
		.moved_ms = client->transport->ops->moved_ms(client->transport),
	};
	for (unsigned i = 0; i < BLOCK_REQUESTS; i++)
		ret->requests[i] = atomic_load(&client->requests[i]);
	if (atomic_load(&store->unsorted))
		(void)reterr_set(
			&ret->last_error, -EIO,
			"the server lists keys out of order, so the upload may be impossible to clone or restore: " S3_UNSORTED_ADVICE
			". Run `protofs probe`");
	struct s3_lifetime lifetime = client->settings.chain.lifetime;
	if (client->renewer) {
		s3_renewer_error(client->renewer, &ret->renewal_error);
		lifetime.end_s = s3_renewer_end_s(client->renewer);
	}
	ret->credentials_end_s = lifetime.end_s;
	const uint64_t now_s = client->clock->wall_ns(client->clock) / SECOND_NS;
	if (!ret->renewal_error.code && s3_ends_soon(lifetime.end_s, now_s))
		s3_lifetime_explain(&lifetime, now_s, &ret->renewal_error);
}

static void s3_end_backoff(struct block_store *base)
{
	s3_client_end_backoff(&s3_store_of(base)->client);
}

static void s3_stop(struct block_store *base)
{
	struct s3_client *client = &s3_store_of(base)->client;
	client->transport->ops->stop(client->transport);
	if (client->renewer)
		s3_renewer_stop(client->renewer);
}

static void s3_free(struct block_store *base)
{
	struct s3_store *store = s3_store_of(base);
	s3_client_done(&store->client);
	free(store);
}

static const struct block_store_ops s3_ops = {
	.name = "s3",
	.put = s3_put,
	.replace = s3_replace,
	.get = s3_store_get,
	.get_range = s3_store_get_range,
	.get_chunks = s3_store_get_chunks,
	.head = s3_store_head,
	.list = block_list_by_entries,
	.list_entries = s3_store_list,
	.delete = s3_store_delete,
	.delete_all = s3_store_delete_all,
	.check_write = s3_check_write,
	.has_foreign = s3_store_has_foreign,
	.inspect = s3_store_inspect,
	.end_backoff = s3_end_backoff,
	.status = s3_status,
	.stop = s3_stop,
	.free = s3_free,
};

/* Takes over SETTINGS and TRANSPORT on success. */
static int store_new(const struct s3_options *options, struct s3_settings *settings,
		     struct http_transport *transport, struct reterr *err, struct block_store **ret)
{
	struct s3_store *store = calloc(1, sizeof(*store));
	int r = store ? s3_client_init(&store->client, settings, transport,
				       options->clock ? options->clock : clock_system())
		      : -ENOMEM;
	if (r < 0) {
		free(store);
		return reterr_set(err, r, "%s", strerror(-r));
	}
	store->base.ops = &s3_ops;
	store->storage = options->storage;
	store->storage_arg = options->storage_arg;
	store->page_max = options->page_max ? options->page_max : S3_PAGE_MAX;
	atomic_init(&store->condition, CONDITION_UNTESTED);
	atomic_init(&store->one_by_one, !s3_store_dialect(store)->deletes_batches);
	*ret = &store->base;
	return 0;
}

int block_store_s3_new(const struct s3_options *options, struct http_transport *transport,
		       struct reterr *err, struct block_store **ret)
{
	CLEANUP(s3_settings_done) struct s3_settings settings = {};
	int r = s3_settings_load(options, err, &settings);
	return r < 0 ? r : store_new(options, &settings, transport, err, ret);
}

int block_store_s3_open(const struct s3_options *options, struct reterr *err,
			struct block_store **ret)
{
	CLEANUP(s3_settings_done) struct s3_settings settings = {};
	struct http_transport *transport = nullptr;
	int r = s3_settings_load(options, err, &settings);
	if (r < 0)
		return r;
	const struct http_curl_options curl = {
		.ca_bundle = settings.ca_bundle[0] ? settings.ca_bundle : nullptr,
		.proxy = &settings.proxy,
		.connect_timeout_ms = options->connect_timeout_ms ? options->connect_timeout_ms
								  : CONNECT_TIMEOUT_MS,
		.stall_timeout_ms = options->stall_timeout_ms ? options->stall_timeout_ms
							      : STALL_TIMEOUT_MS,
		.slow_timeout_ms = options->stall_timeout_ms ? 0 : LISTING_TIMEOUT_MS,
		.connections_max = CONNECTIONS_MAX,
	};
	r = http_curl_new(&curl, err, &transport);
	if (r < 0)
		return r;
	r = store_new(options, &settings, transport, err, ret);
	if (r < 0)
		transport->ops->free(transport);
	return r;
}
