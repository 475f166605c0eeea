/*
 * The read side of a store as the uploader (cloud/) and replication (cluster/) see it. The engine
 * backs it; tests use a model.
 *
 * Methods are thread-safe and block only on the local disk. Do not call them with a lock held that
 * the listener takes. Results are copies, and the source outlives its users.
 *
 * Any int method can return -EIO, -EBADMSG (corrupt) or -ENOMEM, with details in ERR (may be nullptr).
 */
#ifndef PROTOFS_SEGMENT_SOURCE_H
#define PROTOFS_SEGMENT_SOURCE_H

#include <errno.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash.h"
#include "base/reterr.h"
#include "base/segment_ranges.h"
#include "base/uuid.h"

constexpr int SOURCE_ROOT_PAYLOAD_MAX = 512;

/* The file tree's classes begin with that of its log, which decides what files a copy shows. */
constexpr int SOURCE_CLASS_TREE_LOG = 5;
constexpr int SOURCE_CLASS_TREE_RUN = 7;

/* Bytes covered by one checksum. */
constexpr uint64_t SOURCE_SUM_SIZE = 1 << 20;

struct source_segment {
	struct uuid uuid;
	uint32_t number;  /* for the next call of NEXT */
	uint32_t node;    /* id of the member that created it */
	uint8_t class;    /* enum engine_class */
	bool foreign;     /* client segment: never final, so its last block stays in deltas */
	bool final;       /* DURABLE is the final length */
	bool inherited;   /* came with a clone: it was uploaded by its own store */
	uint64_t durable; /* length of the locally durable, immutable prefix */
	uint64_t length;  /* readable length; a crash may lose what exceeds DURABLE */
	/*
	 * Time of the first byte, or 0. Distinguishes segments that reuse a UUID, across restarts.
	 */
	uint64_t created_ns;
	uint64_t modified_ns; /* of the last append, or 0 */
};

struct source_root {
	uint64_t seq; /* 0: there is none yet */
	struct uuid segment;
	uint64_t offset;
	uint64_t time_ns;
	uint32_t node;
	uint32_t payload_size;
	uint8_t payload[SOURCE_ROOT_PAYLOAD_MAX];
};

/* A candidate for eviction. */
struct source_part {
	struct uuid segment;
	uint32_t number; /* of the segment, since a UUID may be reused */
	uint64_t start, end;
	uint64_t away;       /* bytes below this offset can be evicted */
	uint64_t size;       /* disk space that eviction frees */
	uint64_t used_ns;    /* when it was last read or written, as far as known */
	bool ends_in_deltas; /* set by the uploader: no block will replace its segment's last ones */
};

/* A pinned recovery point. engine.h describes it, and the two kinds of pins. */
struct source_point {
	uint64_t number, time_ns;
	uint32_t last; /* segments with higher numbers were created later */
	struct source_root root;
	void *pin; /* the source's own; nullptr: no point is held */
};

enum source_pin { SOURCE_PIN_BREAKABLE, SOURCE_PIN_UPLOAD };

struct buf;
struct root_history;
struct segment_source;

/* Called without locks held, from any thread, and returns at once. */
typedef void segment_source_changed_fn(void *arg);
/* A negative return ends the walk with that value. */
typedef int segment_source_record_fn(void *arg, const void *record, size_t size);
/* Called without locks held. A negative return, which must not be -ESTALE, ends the walk. */
typedef int segment_source_change_fn(void *arg, uint32_t number, const struct uuid *uuid);

struct segment_source_ops {
	/* The newest root. Any later NEXT shows its dependencies as durable. */
	void (*root)(struct segment_source *source, struct source_root *ret);
	/* The root SEQ. -ENOENT the root log lacks it. */
	int (*root_at)(struct segment_source *source, uint64_t seq, struct source_root *ret,
		       struct reterr *err);
	/* The first root of the root log, for a cluster or beside ROOT_OLDEST. */
	uint64_t (*root_first)(struct segment_source *source);

	/*
	 * The first segment numbered above AFTER; false at the end. Skips removed segments, but not
	 * empty ones, which may grow later than their successors.
	 */
	bool (*next)(struct segment_source *source, uint32_t after, struct source_segment *ret);
	/* False if the segment is absent or still being imported (NEXT shows it as empty). */
	bool (*find)(struct segment_source *source, const struct uuid *uuid,
		     struct source_segment *ret);

	/*
	 * Whether the segment was deliberately removed. FIND also fails for a corrupt segment,
	 * whose only good copy may be remote.
	 */
	bool (*removed)(struct segment_source *source, const struct uuid *uuid);
	/* A counter of removals, for change detection. */
	uint64_t (*removals)(struct segment_source *source);
	/* See segment_source_changes(). May be nullptr. */
	int (*changes)(struct segment_source *source, uint64_t *cursor,
		       segment_source_change_fn *fn, void *arg);

	/*
	 * Reads verified bytes; short only at the end of the segment. Only bytes below DURABLE are
	 * stable. Recent ones may come from memory, so only READ_OWN tests the disk. -ENOENT the
	 * segment was removed.
	 */
	int (*read)(struct segment_source *source, const struct uuid *segment, void *data,
		    size_t size, uint64_t offset, size_t *ret, struct reterr *err);

	/*
	 * Whether all of [FROM, TO) is local. Otherwise READ fetches it, perhaps from its only
	 * copy.
	 */
	bool (*here)(struct segment_source *source, const struct uuid *segment, uint64_t from,
		     uint64_t to);

	/*
	 * XXH3-128 of up to COUNT whole MiBs below LENGTH, starting with the one that holds FROM.
	 * -ENOENT.
	 */
	int (*sums)(struct segment_source *source, const struct uuid *segment, uint64_t from,
		    uint64_t length, struct hash *sums, size_t count, size_t *ret);

	/* The first frame header that begins in [FROM, TO). -ENOENT there is none. */
	int (*first_frame)(struct segment_source *source, const struct uuid *segment, uint64_t from,
			   uint64_t to, uint64_t *ret);

	/*
	 * FN is called soon after durable bytes, roots or the set of segments change. nullptr
	 * unregisters it and waits for running calls.
	 */
	void (*listen)(struct segment_source *source, segment_source_changed_fn *fn, void *arg);

	/*
	 * The upload journal; one caller at a time. LOAD reports each record in order, skipping a
	 * torn last one; an empty record marks lost ones. APPEND is durable on return. REPLACE
	 * replaces all records, atomically and durably.
	 * -EFBIG above SOURCE_RECORD_MAX; -EBADMSG corrupt before its end; -ENOSPC.
	 */
	int (*journal_load)(struct segment_source *source, segment_source_record_fn *fn, void *arg,
			    struct reterr *err);
	int (*journal_append)(struct segment_source *source, const void *record, size_t size,
			      struct reterr *err);
	int (*journal_replace)(struct segment_source *source, const void *const *records,
			       const size_t *sizes, size_t count, struct reterr *err);

	/* Lists up to COUNT local sealed parts in LRU order, and returns their number. */
	size_t (*parts)(struct segment_source *source, struct source_part *parts, size_t count);
	/* Disk space that counts against the limit. */
	uint64_t (*disk_used)(struct segment_source *source);
	/* Optional: the current value of a limit that changes; 0: none yet. */
	uint64_t (*disk_max)(struct segment_source *source);
	/*
	 * Evicts the bytes below PART->away, after writing a durable marker. The caller guarantees
	 * that the remote has them. -ENOENT already evicted; -EBUSY not sealed, or needed.
	 */
	int (*evict)(struct segment_source *source, const struct source_part *part,
		     struct reterr *err);

	/* Makes the store permanently read-only for REASON. */
	void (*fence)(struct segment_source *source, const struct reterr *reason);

	/* Like READ, from the disk, and without falling back to other copies on corruption. */
	int (*read_own)(struct segment_source *source, const struct uuid *segment, void *data,
			size_t size, uint64_t offset, size_t *ret, struct reterr *err);

	/*
	 * Recovery points. NEXT and FIND omit a removed segment at once, but it can be read while a
	 * point contains it. RELEASE may delete files and call the listener. It zeroes POINT, and
	 * accepts a zeroed one.
	 */
	int (*point_take)(struct segment_source *source, enum source_pin pin,
			  struct source_point *ret);
	void (*point_release)(struct segment_source *source, struct source_point *point);
	/* Whether the pin is lost. Ask after listing the point, and after a failed read. */
	bool (*point_broken)(struct segment_source *source, const struct source_point *point);
	/* Like NEXT and FIND, for the point's non-empty segments. DURABLE is the length in it. */
	bool (*point_next)(struct segment_source *source, const struct source_point *point,
			   uint32_t after, struct source_segment *ret);
	bool (*point_find)(struct segment_source *source, const struct source_point *point,
			   const struct uuid *uuid, struct source_segment *ret);

	/*
	 * Adds the lost ranges (engine/damage.h) to RET, without I/O. All reads and checksums have
	 * zeros in their place, so a copy must record a range before it stores those. No range is
	 * added below a length that NEXT or FIND has shown. May be nullptr: there are none.
	 */
	int (*lost)(struct segment_source *source, struct segment_ranges *ret);
	/* Reports that the remote lacks RANGE, of which it had the only copy. May be nullptr. */
	void (*note_missing)(struct segment_source *source, const struct segment_range *range);

	/* For members of a cluster that has a cloud; otherwise they may be nullptr. */

	/* Like READ, from this disk only. -EREMOTE some of the bytes are evicted. */
	int (*read_local)(struct segment_source *source, const struct uuid *segment, void *data,
			  size_t size, uint64_t offset, size_t *ret, struct reterr *err);
	/* Reads from the block cache only; short at the end of a block. -ENOENT not cached. */
	int (*read_cached)(struct segment_source *source, const struct uuid *segment, void *data,
			   size_t size, uint64_t offset, size_t *ret);
	/*
	 * If a sealed part holds the byte at offset SEGMENT->length, sets RET_END to its end, also
	 * on failure. If the part starts there and the remote has it, fills RET with its summary
	 * for segment_sink's ADOPT. -ENOENT otherwise.
	 */
	int (*summarize)(struct segment_source *source, const struct source_segment *segment,
			 uint64_t *ret_end, struct buf *ret);
	/*
	 * Whether SEGMENT is inherited, has that length, and is not needed to mount. A peer can then
	 * take it by segment_sink's INHERIT. Does no I/O.
	 */
	bool (*inheritable)(struct segment_source *source, const struct source_segment *segment);

	/* For a store that may have root batches; otherwise both may be nullptr. */

	/* The oldest retained root, which may precede ROOT_FIRST. 0: there is none. */
	uint64_t (*root_oldest)(struct segment_source *source);
	/* Adds the roots in [FROM, TO) that the root log has to HISTORY. */
	int (*root_history)(struct segment_source *source, uint64_t from, uint64_t to,
			    struct root_history *history);

	/* Optional: the disk space that parts last used before TIME_NS should yield to the cache. */
	uint64_t (*cache_demand)(struct segment_source *source, uint64_t time_ns);

	/*
	 * Optional. Lists the offsets of the next complete atoms at or after FROM, and the end of the
	 * last. Returns their number, from 2 to COUNT; 0: there are none, or this disk cannot tell.
	 */
	size_t (*boundaries)(struct segment_source *source, const struct uuid *segment,
			     uint64_t from, uint64_t *offsets, size_t count);
};

constexpr size_t SOURCE_SUMMARY_MAX = 64 << 20;
constexpr size_t SOURCE_RECORD_MAX = 8 << 20;

/* Implementations put this first in their own struct. */
struct segment_source {
	const struct segment_source_ops *ops;
};

/*
 * Calls FN once, by rising number, for each segment that may have been created, have grown, become
 * final or been removed since *CURSOR, and advances the cursor.
 * -ESTALE  *CURSOR is 0 or too old. It is advanced, and the caller visits all segments with NEXT.
 * Any other error leaves the cursor unchanged.
 */
[[nodiscard]] static inline int segment_source_changes(struct segment_source *source,
						       uint64_t *cursor,
						       segment_source_change_fn *fn, void *arg)
{
	return source->ops->changes ? source->ops->changes(source, cursor, fn, arg) : -ESTALE;
}

#endif
