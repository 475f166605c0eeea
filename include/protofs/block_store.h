/*
 * An object store for immutable blocks: the uploader's destination and a restore's source.
 *
 * The backends in cloud/ are memory, a directory and S3. Decorators (counting, retrying, verifying,
 * faulty) are block stores that own the store they wrap.
 *
 * The valid keys, below the backend's prefix (cloud/backend/block_key.h):
 *   wal/<uuid>/<position>              a block: position of its first byte, 20 digits
 *   wal/<uuid>/<position>+<from>-<to>  a delta: bytes [from, to) after position, 10 digits each
 *   index/<uuid>/<end>                 where atoms begin, up to that offset, 20 digits
 *   roots/<n>                          a manifest: its number, 20 digits
 *   keys/<n>                           an encrypted bucket's key object
 *   keylog/<n>                         a record that authenticates a key object
 *   owner                              the store that uploads here
 *   probes/<n>                         a short-lived test of the server
 * Other keys never reach a path or URL, and are omitted from listings: stored names are untrusted.
 *
 * Threads: methods are thread-safe, also on one key. They may block until STOP, and hold no lock
 * during I/O or callbacks.
 *
 * Ownership: arguments are borrowed, results copied. No other call may run during FREE.
 *
 * Errors of every method, with details in ERR (may be nullptr):
 *   -EINVAL     an invalid key
 *   -EAGAIN     transient; retry after ERR->retry_after_ms. A put may still take effect
 *   -EACCES     denied; retrying does not help
 *   -EIO        the backend failed; the outcome of a put is unknown
 *   -ECANCELED  STOP was called
 *   -ENOMEM
 */
#ifndef PROTOFS_BLOCK_STORE_H
#define PROTOFS_BLOCK_STORE_H

#include <errno.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash.h"
#include "base/reterr.h"

constexpr int BLOCK_KEY_MAX = 128; /* bytes of a key, without its NUL */

/* The largest block that a store must take: the largest block size, and manifests. */
constexpr uint64_t BLOCK_STORE_SIZE_MAX = 64 << 20;
/* The largest object that a backend must take: such a block with the codec's header and tags. */
constexpr uint64_t BLOCK_STORE_OBJECT_MAX = BLOCK_STORE_SIZE_MAX + 65536;

struct block_store;

/* No frame header is known to start in the block. */
constexpr uint64_t BLOCK_NO_FRAME = UINT64_MAX;

constexpr int BLOCK_ETAG_SIZE = 72;

/* What is known of a block without reading it. */
struct block_head {
	uint64_t size;
	/*
	 * Offset of the block's first frame header, as given to PUT, or BLOCK_NO_FRAME. It saves a
	 * reader from scanning the segment from its start.
	 */
	uint64_t first_frame;
	uint64_t modified_ns;       /* by the backend's clock; 0 if unknown */
	char etag[BLOCK_ETAG_SIZE]; /* the backend's entity tag, or "" */
	/*
	 * XXH3-128 of the block at upload. RECORDED is false if the backend has lost this metadata
	 * (a directory copied without extended attributes): HASH is then computed from the current
	 * bytes.
	 */
	struct hash hash;
	bool recorded;
	bool archived; /* it cannot be read without a restore */
};

constexpr int CHUNK_SUMS_SIZE = 249;

/* The checksums of a block's chunks, as stored: see cloud/backend/chunk_sums.h. "": it has none. */
struct chunk_sums {
	char text[CHUNK_SUMS_SIZE];
};

/* Request counters since the open. Requests cost money, so each attempt counts. */
enum block_request {
	BLOCK_REQUEST_PUT,
	BLOCK_REQUEST_GET,
	BLOCK_REQUEST_HEAD,
	BLOCK_REQUEST_LIST, /* per page of results */
	BLOCK_REQUEST_DELETE,
	BLOCK_REQUESTS,
};

struct block_store_status {
	const char *place; /* static; that of a row in base/model/backend_table.c */
	/*
	 * Whether the backend has conditional puts. Otherwise PUT checks and then writes, and two
	 * racing puts can both succeed.
	 */
	bool conditional;
	/* The name is ambiguous: an empty bucket may be a namesake on another server. */
	bool anonymous;
	bool versions; /* the bucket is known to keep deleted objects as versions */
	/* Objects are compressed or encrypted: ranges are verified, listed sizes are inferred. */
	bool encoded;
	bool lacks_checksums; /* objects may have none: a directory without extended attributes */
	bool unproven;        /* CONDITIONAL is only assumed: the put of a manifest will test it */
	uint64_t requests[BLOCK_REQUESTS];
	uint64_t bytes_sent, bytes_received; /* of bodies */
	uint64_t retries;
	uint64_t failures;      /* attempts that failed, but for -ENOENT and -EEXIST */
	uint64_t retrying;      /* calls currently in backoff */
	uint64_t next_retry_ms; /* the clock's time of the earliest of them; 0 none */
	/*
	 * By the system clock, or 0: the latest progress of a running call, and the first failure
	 * since the last success.
	 */
	uint64_t moved_ms, failing_since_ms;
	/* Of the last failure, unless a call has succeeded since; or else a defect of the server. */
	struct reterr last_error;
	struct reterr renewal_error; /* why credentials cannot be renewed; code 0: they can */
	struct reterr key_error;     /* what is wrong with the key objects; code 0: nothing */
	uint64_t credentials_end_s;  /* Unix time of an expiry that no renewal defers; 0: unknown */
};

/* A negative return ends the listing with that value. */
typedef int block_store_list_fn(void *arg, const char *key, uint64_t size);

struct block_entry {
	const char *key;
	uint64_t size;
	bool archived; /* its storage class cannot be read without a restore, as GLACIER */
	bool tiered;   /* only HEAD tells whether it is archived, as in INTELLIGENT_TIERING */
};

/* As block_store_list_fn. */
typedef int block_store_entry_fn(void *arg, const struct block_entry *entry);

/* What the method INSPECT can find out about a server, and the meaning of its answer. */
enum block_question {
	BLOCK_ASK_CHECKSUMS,  /* 1 if it refuses a put with a wrong checksum, else 0 */
	BLOCK_ASK_VERSIONING, /* 1 if it keeps deleted objects, else 0 */
	BLOCK_ASK_LIFECYCLE,  /* BLOCK_RULE_* of the rules that apply to its objects */
	BLOCK_ASK_CLOCK,      /* its clock minus ours, in seconds */
	/* These two rely on the replies to an earlier DELETE and HEAD of a block. */
	BLOCK_ASK_SOFT_DELETE, /* 1 if deleted objects stay recoverable for a time, else 0 */
	BLOCK_ASK_BILLED_DAYS, /* the minimum storage duration; 0: none is known */
	BLOCK_ASK_ERASURE,     /* 1 if these credentials may delete an object's versions, else 0 */
};

constexpr int BLOCK_RULE_EXPIRES = 1;  /* current objects */
constexpr int BLOCK_RULE_ARCHIVES = 2; /* likewise */
constexpr int BLOCK_RULE_EXPIRES_VERSIONS = 4;
constexpr int BLOCK_RULE_EXPIRES_MARKERS = 8;

struct block_store_ops {
	const char *name; /* "memory", "directory", ...: shown by status */

	/*
	 * Stores a block, atomically and durably, unless the key exists. Of concurrent puts exactly
	 * one wins (but see status.conditional). FIRST_FRAME is stored as metadata.
	 * -EEXIST (the caller compares by HEAD); -EFBIG above BLOCK_STORE_OBJECT_MAX; -ENOSPC.
	 */
	int (*put)(struct block_store *store, const char *key, const void *data, size_t size,
		   uint64_t first_frame, struct reterr *err);

	/*
	 * Stores "owner", the only key that is ever written twice. 0; -EINVAL another key.
	 */
	int (*replace)(struct block_store *store, const char *key, const void *data, size_t size,
		       struct reterr *err);

	/*
	 * Fetches a block and its metadata in one request. -ENOENT; -EFBIG above SIZE_MAX; -EBADMSG
	 * truncated, or reported corrupt by the backend. The verifying decorator checks the
	 * checksum.
	 */
	int (*get)(struct block_store *store, const char *key, void *data, size_t size_max,
		   struct block_head *ret, struct reterr *err);

	/*
	 * Reads up to SIZE bytes from OFFSET; RET is short only at the end of the block. Only the
	 * codec verifies them. -ENOENT; -EBADMSG reported corrupt by the backend.
	 */
	int (*get_range)(struct block_store *store, const char *key, void *data, size_t size,
			 uint64_t offset, size_t *ret, struct reterr *err);

	/* Optional. GET_RANGE that also gets, in the same request, what the caller verifies it with. */
	int (*get_chunks)(struct block_store *store, const char *key, void *data, size_t size,
			  uint64_t offset, size_t *ret, struct chunk_sums *ret_sums,
			  struct reterr *err);

	/* 0; -ENOENT. */
	int (*head)(struct block_store *store, const char *key, struct block_head *ret,
		    struct reterr *err);

	/*
	 * Calls FN, in byte order, for each key with PREFIX that is greater than AFTER (either may
	 * be ""). Concurrent changes may be missed. FN may call the store. Returns FN's error, or
	 * -E2BIG if a directory has too many names.
	 */
	int (*list)(struct block_store *store, const char *prefix, const char *after,
		    block_store_list_fn *fn, void *arg, struct reterr *err);

	/* Removes a block, durably. 0, also if there was none. */
	int (*delete)(struct block_store *store, const char *key, struct reterr *err);

	/*
	 * Optional batch delete of at most 1000 keys; not atomic. -EOPNOTSUPP the server has none:
	 * block_store_delete_all() then deletes each key by a call of its own.
	 */
	int (*delete_all)(struct block_store *store, const char *const *keys, size_t count,
			  struct reterr *err);

	/* Non-blocking. */
	void (*status)(struct block_store *store, struct block_store_status *ret);

	/* Cancels current and future calls with -ECANCELED. */
	void (*stop)(struct block_store *store);

	void (*free)(struct block_store *store);

	/* The following methods may be nullptr. */

	/* Optional. Asks once whether a put would be permitted, and stores nothing. -EACCES; -ENOSPC. */
	int (*check_write)(struct block_store *store, struct reterr *err);

	/* Optional. LIST for a backend that has storage classes. */
	int (*list_entries)(struct block_store *store, const char *prefix, const char *after,
			    block_store_entry_fn *fn, void *arg, struct reterr *err);

	/* Optional. Returns 1 if a brief look finds an object whose name is not a key, else 0. */
	int (*has_foreign)(struct block_store *store, struct reterr *err);

	/*
	 * Optional. Asks the server, and stores nothing. -ENOSYS it does not apply. After any
	 * other error, the answer is unknown.
	 */
	int (*inspect)(struct block_store *store, enum block_question question, int64_t *ret,
		       struct reterr *err);

	/* Optional. The next call looks for new credentials without a backoff. Non-blocking. */
	void (*end_backoff)(struct block_store *store);
};

/* Implementations put this first in their own struct. */
struct block_store {
	const struct block_store_ops *ops;
};

/* Wrappers of the methods. */
[[nodiscard]] static inline int block_store_put(struct block_store *store, const char *key,
						const void *data, size_t size, uint64_t first_frame,
						struct reterr *err)
{
	return store->ops->put(store, key, data, size, first_frame, err);
}

[[nodiscard]] static inline int block_store_replace(struct block_store *store, const char *key,
						    const void *data, size_t size,
						    struct reterr *err)
{
	return store->ops->replace(store, key, data, size, err);
}

[[nodiscard]] static inline int block_store_get(struct block_store *store, const char *key,
						void *data, size_t size_max, struct block_head *ret,
						struct reterr *err)
{
	return store->ops->get(store, key, data, size_max, ret, err);
}

[[nodiscard]] static inline int block_store_get_range(struct block_store *store, const char *key,
						      void *data, size_t size, uint64_t offset,
						      size_t *ret, struct reterr *err)
{
	return store->ops->get_range(store, key, data, size, offset, ret, err);
}

[[nodiscard]] static inline int block_store_get_chunks(struct block_store *store, const char *key,
						       void *data, size_t size, uint64_t offset,
						       size_t *ret, struct chunk_sums *ret_sums,
						       struct reterr *err)
{
	*ret_sums = (struct chunk_sums){};
	return store->ops->get_chunks
		       ? store->ops->get_chunks(store, key, data, size, offset, ret, ret_sums, err)
		       : block_store_get_range(store, key, data, size, offset, ret, err);
}

[[nodiscard]] static inline int block_store_head(struct block_store *store, const char *key,
						 struct block_head *ret, struct reterr *err)
{
	return store->ops->head(store, key, ret, err);
}

[[nodiscard]] static inline int block_store_list(struct block_store *store, const char *prefix,
						 const char *after, block_store_list_fn *fn,
						 void *arg, struct reterr *err)
{
	return store->ops->list(store, prefix, after, fn, arg, err);
}

[[nodiscard]] static inline int block_store_delete(struct block_store *store, const char *key,
						   struct reterr *err)
{
	return store->ops->delete (store, key, err);
}

[[nodiscard]] static inline int block_store_delete_all(struct block_store *store,
						       const char *const *keys, size_t count,
						       struct reterr *err)
{
	int r = store->ops->delete_all ? store->ops->delete_all(store, keys, count, err)
				       : -EOPNOTSUPP;
	if (r != -EOPNOTSUPP)
		return r;
	r = 0;
	for (size_t i = 0; i < count && r == 0; i++)
		r = block_store_delete(store, keys[i], err);
	return r;
}

[[nodiscard]] static inline int block_store_check_write(struct block_store *store,
							struct reterr *err)
{
	return store->ops->check_write ? store->ops->check_write(store, err) : 0;
}

[[nodiscard]] static inline int block_store_has_foreign(struct block_store *store,
							struct reterr *err)
{
	return store->ops->has_foreign ? store->ops->has_foreign(store, err) : 0;
}

[[nodiscard]] static inline int block_store_inspect(struct block_store *store,
						    enum block_question question, int64_t *ret,
						    struct reterr *err)
{
	return store->ops->inspect ? store->ops->inspect(store, question, ret, err) : -ENOSYS;
}

static inline void block_store_status(struct block_store *store, struct block_store_status *ret)
{
	store->ops->status(store, ret);
}

static inline void block_store_end_backoff(struct block_store *store)
{
	if (store->ops->end_backoff)
		store->ops->end_backoff(store);
}

static inline void block_store_stop(struct block_store *store)
{
	store->ops->stop(store);
}

/* Accepts nullptr. */
static inline void block_store_free(struct block_store *store)
{
	if (store)
		store->ops->free(store);
}

#endif
