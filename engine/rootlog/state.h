/*
 * What the files of the root log share: root_log_open.c builds it, root_log.c publishes,
 * root_log_read.c reads, root_log_space.c makes room.
 *
 * Locks: `lock` guards what is marked so, and is never held across I/O. What is marked "publisher"
 * belongs to the one thread that holds the caller's publish lock.
 */
#ifndef PROTOFS_ENGINE_ROOTLOG_STATE_H
#define PROTOFS_ENGINE_ROOTLOG_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/uio.h>

#include "engine/disk.h"
#include "engine/rootlog/format.h"
#include "engine/rootlog/root_log.h"

enum {
	ROOT_LOG_WINDOW_SIZE = 1 << 20, /* zero-written ahead at once: 1024 records */
	ROOT_LOG_STEP_SIZE = 64 << 10,  /* reserved by a publisher that finds nothing ahead */
	ROOT_LOG_FILES_MAX = 1 << 20,
};

enum root_log_spare { ROOT_LOG_SPARE_NONE, ROOT_LOG_SPARE_BUSY, ROOT_LOG_SPARE_READY };

struct root_log {
	struct disk *disk;
	atomic_bool read_only; /* set by open, cut_last and put_after_gap */
	bool refused; /* set by open: a newer record than `last` may be where the disk cannot read */

	pthread_mutex_t lock;
	pthread_cond_t changed; /* zeroing, spare or keeping has */

	/* lock: */
	uint64_t *firsts; /* of the files, ascending; the last one is the current file */
	size_t file_count;
	size_t file_capacity;
	struct root_log_kept kept;
	struct root_log_entry last; /* seq 0: none */
	uint64_t ready;             /* bytes of the current file that have space */
	uint64_t generation;        /* of the current file: new with each attempt at one */
	bool poisoned;              /* the current file takes no more records */
	bool zeroing;               /* space behind `ready` is being written */
	bool keeping;               /* the file "kept" is being replaced */
	enum root_log_spare spare;

	/*
	 * The current block as it is on the disk, and the record that is being published behind it.
	 * The publisher writes its own slot without the lock, the rest with it; readers read slots
	 * up to `last`, with it.
	 */
	uint8_t *block;
	uint64_t block_seq; /* of its first slot; lock */

	/* publisher: */
	struct disk_file *file; /* the current one; NULL when read-only */
	uint64_t first;         /* its first seq */
	struct root_log_entry pending;
	uint64_t gap_end; /* open: lost records of no use lie behind the last one, up to here; 0 none */
	bool prepared;
	bool unsettled; /* a cut failed half-way: "kept" is written again, and the rest cleared away, before the next record */
	struct iovec iov;
};

/*
 * The record of SEQ from disk. -ENOENT if no file can hold it or its file is gone; -ENODATA the
 * file is shorter; -EIO the disk refuses to give it, twice;
 * -EBADMSG if it does not verify, is zero, or is not SEQ.
 */
MUST_CHECK int root_log_read_record(struct root_log *log, uint64_t seq, struct root_log_entry *ret);

/*
 * What lies in FIRSTS for SEQ: its file's first seq, and the first seq of the next file. The lock
 * is held.
 */
bool root_log_find_file(const struct root_log *log, uint64_t seq, uint64_t *ret_first,
			uint64_t *ret_end);

/* Appends a file to FIRSTS: -ENOMEM, -ENFILE. The lock is held, or LOG is not yet shared. */
MUST_CHECK int root_log_add_file(struct root_log *log, uint64_t first);

/*
 * Makes a new, empty file that begins at SEQ the current one, durably. Publisher. On failure
 * nothing has changed, except that a file of that name may exist, empty.
 */
MUST_CHECK int root_log_roll(struct root_log *log, uint64_t seq);

/* Space for SIZE bytes of the current file. Publisher. */
MUST_CHECK int root_log_make_room(struct root_log *log, uint64_t size);

/* JOB becomes the write of `block` to where SEQ lies in the current file. Publisher. */
void root_log_block_job(struct root_log *log, uint64_t seq, struct disk_job *job);
/* Does that write, durably. */
MUST_CHECK int root_log_write_block(struct root_log *log, uint64_t seq);

/* Writes zeros to [FROM, TO) of FILE (opened DISK_DIRECT) in slices, then flushes it. */
MUST_CHECK int root_log_write_zeros(struct disk_file *file, uint64_t from, uint64_t to);

/* The files of a log without a record, durably, into its directory, which holds no others. */
MUST_CHECK int root_log_put_empty(struct disk *disk);

/* Replaces the file "kept". */
MUST_CHECK int root_log_write_kept(struct disk *disk, const struct root_log_kept *kept);

/* Whoever replaces "kept" is alone with it in between. */
void root_log_keeping_begin(struct root_log *log);
void root_log_keeping_end(struct root_log *log);
/* Replaces it, and what LOG knows of it. */
MUST_CHECK int root_log_keep(struct root_log *log, const struct root_log_kept *next);

/* Ends a cut that failed half-way, if LOG is UNSETTLED. Publisher; "kept" is nobody's. */
MUST_CHECK int root_log_settle_cut(struct root_log *log);
/* For open, if "kept" says so: the last record is the one before the cut. -EBADMSG it cannot be read. */
MUST_CHECK int root_log_open_cut(struct root_log *log, struct reterr *err);

#endif
