/*
 * The source of `protofs restore`: a backup, a copy of a mount, or a bucket.
 * Functions return 0 or -errno, with the cause in ERR. Not thread-safe.
 */
#ifndef PROTOFS_ADMIN_BACKUP_RESTORE_FROM_H
#define PROTOFS_ADMIN_BACKUP_RESTORE_FROM_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/layout.h"
#include "base/reterr.h"
#include "base/segment_ranges.h"
#include "base/uuid.h"

struct engine;
struct engine_root;
struct restore_from;
struct settings;

typedef int restore_segment_fn(void *arg, const struct uuid *segment, uint64_t size);

struct restore_from_ops {
	/* -ENOENT if the source has no root. */
	int (*root)(struct restore_from *from, struct engine_root *ret, struct reterr *err);
	/* Optional. Each call finds the next older root. Returns 1, or 0 if there is none. */
	int (*older_root)(struct restore_from *from, struct engine_root *ret, struct reterr *err);
	/* Calls FN for each segment; its negative return ends the listing with that value. */
	int (*list)(struct restore_from *from, restore_segment_fn *fn, void *arg,
		    struct reterr *err);
	/*
	 * Verifies SEGMENT and imports it into E. RET_UNVERIFIED counts the bytes without a
	 * checksum. RET_BYTES is 0 if no segment was created.
	 */
	int (*import)(struct restore_from *from, struct engine *e, const struct uuid *segment,
		      uint64_t *ret_bytes, uint64_t *ret_unverified, struct reterr *err);
	/*
	 * Instead of importing: opens an engine in memory that has all segments, and reads and
	 * verifies their bytes on demand. Call it once. The engine lives until CLOSE.
	 */
	int (*view)(struct restore_from *from, struct engine **ret, struct reterr *err);
	void (*close)(struct restore_from *from);
};

struct restore_options {
	bool accept;    /* restore what exists of incomplete or unverifiable segments */
	bool on_demand; /* only some data will be read, so a large bucket is not listed in full */
	uint64_t at_ns; /* choose the newest recovery point that is not after it; 0: the newest */
};

struct restore_from {
	const struct restore_from_ops *ops;
	struct restore_options options;
	uint64_t time_ns;               /* of the chosen point; 0 if not recorded */
	bool of_follower;               /* as in struct point_file */
	enum layout layout;             /* of the original store; LAYOUT_STANDARD if not recorded */
	struct segment_ranges accepted; /* what the source records as lost; CLOSE frees it */
};

/* -ERANGE no point is as old as OPTIONS ask. */
MUST_CHECK int restore_from_backup(const char *dir, const struct restore_options *options,
				   struct reterr *err, struct restore_from **ret);
/* Only reads the bucket. SETTINGS have its URL and format, and are borrowed until the close. */
MUST_CHECK int restore_from_bucket(const struct settings *settings,
				   const struct restore_options *options, struct reterr *err,
				   struct restore_from **ret);

struct block_store;
struct restore_point;
/* Finds the point of REMOTE that OPTIONS select, and warns of its missing ranges. */
MUST_CHECK int restore_choose_point(struct block_store *remote,
				    const struct restore_options *options, struct reterr *err,
				    struct restore_point *ret);

/*
 * For a clone: names the losses of POINT as a restore would, and fails unless there are none or OPTIONS allow
 * them. If they do, it downloads every object. POINT gains the corrupt ranges, and may change its
 * root. Returns 1 if POINT differs from what the manifests say, else 0.
 */
MUST_CHECK int restore_examine_point(const struct settings *settings,
				     const struct restore_options *options,
				     struct restore_point *point, struct reterr *err);

#endif
