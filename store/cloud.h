/*
 * The cloud of an opened store: the place, the cache of blocks, the reader that the engine asks for
 * what is not on the disk, and the uploader.
 *
 * Life: store_cloud_new, then the engine is opened with store_cloud_reader, store_cloud_start,
 * (mounted), store_cloud_stop, the engine is closed, store_cloud_free. Nothing after
 * store_cloud_stop waits for the place: what was not uploaded is, by the next start.
 */
#ifndef PROTOFS_STORE_CLOUD_H
#define PROTOFS_STORE_CLOUD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"

struct block_store;
struct cloud_options;
struct engine;
struct engine_options;
struct fs_cloud;
struct hash;
struct remote_reader;
struct segment_source;
struct settings;
struct store_cloud;
struct uploader_member;
struct uuid;

struct store_cloud_options {
	const struct settings *settings; /* borrowed; cloud is set */
	const char *store;               /* the directory. NULL: a mem: store */
	uint64_t block_size;             /* of the store */
	uint32_t node;
	bool in_cloud; /* something of the store was put there, or may have been */
	/*
	 * Nothing is written to the store's directory. What its cache has is read there; what is
	 * fetched is kept elsewhere, and for as long as this lives only.
	 */
	bool read_only;
	bool member;   /* of a cluster */
	bool keep_all; /* of what is read, though the disk may be slower than the cloud */
	/* What nobody waits for; any thread, no lock held. */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
};

/* -EINVAL disk_max has no room for parts of such blocks beside the cache. */
MUST_CHECK int store_cloud_check_sizes(const struct settings *settings, uint64_t block_size,
				       struct reterr *err);

/* Speaks to nobody yet. -EINVAL as store_cloud_check_sizes. */
MUST_CHECK int store_cloud_new(const struct store_cloud_options *options, struct reterr *err,
			       struct store_cloud **ret);

/*
 * Opens place and cache; the first read would else do it. -EINVAL the URL or an option is no good;
 * -EACCES credentials: ERR says what to do.
 */
MUST_CHECK int store_cloud_connect(struct store_cloud *cloud, struct reterr *err);

/* What the engine needs of it: its reader, and the limit of what the store's own files may take. */
void store_cloud_engine_options(struct store_cloud *cloud, struct engine_options *ret);

/* Lives as long as CLOUD. */
struct remote_reader *store_cloud_reader(struct store_cloud *cloud);
/* The engine that reads through it, once it is open: it knows how long segments are. */
void store_cloud_set_engine(struct store_cloud *cloud, struct engine *engine);

/* The place and its cache, connected; for verbs that look there themselves. */
MUST_CHECK int store_cloud_place(struct store_cloud *cloud, struct reterr *err,
				 struct block_store **ret);

/* As cloud_sums_find, of its place. False also while that cannot be asked. */
bool store_cloud_sum(struct store_cloud *cloud, const struct uuid *segment, uint64_t length,
		     struct hash *ret);

/*
 * Uploads from now on, unless ENGINE is read-only, and lets it wait for the cloud where the
 * settings say so. -EBADMSG as uploader_start.
 */
MUST_CHECK int store_cloud_start(struct store_cloud *cloud, struct engine *engine, bool take_over,
				 bool take_back, struct reterr *err);

/* The same for the writer of a cluster. REPORT takes the place of that of the options: trouble with the cloud is none of its disk. */
MUST_CHECK int store_cloud_start_member(struct store_cloud *cloud, struct engine *engine,
					const struct uploader_member *member, bool take_over,
					void (*report)(void *arg, const struct reterr *event),
					struct reterr *err);

/* Ends that: the place and its cache stay. */
void store_cloud_end_upload(struct store_cloud *cloud);

/*
 * Returns when all that was durable at the call is in the cloud. Waits for as long as the place is away, which is reported, but
 * not for one that refuses what is put. -EROFS it never will be there, or nothing is uploaded; -ECANCELED stopped.
 */
MUST_CHECK int store_cloud_flush_all(struct store_cloud *cloud, struct reterr *err);

/* For the mount. Lives as long as CLOUD. */
const struct fs_cloud *store_cloud_fs(struct store_cloud *cloud);

/* Ends every wait for the place, and the uploader. Accepts NULL; may be called again. */
void store_cloud_stop(struct store_cloud *cloud);
/* Accepts NULL. With KEEP_ALL: why not all that was read is on the disk now; else 0. */
int store_cloud_free(struct store_cloud *cloud);

/* The options of cloud_open() that SETTINGS imply. The strings are borrowed. */
struct cloud_options store_cloud_backend_options(const struct settings *settings);

/* How a place that is a directory is opened. */
enum store_cloud_place {
	STORE_CLOUD_PLACE_THERE, /* else it is an error */
	STORE_CLOUD_PLACE_MAKE,
	STORE_CLOUD_PLACE_AWAIT, /* what was put there has to be, sooner or later */
};

/* Opens only the place that SETTINGS name. */
MUST_CHECK int store_cloud_open_place(const struct settings *settings, enum store_cloud_place how,
				      struct reterr *err, struct block_store **ret);

#endif
