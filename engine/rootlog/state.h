/*
 * The root log's state, shared by the files of this folder.
 *
 * `lock` guards the fields so marked, and is never held across I/O. Fields marked "publisher"
 * belong to the thread that holds the caller's publish lock.
 */
#ifndef PROTOFS_ENGINE_ROOTLOG_STATE_H
#define PROTOFS_ENGINE_ROOTLOG_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/uio.h>

#include "base/lock.h"
#include "engine/disk.h"
#include "engine/rootlog/format.h"

constexpr int ROOT_LOG_WINDOW_SIZE = 1 << 20; /* zero-written ahead at once: 1024 records */
constexpr int ROOT_LOG_STEP_SIZE = 64 << 10;  /* reserved by a publisher that finds nothing ahead */
constexpr int ROOT_LOG_FILES_MAX = 1 << 20;

enum root_log_spare { ROOT_LOG_SPARE_NONE, ROOT_LOG_SPARE_BUSY, ROOT_LOG_SPARE_READY };

struct root_log {
	struct disk *disk;
	atomic_bool read_only; /* set by open, cut_last and put_after_gap */
	bool unreadable;       /* set by open: a bad block may hide a record after `last` */
	bool end_damaged;      /* set by open: so may corruption */
	bool kept_lost;        /* KEPT is a default, since its file is missing or corrupt */

	struct hash copied; /* of the record that root_log_copy_newest has last saved */

	struct mutex lock;
	pthread_cond_t changed; /* signals zeroing, spare and keeping */

	/* lock: */
	uint64_t *firsts; /* of the files, ascending; the last one is the current file */
	size_t file_count;
	size_t file_capacity;
	struct root_log_kept kept;
	struct root_log_entry last; /* seq 0: none */
	uint64_t ready;             /* allocated size of the current file */
	uint64_t generation;        /* of the current file: new with each attempt at one */
	bool poisoned;              /* the current file takes no more records */
	bool has_failed;            /* it is poisoned by a record of this session */
	bool zeroing;               /* space after `ready` is being written */
	bool keeping;               /* the file "kept" is being replaced */
	enum root_log_spare spare;

	/*
	 * The current block as it is on the disk, and the record that is being published after it.
	 * The publisher writes its own slot without the lock, the rest with it; readers read slots
	 * up to `last`, with it.
	 */
	uint8_t *block;
	uint64_t block_seq; /* of its first slot; lock */

	/* publisher: */
	struct disk_file *file; /* the current one; nullptr when read-only */
	uint64_t first;         /* its first seq */
	struct root_log_entry pending;
	uint64_t gap_end; /* open: the end of trailing placeholders, or 0 */
	bool prepared;
	bool unsettled; /* a failed truncation must be finished before the next record */
	struct iovec iov;
};

/*
 * Reads record SEQ from disk. -ENOENT no file holds it; -ENODATA short file; -EIO unreadable twice;
 * -EBADMSG invalid, zero or the wrong seq.
 */
[[nodiscard]] int root_log_read_record(struct root_log *log, uint64_t seq,
				       struct root_log_entry *ret);

/* The first seq of SEQ's file, and of the next file. The lock is held. */
bool root_log_find_file(const struct root_log *log, uint64_t seq, uint64_t *ret_first,
			uint64_t *ret_end);

/* Appends a file to FIRSTS: -ENOMEM, -ENFILE. The lock is held, or LOG is not yet shared. */
[[nodiscard]] int root_log_add_file(struct root_log *log, uint64_t first);

/*
 * Makes a new, empty file that begins at SEQ the current one, durably. Publisher. On failure
 * nothing has changed, except that a file of that name may exist, empty.
 */
[[nodiscard]] int root_log_roll(struct root_log *log, uint64_t seq);

/* Space for SIZE bytes of the current file. Publisher. */
[[nodiscard]] int root_log_allocate(struct root_log *log, uint64_t size);

/* JOB becomes the write of `block` to where SEQ lies in the current file. Publisher. */
void root_log_block_job(struct root_log *log, uint64_t seq, struct disk_job *job);
/* Does that write, durably. */
[[nodiscard]] int root_log_write_block(struct root_log *log, uint64_t seq);

/* Writes zeros to [FROM, TO) of FILE (opened DISK_DIRECT) in slices, then flushes it. */
[[nodiscard]] int root_log_write_zeros(struct disk_file *file, uint64_t from, uint64_t to);

/* Durably creates the files of an empty log in its empty directory. */
[[nodiscard]] int root_log_put_empty(struct disk *disk);

/* Reads what root_log_copy_newest has saved. */
[[nodiscard]] int root_log_read_newest(struct disk *disk, struct root_log_entry *ret);

/* Replaces the file "kept". */
[[nodiscard]] int root_log_write_kept(struct disk *disk, const struct root_log_kept *kept);

/* Latch and release exclusive ownership of "kept". */
void root_log_latch_kept(struct root_log *log);
void root_log_release_kept(struct root_log *log);
/* Replaces "kept" on disk and in LOG. */
[[nodiscard]] int root_log_keep(struct root_log *log, const struct root_log_kept *next);

/* Finishes a failed truncation, if LOG is UNSETTLED. Publisher; must not own "kept". */
[[nodiscard]] int root_log_settle_cut(struct root_log *log);
/* At open, resumes a truncation recorded in "kept". -EBADMSG the new last record is unreadable. */
[[nodiscard]] int root_log_open_cut(struct root_log *log, struct reterr *err);

#endif
