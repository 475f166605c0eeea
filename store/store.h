/* An open store: its disk, engine and cloud, which are closed together. */
#ifndef PROTOFS_STORE_STORE_H
#define PROTOFS_STORE_STORE_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/uuid.h"

struct disk;
struct engine;
struct engine_options;
struct properties;
struct settings;
struct store_cloud;

/* attach/acquire.h has the transitions between OWNER, RELEASED and CLONE. */
enum store_role {
	STORE_LOCAL,    /* has never uploaded */
	STORE_OWNER,    /* has uploaded. Only the bucket can tell whether it was deposed since */
	STORE_RELEASED, /* a dormant owner: read-only, but it has kept its upload journal */
	STORE_CLONE,    /* shows a state of the bucket */
	STORE_MEMBER,   /* of a cluster */
};

/* Whether a store in ROLE is read-only until it acquires its bucket. */
static inline bool store_role_follows(enum store_role role)
{
	return role == STORE_RELEASED || role == STORE_CLONE;
}

/* What is known of a store before its engine is opened. */
struct store_description {
	struct uuid uuid;
	uint64_t block_size;
	uint32_t node;
	enum store_role role;
	bool in_cloud; /* it has data in a bucket, or may have */
	bool moved;    /* it was copied or moved to this directory, disk or machine */
	bool portable;
	bool fixed;        /* a clone of a chosen state, which it must keep */
	bool lost_journal; /* an OWNER that had an upload journal, and has none now */
	bool in_repair; /* an OWNER only for a repair, which may not have claimed the bucket yet */
};

struct store {
	struct disk *disk;
	struct store_description opened; /* what store_open found; a take-over ends that role */
	struct engine *engine;           /* NULL until store_open */
	struct store_cloud *cloud;       /* NULL: none is configured, or it was not opened */
	struct properties *properties;   /* NULL until store_open_with_cloud */
	bool found_current; /* the open has compared it with the bucket, so it keeps the mark of checked.h */
	bool ends_repair; /* set by fsck and by a release, which may write a store that is IN_REPAIR */
	/*
	 * The session takes no writes of users, and may restore tails without a journal. Its cache is
	 * frozen, since downloads could displace the last copy of a block.
	 */
	bool in_fsck;
};

#define STORE_MEMORY_SIZE_DEFAULT ((uint64_t)1 << 30)

/* "mem:" names a volatile store in memory. */
bool store_is_memory(const char *path);
/* Whether the directory PATH has a superblock, which is not read. */
bool store_exists(const char *path);

/*
 * Opens the disk at PATH without reading it. PROTOFS_DISK_PATH selects the I/O method: io_uring,
 * threads or buffered. A "mem:" store of at most MEMORY_SIZE bytes is also formatted.
 */
MUST_CHECK int store_disk(const char *path, uint64_t memory_size, struct reterr *err,
			  struct store *ret);

/* Reads no data, and needs only store_disk(). Hold the lock if the result decides anything. Errors as store_open(). */
MUST_CHECK int store_describe(const struct store *store, struct store_description *ret,
			      struct reterr *err);
/* The same for the store at PATH, which need not be open. "mem:" is a LOCAL store without a geometry. */
MUST_CHECK int store_describe_at(const char *path, struct store_description *ret,
				 struct reterr *err);
/* settings_resolve() for the store at PATH. */
MUST_CHECK int store_resolve_settings(const char *path, struct settings *given, struct reterr *err);

/* Locks the store before its engine is opened. -EBUSY another process holds the lock. */
MUST_CHECK int store_lock(struct store *store, bool exclusive, struct reterr *err);

/* Opens the engine, after store_disk(). Errors as engine_open(), with advice added. */
MUST_CHECK int store_open(struct store *store, const struct engine_options *options,
			  struct reterr *err);

/* The same with the cloud that SETTINGS name, if any. SETTINGS is borrowed until the close. */
enum store_cloud_use {
	STORE_CLOUD_READ,    /* connected by the first read that needs it */
	STORE_CLOUD_LOOK,    /* connected at once, so that invalid settings fail the open */
	STORE_CLOUD_UPLOAD,  /* and the uploader runs, unless the store is read-only */
	STORE_CLOUD_CLAIM,   /* and it uploads a manifest even if the store is empty */
	STORE_CLOUD_RESTORE, /* and its manifests say that the filesystem is not complete yet */
};
MUST_CHECK int store_open_with_cloud(struct store *store, const char *path,
				     const struct settings *settings, enum store_cloud_use use,
				     const struct engine_options *options, struct reterr *err);

/* Describes a store without a configured cloud whose SEGMENTS have BYTES only there. */
void store_cloud_unknown(uint64_t segments, uint64_t bytes, struct reterr *ret);

/* Accepts a zeroed store. Does not wait for uploads. Returns the error of engine_close(). */
int store_close(struct store *store, struct reterr *err);
/* The same, but keeps the disk and its lock, so that the store can be reopened. */
MUST_CHECK int store_shut(struct store *store, struct reterr *err);
/* The first half of store_close(), which must follow: closes the engine but keeps the lock. */
MUST_CHECK int store_finish(struct store *store, struct reterr *err);
void store_abandon(struct store *store);

/* What went wrong, for a message: ERR's text, or that of CODE where ERR is empty. */
static inline const char *store_why(const struct reterr *err, int code)
{
	return err->text[0] ? err->text : strerror(-code);
}

#endif
