/*
 * The public interface of the cloud module: backends, their wrappers, the block cache, restore
 * points, the reader, the uploader and the checks. A "remote" is the bucket prefix or directory
 * that a store uploads to. See also protofs/block_store.h, segment_source.h and remote.h.
 *
 * Errors are -errno, with details in ERR (may be nullptr). Every constructor can return -ENOMEM.
 */
#ifndef PROTOFS_CLOUD_CLOUD_H
#define PROTOFS_CLOUD_CLOUD_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/block_store.h>
#include <protofs/clock.h>
#include <protofs/remote.h>
#include <protofs/segment_source.h>

#include "base/hash.h"
#include "base/model/backend.h"
#include "base/model/bucket_check.h"
#include "base/model/lineage.h"
#include "base/model/root_history.h"
#include "base/os/file_owner.h"
#include "base/reterr.h"
#include "base/uuid.h"

/* ---- Backends ---- */

/* `mem:`. Holds at most SIZE_MAX bytes of blocks, then -ENOSPC. -ENOMEM. */
[[nodiscard]] int block_store_memory_new(uint64_t size_max, struct block_store **ret);

/*
 * `file:///DIR`, an existing directory. Several processes may use one. If DIR is later moved or
 * deleted, it is awaited as below. -ENOENT, -ENOTDIR, -EACCES and the like: ERR names DIR.
 */
[[nodiscard]] int block_store_dir_open(const char *dir, struct reterr *err,
				       struct block_store **ret);
/*
 * Opens a directory that is known to hold objects. While it lacks roots/, DIR is taken for an
 * unmounted mount point, and every call returns -EIO.
 */
[[nodiscard]] int block_store_dir_await(const char *dir, struct reterr *err,
					struct block_store **ret);
/* Whether every local user can reach the data in DIR. */
bool block_store_dir_is_public(const char *dir);

/* How S3 stores new objects: as the fields of struct s3_options, with "" for nullptr. */
struct cloud_storage {
	char sse[16], kms_key[192], class[64];
};

/* The defaults below are those of CLOUD_S3. The other services have variables of their own. */
struct s3_options {
	enum cloud_service service;
	const char *account; /* Azure's storage account */
	const char *bucket;  /* or Azure's container */
	const char *prefix;  /* without slashes at its ends; nullptr or "": none */
	const char *endpoint; /* https://host[:port]; nullptr: AWS_ENDPOINT_URL, the profile's, AWS */
	const char *sts_endpoint; /* may have a path; nullptr: AWS_ENDPOINT_URL_STS, then as above */
	const char *region;       /* nullptr: AWS_REGION, the profile's, us-east-1 */
	const char *profile;      /* nullptr: AWS_PROFILE, "default" */
	const char *credentials_file; /* nullptr: the environment, then ~/.aws; must be 0600 */
	const char *ca_bundle;        /* nullptr: AWS_CA_BUNDLE, the system's */
	const char *proxy; /* for S3 and STS, without a login; nullptr: https_proxy and the like */
	const char *proxy_bypass; /* hosts to reach directly; nullptr: no_proxy */
	const char *sse; /* AES256, aws:kms or aws:kms:dsse; nullptr: the bucket's default */
	const char *sse_kms_key;   /* implies aws:kms; nullptr: the account's default key */
	const char *storage_class; /* of full blocks; nullptr: the bucket's default */
	/* Optional: replaces those three with valid values, for each PUT. Any thread. */
	void (*storage)(void *arg, struct cloud_storage *ret);
	void *storage_arg;
	bool instance_role; /* credentials may come from the machine's metadata service */
	bool virtual_host;  /* bucket.host/key instead of host/bucket/key */
	/* http:// beyond this machine too; also by PROTOFS_S3_ALLOW_HTTP=1. Else -EINVAL. */
	bool allow_http;
	unsigned page_max; /* entries in a page of a listing; 0: 1,000, which is the most */
	uint64_t connect_timeout_ms; /* 0: 10,000 */
	uint64_t stall_timeout_ms;   /* without a byte: 0: 30,000 */
	const struct clock *clock;   /* nullptr: the system's */
};

/*
 * Opens an S3 backend, which makes one attempt per call. Opening sends no request. -EINVAL invalid
 * option; -EACCES no credentials, or their file is accessible to other users.
 */
[[nodiscard]] int block_store_s3_open(const struct s3_options *options, struct reterr *err,
				      struct block_store **ret);

constexpr int S3_STS_URL_SIZE = 560;
constexpr int S3_PROXY_URL_SIZE = 320;

/*
 * The STS at which OPTIONS assume a role, if a process with another environment might choose another
 * one. False without a role, for AWS's default, and if the settings are invalid. Sends no request.
 */
bool s3_find_sts_to_save(const struct s3_options *options, char ret[static S3_STS_URL_SIZE]);
/* The proxy through which OPTIONS reach S3, without its login. False if none or invalid. */
bool s3_find_proxy_to_save(const struct s3_options *options, char ret[static S3_PROXY_URL_SIZE]);
/* Checks a value of s3_options.proxy. ERR never quotes it. -EINVAL. */
[[nodiscard]] int s3_proxy_check(const char *url, struct reterr *err);
/* BUCKET ends at a slash or NUL. -EINVAL it is a directory bucket of S3 Express. */
[[nodiscard]] int s3_check_bucket_kind(const char *bucket, struct reterr *err);
/* Checks only sse, sse_kms_key and storage_class. -EINVAL. */
[[nodiscard]] int s3_options_check_storage(const struct s3_options *options, struct reterr *err);

/* ---- Wrappers. Each takes ownership of BELOW, even on failure ---- */

/* Counts requests, bytes and failures for status. Below retrying, so that attempts count. */
[[nodiscard]] int block_store_counting_new(struct block_store *below, struct block_store **ret);

struct retry_options {
	/* A call fails if its next attempt would start later than this; 0: 60,000. */
	uint64_t deadline_ms;
	uint64_t delay_max_ms;     /* 0: 20,000 */
	const struct clock *clock; /* nullptr: the system's */
	/* Replaces the real sleep in tests; normally nullptr. */
	void (*sleep)(uint64_t ms);
	uint64_t seed; /* of the jitter; 0: random */
};

/*
 * Retries -EAGAIN with jittered backoff, honouring Retry-After and a shared retry budget. At the
 * deadline returns -ETIMEDOUT, with the last cause in ERR. A retried put that finds an identical
 * object succeeds. If FN ends a listing, ERR stays as FN left it.
 */
[[nodiscard]] int block_store_retrying_new(struct block_store *below,
					   const struct retry_options *options,
					   struct block_store **ret);

/* Checks each get against the object's checksum: -EBADMSG. get_range is not checked. */
[[nodiscard]] int block_store_verifying_new(struct block_store *below, struct block_store **ret);

/* Lets the deltas that the newest manifest carries stand in for missing objects (manifest/carried.h). */
[[nodiscard]] int block_store_carried_new(struct block_store *below, struct block_store **ret);

/*
 * Checks objects that have lost their checksum metadata against the manifests. A mismatch is
 * -EBADMSG. BELOW must be verifying. APPLIES, called from any thread, returns false for a segment
 * that the caller verifies itself; otherwise it may set the length that the remote must hold, and
 * a generation: manifests that were read in an earlier one may not list that length yet.
 */
typedef bool manifest_verifier_fn(void *arg, const struct uuid *segment, uint64_t *ret_length,
				  uint64_t *ret_generation);
[[nodiscard]] int manifest_verifier_new(struct block_store *below, manifest_verifier_fn *applies,
					void *arg, struct block_store **ret);

/* ---- Compression and encryption: docs/internals/bucket-format.md ---- */

constexpr int CODEC_KEY_SIZE = 32;
constexpr int CODEC_KEY_ID_SIZE = 16;

/* With neither ENCRYPT nor COMPRESS, objects are plain. */
struct codec_options {
	bool encrypt;
	uint8_t key[CODEC_KEY_SIZE]; /* the master key, if ENCRYPT */
	bool compress;
	int level; /* zstd's; 0: the default */
};

/*
 * Compresses and encrypts every object but those below keys/, and verifies every read, also of a
 * range. Callers see the plaintext's sizes and checksums; only a listing of manifests has stored
 * sizes. A damaged object gives -EBADMSG when read. If its length or its header is damaged, HEAD
 * reports it as empty. In a remote of another format, reads fail and nothing is written or deleted:
 *   -EKEYREJECTED  it is encrypted with another key, or not at all
 *   -ENOKEY        it is encrypted, and OPTIONS have no key
 *   -ERR_WRONG_ENCODING   it is plain, and OPTIONS ask for compression alone
 */
[[nodiscard]] int block_store_codec_new(struct block_store *below,
					const struct codec_options *options,
					struct block_store **ret);

/* The public name of a master key. -ENOMEM. */
[[nodiscard]] int codec_key_id(const uint8_t key[static CODEC_KEY_SIZE],
			       uint8_t ret[static CODEC_KEY_ID_SIZE]);

struct codec_format {
	enum { CODEC_PLAIN, CODEC_COMPRESSED, CODEC_ENCRYPTED } kind;
	uint8_t key_id[CODEC_KEY_ID_SIZE]; /* if encrypted */
};

/*
 * The format that a remote claims to have; nothing is authenticated. STORE must have been opened
 * without codec options. -ENOENT no manifest tells.
 */
[[nodiscard]] int codec_probe(struct block_store *store, struct reterr *err,
			      struct codec_format *ret);

/*
 * 1 if an authentic header among the oldest manifests shows compression, otherwise 0. STORE is as
 * for codec_probe(), and OPTIONS have the key.
 */
[[nodiscard]] int codec_probe_compression(struct block_store *store,
					  const struct codec_options *options, struct reterr *err);

/* The layer below the codec in the stack STORE, whose listings have stored sizes; STORE if it has none. */
struct block_store *codec_stored(struct block_store *store);

/* Computes the tag that authenticates HOST's tombstone N. Returns 1, or 0 and zeros if STORE has no key. */
[[nodiscard]] int codec_tombstone_tag(struct block_store *store, uint64_t n, const char *host,
				      struct hash *ret, struct reterr *err);

/* ---- The stack ---- */

struct cloud_options {
	struct codec_options codec;
	struct s3_options s3; /* service, account, bucket and prefix come from the URL */
	struct retry_options retry;
	uint64_t download_rate;   /* see backend/limiting.h */
	struct block_memo *memo;  /* optional; see backend/memo.h */
	uint64_t memory_size_max; /* of mem:; 0: 1 GiB */
	bool make;                /* file:///: the directory is made if it is not there */
	bool await;               /* file:///: blocks were put there; see block_store_dir_await */
	struct file_owner user;   /* file:///: whose data it is made for */
	const char *relay;        /* optional: a .ctl/ to read through; see backend/relay.h */
	bool relay_decodes;       /* its daemon applies the codec, and CODEC is ignored */
};

/* The whole stack for a bucket's URL, file:///dir or mem:. -EINVAL no such URL. */
[[nodiscard]] int cloud_open(const char *url, const struct cloud_options *options,
			     struct reterr *err, struct block_store **ret);
/* Only the backend and the codec: each call is one attempt. */
[[nodiscard]] int cloud_open_bare(const char *url, const struct cloud_options *options,
				  struct reterr *err, struct block_store **ret);

/* ---- The cache of blocks -------------------------------------------------------------------- */

struct block_cache;

struct block_cache_budget {
	uint64_t size_max;
	uint64_t reach; /* the size that it could get; a larger working set counts as a scan */
};

/*
 * Says what the cache may take now, if a writer WANTED that many more bytes. False: that is not known
 * yet. Any thread calls it, without the cache's lock.
 */
typedef bool block_cache_budget_fn(void *arg, uint64_t wanted, struct block_cache_budget *ret);

struct block_cache_options {
	const char *dir; /* the store's directory; the cache is cloud_page_cache/server_<id>/ in it */
	const char *lent;              /* a second store whose cache is read only; nullptr: none */
	const char *server;            /* the <id>; NAME_MAX bytes at most, with its prefix */
	uint64_t size_max;             /* bytes of disk, a hard limit; 0: 500 MB */
	block_cache_budget_fn *budget; /* replaces SIZE_MAX every second; nullptr: that is fixed */
	/* Optional, with the same argument: whether the store no longer has SEGMENT. */
	bool (*is_removed)(void *arg, const struct uuid *segment);
	void *budget_arg;
	uint64_t block_size;
	/*
	 * The files have no names, so they vanish with the process. If DIR is nullptr or cannot hold such
	 * files, a smaller cache is kept in memory.
	 */
	bool temporary;
	unsigned transfers; /* fixes the concurrent fetches, but not below the initial 8; 0: adaptive */
	const struct clock *clock; /* nullptr: the system's */
};

struct block_cache_status {
	uint64_t hits, misses, evictions, damaged; /* since open */
	uint64_t blocks, bytes, size_max;
	uint64_t pinned;     /* of BYTES; they do not count against SIZE_MAX */
	uint64_t read_ahead; /* blocks fetched before they were asked for */
	uint64_t from_peers; /* objects that came from a cluster's members, not from the remote */
};

/* BELOW is borrowed and must outlive the cache. Corrupt cache files are discarded. */
[[nodiscard]] int block_cache_open(const struct block_cache_options *options,
				   struct block_store *below, struct reterr *err,
				   struct block_cache **ret);
/* Writes pending blocks and frees the cache; accepts nullptr. No other call may be running. */
void block_cache_close(struct block_cache *cache);

/*
 * Reads verified bytes of object KEY; the read is short only at its end. Concurrent readers share
 * one fetch. Errors as block_store get; a full disk is no error. RET_HEAD may be nullptr.
 */
[[nodiscard]] int block_cache_read(struct block_cache *cache, const char *key, void *data,
				   size_t size, uint64_t offset, size_t *ret,
				   struct block_head *ret_head, struct reterr *err);
/* Prefetches KEY, unless it is cached or the queue is full. */
void block_cache_want(struct block_cache *cache, const char *key);
/* From now on, asks PEERS (borrowed; only its READ is used) before the store below. */
void block_cache_set_peers(struct block_cache *cache, struct remote_reader *peers);
/* Asks for the budget now, and evicts down to it. */
void block_cache_fit(struct block_cache *cache, uint64_t wanted);
/* The bytes of the objects that were read more than once, and were last used at TIME_NS or later. */
uint64_t block_cache_hot_since(struct block_cache *cache, uint64_t time_ns);
void block_cache_stop(struct block_cache *cache);
void block_cache_status(struct block_cache *cache, struct block_cache_status *ret);

/* ---- Restore points ------------------------------------------------------------------------- */

/*
 * The settings of an upload. Every manifest records those of its uploader, so that the next owner
 * inherits them. A zero field means the default.
 */
struct cloud_policy {
	bool synchronous;     /* fsync waits for the upload: durability=cloud */
	bool claims;          /* claim=always: a machine must know before it has the tree */
	bool is_previous;     /* the manifest has FORMAT_PREVIOUS, like the store that writes it */
	uint64_t interval_ms; /* upload_interval */
	uint64_t keep_ms;     /* bucket_keep */
	struct cloud_storage storage;
};

/* Names the first manifest of a session. Zeroed: none. */
struct cloud_claim {
	uint64_t n, session;
};

/* A manifest's place in the timeline of its remote (manifest/timeline.h). Zeroed: unknown. */
struct cloud_position {
	uint64_t n;
	struct hash hash;
	uint64_t epoch;
	struct cloud_claim claim; /* of its session; none if an older version wrote it */
};

struct restore_segment {
	struct uuid uuid;         /* first, for compare_uuids() */
	uint8_t class;            /* enum engine_class of its store */
	bool ended;               /* nothing follows LENGTH, ever */
	uint64_t length;          /* the listed bytes, and the objects that follow without a gap */
	uint64_t length_manifest; /* listed by the manifests; at most LENGTH */
	bool unlisted;            /* only the listing shows it, so CLASS is unknown */
	bool summed;              /* SUM is known */
	/* Of [0, LENGTH_MANIFEST): XXH3-128 of the XXH3-128s of each SOURCE_SUM_SIZE, the last one short. */
	struct hash sum;
	uint64_t created_ns, modified_ns; /* 0: not recorded */
};

/* What the bucket holds, as of one manifest. */
struct restore_point {
	uint64_t manifest;   /* its number */
	uint64_t time_ns;    /* of its recovery point; 0: not recorded */
	struct uuid owner;   /* the store that wrote it */
	char owner_name[65]; /* its host */
	struct cloud_position position;
	struct lineage lineage;
	uint64_t block_size;
	struct cloud_policy policy;
	struct source_root root; /* seq 0: none was published */
	struct root_history history;
	struct restore_segment *segments; /* by UUID */
	size_t segment_count;
	bool has_metadata;     /* the objects have kept their checksums */
	uint64_t unverifiable; /* bytes that neither a manifest nor object metadata has a checksum of */
	struct segment_ranges lost;    /* the bytes of SEGMENTS that cannot be read */
	struct segment_ranges missing; /* ... of those, the ones that no manifest records as lost */
	struct reterr damage;          /* names the first missing object */
	uint64_t gap;                  /* the newest missing or corrupt manifest; 0: none */
	uint64_t omitted; /* unlisted segments of the tree that are newer than all of SEGMENTS */
	size_t trusted;   /* SEGMENTS whose objects were not checked */
	bool released;    /* its owner has no later changes */
};

enum restore_flags {
	RESTORE_CHECK_TAILS = 1,
	RESTORE_BOUNDED = 2, /* check only a sample of a large bucket: see manifest/coverage.h */
	RESTORE_ACCEPT = 4,  /* an earlier state may lack objects */
};

/*
 * Reads the manifest chain and lists each segment's objects. CHECK_TAILS also sends a HEAD for each
 * object beyond the listed length. -ENOENT no manifest; -EBADMSG the chain is broken, or a listed
 * object is missing or has the wrong size (ERR names it); -E2BIG beyond the limits.
 */
[[nodiscard]] int restore_point_find(struct block_store *store, bool check_tails,
				     struct reterr *err, struct restore_point *ret);
/* The same, but a missing object only adds to MISSING. The root may point into lost bytes. */
[[nodiscard]] int restore_point_find_holes(struct block_store *store, unsigned flags,
					   struct reterr *err, struct restore_point *ret);
/* Likewise, and lost manifests are made up for (manifest/rebuild.h). The root may point anywhere. */
[[nodiscard]] int restore_point_find_left(struct block_store *store, struct reterr *err,
					  struct restore_point *ret);
/* Adds RANGE to LOST and, unless it was there, to MISSING. -E2BIG too many ranges. */
[[nodiscard]] int restore_point_lose(struct restore_point *point, const struct segment_range *range,
				     struct reterr *err);
/* nullptr if POINT has no such segment. */
struct restore_segment *restore_point_segment(const struct restore_point *point,
					      const struct uuid *uuid);
/* Sets ERR to WHY and the commands that repair or salvage a bucket. Returns -EBADMSG. */
int restore_point_refuse(const char *why, struct reterr *err);
void restore_point_done(struct restore_point *point); /* accepts a zeroed one */

/* ---- Reading segments back ------------------------------------------------------------------ */

struct cloud_reader_options {
	uint64_t block_size;
	uint64_t read_ahead_blocks; /* read-ahead window, before it adapts; 0: 8 */
	bool chunks;                /* reads may fetch chunks of a block; needs LENGTH */
	/*
	 * Optional. Returns a segment's length, or UINT64_MAX if unknown, so that read-ahead wastes
	 * no request past the end. Called from any thread with no lock held.
	 */
	uint64_t (*length)(void *arg, const struct uuid *segment);
	void *length_arg;
};

/*
 * Maps bytes of segments to blocks and deltas, through CACHE (borrowed, as is STORE, for listing
 * deltas).
 */
[[nodiscard]] int cloud_reader_new(struct block_cache *cache, struct block_store *store,
				   const struct cloud_reader_options *options,
				   struct remote_reader **ret);
void cloud_reader_free(struct remote_reader *reader); /* accepts nullptr */
/* Puts SIZE bytes, up to the end of their block, on the cache's disk. Errors as READ, and -ENOSPC. */
[[nodiscard]] int cloud_reader_warm(struct remote_reader *reader, const struct uuid *segment,
				    uint64_t offset, uint64_t size, struct reterr *err);
/* Reads from the cache only, for a peer; short at the end of a block. -ENOENT not cached. */
[[nodiscard]] int cloud_reader_read_cached(struct remote_reader *reader, const struct uuid *segment,
					   void *data, size_t size, uint64_t offset, size_t *ret);

/* ---- The uploader --------------------------------------------------------------------------- */

struct uploader;

/* Each takes a thread, a connection and a block of memory. */
constexpr int CLOUD_TRANSFERS_MAX = 64;

/* Set if the store is a cluster's leader. Successive leaders share one remote. */
struct uploader_member {
	struct uuid cluster;
	uint64_t term;
	bool alone;  /* the only member, so an empty remote is not suspicious */
	bool forced; /* it leads without an election, so it may lack what its cluster has uploaded */
	/* Limits uploads to what a majority has, so every later leader has it too. Borrowed. */
	struct remote_keeper *majority;
	/* Optional: for how long a successor may have led without this store's knowledge. */
	uint64_t (*isolated_ms)(struct remote_keeper *majority);
	/*
	 * Optional; replaces the source's FENCE. SUPERSEDED: the remote's owner is a later leader of
	 * this cluster. No lock is held.
	 */
	void (*fence)(void *arg, const struct reterr *reason, bool superseded);
	void *fence_arg;
};

struct uploader_options {
	uint64_t block_size;
	unsigned transfers; /* at once, CLOUD_TRANSFERS_MAX at most; 0: adaptive */
	uint64_t bandwidth; /* bytes a second; 0: no limit */
	uint64_t disk_max;  /* the source's parts are evicted above it; 0: never */
	struct uuid store;  /* the owner recorded in manifests */
	const char *host;   /* shown to a store that this one fences */
	/*
	 * Identifies the remote, so that being fenced from one does not affect another. nullptr:
	 * fencing applies to any remote. This and HOST are borrowed for the call.
	 */
	const char *remote_name;
	/*
	 * TAKE_OVER continues another store's manifests. A former owner that was fenced stays
	 * fenced unless TAKE_BACK is set.
	 */
	bool take_over, take_back;
	bool audit; /* compare the remote with the journal, at the start and daily: upload/audit.h */
	const char *directory; /* optional, borrowed: for the files of upload/census_file.h */
	bool claim;            /* upload the first manifest even if the store is empty */
	bool restoring;        /* manifests have MARK_RESTORING until uploader_finish() */
	struct uploader_member member;
	struct cloud_policy policy; /* recorded in the manifests; see also upload/carry.h */
	bool held;                  /* send no request until uploader_set_policy() */
	const struct clock *clock;  /* nullptr: the system's */
	/* Optional. Called once when a failure begins and ends; any thread, no lock held. */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
};

enum uploader_state {
	UPLOADER_IDLE, /* everything is uploaded */
	UPLOADER_BUSY,
	UPLOADER_WAITING, /* the remote is unreachable; retrying */
	UPLOADER_PAUSED, /* credentials or bucket refused; retrying slowly. Or uploader_suspend() */
	UPLOADER_FENCED, /* another store owns the remote; permanent */
	UPLOADER_FAILED, /* local data or the journal cannot be read */
};

struct uploader_status {
	enum uploader_state state;
	uint64_t bytes_behind;   /* durable locally but not uploaded */
	uint64_t ms_behind;      /* age of the oldest change that its newest whole point lacks */
	uint64_t bytes_uploaded; /* bodies since start */
	uint64_t blocks_uploaded, deltas_uploaded, manifests;
	uint64_t manifest;               /* number of the newest; 0 none */
	uint64_t root_seq;               /* the newest uploaded root */
	uint64_t in_flight;              /* transfers now */
	uint64_t segments, segments_max; /* in the uploader's table */
	uint64_t removed;                /* segments that wait for their deletion there ... */
	uint64_t bytes_removed; /* ... and their bytes; not all are known after a lost journal */
	uint64_t retry_ms;      /* from now to the next attempt, while WAITING or PAUSED */
	bool conditional;       /* the remote supports conditional writes */
	bool held_up;           /* the whole upload is blocked, not just one corrupt segment */
	struct reterr error;    /* why it is WAITING, PAUSED, FENCED or FAILED */
};

/*
 * Starts uploading what SOURCE has and STORE lacks; both are borrowed. Only the journal is read
 * before returning. -EBADMSG the journal is corrupt, or the block size differs.
 */
[[nodiscard]] int uploader_start(struct segment_source *source, struct block_store *store,
				 const struct uploader_options *options, struct reterr *err,
				 struct uploader **ret);
/*
 * Joins the threads; the next start repeats unfinished transfers. Accepts nullptr. Stop the block
 * store first, or this waits for the transfers.
 */
void uploader_free(struct uploader *uploader);
/* Applies from the next step on. Does not block. */
void uploader_set_policy(struct uploader *uploader, const struct cloud_policy *policy);
void uploader_status(struct uploader *uploader, struct uploader_status *ret);
/*
 * Waits until everything that was durable at the call, and its root, is uploaded. -ETIMEDOUT after
 * TIMEOUT_MS (UINT64_MAX: never); -EROFS fenced, or a segment is corrupt locally, in which case the
 * others are uploaded but the root is not; -ECANCELED stopped. With a CALLER, also -EINTR when it
 * is interrupted and -ECANCELED when the barrier is stopped.
 */
[[nodiscard]] int uploader_flush(struct uploader *uploader, uint64_t timeout_ms,
				 const struct remote_caller *caller, struct reterr *err);
/*
 * Confirms that the empty remote (PAUSED with -ERR_BUCKET_EMPTY) is the right one, and uploads everything
 * again. -ENOENT the uploader is not in that state.
 */
[[nodiscard]] int uploader_accept_empty(struct uploader *uploader, struct reterr *err);
/*
 * Schedules the re-upload of objects of SEGMENT that a check found missing. No flush succeeds until
 * they are back. Does not block. -ENOENT the segment was never uploaded, or is removed.
 */
[[nodiscard]] int uploader_note_gaps(struct uploader *uploader, const struct uuid *segment,
				     struct reterr *err);
/*
 * Whether any of SEGMENT is uploaded or in flight. Objects are never overwritten, so its UUID then
 * cannot be reused for other contents.
 */
bool uploader_knows(struct uploader *uploader, const struct uuid *segment);
/* How much of this very SEGMENT the newest manifest lists; 0 until the remote is verified. */
uint64_t uploader_holds(struct uploader *uploader, const struct source_segment *segment);
/* The durability barrier for durability=cloud. It lives as long as the uploader. */
struct remote_keeper *uploader_keeper(struct uploader *uploader);

struct upload_witnessed {
	struct uuid uuid;
	uint64_t length;
	uint8_t class; /* as in a manifest */
};

/*
 * Calls FN for each segment with the length that the journal proves was once durable in SOURCE.
 * Segments whose upload has stopped are skipped, as is everything if the store is fenced. Sends no
 * request and changes nothing. RET_ROOT (may be nullptr) is the newest uploaded root; seq 0: none.
 * -EBADMSG the journal is corrupt, after FN saw its valid prefix; or FN's negative return.
 */
typedef int upload_witness_fn(void *arg, const struct upload_witnessed *segment);
[[nodiscard]] int upload_witness(struct segment_source *source, const struct uuid *store,
				 uint64_t block_size, upload_witness_fn *fn, void *arg,
				 struct source_root *ret_root, struct reterr *err);

/*
 * Call before upload_witness(). If a repair truncated the journal, this adds the remote's lengths
 * of segments that are shorter in SOURCE, and returns 1; only then is the remote opened. -EBADMSG the
 * journal or the remote is corrupt; or their errors.
 */
typedef int upload_remote_fn(void *arg, struct reterr *err, struct block_store **ret);
[[nodiscard]] int upload_witness_learn(struct segment_source *source, const struct uuid *store,
				       uint64_t block_size, upload_remote_fn *remote_of, void *arg,
				       struct reterr *err);

/* What a store has not uploaded, according to its journal. */
struct upload_backlog {
	uint64_t bytes;              /* durable in the source, and not counted by any manifest */
	uint64_t manifest, root_seq; /* the newest in the remote; 0: none */
	struct reterr fenced;        /* why the store will never upload again; code 0: it will */
};
/* For a store without a running uploader. Sends no request. -EBADMSG the journal is corrupt. */
[[nodiscard]] int upload_backlog(struct segment_source *source, const struct uuid *store,
				 uint64_t block_size, struct upload_backlog *ret,
				 struct reterr *err);

/* ---- Checking the remote ---- */

/*
 * Checks a remote that should hold objects. -ERR_BUCKET_EMPTY it is an empty bucket, perhaps on the wrong
 * server; or the remote's errors.
 */
[[nodiscard]] int cloud_check_remote(struct block_store *remote, struct reterr *err);

/*
 * Returns 1 if the store that uploads to REMOTE has removed SEGMENT, so its objects may be deleted. A
 * broken manifest chain proves no removal.
 */
[[nodiscard]] int cloud_is_removed(struct block_store *remote, const struct uuid *segment,
				   struct reterr *err);

constexpr int CLOUD_CLASS_FOREIGN = 2; /* in a manifest: a client appends to the segment */

struct cloud_check_options {
	bool deep;   /* get every object and compare its bytes; else sizes and recorded checksums */
	bool repair; /* put what is missing, from SOURCE */
	bool scrubs; /* a scrub of the disk follows, for which SOURCE records the bad evicted bytes */
	bool flushed; /* the bucket has the store's present state, which needs no removed segment */
	/*
	 * SOURCE's UUID; nullptr if it has no journal. REPAIR replaces corrupt objects only if the
	 * journal shows that this store wrote the newest manifest and is not fenced.
	 */
	const struct uuid *owner;
	bool copied;   /* SOURCE is a copy of the owner, which may be alive: nothing is deleted */
	bool clone;    /* SOURCE is a read-only clone: the owner may have removed its segments */
	bool in_cloud; /* without a journal: SOURCE may have been uploaded before */
	struct remote_reader
		*backup; /* optional: REPAIR takes from it the segments that SOURCE lacks */
	struct uploader *uploader; /* optional: a running one, which repairs the findings */
	check_found_fn *found;
	check_progress_fn *progress; /* may be nullptr */
	/* Optional. Called for each range that no intact object and no local copy has, unless it is lost. */
	void (*gone)(void *arg, const struct segment_range *range);
	void *arg;
};

/*
 * Compares every object with SOURCE, and looks for missing ones. Findings do not make it fail, and
 * bytes that await upload are not a finding.
 */
[[nodiscard]] int cloud_check(struct segment_source *source, struct block_store *store,
			      uint64_t block_size, const struct cloud_check_options *options,
			      struct cloud_check_result *ret, struct reterr *err);

/*
 * Returns 1, with FINDING, if the manifest chain is broken or lacks the newest manifest in SOURCE's
 * journal. Returns 0 if it is intact or belongs to a store other than STORE.
 */
[[nodiscard]] int cloud_chain_check(struct segment_source *source, struct block_store *remote,
				    const struct uuid *store, uint64_t block_size,
				    struct reterr *finding, struct reterr *err);
/*
 * Returns 1 if STORE owns the remote, and SOURCE has lost ranges that the newest manifest lacks. Its
 * uploader lists them when it starts. Otherwise 0.
 */
[[nodiscard]] int cloud_chain_lacks_lost(struct segment_source *source, struct block_store *remote,
					 const struct uuid *store, struct reterr *err);
/*
 * Records in the journal that the uploader must write a full manifest when it starts. No uploader
 * may be running. LINEAGE is the store's; it changes if the remote was rolled back, and the caller
 * then records it. -EROFS another store owns the remote.
 */
[[nodiscard]] int cloud_chain_renew(struct segment_source *source, struct block_store *remote,
				    const struct uuid *store, struct lineage *lineage,
				    uint64_t block_size, struct reterr *err);

#endif
