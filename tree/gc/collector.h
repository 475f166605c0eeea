/* The collector: checkpoints, compaction, garbage collection, and accounting of free space. */
#ifndef PROTOFS_TREE_GC_COLLECTOR_H
#define PROTOFS_TREE_GC_COLLECTOR_H

#include "base/clock.h"
#include "base/compare.h"
#include "base/lock.h"
#include "engine/quota.h"
#include "tree/files/files.h"
#include "tree/lsm/span_set.h"

/* A segment with a smaller live share is a victim: under load, at rest, and on a full disk. */
constexpr int LIVE_PERCENT_BUSY = 60;
constexpr int LIVE_PERCENT_IDLE = 90;
constexpr int LIVE_PERCENT_FULL = 99;
constexpr int LIVE_PERCENT_DELETED = 10;    /* after a large deletion */
constexpr int LIVE_PERCENT_ALL = 100;       /* one dead byte makes a victim */
constexpr int LIVE_PERCENT_NONE = 0;        /* only damage does */
constexpr int SPANS_MAX = 1 << 22;          /* in memory at a time */
constexpr int SMALL_SEGMENT_SIZE = 4 << 20; /* smaller segments are merged, even without garbage */
constexpr int SMALL_SEGMENT_GAIN = 256
				   << 10; /* merging a small segment is worth this much garbage */
constexpr int PAUSE_ITEMS = 4096;         /* a long scan calls gc_keep_up() this often */
constexpr int FULL_SIZE = 1 << 20;        /* a disk is full if files cannot grow by this much */

/* Bytes in the tree's segments. LIVE includes METADATA. */
struct census {
	uint64_t live, metadata, garbage;
	uint64_t dead; /* of GARBAGE: whole segments that only a full compaction releases */
};

/* The last count by usage.c. */
struct usage {
	uint64_t generation; /* 0: there was none */
	uint64_t collections;
	struct census_record result;
	uint64_t next_ms;                    /* no further one before this time */
	uint64_t promised, promised_next_ms; /* likewise for the promises of a read-only tree */
};

/* Whether the copies of a step exceed the free space. FAILED lasts for the rest of the collection. */
enum eviction_use { EVICTION_UNNEEDED, EVICTION_NEEDED, EVICTION_FAILED };

/* See localize.c. */
enum locality { METADATA_LOCAL, METADATA_CACHED, METADATA_REMOTE };

/* See quota.c. */
struct quota {
	atomic_ullong limit; /* 0: none */
	atomic_bool counted; /* the usage was recounted after the quota was turned on */
	atomic_ullong atoms_base, atoms_appended; /* only their sum, modulo 2^64, has a meaning */
	struct mutex lock;                        /* serializes admissions; a leaf */
	uint64_t provisional; /* stands in for log.allocated until that is known, or 0; LOCK */
	struct engine_quota appends; /* zero until the engine has it */
};

/* What quota_retry() has tried since the first refusal. */
enum quota_remedy { QUOTA_UNTRIED, QUOTA_RECOUNTED, QUOTA_AWAITED };

/* See orphan_rounds.c. */
struct orphan_rounds {
	atomic_ullong number;                  /* see tree_note_orphan_round() */
	atomic_ullong futile, futile_until_ms; /* a hash of the orphans that outlasted a wait */
};

enum quota_mode { QUOTA_ENFORCE, QUOTA_FORCE /* count the bytes, but never refuse them */ };

struct collector {
	struct engine *engine;
	struct tree_index *index;
	struct tree_log *log;
	struct file_table *files;
	uint64_t garbage_min;
	uint64_t large_size;     /* see gc_is_large() */
	atomic_bool stop_wanted; /* see tree_prepare_stop() */
	atomic_bool stopping;    /* the tree is closing: end after the current step */
	atomic_ullong grace_ms;  /* gc_run_share() ignores both until this time; 0 outside it */
	_Atomic enum locality locality;
	atomic_bool used; /* a file was written while LOCALITY was not METADATA_LOCAL */

	atomic_ullong runs_size;
	atomic_ullong live;     /* RUNS_SIZE plus an upper bound on the bytes to which runs point */
	atomic_ullong largest;  /* the most of those in one local segment */
	atomic_ullong promised; /* upper bound on the holes that fallocate has granted */
	/* If the store evicts: those of thin promises, and the most of the others that take disk space. */
	atomic_ullong thin, backed_max;
	atomic_bool promised_zeros; /* promise_zeros() has added to it since the last recount */
	atomic_ullong step_left;    /* bytes that the current step has yet to copy */
	atomic_ullong reclaimable;  /* garbage that the last collection did not need to free */
	atomic_ullong deferred;     /* of that, what it left only because the disk had room */
	atomic_ullong counted;      /* the live bytes that it found */
	atomic_llong credit; /* bytes that free_space_take() may grant without checking the disk */
	struct mutex room_lock;
	uint64_t room_credit;         /* the same for room_take(); under ROOM_LOCK */
	_Atomic(uint64_t) room_taken; /* by writes in progress */
	atomic_bool writer_collects;  /* the holder of LOCK is a writer that lacks space */

	atomic_ullong majority_room; /* the last struct majority_room that majority_limit() got */
	atomic_bool majority_is_pending;
	struct orphan_rounds orphan_rounds;

	struct mutex promise_lock; /* serializes promises_recount() */
	struct quota quota;
	atomic_bool undo;           /* see tree_undo_enable() */
	atomic_ullong undo_dropped; /* how often undo snapshots or victims have given way */
	atomic_bool keeps_victims;  /* see tree_journal_enable() */
	atomic_llong undo_dropped_ns, undo_dropped_until_ns; /* see struct tree_undo_status */

	atomic_bool running; /* see struct tree_progress */
	atomic_ullong copied, to_copy, collections, freed;

	struct mutex usage_lock; /* protects USAGE; a leaf */
	struct usage usage;
	atomic_ullong censuses;   /* begun since the open */
	atomic_ullong purge_size; /* see checkpoint_purge() */

	struct mutex lock; /* serializes checkpoints and collections, and protects the rest */
	struct replay_point frozen_at; /* end of the last transaction in the frozen memtable */
	uint64_t *read_points;         /* as of that moment: see struct filter */
	size_t read_point_count;
	uint64_t checkpoint_due_ms; /* by age; 0 until a change is seen */
	uint64_t retry_ms;          /* until then, a writer does not repeat a futile collection */
	uint64_t forgone; /* unless it lacks at most this, which that collection has left */
	enum eviction_use eviction_use;
	bool partly_sorted; /* the last collection has sorted scattered chunks in separate batches */
	uint64_t idle_recount_at; /* below this log.garbage, an idle tree is within its limit */
	uint64_t idle_retry_ms;   /* after a failed idle collection of a large tree */
	uint64_t damage_checked, damage_check_ms; /* see damaged.c */
	uint64_t small_logs_left;                 /* by the last attempt to merge them */
	uint64_t stored_at_open, share_size;      /* see gc_run_share() */
	uint64_t allocated_peak;                  /* of the files, since the last collection */
	uint64_t purged;                          /* tombstones that COMPACT_PURGE has dropped */
};

/* A large tree is scanned only when that is due, and a stop does not wait for the scan. */
static inline bool gc_is_large(const struct collector *gc)
{
	return atomic_load(&gc->runs_size) >= gc->large_size;
}

/* A writer has a file open, so the unmount may be refused. It must not cost that writer its space. */
static inline bool gc_is_interrupted(const struct collector *gc)
{
	return gc_is_large(gc) &&
	       (atomic_load(&gc->stopping) ||
		(atomic_load(&gc->stop_wanted) && !atomic_load(&gc->writer_collects))) &&
	       clock_now_ms() >= atomic_load(&gc->grace_ms);
}

/* What a full compaction writes, and so must gain. 0 if that is too little to weigh. */
static inline uint64_t gc_rewrite_cost(const struct collector *gc)
{
	const uint64_t size = atomic_load(&gc->runs_size);
	return size < gc->large_size / 8 ? 0 : size;
}

/* What a write is for. free_space.c says how much of the disk each may take. */
enum space_use { USE_GROWTH, USE_OVERWRITE, USE_PROMISED };

/* Empty the segments that are less than PERCENT live. If SIZE is not 0, stop once USE has it. */
struct goal {
	unsigned percent;
	enum space_use use;
	uint64_t size;
	uint64_t lack; /* what a waiting writer lacked before the collection took any space; or 0 */
	bool yields;   /* stop after a step during which writers were busy */
	bool forced;   /* rewrite all runs and download victims, whatever that gains */
	bool defragments; /* also empty the segments that hold scattered chunks */
	uint32_t horizon; /* with LIVE_PERCENT_ALL: dead bytes may stay from this segment number on */
};

/* admission.c. Call one, with no lock held, before accepting bytes. Deletions skip it. -ENOSPC. */
[[nodiscard]] int free_space_take(struct collector *gc, uint64_t size);
/* As tree_check_margin(). */
[[nodiscard]] int free_space_check_margin(struct collector *gc, uint64_t size);
[[nodiscard]] int free_space_take_write(struct collector *gc, uint64_t inode,
					const struct range *range);
/* Sets space aside for the holes in RANGE. */
[[nodiscard]] int free_space_promise(struct collector *gc, uint64_t inode,
				     const struct range *range, enum quota_mode mode);
/* Deletes the undo snapshot NUMBER for space, if it still exists. */
[[nodiscard]] int undo_drop(struct collector *gc, uint64_t number);
/* No lock held: makes room for atoms if undo snapshots may take it. The append itself may yet fail. */
void undo_admit_atoms(struct collector *gc, uint64_t size);
/* The same, but a leader refuses atoms for which no majority has room. -ENOSPC. */
[[nodiscard]] int free_space_take_atoms(struct collector *gc, uint64_t size);
/* No lock held, at disk_max: deletes some undo snapshots and collects. False if there are none. */
bool undo_yield_room(struct collector *gc);

/* collector.c. gc_run() implements tree_collect(). */
[[nodiscard]] int gc_new(struct file_table *files, struct collector **ret);
void gc_free(struct collector *gc); /* accepts nullptr */
[[nodiscard]] int gc_run(struct collector *gc, bool always);
[[nodiscard]] int gc_run_all(struct collector *gc);   /* implements tree_collect_all() */
[[nodiscard]] int gc_run_short(struct collector *gc); /* until the disk is no longer full */
[[nodiscard]] int gc_run_idle(
	struct collector *gc); /* if there is too much garbage for an idle tree */
/* The same at a stop, within limits on time and copies. These two require gc.lock. */
[[nodiscard]] int gc_run_share(struct collector *gc);
bool gc_has_done_share(const struct collector *gc); /* it must copy no more */
/* If files have shrunk by much, removes the segments that are nearly dead. Cheap enough for every round. */
[[nodiscard]] int gc_run_deleted(struct collector *gc);
bool gc_is_due(struct collector *gc);
/* Takes a census if one is due, and then returns 1. Collects if it finds unexpected garbage. */
[[nodiscard]] int gc_run_census(struct collector *gc);
/* Under log.lock: what deleting snapshot NUMBER adds to log.garbage. */
uint64_t gc_snapshot_garbage(struct collector *gc, uint64_t number);
/* Both require gc.lock. For a waiting writer, gc_reaches() first reclaims pinned segments. */
[[nodiscard]] int gc_collect(struct collector *gc, const struct goal *goal);
bool gc_reaches(struct collector *gc, const struct goal *goal);

/* damaged.c. Collects if that removes corrupt or lost bytes. Cheap enough for every round. */
[[nodiscard]] int gc_run_damaged(struct collector *gc);

/* plan.c. Whether a segment has corrupt or lost bytes, and whether any of them is live. */
enum segment_damage { DAMAGE_NONE, DAMAGE_DEAD, DAMAGE_LIVE };

/* Whether a segment holds part of a scattered chunk, and whether emptying it helps. See layout.c. */
enum segment_scatter { SCATTER_NONE, SCATTER_SEEN, SCATTER_FIXABLE };

struct candidate {
	struct tree_segment *segment;
	uint64_t length, remote, live, spans;
	bool open, replayed; /* the open data segment; a log segment that a mount would replay */
	bool small;          /* merged with others, even without garbage */
	bool optional;       /* a victim only because it is SCATTER_FIXABLE */
	enum segment_damage damage;
	enum segment_scatter scatter;
	uint32_t order; /* with SCATTER_FIXABLE: that of its first scattered span */
};

struct plan {
	struct census census;
	struct candidate *victims; /* the best first */
	size_t count;
	uint64_t copied, kept; /* live bytes of the victims; garbage in the other segments */
	uint64_t blocked_segments, blocked; /* those with DAMAGE_LIVE, and their part of KEPT */
	size_t missed;                      /* victims that have survived their step */
	bool limited;                       /* plan_limit() has dropped some */
};

/* Requires gc.lock. Call plan_done() also after a failure. */
[[nodiscard]] int plan_make(struct collector *gc, const struct goal *goal, struct plan *ret);
/* Drops the costliest victims while at most ALLOWANCE of garbage stays. Returns theirs. */
uint64_t plan_defer(struct plan *plan, uint64_t allowance);
/* Drops the victims that have live bytes. */
void plan_keep_dead(struct plan *plan);
/* Drops the victims that may have more live bytes to download than garbage. */
void plan_weigh_downloads(struct plan *plan);
/* Keeps the best local victims, until they have COPY_MAX live bytes. */
void plan_limit(struct plan *plan, uint64_t copy_max);
void plan_done(struct plan *plan);
[[nodiscard]] int plan_estimate(struct collector *gc, unsigned percent, struct tree_estimate *ret);

/* census.c. */
struct census_request {
	struct candidate *segments; /* their LIVE, SPANS, DAMAGE and SCATTER are updated */
	size_t count;
	bool exact; /* even in a large tree, where that may take many scans */
	int (*pause)(
		struct collector *gc); /* called often, unless nullptr; an error ends the census */
};

/* Also saves its result in log.census. */
[[nodiscard]] int census_take(struct collector *gc, const struct census_request *request,
			      struct census *ret);
uint64_t census_stored(struct collector *gc); /* the total size of the tree's segments */
uint64_t census_others(struct collector *gc); /* and of all other segments */

/* estimate.c. Neither does I/O. */
struct metadata_size {
	uint64_t runs, memtables;
};
struct metadata_size estimate_metadata(struct tree_index *index);
/* What a census would find now, if the tree's segments have STORED bytes. */
struct census_record estimate_census(struct collector *gc, uint64_t stored);

/* usage.c. The first implements tree_usage(). */
[[nodiscard]] int usage_get(struct collector *gc, struct tree_usage *ret);
/* For the collector thread, with no lock held. Returns 1 if a census was due, and fills RET. */
[[nodiscard]] int usage_update(struct collector *gc, struct census *ret);
/* Under gc.lock: starts a log segment for the census of a large tree, unless a checkpoint will. */
[[nodiscard]] int usage_save(struct collector *gc);
/* How far the figures of a tree with LIVE bytes may drift between two censuses. */
uint64_t usage_tolerance(const struct collector *gc, uint64_t live);
/* The allocated and promised bytes of a read-only tree. Lags and fails as usage_get() does. */
[[nodiscard]] int usage_allocated(struct collector *gc, uint64_t *ret);

/*
 * layout.c. Both require gc.lock. The first fills the empty SPANS with the live bytes of the victims, and their
 * file order. If it CUTS, the pages that only snapshots see get spans of their own, up to twice COUNT_MAX more.
 */
[[nodiscard]] int layout_spans(struct collector *gc, bool cuts, struct span_set *spans);
/* After a census of SEGMENTS, which are sorted by number, and while no victim is marked. */
[[nodiscard]] int layout_find_fixable(struct collector *gc, struct candidate *segments,
				      size_t count);

/* relocate.c. Copies the live data of the victims. The caller frees RET, also after a failure. */
struct relocation;
[[nodiscard]] int relocation_new(struct collector *gc, const struct goal *goal,
				 struct relocation **ret);
void relocation_free(struct relocation *relocation); /* accepts nullptr */
/* If ITEM points to data that was copied, rebuilds ITEM in VALUE[INODE_SIZE_MAX]. */
void relocate_item(const struct relocation *relocation, struct item *item, uint8_t *value);
/* Likewise for the items in the memtable, with a transaction each. Requires gc.lock. */
[[nodiscard]] int relocate_changed(struct relocation *relocation);

/* checkpoint.c. Which runs to compact. */
enum compaction {
	COMPACT_SMALL, /* the newest, while they are small */
	COMPACT_NEWEST,
	COMPACT_REPAIR, /* also those that have a damaged copy */
	COMPACT_PURGE,  /* those within gc.purge_size, and drops their needless tombstones */
	COMPACT_ALL,
};
/* Writes a run, and removes dead segments. RELOCATION may be nullptr. Requires gc.lock. */
[[nodiscard]] int checkpoint(struct collector *gc, enum compaction compaction,
			     struct relocation *relocation);
/* Implements tree_checkpoint(). */
[[nodiscard]] int checkpoint_run(struct collector *gc, bool always);
bool checkpoint_is_due(const struct collector *gc);
/* Whether the log takes too much of disk_max. Its file data is evictable only after a checkpoint. */
bool checkpoint_makes_room(const struct collector *gc);
/* Returns true, once, when scans have wasted more work on tombstones than dropping them costs. */
bool compaction_take_due(struct collector *gc);
[[nodiscard]] int checkpoint_purge(struct collector *gc); /* drops them; takes gc.lock */
/* These require gc.lock. The age of a change counts from the first call that sees it. */
bool checkpoint_has_changes(const struct collector *gc);
bool checkpoint_is_possible(struct collector *gc);
bool checkpoint_is_ours(struct collector *gc); /* and no restore or take_back forbids it */
bool checkpoint_is_old(struct collector *gc, uint64_t now_ms);
/* Long work calls this often, to write the checkpoints that fall due. -ECANCELED: stop that work. */
[[nodiscard]] int gc_keep_up(struct collector *gc);
/* Recomputes the live bytes of each segment, and returns gc.live. Requires gc.lock. */
uint64_t gc_count_live(struct collector *gc);
/* Whether SEGMENT is the tree's. If so, INFO gets the class that it had before a restore. */
bool gc_owns(struct collector *gc, struct engine_segment *segment, struct engine_segment_info *info,
	     const struct tree_segment *known);

/* protect.c. All require gc.lock. The first implements tree_rewrite_damaged(). */
constexpr int CHECKPOINT_AGE_MS = 5 * 60 * 1000;
[[nodiscard]] int checkpoint_if_damaged(struct collector *gc);
/* Both do nothing on a full disk. */
[[nodiscard]] int checkpoint_if_old(struct collector *gc, uint64_t now_ms);
/* If this mount has logged anything. A tree that COLLECTS then calls gc_run_share(). */
[[nodiscard]] int checkpoint_for_stop(struct collector *gc, bool collects);

/* localize.c. Whether a copy of a run is not on the local disk. */
bool localize_lacks_runs(struct collector *gc);
[[nodiscard]] int localize_runs(struct collector *gc); /* downloads those; no lock held */
/* Whether some of the replayed log is not on the local disk. Requires gc.lock. */
bool localize_is_due(struct collector *gc);
[[nodiscard]] int localize_log(struct collector *gc); /* takes the next step, if so */
/* Call before a file is read or written. Returns true if that makes a step due. Lock-free. */
bool localize_note_use(struct collector *gc);

/* promise.c. With -ENOSPC, RET_SIZE is the free space that the promise needs. */
[[nodiscard]] int promise_make(struct collector *gc, uint64_t inode, const struct range *range,
			       enum quota_mode mode, uint64_t *ret_size);
/* Promises RANGE, an admitted append of zeros. -ENOSPC: the caller must store them instead. */
[[nodiscard]] int promise_zeros(struct collector *gc, uint64_t inode, const struct range *range);
[[nodiscard]] int promise_release(struct collector *gc, uint64_t inode, const struct range *range);
[[nodiscard]] int promise_classify(struct collector *gc, uint64_t inode, const struct range *range,
				   enum space_use *ret);
/* Updates gc.promised unless a read fails. PRUNE deletes fulfilled promises, under gc.lock. */
void promises_recount(struct collector *gc, bool prune);
[[nodiscard]] int promises_sum(struct collector *gc,
			       uint64_t *ret); /* by a scan; changes nothing */
/* Under file.lock: the bytes of the pages in RANGE that are neither mapped, dirty nor promised. */
[[nodiscard]] int promise_growth(struct collector *gc, const struct file *file,
				 const struct inode *inode, const struct range *range,
				 uint64_t *ret);

/* quota.c. The first three implement tree_set_quota(), tree_quota() and tree_check_quota(). */
void quota_set(struct collector *gc, uint64_t limit);
[[nodiscard]] int quota_get(struct collector *gc, struct tree_quota *ret);
[[nodiscard]] int quota_check(struct collector *gc, uint64_t size);
bool quota_is_set(const struct collector *gc);
void quota_attach(struct collector *gc); /* to the engine's appends */
void quota_detach(struct collector *gc);
void quota_recount_atoms(struct collector *gc);
/* Adds SIZE to file_table.growth, under any lock. After -EDQUOT, unlock and call quota_retry(). */
[[nodiscard]] int quota_take(struct collector *gc, uint64_t size, enum quota_mode mode);
void quota_release(struct collector *gc, uint64_t size);
/* txn_end() for a transaction that allocates GROWTH bytes. -EDQUOT as above. */
[[nodiscard]] int quota_end_txn(struct collector *gc, struct transaction *txn, uint64_t growth,
				int r);
/* Whether to repeat the attempt that returned *RESULT. *TRIED starts as QUOTA_UNTRIED. */
[[nodiscard]] bool quota_retry(struct collector *gc, enum quota_remedy *tried, int *result);

/* free_space.c. None of these waits or collects. A negative amount is a shortage. */
int64_t free_space_for(struct collector *gc, enum space_use use);
/* Checks the disk, and renews the credit that free_space_debit() spends. -ENOSPC. */
[[nodiscard]] int free_space_check(struct collector *gc, enum space_use use, uint64_t size);
/* The same for a promise of SIZE more bytes. Sets *THIN if only eviction can make room for them. */
[[nodiscard]] int free_space_check_promise(struct collector *gc, uint64_t size, bool *thin);
bool free_space_debit(struct collector *gc, uint64_t size);
bool free_space_is_exhausted(struct collector *gc);
bool free_space_fits_checkpoint(struct collector *gc);
/* Whether USE could take SIZE bytes if only the followers' disks counted. */
bool free_space_fits_majority(struct collector *gc, enum space_use use, uint64_t size);
/* The space that would be unused without GARBAGE, on the disk and under disk_max. 0 if unknown. */
uint64_t free_space_without(struct collector *gc, uint64_t garbage);
/* What the collector may copy: in a normal step, for a single victim, and with the reserve file. */
struct budget {
	uint64_t step, single, reserve;
};
struct budget free_space_budget(struct collector *gc);
/* Has the engine allocate enough for a compaction and one victim. */
void free_space_size_reserve(struct collector *gc);

/* majority.c. Returns AVAILABLE, a free space of this disk, less the shortfall. Also reduces *TOTAL. */
uint64_t majority_limit(struct collector *gc, uint64_t available, uint64_t *total);
/* If the followers were the limit then, waits for their next reports. Returns whether they have gained. */
bool majority_await(struct collector *gc);
/* Unless free_space_fits_majority(), names the full members in RET, and returns true. */
bool majority_explain(struct collector *gc, enum space_use use, uint64_t size, struct reterr *ret);

/* orphan_rounds.c. No lock held: waits until removed files are deleted. False if that needs no round. */
bool orphan_rounds_await(struct collector *gc);

/* room.c. No lock held: waits until disk_max admits a write of SIZE bytes. -ENOSPC, -EINTR. */
[[nodiscard]] int room_take(struct collector *gc, uint64_t size);
/* That write has ended. */
void room_release(struct collector *gc, uint64_t size);

#endif
