/*
 * The local log of published roots: fixed-size, checksummed, hash-chained records. format.c has the
 * format.
 *
 * Threads: open, cut_last, prepare, done and close need the caller's publish lock. One other thread
 * may run prepare_ahead; get, last, range, since, prune, mark and check are thread-safe. Readers
 * see a record only after root_log_done.
 */
#ifndef PROTOFS_ENGINE_ROOTLOG_ROOT_LOG_H
#define PROTOFS_ENGINE_ROOTLOG_ROOT_LOG_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/engine.h"

#define ROOT_LOG_DIR "rootlog"

/* A segment length that must be durable for the record to be valid. */
struct root_barrier {
	struct uuid segment;
	uint64_t length; /* of the stream, from 0 */
};

/* Recovery checks the dependencies of this many recent roots: a tail that one needs is not torn. */
constexpr int ROOTS_CHECKED_MAX = 64;

struct root_record {
	struct engine_root root;
	uint32_t epoch; /* raised by a lossy repair; older roots then prove nothing */
	unsigned barrier_count;
	struct root_barrier barrier[ENGINE_ROOT_BARRIER_MAX];
};

struct root_log;

/* Makes an empty log, durably. -EEXIST if its directory is there. */
[[nodiscard]] int root_log_create(struct disk *disk);

/*
 * Opens the log, finds its last record, and drops a torn successor. The caller checks that record's
 * barrier (root_log_cut_last).
 *  -EBADMSG  corrupt; ERR has seq, file and offset. RET is set, but read-only
 *  -ENOENT   no such directory
 * RET is nullptr after any other failure.
 */
[[nodiscard]] int root_log_open(struct disk *disk, bool read_only, struct reterr *err,
				struct root_log **ret);

/* The last record that can be read. -ENOENT if there is none. */
[[nodiscard]] int root_log_last(struct root_log *log, struct root_record *ret);
/* Whether an unreadable block may hide a newer record, so that the newest root is unknown. */
bool root_log_newest_is_unreadable(const struct root_log *log);

/*
 * Whether root_log_mark or a later file proves that the last record was acknowledged, so that an
 * unmet barrier is corruption. Valid after open, before any write.
 */
[[nodiscard]] bool root_log_last_is_acknowledged(const struct root_log *log);

/*
 * Durably drops the last record, whose barrier is not met, after marking its predecessor as
 * acknowledged. Call once, before any other write. A read-only log drops it in memory.
 *  -ENOENT   no record
 *  -EBADMSG  it was acknowledged, or its predecessor is unreadable; the log turns read-only
 *  -ENOSPC   dropped in memory only; the log turns read-only
 * After other errors the record remains.
 */
[[nodiscard]] int root_log_cut_last(struct root_log *log, struct reterr *err);

/*
 * Replaces all records, if any, by COUNT consecutive ROOTS, atomically and durably. Needs the publish
 * lock, with nothing prepared. -EINVAL a seq is invalid or not above the last, or they exceed one
 * file; -EROFS; the disk's errors.
 */
[[nodiscard]] int root_log_begin(struct root_log *log, const struct engine_root *roots,
				 size_t count, uint32_t epoch);

/*
 * Truncates the log after SEQ (0: entirely), atomically and durably. Needs the publish lock, with
 * nothing prepared. If SEQ is pruned or lost, an earlier record, if any, becomes the last.
 * -EROFS; -EBADMSG SEQ is unreadable, and nothing changed. After a disk error, the next call or
 * publication resumes the truncation.
 */
[[nodiscard]] int root_log_cut_above(struct root_log *log, uint64_t seq);

/*
 * Durably restores RECORD after a gap of lost seqs, which is filled with placeholders. Needs the
 * publish lock, with nothing prepared. -EINVAL no gap, or an implausibly wide one. After a disk
 * error the log is intact, but read-only until reopened.
 */
[[nodiscard]] int root_log_put_after_gap(struct root_log *log, const struct root_record *record);

/*
 * Fills JOB with the write of RECORD, whose seq must follow the last, for the caller's disk_commit.
 * On success root_log_done must follow, and JOB's buffers belong to LOG until then. Does I/O only
 * if it needs a new file or prepare_ahead lags. -EROFS; the disk's errors.
 */
[[nodiscard]] int root_log_prepare(struct root_log *log, const struct root_record *record,
				   struct disk_job *job);

/*
 * Completes root_log_prepare. If RESULT is 0, the record becomes the last. Otherwise its slot is
 * undefined, and the next prepare supersedes it with a new file at that seq.
 */
void root_log_done(struct root_log *log, int result);

/* Poisons the current file, to which a killed process may still have a write in flight. */
void root_log_distrust_file(struct root_log *log);

/*
 * Starts that new file now, so that the next open cannot find the failed record. This marks the
 * last record as acknowledged. Needs the publish lock. After an error, the next prepare or mark
 * retries.
 */
[[nodiscard]] int root_log_leave_failed(struct root_log *log);
/* Whether a publication has failed in the current file. Needs the publish lock. */
bool root_log_has_failed(const struct root_log *log);

/* Reads a record. -ENOENT pruned, unpublished or lost; -EBADMSG corrupt; the disk's errors. */
[[nodiscard]] int root_log_get(struct root_log *log, uint64_t seq, struct root_record *ret);

/* The first kept and the last seq, both 0 if there is none. */
void root_log_range(struct root_log *log, uint64_t *ret_first, uint64_t *ret_last);

/*
 * The first kept record published at or after TIME_NS; damaged ones are passed over. -ENOENT if
 * there is none; the disk's errors.
 */
[[nodiscard]] int root_log_since(struct root_log *log, uint64_t time_ns, struct root_record *ret);
/* The same among the records in [FIRST, END) of another source. GET returns as root_log_get. */
typedef int root_get_fn(void *arg, uint64_t seq, struct root_record *ret);
[[nodiscard]] int root_search(root_get_fn *get, void *arg, uint64_t first, uint64_t end,
			      uint64_t time_ns, struct root_record *ret);

/*
 * Discards the records below KEEP_FROM, never the last, atomically and durably. Space is freed in
 * whole files. -EROFS.
 */
[[nodiscard]] int root_log_trim(struct root_log *log, uint64_t keep_from, struct reterr *err);
/* The same, and records that their copies in root batches are void too. */
[[nodiscard]] int root_log_prune(struct root_log *log, uint64_t keep_from, struct reterr *err);
/* The seq below which roots were pruned, or 0. */
uint64_t root_log_pruned(struct root_log *log);

/*
 * At a clean shutdown, durably marks all records as acknowledged: an unreadable one is then
 * corrupt, not torn. -EROFS; the disk's errors.
 */
[[nodiscard]] int root_log_mark(struct root_log *log, struct reterr *err);

/* Saves a copy of the last record for root_log_repair. Best effort; one thread at a time. */
void root_log_copy_newest(struct root_log *log);
/*
 * For a read-only log: the seq that a repair must reach to lose no newer root. UINT64_MAX if the
 * log's end is damaged, and the store has CRASHED or lost rootlog/kept, so that this is unknown.
 * A repair frees the numbers of lost roots, so only the time identifies that root. It is 0 if unknown.
 */
uint64_t root_log_expected(const struct root_log *log, bool crashed, uint64_t *ret_time_ns);

/* What root_log_check found. */
struct root_log_checked {
	uint64_t records; /* that verify */
	uint64_t problems;
};
typedef void root_log_found_fn(void *arg, const struct reterr *finding);

/*
 * Checks every record (DEEP), or the first and last of each file. Calls FOUND (may be nullptr),
 * without a lock, for each that is corrupt, out of order or unchained. Returns 0 or a disk error.
 */
[[nodiscard]] int root_log_check(struct root_log *log, bool deep, root_log_found_fn *found,
				 void *arg, struct root_log_checked *ret);

/*
 * Finds root SEQ in a copy that also has the root LATER. Only that proves it to be this log's root,
 * because the numbers of lost roots are used again. -ENOENT there is no such copy; -EALREADY
 * likewise, but a root batch of the store has the root.
 */
typedef int root_copy_fn(void *arg, uint64_t seq, const struct engine_root *later,
			 struct engine_root *ret);

/*
 * Repairs a closed log with minimal loss: unreadable records become placeholders, or are dropped at
 * the end, and history before a missing file is discarded. Saves what it changes as
 * lost+found/rootlog.<seq>, and reports it to FIXED (may be nullptr). After a crash, run it again.
 * COPY (may be nullptr) supplies earlier roots that would be lost.
 * Returns 0 if the log is now sound, though possibly empty; -EAGAIN if a read error proved
 * transient, and nothing was discarded; or the disk's error.
 */
[[nodiscard]] int root_log_repair(struct disk *disk, root_copy_fn *copy, root_log_found_fn *fixed,
				  void *arg, struct reterr *err);

/*
 * Moves all roots to lost+found/, when none has its bytes any more. Otherwise as root_log_repair.
 */
[[nodiscard]] int root_log_reset(struct disk *disk, root_log_found_fn *fixed, void *arg,
				 struct reterr *err);

/*
 * Keeps pre-zeroed space and a spare file ready, so that a publication only overwrites. For a
 * background thread: usually cheap, it does I/O about every 500 publications. An error costs only
 * speed.
 */
[[nodiscard]] int root_log_prepare_ahead(struct root_log *log);

/* Approximate disk usage. */
uint64_t root_log_disk_size(struct root_log *log);

/* Frees LOG and writes nothing. Accepts nullptr. */
void root_log_close(struct root_log *log);

#endif
