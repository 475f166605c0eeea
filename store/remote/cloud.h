/*
 * The cloud of an open store: backend, block cache, the engine's remote reader, and the uploader.
 *
 * Order: store_cloud_new(), open the engine, store_cloud_start(), serve, store_cloud_stop(), close
 * the engine, store_cloud_free(). Stopping does not wait: the next start uploads the backlog.
 */
#ifndef PROTOFS_STORE_REMOTE_CLOUD_H
#define PROTOFS_STORE_REMOTE_CLOUD_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"

struct block_store;
struct cloud_options;
struct cloud_position;
struct disk;
struct engine;
struct engine_options;
struct fs_cloud;
struct hash;
struct properties;
struct remote_reader;
struct settings;
struct source_segment;
struct store_cloud;
struct uploader_member;
struct uuid;

struct store_cloud_options {
	const struct settings *settings; /* borrowed; cloud is set */
	struct properties
		*properties; /* borrowed; nullptr if the cloud is only read, without a mount */
	const char *store;   /* the directory. nullptr: a mem: store */
	uint64_t block_size; /* of the store */
	uint32_t node;
	bool in_cloud; /* the store has uploaded data, or may have */
	/* Never write to the store's directory: read its cache, and fetch into a temporary one. */
	bool read_only;
	bool freeze_cache; /* the same for the cache alone */
	bool member;       /* of a cluster */
	bool claim;        /* upload the first manifest even if the store is empty */
	bool restoring;    /* as in struct uploader_options */
	/* Receives background events; any thread, no lock held. */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
};

/* -EINVAL disk_max is too small for the cache and the open parts. */
[[nodiscard]] int store_cloud_check_sizes(const struct settings *settings, uint64_t block_size,
					  struct reterr *err);

/*
 * Fails if REMOTE may be the wrong bucket for the directory STORE, which has uploaded and may be nullptr:
 * -ERR_BUCKET_EMPTY it is empty; -EROFS it holds another filesystem; or the remote's errors.
 */
[[nodiscard]] int store_cloud_check_bucket(struct block_store *remote, const char *store,
					   struct reterr *err);

/* Does no I/O. -EINVAL as store_cloud_check_sizes(). */
[[nodiscard]] int store_cloud_new(const struct store_cloud_options *options, struct reterr *err,
				  struct store_cloud **ret);

/*
 * Opens backend and cache now, not at the first read. -EINVAL URL or option; -EACCES credentials.
 */
[[nodiscard]] int store_cloud_connect(struct store_cloud *cloud, struct reterr *err);

/* Sets the engine's remote reader and disk limit. */
void store_cloud_engine_options(struct store_cloud *cloud, struct engine_options *ret);

/* Lives as long as CLOUD. */
struct remote_reader *store_cloud_reader(struct store_cloud *cloud);
/* Call once the engine is open. The reader takes segment lengths from it. */
void store_cloud_set_engine(struct store_cloud *cloud, struct engine *engine);

/* An engine_verifies_fn (engine/age.h). ARG is a store_cloud. */
[[nodiscard]] int store_cloud_verifies(void *arg, const struct uuid *segment);

/* Connects, and lends the backend to a subcommand that accesses it directly. */
[[nodiscard]] int store_cloud_remote(struct store_cloud *cloud, struct reterr *err,
				     struct block_store **ret);

/* As cloud_checksums_find(). Also false while the remote is unreachable. */
bool store_cloud_checksum(struct store_cloud *cloud, const struct uuid *segment, uint64_t length,
			  struct hash *ret);

/*
 * Starts the uploader unless ENGINE is read-only. With durability=cloud it becomes the engine's
 * durability barrier. -EBADMSG as uploader_start().
 */
[[nodiscard]] int store_cloud_start(struct store_cloud *cloud, struct engine *engine,
				    bool take_over, bool take_back, struct reterr *err);

/* As uploader_must_claim(); false without an uploader. */
bool store_cloud_must_claim(struct store_cloud *cloud);
/*
 * Waits until this session owns the bucket. Call it before the first write. -ECANCELED WAIT, which
 * sleeps and may be nullptr, has returned false; -EROFS the engine is read-only or fenced; as uploader_claim().
 */
[[nodiscard]] int store_cloud_claim(struct store_cloud *cloud, bool (*wait)(uint64_t ms),
				    struct reterr *err);

/* Call before store_cloud_start(): as uploader_expect(). */
void store_cloud_expect(struct store_cloud *cloud, const struct cloud_position *position);

/* Call before store_cloud_start(): the uploader does not audit the bucket. */
void store_cloud_skip_audit(struct store_cloud *cloud);
/* Likewise: as uploader_allow_refill(). */
void store_cloud_allow_refill(struct store_cloud *cloud);

/* As store_cloud_start(), for a leader. REPORT replaces that of the options: a cloud error is no disk error. */
[[nodiscard]] int store_cloud_start_member(struct store_cloud *cloud, struct engine *engine,
					   const struct uploader_member *member, bool take_over,
					   bool take_back,
					   void (*report)(void *arg, const struct reterr *event),
					   struct reterr *err);

/*
 * For a clone that was opened as ENGINE_FOLLOWER, instead of an uploader: follows the remote until
 * store_cloud_stop(). APPLIED gets the options' report_arg, which needs a report callback. RELEASED is
 * as in struct catch_up.
 */
[[nodiscard]] int store_cloud_start_replica(struct store_cloud *cloud, struct disk *released,
					    void (*applied)(void *arg), struct reterr *err);

/*
 * For a member in either role, once a leader's uploader runs: reads from PEERS (borrowed) before the
 * remote, and starts to evict if there is a disk_max.
 */
[[nodiscard]] int store_cloud_start_tier(struct store_cloud *cloud, struct remote_reader *peers,
					 struct reterr *err);
/* As cloud_reader_read_cached(). */
[[nodiscard]] int store_cloud_read_cached(struct store_cloud *cloud, const struct uuid *segment,
					  void *data, size_t size, uint64_t offset, size_t *ret);
/* As uploader_holds(); 0 without an uploader. */
uint64_t store_cloud_holds(struct store_cloud *cloud, const struct source_segment *segment);

/* Stops the uploader and eviction. Backend and cache stay open. */
void store_cloud_end_upload(struct store_cloud *cloud);

/*
 * Waits until all durable data is uploaded. Outlasts an outage, but fails if the remote refuses
 * uploads. -EROFS the store is read-only, fenced or corrupt; -ECANCELED stopped.
 */
[[nodiscard]] int store_cloud_flush_all(struct store_cloud *cloud, struct reterr *err);

/* For the mount. Lives as long as CLOUD. */
const struct fs_cloud *store_cloud_fs(struct store_cloud *cloud);

/* Cancels every wait for the remote, and stops the uploader. Accepts nullptr; idempotent. */
void store_cloud_stop(struct store_cloud *cloud);
/* Accepts nullptr. */
void store_cloud_free(struct store_cloud *cloud);

/* The options of cloud_open() that SETTINGS imply. The strings are borrowed. */
struct cloud_options store_cloud_backend_options(const struct settings *settings);

/* How a missing file:// directory is treated. */
enum store_cloud_open_mode {
	STORE_CLOUD_EXISTING, /* opening fails */
	STORE_CLOUD_CREATE,
	STORE_CLOUD_AWAIT, /* requests fail until it appears */
};

/* Opens only the backend that SETTINGS name. */
[[nodiscard]] int store_cloud_open_remote(const struct settings *settings,
					  enum store_cloud_open_mode how, struct reterr *err,
					  struct block_store **ret);
/* For CLEANUP. */
void store_cloud_close_remote(struct block_store **remote);

/* Whether the directory PATH holds what `protofs backup` writes, whatever else is there. */
bool store_cloud_is_backup(const char *path);

#endif
