/* Shared by the files that implement cloud.h. */
#ifndef PROTOFS_STORE_REMOTE_PRIVATE_H
#define PROTOFS_STORE_REMOTE_PRIVATE_H

#include <stdatomic.h>

#include <protofs/remote.h>

#include "base/lock.h"
#include "cloud/cloud.h"
#include "engine/budget.h"
#include "engine/resident.h"
#include "fs/fs.h"
#include "store/adapters/segments.h"
#include "store/remote/backpressure.h"
#include "store/remote/checksums.h"
#include "store/remote/cloud.h"
#include "store/remote/corruption.h"
#include "store/remote/downloader.h"
#include "store/remote/shed_probe.h"

struct store_cloud {
	struct remote_reader reader; /* for the engine: connects lazily, then forwards to BLOCKS */
	struct fs_cloud fs;
	struct store_cloud_options options;
	char *store; /* an owned copy of options.store */
	bool may_refill;
	bool skips_audit;
	struct cloud_position expected; /* for uploader_expect() */

	struct mutex connecting; /* serializes connecting, which sends no request */
	atomic_bool connected;
	atomic_bool stopping;
	/* Set once, before `connected`. */
	struct block_store *remote;
	struct block_cache *cache;
	struct remote_reader *blocks;

	struct {
		struct block_store *connections[2]; /* the patient and the brief one */
		bool stopped;
	} relay; /* set under CONNECTING */

	bool (*stays_open)(void *arg); /* see stop.h */
	void *stays_open_arg;

	struct cloud_checksums checksums;
	struct corruption corruption;
	atomic_bool reported_stranger;
	struct backpressure backpressure;
	struct engine_eviction eviction;
	struct engine_cache sharing;
	atomic_uint_least64_t budget_max; /* the highest store_cloud_budget() so far */
	uint64_t cache_min;               /* of the disk, which writers do not take back */
	struct shed_probe shed_probe;

	_Atomic(struct engine *) engine; /* from store_cloud_set_engine() to store_cloud_stop() */
	struct mutex engine_lock;        /* held to set it, and by threads that outlive it */

	/* Set by store_cloud_start() and cleared by store_cloud_stop(), with no concurrent user. */
	struct store_segments source;
	struct uploader_member member;
	_Atomic(struct uploader *) uploader;     /* nullptr: nothing is uploaded */
	_Atomic(struct evictor *) evictor;       /* of a member with disk_max */
	_Atomic(struct downloader *) downloader; /* of a standalone owner */
	struct poller *poller;                   /* of a read replica */
};

/* As store_cloud_open_remote(). Unless PROPERTIES is nullptr, each PUT uses their current values. */
[[nodiscard]] int store_cloud_open_live(const struct settings *settings,
					struct properties *properties,
					enum store_cloud_open_mode how, struct reterr *err,
					struct block_store **ret);

extern const struct remote_reader_ops store_cloud_reader_ops;
/*
 * Maps -ENOENT to -EIO where a missing object does not prove data loss: the bucket is empty, holds
 * another filesystem, or cannot be checked. Callers would otherwise report corruption or discard the data.
 */
int store_cloud_classify_missing(struct store_cloud *cloud, const struct uuid *segment, int r,
				 struct reterr *err);

/* Rises with each eviction. Manifests that are read afterwards list all that can have been shed. */
uint64_t store_cloud_generation(struct store_cloud *cloud);

/* relay.c. The first is the `relay` of struct fs_cloud. */
[[nodiscard]] int store_cloud_relay(void *arg, const char *name, struct buf *out);
void store_cloud_relay_stop(struct store_cloud *cloud);
void store_cloud_relay_done(struct store_cloud *cloud);

void store_cloud_init_fs(struct store_cloud *cloud);
extern const struct fs_cache_backend store_cloud_cache_backend;
bool store_cloud_cache_is_temporary(const struct store_cloud *cloud);

/* limits.c. The size with which the cache starts. STORE is nullptr for mem:. */
uint64_t store_cloud_cache_max(const struct settings *settings, const char *store);
void store_cloud_init_budget(struct store_cloud *cloud);
/* In these two, ARG is the cloud. */
block_cache_budget_fn store_cloud_cache_budget;
void store_cloud_fit_cache(void *arg, uint64_t wanted);
/* The most that parts and cache may take together: disk_max, or what the disk has for them. */
uint64_t store_cloud_budget(struct store_cloud *cloud);
/* The uploader's limit. It is below the engine's, so that concurrent writes still find space. */
uint64_t store_cloud_upload_disk_max(const struct store_cloud *cloud);
void store_cloud_warn_of_size(const struct store_cloud *cloud);
/* A properties_limits_fn; ARG is the cloud. */
[[nodiscard]] int store_cloud_change_limits(void *arg, struct settings *changes,
					    struct reterr *err);

#endif
