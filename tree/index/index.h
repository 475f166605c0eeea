/*
 * The index: an LSM tree that holds every item, and the table of the segments to which extents
 * point. It knows nothing of the log. Any thread may read it; callers serialize its changes.
 */
#ifndef PROTOFS_TREE_INDEX_INDEX_H
#define PROTOFS_TREE_INDEX_INDEX_H

#include "base/hash_table.h"
#include "base/lock.h"
#include "tree/hidden.h"
#include "tree/lsm/inode.h"
#include "tree/lsm/run.h"

constexpr int TREE_SEGMENT_NUMBER_MAX = (1 << (64 - POINTER_OFFSET_BITS)) - 1;

/*
 * An engine segment to which extents point. Pointers identify it by NUMBER. The struct stays valid
 * while its user holds gc.lock or log.lock, or has staged pages in it. Others call segment_of_pointer().
 */
struct tree_segment {
	struct uuid uuid;
	uint32_t number;
	enum engine_class class;
	_Atomic(struct engine_segment *) engine; /* nullptr if removed or missing */
	bool declared;           /* replay would learn its number from the log; log.lock */
	uint64_t last_reference; /* the last transaction that points into it; log.lock */
	atomic_size_t staged;    /* file pages in it that no extent map covers yet */
	atomic_ullong runs_end;  /* end of the bytes to which runs point */
	uint64_t live;           /* bytes to which runs point; gc.lock */
	bool victim;             /* its live bytes are being relocated; gc.lock */
	struct tree_segment *next_retired;
};

/* Whether KEY is that of an inode, other than a root directory. */
static inline bool key_is_file(struct key key)
{
	return key_type(key) == ITEM_INODE && key.object != 0 && !tree_is_root(key.object);
}

/* Whether ITEM counts as a file. */
static inline bool item_is_file(const struct item *item)
{
	return key_is_file(item->key) && !item->tombstone && !inode_is_shelved(item->value);
}

#define KEY_LAST ((struct key){.object = TREE_INODE_MAX, .sub = UINT64_MAX})

constexpr int TOMBSTONES_MANY = 1024; /* fewer do not slow a scan noticeably */

struct tree_index {
	/* Reads see PRESENT as of transaction AT. Except in a snapshot: itself, and UINT64_MAX. */
	struct tree_index *present;
	uint64_t at;
	struct engine_point *pin; /* only in a capture, which has contents of its own */
	struct engine *engine;
	const struct tree_options *options;
	atomic_uint_least64_t seed; /* for name hashes; a follower may learn it after opening */
	int64_t opened_ns; /* timestamps of the built-in directories until they are changed */
	/*
	 * Arbitrary, and below 1 ms. It keeps new timestamps apart from those that were lost in a
	 * crash, even if the clock repeats itself.
	 */
	int64_t jitter_ns;
	atomic_int_least64_t floor_ns; /* the latest mtime that was ahead of the clock */
	struct run_cache *blocks;
	atomic_size_t memtable_size;
	atomic_ullong changes; /* grows whenever the contents change */
	atomic_ullong
		skipped; /* tombstones passed by scans that met many; see compaction_take_due() */
	atomic_ullong deletions; /* of directory entries, since such a compaction */

	struct rwlock lock; /* protects this group */
	struct memtable *memtable;
	struct memtable *frozen; /* being written by a checkpoint, or nullptr */
	struct run_set *run_set;
	uint64_t *snapshots; /* their sequence numbers, newest first */
	size_t snapshot_count;
	struct hash_table snapshot_names, snapshot_numbers; /* see snapshots.c */

	struct mutex segments_lock;     /* protects this group */
	size_t segment_count;           /* exceeds every number so far */
	struct tree_segment **attached; /* those not detached, sorted by number */
	size_t attached_count, attached_capacity;
	struct uuid uuid_last; /* the greatest so far */

	struct tree_segment *retired; /* no longer in the table; gc.lock */
};

/* The index whose memtables, runs and segments INDEX reads. The present's lock covers the first two. */
static inline struct tree_index *index_contents(struct tree_index *index)
{
	return index->pin ? index : index->present;
}

/* ---- Changes (index.c) ----------------------------------------------------------------------- */

/* Borrows OPTIONS. The caller frees RET, also after a failure. */
[[nodiscard]] int index_new(struct engine *e, const struct tree_options *options,
			    struct tree_index **ret);
void index_free(struct tree_index *index); /* accepts nullptr */

/* The time for timestamps. As in Linux, it is never before an mtime from the same tick of the clock. */
int64_t index_now_ns(const struct tree_index *index);
/*
 * The ctime of INODE after a change at NOW_NS. NFS clients validate their caches by it, so it grows
 * even if the clock does not: by at most a microsecond, which is less than a request takes.
 */
int64_t index_next_ctime(const struct tree_index *index, const struct inode *inode, int64_t now_ns);
/* The mtime of the same change. It equals CTIME_NS, unless the clock has stepped back. */
int64_t index_next_mtime(struct tree_index *index, int64_t ctime_ns, int64_t now_ns);
/* Sets mtime and ctime of INODE, which has no unlogged writes. */
void index_set_modified(struct tree_index *index, struct inode *inode);
/* Preallocates the memtable for COUNT items that take SIZE bytes in all. */
[[nodiscard]] int index_reserve(struct tree_index *index, size_t count, size_t size);
/* Atomically inserts the COUNT encoded ITEMS of transaction SEQ. */
[[nodiscard]] int index_insert(struct tree_index *index, struct slice items, size_t count,
			       uint64_t seq);
/* Freezes the memtable, and directs inserts to FRESH. */
void index_freeze(struct tree_index *index, struct memtable *fresh);
/* Swaps the run set with *SET, and returns the frozen memtable, which the new runs contain. */
struct memtable *index_install(struct tree_index *index, struct run_set **set);
/* Takes over the contents of FRESH, which receives the old ones and can only be freed. */
void index_swap(struct tree_index *index, struct tree_index *fresh);

/* ---- Lookups (lookup.c) ---------------------------------------------------------------------- */

struct item_copy {
	struct slice value; /* points into BYTES */
	uint8_t bytes[ITEM_VALUE_MAX];
};

/* Only -ENOENT means that KEY is absent. After any other error that is unknown. */
[[nodiscard]] int index_get(struct tree_index *index, struct key key, struct item_copy *ret);
/* Called without a lock. Returns false to end the scan. */
typedef bool item_fn(void *arg, const struct item *item);
/* Scans the items that share the object and type of FROM, starting at FROM. */
[[nodiscard]] int index_each(struct tree_index *index, struct key from, item_fn *fn, void *arg);
/* Scans the items in [FROM, TO], and passes no tombstone beyond. */
[[nodiscard]] int index_range(struct tree_index *index, struct key from, struct key to, item_fn *fn,
			      void *arg);
/* Scans all items, except those of deleted inodes. */
[[nodiscard]] int index_all(struct tree_index *index, item_fn *fn, void *arg);
/* Scans all items from those of OBJECT on, including what deleted inodes have left. */
[[nodiscard]] int index_from(struct tree_index *index, uint64_t object, item_fn *fn, void *arg);
/* Scans every version that the PRESENT or a snapshot sees, until FN returns an error. Victims are not present. */
typedef int retained_fn(void *arg, const struct item *item, bool present);
[[nodiscard]] int index_retained(struct tree_index *index, retained_fn *fn, void *arg);
/* -ESTALE: the inode does not exist. */
[[nodiscard]] int index_inode(struct tree_index *index, uint64_t number, struct inode *ret);
/* Like index_inode(), given the results R and ITEM of a lookup. */
[[nodiscard]] int index_decode_inode(const struct tree_index *index, uint64_t number, int r,
				     const struct item_copy *item, struct inode *ret);
/* Returns the extent map of chunk NUMBER, which is empty for a hole. */
[[nodiscard]] int index_extent_map(struct tree_index *index, uint64_t inode, uint64_t number,
				   struct extent_map *ret);
/*
 * If runs are in the remote, reads the extent maps of the chunks [FIRST, LAST] into the block cache.
 * A change calls this before its first step that cannot be undone.
 */
[[nodiscard]] int index_load_maps(struct tree_index *index, uint64_t inode, uint64_t first,
				  uint64_t last);
/* Lists up to MAX keys of memtable items with extents, starting at FROM. Returns the count. */
size_t index_recent_maps(struct tree_index *index, struct key from, size_t max, struct key *ret);
/* Returns 0 to continue, 1 to end the scan, or an error. */
typedef int version_fn(void *arg, const struct version *version);
/* Scans all stored versions. A concurrent compaction can make it repeat those of the current key. */
[[nodiscard]] int index_versions(struct tree_index *index, version_fn *fn, void *arg);
[[nodiscard]] int index_versions_from(struct tree_index *index, struct key from, version_fn *fn,
				      void *arg);
/* Likewise for the versions of SELECTION. Reads only the blocks that may have some. */
[[nodiscard]] int index_select(struct tree_index *index, const struct selection *selection,
			       version_fn *fn, void *arg);
/*
 * changes.c. Likewise for all versions of the keys that were written after transaction AFTER, and of
 * the items of the inodes that were deleted since. The cost depends on these, not on the index.
 */
[[nodiscard]] int index_changes(struct tree_index *index, uint64_t after, version_fn *fn,
				void *arg);
[[nodiscard]] int index_changes_from(struct tree_index *index, struct key from, uint64_t after,
				     version_fn *fn, void *arg);
bool index_has_space(struct tree_index *index); /* TREE_SPACE is known to have an inode item */
bool index_is_remote(struct tree_index *index); /* part of a run is not on the local disk */

/* ---- Snapshots (snapshots.c) ----------------------------------------------------------------- */

constexpr int SNAPSHOT_FLAGS_SIZE = 2;
constexpr int SNAPSHOT_SIZE_MAX = 8 + TREE_NAME_MAX + SNAPSHOT_FLAGS_SIZE;

/* Encodes a SNAPSHOT item's value in OUT[SNAPSHOT_SIZE_MAX], and returns its size. */
size_t snapshot_store(const struct tree_snapshot *snapshot, uint8_t *out);
bool snapshot_parse(const struct item *item, struct tree_snapshot *ret); /* false: malformed */
/* Updates the table from a SNAPSHOT item or its tombstone. Requires exclusive access. */
[[nodiscard]] int index_note_snapshot(struct tree_index *index, const struct item *item);
void snapshots_free(struct tree_index *index);
/* These take constant time, and do no I/O. */
bool snapshot_by_name(struct tree_index *index, const char *name, struct tree_snapshot *ret);
bool snapshot_by_number(struct tree_index *index, uint64_t number, struct tree_snapshot *ret);
/* Finds the oldest undo snapshot with a number above AFTER. */
bool snapshot_next_undo(struct tree_index *index, uint64_t after, struct tree_snapshot *ret);
bool snapshot_newest_scheduled(struct tree_index *index, struct tree_snapshot *ret);
size_t snapshots_count(struct tree_index *index, int64_t *ret_newest_ns);
size_t snapshots_newest(struct tree_index *index, struct tree_snapshot *ret, size_t max);

/* ---- Captures (capture.c) -------------------------------------------------------------------- */

/* Gives CAPTURE, which is as empty as the index of a snapshot, the contents of its present. */
[[nodiscard]] int index_capture(struct tree_index *capture);
bool index_pins_runs(const struct tree_index *capture); /* false: one may have been removed first */
size_t index_capture_size(const struct tree_index *capture);

/* ---- Segments (segments.c) ------------------------------------------------------------------- */

/* Creates an empty segment whose UUID is greater than all earlier ones. */
[[nodiscard]] int segment_begin(struct tree_index *index, enum engine_class class,
				struct tree_segment **ret);
/* Likewise for a run. No extent points into a run, so it gets no number. */
[[nodiscard]] int segment_begin_run(struct tree_index *index, struct uuid *ret_uuid,
				    struct engine_segment **ret);
/* Enters an existing segment. -EBADMSG: NUMBER belongs to another UUID. */
[[nodiscard]] int segment_register(struct tree_index *index, uint32_t number,
				   const struct uuid *uuid, enum engine_class class);
/* Both return nullptr for an unknown segment. The search by UUID starts after *AT, and updates it. */
struct tree_segment *segment_by_number(struct tree_index *index, uint32_t number);
struct tree_segment *segment_by_uuid(struct tree_index *index, const struct uuid *uuid,
				     uint32_t *at);
/* nullptr if the segment is unknown or missing. RET_UUID (may be nullptr) is zero if it is unknown. */
struct engine_segment *segment_of_pointer(struct tree_index *index, uint64_t pointer,
					  struct uuid *ret_uuid);
/* Iterates by number, from 0, and skips detached segments. Returns nullptr after the last. */
struct tree_segment *segment_after(struct tree_index *index, uint32_t number);
size_t segments_after(struct tree_index *index, uint32_t number); /* how many that would visit */
/* Under gc.lock and log.lock: removes a dead segment from the table, and retires it. */
void segment_detach(struct tree_index *index, struct tree_segment *segment);
uint32_t segments_count(struct tree_index *index); /* exceeds every segment number */
/* Under gc.lock, while no plan of a collection exists. */
void segments_free_retired(struct tree_index *index);
/* Enters the attached segments of FROM into INDEX, which no other thread knows yet. */
[[nodiscard]] int segments_copy(struct tree_index *index, struct tree_index *from);
void segments_free(struct tree_index *index);
/* -ENOENT: garbage collection has removed the segment. Look the extent up again. */
[[nodiscard]] int segment_read_pointer(struct tree_index *index, uint64_t pointer, void *data,
				       size_t size);

/* ---- Writing a run (run_writer.c) ------------------------------------------------------------ */

struct run_writer {
	size_t last_at; /* where the last version begins in BLOCK */
	struct tree_index *index;
	struct engine_segment *copies[2];
	struct run_handle name;
	struct buf block, summaries, block_index;
	struct key last;
	uint64_t newest, newest_below; /* see struct run */
	uint64_t paced;                /* the length at the last wait for the upload */
	struct segment_ref *refs;      /* sorted by segment number */
	size_t ref_count, ref_capacity;
};

/* The run will replace the newest REPLACED runs. The run set must not change meanwhile. */
[[nodiscard]] int run_write_start(struct run_writer *writer, struct tree_index *index,
				  unsigned replaced);
/* Versions must arrive in sorted order. */
[[nodiscard]] int run_write(struct run_writer *writer, const struct version *version);
/* Makes the run durable, but not the data to which it points. RET is nullptr for an empty run. */
[[nodiscard]] int run_write_end(struct run_writer *writer, struct run **ret);
/* Must always be called. Removes the segments unless run_write_end() has returned a run. */
void run_write_done(struct run_writer *writer);

#endif
