/*
 * State and functions shared by the engine's files; private to engine/.
 *
 * README.md has the lock order. A thread that needs exclusive access to a segment across I/O takes
 * a latch instead of a lock (segment_state.h).
 */
#ifndef PROTOFS_ENGINE_CORE_H
#define PROTOFS_ENGINE_CORE_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/hash_table.h"
#include "base/invariant.h"
#include "base/lock.h"
#include "engine/compact/remnant.h"
#include "engine/damage/damage_table.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/history/batches.h"
#include "engine/locate.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/journal.h"
#include "engine/meta/superblock.h"
#include "engine/part/format.h"
#include "engine/part/open_part.h"
#include "engine/part/page_cache.h"
#include "engine/part/pool.h"
#include "engine/part/sealed.h"
#include "engine/read/frame_marks.h"
#include "engine/recovery/points.h"
#include "engine/remote/shed.h"
#include "engine/remote/survey.h"
#include "engine/rootlog/root_log.h"
#include "engine/segment/change_log.h"
#include "engine/segment/listen.h"
#include "engine/segment/open_files.h"
#include "engine/segment/origin.h"
#include "engine/segment/segment_slots.h"
#include "engine/segment/segment_state.h"
#include "engine/segment/segment_table.h"
#include "engine/space/limit.h"
#include "engine/space/reserve.h"
#include "engine/space/usage.h"
#include "engine/state.h"
#include "engine/superblock_writer.h"
#include "engine/write/append.h"
#include "engine/write/background.h"
#include "engine/write/roots.h"

constexpr int OPEN_PARTS_MAX = 64;        /* the sealer seals the excess, in LRU order */
constexpr int OPEN_PARTS_HARD_MAX = 192;  /* beyond this, appenders seal parts themselves */
constexpr int APPEND_PIECE_MAX = 1 << 20; /* accepted at once; larger appends go in pieces */
constexpr int FLUSH_SIZE = 8 << 20;       /* pending bytes that trigger a background commit */

/* With ENGINE_READ_DISK: a corrupt chunk is restored from a copy, as in any other read. */
constexpr int ENGINE_READ_HEAL = 1 << 18;

/*
 * One file of a segment. Reference-counted. START, *OPEN_PART and *SEALED are immutable, except as open_part.h
 * describes.
 */
struct part {
	atomic_uint refs;
	uint64_t start;
	uint64_t end;                /* once ended; the open part ends at the segment's length */
	struct open_part *open_part; /* open, or ended and not sealed yet; owned */
	_Atomic enum engine_location location; /* never changes to or from ABSENT */
	atomic_bool copy_reported;             /* a read from another copy has been reported */
	atomic_ullong used_ns;                 /* when it was last read, or sealed */
	atomic_uint sidecar_size;              /* size of table and index; 0 until measured */
	atomic_ullong kept_size;   /* bytes kept in its eviction marker; set with the above */
	struct part *successor;    /* the same file once it is sealed; holds a reference */
	struct engine *awaited_by; /* see points_await_close() */
	void (*on_close)(struct engine *awaited_by); /* for the last part_unref(); may be nullptr */
	/* Numbers of surveys (retention.h), or 0: */
	uint64_t sealed_after;
	atomic_ullong spared_by;
	/* Under open_files.lock: */
	struct sealed *sealed; /* open files of a sealed part; nullptr until needed */
	bool removed;          /* its files are not kept open any more */
	bool retiring;         /* SEALED is closed by its last user, and gets no new ones */
	unsigned sealed_users;
	uint64_t sealed_used;           /* tick of the last use */
	struct sealed_header *verified; /* for sealed_reopen(), or nullptr; set once, owned */
};

/* See resident.h. */
enum residence { RESIDENCE_BY_CLASS, RESIDENCE_KEPT, RESIDENCE_EVICTABLE };

/* All zeros must be a valid removed segment: see segment_slots.h. */
struct engine_segment {
	/* Immutable. */
	struct uuid uuid;
	uint32_t node;
	enum engine_class class;

	_Atomic enum segment_origin origin;
	atomic_bool has_parts; /* it is inherited, and may have part files */

	/* Has a directory that missing.c has not inspected yet. Used only during the open. */
	bool listed;

	/* 0, or the number of the first point that may have its bytes: see points_begin_log(). */
	atomic_uint_least64_t first_point;
	/* 0, or the number of the first point that lacks it. Set under both locks by points.c. */
	atomic_uint_least64_t retired;
	struct engine_segment *retired_next; /* under points.lock */

	/* Removed, and its lost ranges belong to a successor. Under damage_table.saving. */
	bool ranges_passed_on;

	/* See compacted_of(). A compacted segment points to itself, and is otherwise REMOVED. */
	_Atomic(struct engine_segment *) compacted;

	/* Removals in progress. Raised under PUBLISHING; blocks new roots that point here. */
	atomic_uint removers;
	/* Has local corruption, so reads may go remote. Set once by read.c, without a lock. */
	atomic_bool asks;
	atomic_bool table_failed; /* see engine_table_has_failed() */
	_Atomic enum residence residence;
	struct segment_usage usage;

	/* segment_lock() guards all below. */

	/* See segment_state.h, whose functions alone change these five. */
	enum segment_state state;
	enum open_part_state open_state;
	struct open_part *open_part; /* the last part's, while it is open; owned by that part */
	unsigned latches;            /* enum segment_latch */
	struct commit_waiter *commit_queue; /* threads waiting for a commit */

	/* These facts are independent of the state and of each other. Only REGISTERED ever becomes false again. */
	bool full; /* the next atom goes to a new segment; set by append.c, and at open for the tree's */
	bool copied;       /* replica.c created it since the open */
	bool epoch_raised; /* the owner of APPENDING has begun a part since the engine was opened */
	/* The catalogue has a record of it. Set at open and by segment_record(); it is stable for the owner of APPENDING. */
	bool registered;

	bool downloading;   /* see download.c */
	atomic_bool slowed; /* an append has waited at disk_max, and may now exceed it once */

	enum segment_loaded loaded; /* see segment_state.h */
	unsigned commits_waiting;   /* waiting for a writeback slice; blocks further slices */
	unsigned poisoned_in_a_row; /* open parts, since a commit succeeded */
	uint64_t seal_retry_ms;     /* earliest retry after a failed seal */
	uint8_t flags; /* CATALOGUE_FILELESS; _REMOTE if it is OWN; _BEGUN while it is FOUND */
	unsigned writers;
	uint32_t epoch;
	uint64_t length;
	uint64_t durable;
	uint64_t sealed;
	uint64_t created_ns, modified_ns;
	uint64_t born_root;
	struct segment_totals totals; /* its share of those in the change log */
	/* recover_roots.c: required length, and by which root (0: catalogue) */
	uint64_t needed, needed_by;
	uint64_t writers_gone_ms; /* when the last writer left, or the last append came */
	struct frame_scan frames; /* of all accepted bytes; valid in LOADED_FRAMES */
	uint64_t frames_end;      /* as the catalogue has it, before LOADED_FRAMES */
	uint64_t remote;          /* bytes of evicted parts, once they are loaded */
	struct part **parts;      /* by start; referenced */
	size_t part_count, part_capacity;

	/* Under segment_table.lock: */
	struct hash_link by_uuid;
	struct hash_link by_origin; /* of a remnant, */
	uint64_t origin_key;        /* with its remnant_key() */
	struct engine_segment *discarded_next;
	/* The list of segments with unsealed parts. OPEN_PREV is nullptr for its first one, and for all that are not in it. */
	struct engine_segment *open_prev, *open_next;
};

/* What engine_open() found. Immutable afterwards. */
struct open_facts {
	uint64_t time_ns;
	uint32_t number_last; /* of the segments in the catalogue */
	bool writable;
	bool clone, copied; /* see identity.c */
	bool moved;         /* the store was created in another directory */
	bool recovered;
	bool catalogue_damaged;
};

/* Consequences of a lack of space. */
struct space_flags {
	atomic_bool disk_full;       /* a commit met -ENOSPC, and none has succeeded since */
	atomic_bool root_refused;    /* see roots_invalidate_failed */
	atomic_bool removal_refused; /* the record of a failed removal may be in the catalogue */
};

struct quota_hook {
	struct rwlock lock; /* shared during a call; precedes the tree's locks */
	_Atomic(const struct engine_quota *) calls; /* may be nullptr */
};

/* Since the open. */
struct engine_counters {
	atomic_ulong appends, bytes_appended, commits, commit_waiters, roots_published;
	atomic_ulong parts_sealed, parts_poisoned, parts_evicted, errors, stages;
	atomic_uint_least64_t segments_removed;
};

struct engine {
	/* Immutable after the open. */
	struct disk *disk;
	struct engine_options options;
	const struct clock *clock;
	struct superblock superblock; /* its writer has the current flags and identity */
	struct part_geometry geometry;
	uint64_t window; /* see struct open_part_origin */
	struct open_facts opened;
	struct journal *journal; /* one caller at a time */

	/* Each has one lock, which only its own file takes. */
	struct current_segments current;
	struct segment_table table;
	struct segment_slots slots;
	struct change_log changes;
	struct points points;
	struct open_files files;
	struct publisher publisher;
	struct batch_index batches;
	struct batch_writer batch_writer;
	struct remnant_cache remnant_cache;
	struct background background;
	struct engine_state state;
	struct superblock_writer superblock_writer;
	struct reserve reserve;
	struct shed_queue shed;
	struct disk_usage usage;
	struct listeners listeners;
	struct quota_hook quota;
	struct damage_table damage;
	struct catalogue *catalogue;
	struct root_log *root_log;
	struct pool *pool;
	struct recent *recent;
	struct page_cache *cache;

	/* Atomic. */
	struct frame_marks frame_marks;
	_Atomic(struct remote_keeper *) keeper; /* the durability barrier, or nullptr */
	atomic_bool keeper_uploads;             /* its level is "cloud" */
	atomic_uint_least64_t keeper_cursor;    /* the remote has all changes before it */
	struct space_flags space;
	struct disk_limit limit;
	struct surveys surveys;
	struct engine_counters counters;
	atomic_uint_least64_t segments_changed_ns; /* last creation or removal */
	atomic_uint_least64_t garbage;             /* see engine_garbage() */
	atomic_uint_least64_t unnamed;             /* see engine_unnamed() */
	uint64_t unnamed_saved;                    /* only engine_unnamed_save() uses it */
	atomic_bool restored_tail;   /* bytes that the disk had lost came from the cloud */
	atomic_bool read_other_copy; /* a corrupt range was read from a peer */
};

static inline void segment_lock(struct engine_segment *segment)
{
	mutex_lock(&slot_lock_of(segment)->mutex);
}

static inline void segment_assert_locked(const struct engine_segment *segment)
{
	mutex_assert_held(&slot_lock_of(segment)->mutex);
}

static inline void segment_unlock(struct engine_segment *segment)
{
	mutex_unlock(&slot_lock_of(segment)->mutex);
}

/* Segment locked: wakes the callers of segment_wait(). */
static inline void segment_wake(struct engine_segment *segment)
{
	(void)pthread_cond_broadcast(&slot_lock_of(segment)->changed);
}

/* L: whether it was removed, even if a point keeps it readable. */
static inline bool segment_is_removed(const struct engine_segment *segment)
{
	return segment->state == SEGMENT_REMOVED || atomic_load(&segment->retired) != 0;
}

/* Rule 6 of compact.h. */
static inline bool reads_retired(const struct engine *e)
{
	return e->options.member == ENGINE_FOLLOWER;
}

/* ---- identity.c: copy detection -------------------------------------------------------------- */

/*
 * At open: sets e->opened.clone or e->opened.copied, and REASON, if the store must not be written. With
 * take_over, binds the store to this directory durably instead.
 */
[[nodiscard]] int identity_check(struct engine *e, struct reterr *reason, struct reterr *err);
/*
 * Binds the store to this directory, before its first journal record, so that copies are detected.
 */
[[nodiscard]] int identity_settle(struct engine *e, struct reterr *err);

/* ---- quota.c: no lock held ------------------------------------------------------------------ */

/* Pass RET_TAKEN, which is 0 after an error, to quota_end_append(). -EDQUOT. */
[[nodiscard]] int quota_begin_append(struct engine *e, uint64_t size, uint64_t *ret_taken);
void quota_end_append(struct engine *e, uint64_t taken);

/* ---- segment.c ------------------------------------------------------------------------------ */

/* Whether CLASS, of a record, is one of enum engine_class. */
static inline bool segment_class_is_known(unsigned class)
{
	return class <= ENGINE_CLASS_RESTORED || engine_class_is_tree((enum engine_class) class);
}
/* Segment locked: whether it may hold live auxiliary files. */
bool segment_has_files(const struct engine_segment *segment);
/*
 * Writes the segment's state to the catalogue, durably. Called without its lock, by the owner of a
 * latch.
 */
[[nodiscard]] int segment_record(struct engine_segment *segment, enum catalogue_state state,
				 struct reterr *err);
/* The same with one flush, for one or more segments that are not retired. */
[[nodiscard]] int segment_record_all(struct engine_segment *const *segments, size_t count,
				     enum catalogue_state state, struct reterr *err);
/* Segment locked, APPENDING free: records its durable length, best effort. Drops the lock. */
void segment_record_durable(struct engine_segment *segment);

/* Runs STEP as the owner of SEALING. No lock held. -ENOENT the segment was removed. */
[[nodiscard]] int segment_with_sealing(struct engine_segment *segment, int (*step)(void *arg),
				       void *arg);

/* ---- remove.c --------------------------------------------------------------------------------- */

/* engine_segment_remove, also in a follower's engine. */
[[nodiscard]] int segment_remove(struct engine_segment *segment);
/* The same, but -EBUSY if the segment is longer than LENGTH_MAX. */
[[nodiscard]] int segment_remove_up_to(struct engine_segment *segment, uint64_t length_max);
/* Durably deletes the directory that holds its files of this kind. No lock held. */
[[nodiscard]] int segment_remove_dir(struct engine_segment *segment, enum part_file file);
/*
 * Removes the files of a segment that the catalogue says is REMOVED, and then its record. No lock
 * held.
 */
[[nodiscard]] int segment_remove_files(struct engine_segment *segment);
/*
 * Before SEGMENT's first part: clears the files and records of removed segments with the same UUID,
 * and waits for any publication that names them. No lock held.
 */
[[nodiscard]] int segment_clear_predecessors(struct engine_segment *segment, struct reterr *err);

/* Deletes a retired segment that is no longer pinned. No lock held. */
void segment_purge(struct engine_segment *segment);

/* ---- part.c: the parts of a segment --------------------------------------------------------- */

[[nodiscard]] int part_new(uint64_t start, uint64_t end, struct open_part *open_part,
			   struct part **ret);
[[nodiscard]] int part_new_absent(uint64_t length, struct part **ret);
void part_ref(struct part *part);
void part_unref(
	struct part *part); /* frees the open part with the last reference; accepts nullptr */
/* Segment locked: appends to the segment's parts; takes over the reference. */
[[nodiscard]] int segment_push_part(struct engine_segment *segment, struct part *part);
/* Segment locked: the bytes in its absent parts. */
uint64_t segment_absent_bytes(const struct engine_segment *segment);
/* Loads the list of a segment that was clean at start. Called without the lock; any thread. */
[[nodiscard]] int segment_load_parts(struct engine_segment *segment, struct reterr *err);
/* Segment locked: the part that holds OFFSET < length, referenced; nullptr if there is none. */
struct part *segment_part_at(struct engine_segment *segment, uint64_t offset);

/* ---- remote.c: bytes that are not on this disk ----------------------------------------------- */

/*
 * Fetches exactly SIZE bytes, with zeros for lost ones. May block for long: hold no lock or latch. -EIO
 * READER is nullptr; -EBADMSG the remote lacks them; or the reader's errors.
 */
[[nodiscard]] int remote_read(struct remote_reader *reader, struct engine_segment *segment,
			      void *data, size_t size, uint64_t offset, struct reterr *err);
/* The same from the engine's reader, for engine_read with FLAGS. UNVERIFIED uses its read_unverified. */
[[nodiscard]] int remote_read_part(struct engine_segment *segment, unsigned flags, bool unverified,
				   void *data, size_t size, uint64_t offset, struct reterr *err);

/* ---- evict.c, summary.c: evicted parts of a replica ------------------------------------------ */

/*
 * Owns APPENDING, no lock held. Fetches the evicted tail that a new part of a replica needs, and
 * keeps it in the markers. Fails as remote_read.
 */
[[nodiscard]] int segment_restore_markers(struct engine_segment *segment, struct reterr *err);
/* Appends the evicted part that SUMMARY describes to a replica; see tier.h. No lock held. */
[[nodiscard]] int segment_adopt_part(struct engine_segment *segment, struct slice summary,
				     struct reterr *err);

/* ---- inherit.c ------------------------------------------------------------------------------- */

/* Durably adds one or more segments, or none. */
[[nodiscard]] int inherit_group(struct engine *e, const struct engine_inherited *inherited,
				size_t count, struct reterr *err);

/* ---- restore_tail.c -------------------------------------------------------------------------- */

/*
 * Recovery found SEGMENT empty. It stays in the catalogue until engine_tails_restored, since its
 * bytes may be recoverable.
 */
void segment_set_emptied(struct engine_segment *segment);
/*
 * Checks, without writing, that the remote matches SEGMENT and extends it to LENGTH. -EBADMSG it
 * does not; other errors are transient.
 */
[[nodiscard]] int restore_tail_probe(struct engine_segment *segment, uint64_t length,
				     struct reterr *err);

/* ---- recover_roots.c ------------------------------------------------------------------------- */

/* Checks roots against recovered segments, and records missing bytes. 1: the last root is torn. */
[[nodiscard]] int recover_roots_check(struct engine *e);
/*
 * Fetches the missing bytes; a failure turns the engine read-only. A read-only engine marks the
 * segments DAMAGED instead.
 */
void recover_roots_restore(struct engine *e);

/* ---- commit.c ------------------------------------------------------------------------------- */

/*
 * Segment locked: waits until LENGTH bytes are durable, leading a commit if needed. Drops the lock.
 * OWNS_APPENDING: the caller holds that latch.
 */
[[nodiscard]] int segment_commit(struct engine_segment *segment, uint64_t length,
				 bool owns_appending, struct reterr *err);
/* Segment locked, which it drops: checkpoints the intent log of OPEN_PART; see open_part_checkpoint_latch(). */
[[nodiscard]] int segment_checkpoint(struct engine_segment *segment, struct open_part *open_part);
/* No lock held: the same for the open part, if it is due or IS_IDLE. A failed write poisons it. */
void segment_checkpoint_open(struct engine_segment *segment, bool is_idle);
/* Writes back one slice ahead of its commit. Returns whether there was one. No lock held. */
bool segment_write_ahead(struct engine_segment *segment);
/*
 * The stream's bytes from the last MiB boundary to END (for part_checksums_new), malloc'ed; nullptr if
 * there are none.
 */
[[nodiscard]] int segment_read_head(struct engine_segment *segment, uint64_t end, uint8_t **ret,
				    struct reterr *err);
/* engine_commit, on this disk. */
[[nodiscard]] int commit_positions(struct engine *e, const struct engine_position *positions,
				   size_t count, struct reterr *err);
/* engine_sync, on this disk. */
[[nodiscard]] int commit_all(struct engine *e, struct reterr *err);
/*
 * Lists pending positions by segment number, malloc'ed; TREE includes the tree's segments. Returns
 * the count, or SIZE_MAX without memory.
 */
size_t commit_dirty_positions(struct engine *e, bool tree, struct engine_position **ret);
/*
 * Commits several segments, sorted by number, in one submission, together with ROOT_JOB if that is
 * not nullptr; its result is in the job. The result is the segments': 0, or the first error. At most
 * ENGINE_ROOT_BARRIER_MAX positions.
 */
[[nodiscard]] int commit_together(struct engine *e, struct engine_position *positions, size_t count,
				  struct disk_job *root_job, struct reterr *err);

/* ---- barrier.c: remote durability ------------------------------------------------------------ */

/* Waits until all appended bytes are durable locally and remotely. No lock or latch held. */
[[nodiscard]] int barrier_sync(struct engine *e, struct remote_keeper *keeper,
			       const struct remote_caller *caller, struct reterr *err);

/* ---- ended.c: sealing, in the background or asked for --------------------------------------- */

/*
 * Seals all ended parts of SEGMENT; no lock held. ASKED marks an explicit request, which ignores
 * the retry delay after a failure, so that 0 always means sealed.
 */
[[nodiscard]] int segment_seal_ended(struct engine_segment *segment, bool asked,
				     struct reterr *err);
/*
 * Sets the frame state at REQUEST's start from the table of the part BEFORE it, which may be nullptr.
 * REQUEST may borrow CARRY, which has room for a frame header. No lock held.
 */
[[nodiscard]] int segment_frames_before(struct engine_segment *segment, struct part *before,
					struct seal_request *request, uint8_t *carry,
					struct reterr *err);

/* ---- stage.c -------------------------------------------------------------------------------- */

#define STAGE_DIR "staging"

/* Removes what an earlier run left. */
void stage_clear(struct engine *e);

/* ---- frames.c ------------------------------------------------------------------------------- */

/*
 * Brings segment.frames up to date after a start, so that appends can go on from there. No lock
 * held.
 */
[[nodiscard]] int segment_load_frames(struct engine_segment *segment, struct reterr *err);
/*
 * The frame scanner's state after a sealed part, from its table and at most 8 of its bytes. LAST is
 * the end of complete frames if none starts in the part.
 */
[[nodiscard]] int segment_frames_behind(struct engine_segment *segment, const struct sealed *sealed,
					uint64_t last, struct frame_scan *ret, struct reterr *err);
/*
 * Indexes the frames that the open part took over from the poisoned OLD. No lock held, owns
 * APPENDING.
 */
void segment_note_frames(struct engine_segment *segment, const struct open_part *old);

/* ---- missing.c: sealed parts whose files are gone ----------------------------------------------- */

/* Reports corruption: the file of the part at START is missing. */
void segment_note_lost(struct engine_segment *segment, uint64_t start);
/* At open, before recovery: reports the missing parts that are cheap to detect. */
void engine_find_lost(struct engine *e);

/* ---- recover.c ------------------------------------------------------------------------------ */

/* Recovers the store. Corruption is not an error, but makes the engine read-only. */
[[nodiscard]] int engine_recover(struct engine *e, struct reterr *err);

#endif
