/* An open store: its disk, engine and cloud, which are closed together. */
#ifndef PROTOFS_STORE_STORE_H
#define PROTOFS_STORE_STORE_H

#include <stdint.h>
#include <string.h>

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
	bool in_cloud;     /* it has data in a bucket, or may have */
	bool moved;        /* it was copied or moved to this directory, disk or machine */
	uint32_t format;   /* base/model/format.h */
	bool fixed;        /* a clone of a chosen state, which it must keep */
	bool lost_journal; /* an OWNER that had an upload journal, and has none now */
	bool in_repair; /* an OWNER only for a repair, which may not have claimed the bucket yet */
};

struct store {
	const char *path;                /* borrowed */
	const struct settings *settings; /* resolved; nullptr until store_load_settings() */
	struct settings *loaded;         /* the same, unless they are the caller's */
	struct disk *disk;
	struct store_description opened; /* as last read; a transition ends that role */
	struct engine *engine;           /* nullptr until it is opened */
	struct store_cloud *cloud;       /* nullptr: none is configured, or it was not opened */
	struct properties *properties;   /* nullptr until store_open_with_cloud */
	bool found_current; /* the open has compared it with the bucket, so it keeps the mark of checked.h */
	bool keeps_format; /* it is being filled, or deposes the owner of its bucket */
	bool ends_repair; /* set by fsck and by a release, which may write a store that is IN_REPAIR */
	/*
	 * The session takes no writes of users, and may restore tails without a journal. Its cache is
	 * frozen, since downloads could displace the last copy of a block.
	 */
	bool in_fsck;
};

constexpr uint64_t STORE_MEMORY_SIZE_DEFAULT = 1 << 30;

/* "mem:" names a volatile store in memory. */
bool store_is_memory(const char *path);
/* Whether the directory PATH has a superblock, which is not read. */
bool store_exists(const char *path);

enum store_cloud_use {
	STORE_CLOUD_READ,    /* connected by the first read that needs it */
	STORE_CLOUD_LOOK,    /* connected at once, so that invalid settings fail the open */
	STORE_CLOUD_UPLOAD,  /* and the uploader runs, unless the store is read-only */
	STORE_CLOUD_CLAIM,   /* and it uploads a manifest even if the store is empty */
	STORE_CLOUD_RESTORE, /* and its manifests say that the filesystem is not complete yet */
};

enum store_purpose {
	STORE_FOR_DISK, /* reads nothing: it may be empty or damaged, or change its role first */
	STORE_FOR_LOOK, /* sets `opened`, as do all below */
	STORE_FOR_LOCK, /* and locks it exclusively; those below also open the engine */
	STORE_FOR_FILL, /* a new store, without its bucket */
	STORE_FOR_READ,
	STORE_FOR_WRITE, /* uploads only with durability=cloud */
	STORE_FOR_UPLOAD,
	STORE_FOR_FETCH,  /* makes the bucket's data local, in any role */
	STORE_FOR_CREATE, /* a new store uploads its first manifest */
	STORE_FOR_RESTORE,
};

/* Sets how the engine and the cloud are opened. -EROFS, with the remedy, ROLE does not allow PURPOSE. */
[[nodiscard]] int store_plan(enum store_purpose purpose, enum store_role role,
			     struct engine_options *ret_options, enum store_cloud_use *ret_use,
			     struct reterr *err);

/*
 * The one way to open a store. PATH and the resolved SETTINGS are borrowed until the close; nullptr stands
 * for the saved ones. PROTOFS_DISK_PATH selects the I/O method: io_uring, threads or buffered. RET is
 * zeroed on failure. Errors as engine_open(), with advice added.
 */
[[nodiscard]] int store_begin(const char *path, const struct settings *settings,
			      enum store_purpose purpose, struct reterr *err, struct store *ret);
/* As STORE_FOR_DISK, for a new "mem:" store of at most SIZE bytes. */
[[nodiscard]] int store_begin_memory(uint64_t size, const struct settings *settings,
				     struct reterr *err, struct store *ret);

/* Reads no data. Hold the lock if the result decides anything. Errors as store_open(). */
[[nodiscard]] int store_describe(const struct store *store, struct store_description *ret,
				 struct reterr *err);
/* The same for the store at PATH, which need not be open. "mem:" is a LOCAL store without a geometry. */
[[nodiscard]] int store_describe_at(const char *path, struct store_description *ret,
				    struct reterr *err);
/* settings_resolve() for the store at PATH. */
[[nodiscard]] int store_resolve_settings(const char *path, struct settings *given,
					 struct reterr *err);

/* ---- The steps of store_begin(), for a daemon and fsck, which reopen the engine under one lock ---- */

/* Locks the store, and sets `opened`. -EBUSY another process holds the lock. */
[[nodiscard]] int store_lock(struct store *store, bool exclusive, struct reterr *err);

/* Does nothing if it has its settings. */
[[nodiscard]] int store_load_settings(struct store *store, struct reterr *err);
/* Locks it, and opens the engine. */
[[nodiscard]] int store_open(struct store *store, const struct engine_options *options,
			     struct reterr *err);

/* The same with the cloud that its settings name, if any. */
[[nodiscard]] int store_open_with_cloud(struct store *store, enum store_cloud_use use,
					const struct engine_options *options, struct reterr *err);

/* Call once cluster_format() has risen. */
void store_upgrade_member(struct store *store, bool leads);

/* Describes a store without a configured cloud whose SEGMENTS have BYTES only there. */
void store_cloud_unknown(uint64_t segments, uint64_t bytes, struct reterr *ret);

/* Closes STORE, or abandons it if R is an error; returns the first error. Accepts a zeroed one. Does not wait for uploads. */
int store_end(struct store *store, int r, struct reterr *err);
/* Closes it, but keeps the disk and its lock, so that it can be reopened. Returns R if that is an error. */
[[nodiscard]] int store_shut(struct store *store, int r, struct reterr *err);
/* The first half of store_end(), which must follow: closes the engine but keeps the lock. */
[[nodiscard]] int store_finish(struct store *store, struct reterr *err);
void store_abandon(struct store *store);

/* What went wrong, for a message: ERR's text, or that of CODE where ERR is empty. */
static inline const char *store_why(const struct reterr *err, int code)
{
	return err->text[0] ? err->text : strerror(-code);
}

#endif
