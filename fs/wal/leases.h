/*
 * Pins recovery points on behalf of cp, rsync and tar. Each listing of wal/ or .protofs/data takes
 * a *lease* on a point, which lasts while the listing process copies. All functions are thread-safe.
 */
#ifndef PROTOFS_FS_WAL_LEASES_H
#define PROTOFS_FS_WAL_LEASES_H

#include "codec/point_file.h"
#include "fs/core/view.h"

/* The node of a point file. Immutable. */
struct leased_point {
	struct node node;
	uint64_t time_ns; /* in its name */
	uint64_t size;
};

struct leases_options {
	enum node_fixed directory; /* lists the point files */
	/* Returns a hash that changes with what a new point would contain. */
	uint64_t (*summarize)(struct fs_request *request);
	/* Commits what a point must contain, and calls leases_list_point(). */
	int (*begin)(struct fs_request *request, uint64_t lease, struct listing *listing);
	const struct view *view;   /* serves the point files */
	point_filter_fn *includes; /* its argument is the struct fs */
	/* A lease whose walk has not begun outlasts one more listing, such as that of restic's scan. */
	bool keeps_previous;
	/* Optional. Fills the properties of a new point, under a lock. */
	int (*properties)(struct fs *fs, char ret[static POINT_PROPERTIES_SIZE]);
	int (*print)(const struct point_file *file, struct buf *out);
	/* Optional, and called without a lock. A newer lease may have the same number. */
	void (*ended)(struct fs *fs, uint64_t lease);
};

struct leases;
[[nodiscard]] int leases_new(struct fs *fs, const struct leases_options *options,
			     struct leases **ret);
/* Ends all leases, after the last request. Idempotent. */
void leases_finish(struct leases *leases);
void leases_free(struct leases *leases); /* accepts nullptr */

/* Call when the directory is opened. Returns a new lease number, which is its handle. */
uint64_t leases_opendir(struct leases *leases, struct fs_request *request);
void leases_releasedir(struct leases *leases, uint64_t lease);
/*
 * Sets the times of ENTRY, which is the directory or one below it, and their timeout. Unison skips a
 * directory whose time is unchanged, but tar fails if it changes during a copy. So the time is that
 * of the state which the caller sees: while it has the directory open, the state at that open; below
 * it, that of its lease; otherwise the present. Invalidate the attributes at each OPENDIR.
 */
void leases_set_time(struct leases *leases, struct fs_request *request, struct entry *entry);
/*
 * Leases the current point to the caller under the number LEASE, and lists its file with the offset
 * 1. There is none without a segment, or if the root is unreadable. Returns 1 if the reply is full.
 * RECORDS (codec/record_list.h) and LISTING may be nullptr.
 */
[[nodiscard]] int leases_list_point(struct leases *leases, struct fs_request *request,
				    uint64_t lease, const char *records, struct listing *listing);
/*
 * Returns the node id of the leased point with this time, or 0. While the directory's time is
 * unchanged, its last point is leased again if necessary, since a tool need not list it again.
 */
uint64_t leases_lookup(struct leases *leases, struct fs_request *request, uint64_t time_ns);
/* Fills the zeroed RET with the point of NODE, which it borrows from. -ESTALE it is no longer pinned. */
[[nodiscard]] int leases_describe(struct leases *leases, const struct node *node,
				  struct point_file *ret);
/* Finds the first segment above AFTER in the point of LEASE. False if LEASE does not exist. */
bool leases_next(struct leases *leases, uint64_t lease, uint32_t after,
		 struct engine_segment **ret);
/* The length of SEGMENT (may be nullptr) in that point, or UINT64_MAX if LEASE does not exist. */
uint64_t leases_length(struct leases *leases, uint64_t lease, const struct engine_segment *segment);

/*
 * The caller copies the point file NODE, and from now on sees that point: also if it has listed again
 * since, or if another process has listed for it, as in `find | cpio`.
 */
void leases_choose(struct leases *leases, struct fs_request *request, const struct node *node);
/* Call when a file is opened. Returns the lease that its reads renew, or 0. */
uint64_t leases_opened(struct leases *leases, struct fs_request *request);
void leases_renew(struct leases *leases, uint64_t lease);

/* How far a process is in a walk over several directories. */
enum lease_walk {
	LEASE_WALK_NONE,
	/* One more listing shares the point, since restic walks the files twice at once. */
	LEASE_WALK_RUNNING,
	LEASE_WALK_DONE,
	LEASE_WALK_WRITING, /* it copies into the directory, and so must see the present */
};

/* Renews the caller's own lease, and advances it to WALK. Returns it, or 0 if none applies. */
uint64_t leases_own(struct leases *leases, struct fs_request *request, enum lease_walk walk);

/* Returns segment NUMBER and fills RET, if the segment is live or leased. Otherwise nullptr. */
struct engine_segment *leases_segment(struct leases *leases, uint32_t number,
				      struct engine_segment_info *ret);

#endif
