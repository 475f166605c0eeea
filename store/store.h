/*
 * A store directory opened without a mount: its disk and its engine, closed together.
 */
#ifndef PROTOFS_STORE_STORE_H
#define PROTOFS_STORE_STORE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/uuid.h"

struct disk;
struct engine;
struct engine_format_options;
struct engine_options;
struct mountinfo;
struct settings;
struct store_cloud;

struct store {
	struct disk *disk;
	struct engine *engine;     /* NULL until store_open */
	struct store_cloud *cloud; /* NULL: it has none, or nobody asked for it */
};

#define STORE_MEMORY_SIZE_DEFAULT ((uint64_t)1 << 30)

/* "mem:" names a store that nothing keeps. */
bool store_is_memory(const char *path);

/*
 * The disk under PATH, without looking what lies there. PROTOFS_DISK_PATH in the environment
 * forces how commits reach it: io_uring, threads or buffered. MEMORY_SIZE bounds a "mem:" store,
 * which is made on the spot.
 */
MUST_CHECK int store_disk(const char *path, uint64_t memory_size, struct reterr *err,
			  struct store *ret);

/* Makes an empty store in the empty directory PATH. -ENOTEMPTY; -EEXIST it holds a store. */
MUST_CHECK int store_format(const char *path, const struct engine_format_options *options,
			    struct reterr *err);
/* The same in a new directory. -EEXIST it is there: it may be somebody else's, also if it is empty. */
MUST_CHECK int store_make(const char *path, const struct engine_format_options *options,
			  struct reterr *err);

/* What can be known of it before its engine is opened. */
struct store_geometry {
	struct uuid uuid;
	uint64_t block_size;
	uint32_t node;
	bool in_cloud; /* something of it was put to a cloud, or may have been */
	bool clone;    /* ... by another store, from which this one has not taken over */
};

/*
 * Of the store on the disk that store_disk opened. Errors as store_open's.
 */
MUST_CHECK int store_geometry(const struct store *store, struct store_geometry *ret,
			      struct reterr *err);
/* The same for the store at PATH, which need not be open. */
MUST_CHECK int store_geometry_at(const char *path, struct store_geometry *ret);

/* Finds the mount whose mountpoint or store is PATH. -ENOENT there is none. */
MUST_CHECK int store_find_mount(const char *path, struct mountinfo *ret, struct reterr *err);

/* That of the store at PATH, which nobody need have opened; false also where it cannot be known. */
bool store_is_in_cloud(const char *path);
/* Takes the store for this process before its engine is opened. -EBUSY somebody else has it. */
MUST_CHECK int store_lock(struct store *store, bool exclusive, struct reterr *err);

/*
 * Opens the engine on the disk that store_disk opened. Errors are engine_open's, with what to do
 * about them.
 */
MUST_CHECK int store_open(struct store *store, const struct engine_options *options,
			  struct reterr *err);

/*
 * The same with the store's cloud, if SETTINGS (borrowed until the store is closed) name one: bytes
 * that are not on this disk are read from there. OPTIONS must be set; its reader is set here.
 */
enum store_cloud_use {
	STORE_CLOUD_READ,   /* connected by the first read that needs it */
	STORE_CLOUD_LOOK,   /* connected at once: what is wrong with it is an error here */
	STORE_CLOUD_FETCH,  /* and all that is read stays in the cache, if that has room */
	STORE_CLOUD_UPLOAD, /* and what it lacks is uploaded, unless the store is read-only */
};
MUST_CHECK int store_open_with_cloud(struct store *store, const char *path,
				     const struct settings *settings, enum store_cloud_use use,
				     const struct engine_options *options, struct reterr *err);

/*
 * What there is to say of a store without a word of its cloud of which so many SEGMENTS have BYTES that are only there: whoever
 * reads them is told -EIO.
 */
void store_cloud_unknown(uint64_t segments, uint64_t bytes, struct reterr *ret);

/*
 * Closes what is open; accepts a zeroed one. The error of engine_close. Nothing waits for the cloud:
 * what is not uploaded yet is by the next mount.
 */
int store_close(struct store *store, struct reterr *err);
/* The same, but for the disk, and with it the lock: the store can be opened again. */
MUST_CHECK int store_shut(struct store *store, struct reterr *err);
/*
 * The part of it in which bytes become durable, or do not: the same error. The store stays locked until
 * store_close, which must follow.
 */
MUST_CHECK int store_finish(struct store *store, struct reterr *err);
void store_abandon(struct store *store);

/* What went wrong, for a message: ERR's text, or that of CODE where ERR is empty. */
const char *store_why(const struct reterr *err, int code);

#endif
