/*
 * The tree's write-ahead log, and the data segments to which it points. A transaction is appended
 * to the log and then inserted into the index; replay rebuilds the index from the log.
 */
#ifndef PROTOFS_TREE_LOG_LOG_H
#define PROTOFS_TREE_LOG_LOG_H

#include "base/lock.h"
#include "tree/index/index.h"
#include "tree/log/candidates.h"
#include "tree/log/feed.h"
#include "tree/watch.h"

/* How much of the log was readable when the tree was opened. */
enum tree_state {
	TREE_INTACT,
	TREE_PARTIAL,     /* the log is corrupt; the tree has the state before the corruption */
	TREE_NAMELESS,    /* likewise, and the top directory has no entry left */
	TREE_UNREACHABLE, /* the log is on a remote that did not respond */
};

constexpr int LOG_CHANGE_SLOTS = 1 << 14;

struct tree_log {
	/* Immutable once the tree is open: */
	struct tree_log *present; /* itself; in a snapshot, the log of the live tree */
	struct tree_index *index; /* owned */
	struct engine *engine;
	const struct tree_options *options;
	bool passed_damage; /* replay has applied extents beyond the end of a damaged segment */
	enum tree_state state;
	bool read_only;

	/* This store has written a log. Until then a restore may be running, so the tree is idle. */
	atomic_bool owned;
	atomic_ullong replay_size; /* bytes that the next mount would replay */
	atomic_ullong shortfall;   /* by how much a majority has less room; see gc/majority.c */
	atomic_ullong garbage; /* estimate of the bytes freed since the last garbage collection */
	/* The totals of the inodes below ALLOCATED_END. All change under LOCK, or by replay. */
	atomic_ullong files, allocated, allocated_end;
	struct mutex census_lock; /* protects CENSUS; a leaf */
	struct census_record census;
	struct candidates candidates;
	/* For tree_version(). Each counts after the index has changed. Objects share the slots. */
	atomic_uint swaps, changes[LOG_CHANGE_SLOTS];
	struct feed feed;
	_Atomic(const struct tree_watcher *) watcher;

	struct mutex follow_lock;   /* serializes log_follow() */
	struct rwlock apply_lock;   /* shared by a follower's file reads; exclusive for replay */
	atomic_bool whole;          /* a follower shows a state that its leader once had */
	struct engine_point *shown; /* pins that state until a newer one is loaded; may be nullptr */
	uint64_t shown_removals;    /* the engine's counter before SHOWN was taken */

	struct mutex lock; /* serializes transactions, and protects this group */
	struct uuid uuid;  /* identifies the tree */
	uint64_t seq;      /* sequence number of the last transaction */
	uint64_t inode_last;
	struct tree_segment *segment; /* the open log segment; nullptr until one is needed */
	struct tree_segment *next;    /* its successor, only during a rotation */
	uint64_t end;                 /* of its last transaction */
	uint64_t end_max;             /* the log is rotated beyond this */
	struct uuid previous;         /* the preceding log segment */
	uint64_t previous_end;        /* its valid length */
	/* Ended segments from this number on may be durable only locally. 0: there are none. */
	uint32_t unconfirmed_first;
	uint32_t unreplicated_first; /* the same for log_replicate() */
	uint64_t ended_count;        /* calls of log_note_ended() */
	struct replay_point replay;  /* zero until the first log segment exists */
	struct buf adopted; /* unlogged transactions of tree_adopt(): {u32 size, items} each */
	uint64_t adopted_count;
	uint64_t data_referenced;     /* transactions point into DATA up to this offset */
	struct engine_position atoms; /* the newest dependency, or zero */
	uint32_t named_last;          /* segments of atoms with higher numbers have no name yet */
	bool is_held_back; /* replay has stopped at a dependency, and no durable header says so */

	struct mutex data_lock;         /* serializes appends to DATA */
	struct tree_segment *data;      /* the open data segment; changed under both locks */
	struct tree_segment *data_next; /* its empty successor, or nullptr; changed likewise */
	uint64_t data_max;              /* its size limit */
};

static inline bool log_is_damaged(const struct tree_log *log)
{
	return log->state != TREE_INTACT;
}

/* ---- Transactions (transaction.c) ------------------------------------------------------------ */

constexpr int TXN_ITEMS_MAX = 2048;
constexpr int TXN_SIZE_MAX =
	(1 << 20) - 4096; /* the engine appends a frame of this size atomically */
constexpr int TXN_HEADER_SIZE = 16;
constexpr int TXN_BODY_MAX = TXN_SIZE_MAX - TXN_HEADER_SIZE - TOTALS_SIZE; /* its data and items */

struct remote_keeper;

struct transaction {
	struct tree_log *log;
	struct buf items;
	size_t count, declarations; /* all items, and the SEGMENT items among them */
	struct buf data;            /* embedded file pages */
	uint64_t data_referenced;   /* the new value of log.data_referenced */
	uint64_t added;             /* bytes of other segments that it maps into a file */
	uint64_t freed;             /* bytes that it unmaps */
	uint64_t allocated;         /* what it adds to log.allocated, modulo 2^64 */
	uint64_t created;           /* an inode that has no earlier version to look up, or 0 */
	uint64_t progress;          /* if not 0, it gets an interim receipt (receipt.h) */
	uint64_t seq;
	uint64_t pointer; /* once it is logged: what makes the pointers of txn_embed() absolute */
	int files_added;
	bool releases;  /* it leads to free space, so it may use the engine's reserve */
	bool adopts;    /* deferred in log.adopted until the next ordinary transaction */
	bool completes; /* it is the last of its operation, and so gets any receipt (receipt.h) */
};

/* Takes log.lock. -EROFS: the tree is read-only. */
[[nodiscard]] int txn_begin(struct tree_log *log, struct transaction *ret);
/* Logs and applies all items atomically if R is 0; otherwise aborts and returns R. Unlocks. */
[[nodiscard]] int txn_end(struct transaction *txn, int r);
/* The same pair for a caller that holds log.lock and keeps it. */
void txn_start(struct tree_log *log, struct transaction *ret);
[[nodiscard]] int txn_finish(struct transaction *txn, int r);

/* Copies VALUE. -EFBIG: the transaction is full. */
[[nodiscard]] int txn_put(struct transaction *txn, struct key key, const void *value, size_t size);
[[nodiscard]] int txn_put_inode(struct transaction *txn, uint64_t number,
				const struct inode *inode);
/* Replaces the map of CHUNK, which covered STORED_BEFORE bytes. The caller then puts INODE. */
[[nodiscard]] int txn_put_map(struct transaction *txn, uint64_t number, struct inode *inode,
			      uint64_t chunk, uint64_t stored_before, const struct extent_map *map);
[[nodiscard]] int txn_delete(struct transaction *txn, struct key key);
/* Like index_get() and index_inode(), but the transaction sees its own writes. */
[[nodiscard]] int txn_get(struct transaction *txn, struct key key, struct item_copy *ret);
[[nodiscard]] int txn_inode(struct transaction *txn, uint64_t number, struct inode *ret);
/* Sets the transaction's CREATED to a new inode number. -ENOSPC. */
[[nodiscard]] int txn_take_inode(struct transaction *txn, bool is_nested);
/* Stores DATA in the transaction itself, and returns a relative pointer to it. */
[[nodiscard]] int txn_embed(struct transaction *txn, const void *data, size_t size, uint64_t *ret);
/* Makes the pointers of ITEMS, logged in SEGMENT at OFFSET, absolute, and inserts the items. */
[[nodiscard]] int txn_apply(struct tree_log *log, struct buf *items, uint64_t seq, uint32_t segment,
			    uint64_t offset);

/* ---- Appending and committing (log.c) -------------------------------------------------------- */

/* Creates an empty log and index. Borrows OPTIONS. The caller frees RET, also after a failure. */
[[nodiscard]] int log_new(struct engine *e, const struct tree_options *options,
			  struct tree_log **ret);
void log_free(struct tree_log *log); /* accepts nullptr */
void report_event(struct tree_log *log, const struct reterr *event);
/* If R is an error, reports "WHAT: cause. THEN". */
void report_failure(struct tree_log *log, int r, const char *what, const char *then);
uint64_t log_last_seq(struct tree_log *log);
/* The size of a disk of TOTAL bytes without a SHORTFALL. Only a failed disk has the size 0. */
uint64_t disk_shorten(uint64_t total, uint64_t shortfall);
/* As engine_disk_available(), without log.shortfall. */
uint64_t log_disk_available(const struct tree_log *log, uint64_t *ret_total);
/* The size that a disk counts as. A large one that is nearly full counts as a smaller one. */
uint64_t disk_scale(uint64_t total, uint64_t available);
/* The size limit of data and log segments: on a disk of this size, and on the store's. */
uint64_t data_segment_max(uint64_t disk_total);
uint64_t log_segment_max(const struct tree_log *log);
/* Adds a transaction of SIZE bytes to log.replay_size and log.garbage. */
void log_account(struct tree_log *log, uint64_t size, const uint8_t *header);
/*
 * Makes the log and the data to which it points durable at the configured level; with ALL_DATA,
 * staged pages too. Waiting for a majority or an upload is unbounded, so it holds no lock.
 */
[[nodiscard]] int log_commit(struct tree_log *log, bool all_data,
			     const struct remote_caller *caller, struct reterr *err);
/* The same without staged pages, at the barrier MAJORITY instead of the configured one. */
[[nodiscard]] int log_replicate(struct tree_log *log, struct remote_keeper *majority,
				const struct remote_caller *caller, struct reterr *err);
/* No lock held: makes the log and the data to which it points durable on the local disk. */
[[nodiscard]] int log_flush(struct tree_log *log);
/* No lock held: rotates a log whose segment is nearly full, before a transaction has to. */
[[nodiscard]] int log_rotate_early(struct tree_log *log);

/* The rest of this section requires log.lock. RET is the offset of the appended frame. */
[[nodiscard]] int log_append(struct tree_log *log, const struct transaction *txn, uint64_t *ret);
/* Appends a frame that is not a transaction. */
[[nodiscard]] int log_append_frame(struct tree_log *log, uint8_t format,
				   const struct iovec *payload);
[[nodiscard]] int log_append_adopted(struct tree_log *log);
/* As log_flush(), but all changes wait for it. Not for background work. */
[[nodiscard]] int log_commit_locked(struct tree_log *log);
/*
 * Releases log.lock to create the next segment and to flush the log. Then commits, under the lock,
 * only what was logged meanwhile. After a success, log_rotate() needs no flush.
 */
[[nodiscard]] int log_prepare_rotation(struct tree_log *log);
/* Starts a segment whose header has log.replay and the current runs. The log must be durable. */
[[nodiscard]] int log_rotate(struct tree_log *log);
/* Segment NUMBER is complete and locally durable. The next log_commit() includes it. */
void log_note_ended(struct tree_log *log, uint32_t number);
/* Whether the next mount would replay this segment. */
bool log_is_replayed(const struct tree_log *log, enum engine_class class, const struct uuid *uuid);
/* resident.c. Whether this store has logged nothing since it was cloned. Takes log.lock. */
bool log_is_untouched(struct tree_log *log);
/* The caller keeps the run set and the replay point from changing. */
void log_mark_resident(struct tree_log *log); /* tells the engine what it must not evict */
bool log_is_remote(struct tree_log *log);     /* a replayed segment is not all on the local disk */

/* ---- The usage (allocated.c) ----------------------------------------------------------------- */

bool allocated_is_known(const struct tree_log *log); /* log.allocated covers all inodes */
/* No lock held: scans the inodes that it does not cover yet. May wait for the remote. */
[[nodiscard]] int allocated_count(struct tree_log *log);
[[nodiscard]] int allocated_count_some(struct tree_log *log); /* one short step of that */
/* Under log.lock: the index has changed in a way that no transaction has accounted for. */
void allocated_forget(struct tree_log *log);
struct totals log_totals(const struct tree_log *log);            /* may be TOTALS_UNKNOWN */
void log_set_totals(struct tree_log *log, struct totals totals); /* under log.lock, or by replay */
struct census_record log_census(struct tree_log *log);
void log_set_census(struct tree_log *log, struct census_record census); /* for the next header */
/* For replay: takes the usage from HEADER, or from the embedded DATA of one of its transactions. */
void log_usage_from_header(struct tree_log *log, const struct log_header *header);
void log_usage_from_data(struct tree_log *log, const struct log_header *header, struct slice data);

/* ---- Data segments (data.c) ------------------------------------------------------------------ */

constexpr int STAGE_PAGES_MAX = 2 * CHUNK_PAGES; /* in one frame */
/* Appends a frame, and pins its segment until data_unstage() was called for PAGES pages. */
[[nodiscard]] int data_stage(struct tree_log *log, const struct iovec *iov, int count, size_t pages,
			     uint64_t *ret_pointer);
/* The same for the collector, which may use the engine's reserve. */
[[nodiscard]] int data_stage_copy(struct tree_log *log, const struct iovec *iov, int count,
				  size_t pages, uint64_t *ret_pointer);
/* The open segment for the copies of one relocation, under gc.lock. Starts zeroed. */
struct survivors {
	struct tree_segment *segment;
	uint64_t size_max;
};
/* As data_stage_copy(), for COUNT pages. No item may point to them before the next call succeeds. */
[[nodiscard]] int data_stage_survivor(struct tree_log *log, struct survivors *to,
				      const struct iovec *iov, int count, uint64_t *ret_pointer);
[[nodiscard]] int data_end_survivors(struct tree_log *log, struct survivors *survivors);
void data_unstage(struct tree_log *log, uint64_t pointer, size_t pages);
/* Flushes the open data segment. A failure surfaces in the next fsync of its bytes. */
void data_commit_local(struct tree_log *log);
/* Ends the open data segment. Flushes it first, because an fsync flushes only the open one. */
[[nodiscard]] int data_segment_end(struct tree_log *log);
/* Under gc.lock: creates the next data segment, so that no writer waits for that. Best effort. */
void data_prepare_next(struct tree_log *log);
/* Under gc.lock: removes that segment if it is still unused. */
void data_drop_next(struct tree_log *log);

/* ---- Dependencies on atoms (dependency.c) ---------------------------------------------------- */

/* Implements tree_depend_on(). */
[[nodiscard]] int dependency_add(struct tree_log *log, const struct engine_position *atoms,
				 const struct remote_caller *caller, struct reterr *err);
/* Implements tree_drop_held_back(). */
[[nodiscard]] int dependency_drop_held_back(struct tree_log *log);
/* Returns 1 if replay may pass this frame, or 0. RESTORED: its log segment came from a backup. */
[[nodiscard]] int dependency_is_met(struct tree_log *log, struct slice payload, bool restored);

/* ---- Replay (headers.c, replay.c, dropped.c, follow.c) --------------------------------------- */

/* Finds the newest log header, opens its runs and applies all valid transactions. */
[[nodiscard]] int log_replay(struct tree_log *log, struct reterr *err);
/* Calls FN for the items of the readable transactions that replay has not reached, in order. */
typedef int dropped_fn(void *arg, const struct item *item);
[[nodiscard]] int log_each_dropped(struct tree_log *log, dropped_fn *fn, void *arg);
/* Only the tree writes its formats, so the first frame tells the class. RESTORED: it does not. */
enum engine_class class_by_format(struct engine *e, struct engine_segment *segment);
/* Whether part of the log or of a run may exist only on the remote. */
bool log_may_be_remote(struct tree_log *log);
/* -EIO on a follower that has no whole state, and so must not appear empty. */
[[nodiscard]] int log_check_whole(struct tree_log *log);
/* Whether a follower that is catching up has no whole state yet, or has dropped it for space. */
bool log_is_between_points(struct tree_log *log);
/* Implements tree_follow(). */
[[nodiscard]] int log_follow(struct tree_log *log, struct reterr *err);
/* Takes over the replayed state of FRESH, which can then only be freed. */
void log_swap(struct tree_log *log, struct tree_log *fresh);

/* The segment of POINTER, or nullptr. Most extents of a map lie in that of the PREVIOUS one. */
static inline struct tree_segment *log_segment_of(struct tree_log *log, uint64_t pointer,
						  struct tree_segment *previous)
{
	const uint32_t number = pointer_segment(pointer);

	return previous && previous->number == number ? previous
						      : segment_by_number(log->index, number);
}

/* ---- watch.c --------------------------------------------------------------------------------- */

/* As index_insert(), and tells the watcher. */
[[nodiscard]] int log_insert(struct tree_log *log, struct slice items, size_t count, uint64_t seq);
/* After a log_swap() that has changed what the tree shows. */
void log_tell_replaced(struct tree_log *log);

#endif
