/*
 * Pins recovery points on behalf of cp, rsync and tar. Each listing of wal/ takes a *lease* on a
 * point, which lasts while the listing process copies. All functions are thread-safe.
 */
#ifndef PROTOFS_FS_WAL_PINS_H
#define PROTOFS_FS_WAL_PINS_H

#include "codec/point_file.h"
#include "fs/core/view.h"

/* The node of a point file. Immutable. */
struct wal_point {
	struct node node;
	uint64_t time_ns; /* in its name */
	uint64_t size;
};

struct wal_pins;
/* VIEW serves the point files. */
MUST_CHECK int wal_pins_new(struct fs *fs, const struct view *view, struct wal_pins **ret);
/* Ends all leases, after the last request. Idempotent. */
void wal_pins_finish(struct wal_pins *pins);
void wal_pins_free(struct wal_pins *pins); /* accepts NULL */

/*
 * Leases the current point to the caller under the number LEASE, and returns its file with a
 * reference. RET is NULL if the store is empty or its root is unreadable. May block.
 */
MUST_CHECK int wal_pins_take(struct fs_request *request, uint64_t lease, struct wal_point **ret);
/* Returns the node id of the leased point with this time, or 0. */
uint64_t wal_pins_lookup(struct fs_request *request, uint64_t time_ns);
/* Fills the zeroed RET with the point of the request's node. -ESTALE it is no longer pinned. */
MUST_CHECK int wal_pins_describe(struct fs_request *request, struct point_file *ret);
/* Finds the first segment above AFTER in the point of LEASE. False if LEASE does not exist. */
bool wal_pins_next(struct fs_request *request, uint64_t lease, uint32_t after,
		   struct engine_segment **ret);

/* Call when a file of wal/ is opened. Returns the lease that its reads renew, or 0. */
uint64_t wal_pins_opened(struct fs_request *request);
void wal_pins_renew(struct fs_request *request, uint64_t lease);

/* Returns segment NUMBER and fills RET, if the segment is live or leased. Otherwise NULL. */
struct engine_segment *wal_segment(struct fs_request *request, uint32_t number,
				   struct engine_segment_info *ret);

#endif
