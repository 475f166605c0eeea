/* Internals of the S3 backend, shared by its files and its tests. */
#ifndef PROTOFS_CLOUD_S3_BLOCK_STORE_H
#define PROTOFS_CLOUD_S3_BLOCK_STORE_H

#include <stdatomic.h>

#include <protofs/block_store.h>

#include "cloud/cloud.h"
#include "cloud/s3/client.h"

#define S3_WRITE_PROBE "write-probe"
#define S3_UNSORTED_ADVICE "protofs needs a bucket with sorted listings"

/* What is known of If-None-Match on the server. The state only moves down this list. */
enum s3_condition {
	CONDITION_UNTESTED,
	CONDITION_IN_DOUBT, /* the test had no result: a HEAD precedes the put of a manifest */
	CONDITION_HONOURED,
	CONDITION_LACKING, /* rejected or ignored: a HEAD precedes every put */
};

enum s3_crc_support {
	CRC_UNTESTED,
	CRC_UNUSED,   /* the test is running, or the server has failed it */
	CRC_VERIFIED, /* the server has refused a wrong CRC */
};

struct s3_store {
	struct block_store base;
	struct s3_client client;
	void (*storage)(void *arg, struct cloud_storage *ret); /* as in struct s3_options */
	void *storage_arg;
	unsigned page_max;
	_Atomic enum s3_condition condition;
	_Atomic uint64_t weak_manifests; /* put without a condition */
	_Atomic enum s3_crc_support crc;
	_Atomic uint64_t crc_bytes; /* of the puts that a CRC would speed up */
	atomic_bool one_by_one;     /* the server lacks DeleteObjects */
	atomic_bool unsorted;       /* a listing has been out of order */
	atomic_bool slow_listing;   /* the last page of a listing took long, or timed out */
	atomic_bool versions;       /* the bucket has versioning enabled */
	atomic_bool soft_deletes;   /* as replies have shown, like the next */
	atomic_uint billed_days;
};

static inline struct s3_store *s3_store_of(struct block_store *base)
{
	return (struct s3_store *)base;
}

static inline const struct s3_dialect *s3_store_dialect(const struct s3_store *store)
{
	return s3_dialect_of(store->client.settings.service);
}

/* A request about one block. The key is shown in messages; OBJECT is where it lies in the bucket. */
struct s3_request {
	struct s3_call call;
	char object[S3_OBJECT_SIZE];
	char checksum[SIGV4_MD5_TEXT_SIZE]; /* of a PUT's body */
	struct s3_headers headers;
	struct s3_error error;
};

/* -EINVAL KEY is malformed. REQUEST must not be moved afterwards. */
[[nodiscard]] int s3_request_init(struct s3_request *request, struct s3_store *store,
				  enum block_request kind, const char *method, const char *key,
				  struct reterr *err);
/* As s3_client_call. */
[[nodiscard]] int s3_request_do(struct s3_request *request, struct s3_store *store,
				struct reterr *err);
/* Sets ERR to what is wrong with a reply that came, and returns R. */
int s3_request_refuse(const struct s3_request *request, int r, const char *why, struct reterr *err);
/* -EIO the reply has no ETag, so it comes from some other web server. */
[[nodiscard]] int s3_request_check(const struct s3_request *request, struct reterr *err);
/* Clears ERR after an error reply that turned out to be expected. */
void s3_forget(struct reterr *err);

[[nodiscard]] int s3_store_get(struct block_store *base, const char *key, void *data,
			       size_t size_max, struct block_head *ret, struct reterr *err);
[[nodiscard]] int s3_store_get_range(struct block_store *base, const char *key, void *data,
				     size_t size, uint64_t offset, size_t *ret, struct reterr *err);
[[nodiscard]] int s3_store_get_chunks(struct block_store *base, const char *key, void *data,
				      size_t size, uint64_t offset, size_t *ret,
				      struct chunk_sums *ret_sums, struct reterr *err);
[[nodiscard]] int s3_store_head(struct block_store *base, const char *key, struct block_head *ret,
				struct reterr *err);
[[nodiscard]] int s3_store_list(struct block_store *base, const char *prefix, const char *after,
				block_store_entry_fn *fn, void *arg, struct reterr *err);
[[nodiscard]] int s3_store_has_foreign(struct block_store *base, struct reterr *err);
/* Reads the first page of a listing, which sets UNSORTED if it is. Best effort. */
void s3_store_check_order(struct s3_store *store);
[[nodiscard]] int s3_store_inspect(struct block_store *base, enum block_question question,
				   int64_t *ret, struct reterr *err);
/* Returns 1 if the server refuses a PUT with a wrong checksum, else 0. Leaves no object. */
[[nodiscard]] int s3_try_wrong_checksum(struct s3_store *store, struct reterr *err);

[[nodiscard]] int s3_store_delete(struct block_store *base, const char *key, struct reterr *err);
[[nodiscard]] int s3_store_delete_all(struct block_store *base, const char *const *keys,
				      size_t count, struct reterr *err);

/*
 * As block_store_s3_open, over TRANSPORT instead of libcurl, which is taken over on success. For tests.
 */
[[nodiscard]] int block_store_s3_new(const struct s3_options *options,
				     struct http_transport *transport, struct reterr *err,
				     struct block_store **ret);

#endif
