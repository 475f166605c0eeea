/*
 * Internals of the disk backend for a directory.
 *
 *   posix.c    names, files, sizes
 *   lock.c     the store's lock and identity
 *   volume.c   the volume id, which detects snapshots and clones
 *   commit.c   parallel writes, then one flush per file
 *   write.c    short, interrupted and failed writes and flushes
 *   share.c    slicing and pacing long I/O in favour of short commits
 *   uring.c    submission through io_uring
 *   threads.c  submission through a worker pool
 *
 * A DISK_DIRECT file has an O_DIRECT descriptor for commits and a buffered one for everything else.
 * The kernel invalidates cached pages under a direct write, which keeps them coherent. Every flush
 * is an fdatasync of the buffered descriptor, and covers the whole inode.
 */
#ifndef PROTOFS_ENGINE_DISK_POSIX_H
#define PROTOFS_ENGINE_DISK_POSIX_H

#include <stdatomic.h>

#include <protofs/clock.h>

#include "base/hash.h"
#include "base/lock.h"
#include "engine/disk.h"
#include "engine/disk/pacer.h"

struct disk_workers;
struct disk_rings;
struct disk_ring;

struct posix_disk {
	struct disk base;
	struct disk_ops ops; /* base.ops: the name in it depends on what the system allows */
	int dir_fd;
	int lock_fd;        /* -1 until posix_lock() */
	long original_user; /* found by posix_lock() */
	bool no_direct;
	bool copies_on_write;     /* btrfs: overwrites allocate unless the file is NOCOW */
	struct disk_rings *rings; /* nullptr: workers only */
	struct disk_workers *workers;
	atomic_uint quick_reads; /* in a row; see read_buffered() */
	const struct clock *clock;
	atomic_uint_least64_t shared_until_ms; /* share.c */
	struct mutex pacer_lock;
	struct pacer pacer;
};

struct posix_file {
	struct disk_file base;
	int fd;
	int direct_fd;     /* for commits; -1: none */
	int once_fd;       /* O_DIRECT, for long reads; -1: none */
	bool direct;       /* opened DISK_DIRECT: writes must be aligned, whichever way they go */
	bool writes_whole; /* opened DISK_WRITE_WHOLE */
	/* The kernel took O_DIRECT at open but refused the first write: commits are buffered from then on. */
	atomic_bool direct_refused;
	/* The file may have changes that need a flush. */
	atomic_bool unflushed;
	atomic_uint_least64_t buffered; /* bytes written to the page cache since the last flush */
};

static inline struct posix_disk *posix_disk_of(struct disk *disk)
{
	return (struct posix_disk *)disk;
}

static inline struct posix_file *posix_file_of(struct disk_file *file)
{
	return (struct posix_file *)file;
}

/* ---- commit.c ---- */

int posix_commit(struct disk *disk, struct disk_job *jobs, size_t count);
int posix_flush(struct disk_file *file);

/* ---- write.c ---- */

constexpr int POSIX_WRITE_GO_ON = 0;   /* make another attempt */
constexpr int POSIX_WRITE_DONE = 1;    /* all written; a flush makes it durable */
constexpr int POSIX_WRITE_DURABLE = 2; /* all written and flushed */

/* A write in progress. The fields describe its next attempt. */
struct posix_write {
	struct posix_file *file;
	const struct disk_write *write;
	size_t size;
	size_t done;
	size_t slice;    /* the most bytes of one attempt */
	unsigned stalls; /* attempts in a row without progress */
	bool direct;
	bool durable; /* RWF_DSYNC */
};

bool posix_file_is_direct(const struct posix_file *file);

void posix_write_begin(struct posix_write *w, struct posix_file *file,
		       const struct disk_write *write, bool durable);
/* Parameters of the first attempt, for submission through io_uring. */
int posix_write_fd(const struct posix_write *w);
int posix_write_flags(const struct posix_write *w);
int posix_write_iov_count(const struct posix_write *w);
/* The result of an attempt, bytes or -errno: POSIX_WRITE_... or -errno, which ends the write. */
[[nodiscard]] int posix_write_account(struct posix_write *w, ssize_t result);
/* Makes one attempt, and accounts for it. */
[[nodiscard]] int posix_write_step(struct posix_write *w);
/* Makes attempts until it is over: POSIX_WRITE_DONE, _DURABLE, or -errno. */
[[nodiscard]] int posix_write_run(struct posix_write *w);

/* Bracket an asynchronous fdatasync. The second returns POSIX_WRITE_GO_ON, _DURABLE or -errno. */
void posix_flush_begin(struct posix_file *file);
[[nodiscard]] int posix_flush_account(struct posix_file *file, int result);
[[nodiscard]] int posix_file_flush(struct posix_file *file);

/* ---- share.c ---- */

constexpr int POSIX_SHARE_SLICE = 256 << 10;

/* JOB was committed just now. */
void posix_share_note(struct posix_disk *disk, const struct disk_job *job);
/* The current limit on the size of one request: POSIX_SHARE_SLICE or SIZE_MAX. */
size_t posix_share_slice(const struct posix_disk *disk);

/* A use of the device, as the pacer sees it. Each is passed to posix_share_end(). */
struct posix_use {
	uint64_t long_size; /* 0 unless it includes a long transfer */
	uint64_t counted;   /* of those bytes, by posix_share_advance() */
	enum { POSIX_NO_COMMIT, POSIX_SHORT_COMMIT, POSIX_BULK_COMMIT } commit;
	uint64_t began_us;
};

struct posix_use posix_share_begin(struct posix_disk *disk, const struct disk_job *jobs,
				   size_t count);
struct posix_use posix_share_begin_transfer(struct posix_disk *disk, uint64_t size);
/* Another SIZE bytes of USE have reached the device. */
void posix_share_advance(struct posix_disk *disk, struct posix_use *use, uint64_t size);
void posix_share_end(struct posix_disk *disk, const struct posix_use *use);
uint64_t posix_pace_ms(struct disk *base, uint64_t size);

/* ---- lock.c ---- */

int posix_lock(struct disk *disk, bool exclusive, struct reterr *err);
int posix_identity(struct disk *disk, struct disk_identity *ret);
long posix_original_user(struct disk *disk);

/* ---- volume.c ---- */

/* An id of the volume that holds DIR_FD. RET stays as it is where nothing is known. */
void posix_volume(int dir_fd, uint8_t ret[static HASH_SIZE]);
/* Whether that volume may be FORMER under a new id: it is a plain disk, and FORMER is not attached. */
bool posix_volume_replaces(int dir_fd, const uint8_t former[static HASH_SIZE]);

/* ---- uring.c ---- */

constexpr int DISK_RING_OPS_MAX = 128;

struct disk_ring_op {
	int fd;
	const struct iovec *iov; /* nullptr: an fdatasync */
	int iov_count;
	uint64_t offset;
	int flags; /* RWF_... */
};

/* -ENOSYS, -EPERM, ... where io_uring cannot be used. */
[[nodiscard]] int disk_rings_new(struct disk_rings **ret);
void disk_rings_free(struct disk_rings *rings); /* accepts nullptr; no ring is taken */

/* Borrows a ring exclusively, waiting if all are busy. nullptr if none can be set up. */
struct disk_ring *disk_ring_take(struct disk_rings *rings);
/* No operation may be in flight. */
void disk_ring_put(struct disk_rings *rings, struct disk_ring *ring);

/*
 * Submits OPS[FIRST, LAST), with at most DISK_RING_OPS_MAX in flight. Returns how many the kernel
 * accepted. Their iovecs stay borrowed until disk_ring_wait() returns their index.
 */
[[nodiscard]] size_t disk_ring_submit(struct disk_ring *ring, const struct disk_ring_op *ops,
				      size_t first, size_t last);
/* Waits for one completion and returns its index. RET is a byte count or -errno. */
size_t disk_ring_wait(struct disk_ring *ring, int *ret);

/* ---- threads.c ---- */

typedef void disk_task_fn(void *arg, size_t index);

[[nodiscard]] int disk_workers_new(struct disk_workers **ret);
void disk_workers_free(struct disk_workers *workers); /* accepts nullptr; nothing is running */
/* Calls FN for each index below COUNT, in the caller and idle workers in parallel; returns after the last. */
void disk_workers_run(struct disk_workers *workers, disk_task_fn *fn, void *arg, size_t count);

#endif
