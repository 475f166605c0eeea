/*
 * The engine's only interface to the operating system: the directory tree of a store.
 *
 * Implementations: disk_posix (a directory), disk_memory (a `mem:` store), and the simulated disk
 * of the tests, which loses power between any two sectors.
 *
 * Paths are relative, at most DISK_PATH_MAX bytes, without "..". Methods are thread-safe, also on
 * one file, but the caller never has two writes to one block in flight. They return 0 or -errno,
 * and never retry a failed write or flush. The wrappers (disk_open etc.) map -EDQUOT to -ENOSPC.
 *
 * Crash model: a file's contents and size survive after a successful flush of the file, and a name
 * after a successful disk_sync_dir of its directory. Anything else may be lost, sector by sector.
 */
#ifndef PROTOFS_ENGINE_DISK_H
#define PROTOFS_ENGINE_DISK_H

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "base/attr.h"
#include "base/reterr.h"

/* The unit of direct I/O: offsets, sizes and buffers of DISK_DIRECT commits are multiples of it. */
enum { DISK_BLOCK_SIZE = 4096, DISK_SECTOR_SIZE = 512, DISK_PATH_MAX = 256, DISK_WRITES_MAX = 4 };

enum disk_open_flags {
	DISK_READ = 0,
	DISK_WRITE = 1 << 0,
	DISK_CREATE = 1 << 1, /* must not exist yet: -EEXIST */
	DISK_DIRECT = 1 << 2, /* commits bypass the page cache where the disk can; reads never do */
	DISK_REPLACE = 1 << 3, /* with DISK_CREATE: truncate an existing file */
	/* Large aligned reads bypass the page cache, where supported. */
	DISK_READ_ONCE = 1 << 4,
	/* Disables read-ahead. */
	DISK_READ_EXACT = 1 << 5,
	/* Drops the file's cached pages first, where supported, so that reads reach the device. */
	DISK_READ_FRESH = 1 << 6,
	/* Long writes are not issued in slices in favour of short commits. */
	DISK_WRITE_WHOLE = 1 << 7,
};

struct disk;
struct disk_file;

/* One contiguous write; the iovecs are borrowed until the commit returns. */
struct disk_write {
	const struct iovec *iov;
	int iov_count;
	uint64_t offset;
};

/* Writes to one file followed by one flush of it. */
struct disk_job {
	struct disk_file *file;
	struct disk_write writes[DISK_WRITES_MAX];
	unsigned write_count;
	bool no_flush; /* background writeback; a later commit flushes it */
	int result;    /* set by disk_commit: 0 or -errno of the first failure in this job */
};

struct disk_space {
	uint64_t total;     /* bytes */
	uint64_t available; /* bytes that this user may still reserve */
};

/* Distinguishes a store directory from a copy. Unavailable fields are zero. */
struct disk_identity {
	uint64_t inode;
	uint8_t machine[16];
	uint8_t volume[16];   /* differs on a snapshot or clone of the volume */
	uint8_t hardware[16]; /* differs on a clone of a virtual machine */
	uint64_t reserved[4];
};

/* Called for every name but "." and ".."; a negative return ends the listing with that value. */
typedef int disk_list_fn(void *arg, const char *name, bool is_dir);

struct disk_ops {
	const char *name; /* "io_uring", "threads", "buffered", "memory", ...: shown by status */

	int (*open)(struct disk *disk, const char *path, unsigned flags, struct disk_file **ret);
	void (*close)(struct disk_file *file);

	/* Reads up to SIZE bytes; fewer only at the end of the file. Returns the count. */
	int (*read)(struct disk_file *file, void *data, size_t size, uint64_t offset, size_t *ret);

	/*
	 * Submits the writes of all jobs in parallel; each file is flushed once after its own writes, the
	 * flushes in parallel. Short writes are continued; no progress is -EIO. Returns 0 if every job
	 * succeeded, else the first failed job's result; every job's result is set. A failed job's bytes may be
	 * on the disk wholly, in part or not at all, and a later flush proves nothing about them.
	 */
	int (*commit)(struct disk *disk, struct disk_job *jobs, size_t count);
	int (*flush)(struct disk_file *file);

	int (*size)(struct disk_file *file, uint64_t *ret);
	/* Optional. Like SEEK_DATA; UINT64_MAX if only a hole follows OFFSET. */
	uint64_t (*next_data)(struct disk_file *file, uint64_t offset);
	int (*truncate)(struct disk_file *file, uint64_t size);
	/*
	 * Preallocates the range, like fallocate(2); unwritten bytes read as zeros. Concurrent
	 * writes to the range must be zeros.
	 */
	int (*reserve)(struct disk_file *file, uint64_t offset, uint64_t size);

	int (*mkdir)(struct disk *disk, const char *path); /* -EEXIST if there */
	int (*rmdir)(struct disk *disk, const char *path);
	int (*unlink)(struct disk *disk, const char *path);
	int (*rename)(struct disk *disk, const char *from, const char *to); /* replaces TO */
	int (*sync_dir)(struct disk *disk, const char *path); /* "" is the store's own directory */
	int (*list)(struct disk *disk, const char *path, disk_list_fn *fn, void *arg);

	int (*space)(struct disk *disk, struct disk_space *ret);
	int (*identity)(struct disk *disk, struct disk_identity *ret);
	/*
	 * Optional, after LOCK. If this store was copied from one that a local process still has
	 * open, returns that pid; otherwise 0.
	 */
	long (*original_user)(struct disk *disk);
	/* Locks the file "lock" until the disk is freed. -EBUSY: ERR names the owner's pid. */
	int (*lock)(struct disk *disk, bool exclusive, struct reterr *err);
	void (*free)(struct disk *disk);
	union {
		void (*reserved[16])(void);
		struct {
			/* Optional. Starts to read the range into the cache that serves short reads. */
			void (*read_ahead)(struct disk_file *file, uint64_t offset, uint64_t size);
			/* Optional. Admits SIZE bytes of bulk work, and returns how long they should wait. */
			uint64_t (*pace_ms)(struct disk *disk, uint64_t size);
		};
	};
};

/* Implementations put this first in their own struct. */
struct disk {
	const struct disk_ops *ops;
};

struct disk_file {
	struct disk *disk;
};

enum disk_path {
	DISK_PATH_AUTO,     /* io_uring, else threads */
	DISK_PATH_IO_URING, /* -ENOSYS or -EPERM where the kernel or a sandbox refuses it */
	DISK_PATH_THREADS,  /* parallel pwrites from two threads, one fdatasync */
	DISK_PATH_BUFFERED, /* no O_DIRECT; parallel submission as AUTO has it */
};

/*
 * Opens the existing directory DIR, which is then accessed only by descriptor. Falls back to
 * buffered commits without O_DIRECT. Freed by disk_free.
 */
[[nodiscard]] PROTOFS_API int disk_posix_open(const char *dir, enum disk_path path,
					      struct reterr *err, struct disk **ret);

/* An empty tree in memory, at most SIZE_MAX bytes: -ENOSPC beyond. Flushes cost nothing. */
[[nodiscard]] PROTOFS_API int disk_memory_new(uint64_t size_max, struct disk **ret);

/* Accepts nullptr. All files must be closed. */
PROTOFS_API void disk_free(struct disk *disk);

/* Wrappers of the methods. Internal: the library does not export them. */
[[nodiscard]] int disk_open(struct disk *disk, const char *path, unsigned flags,
			    struct disk_file **ret);
void disk_close(struct disk_file *file); /* accepts nullptr */
[[nodiscard]] int disk_read(struct disk_file *file, void *data, size_t size, uint64_t offset,
			    size_t *ret);
void disk_read_ahead(struct disk_file *file, uint64_t offset, uint64_t size);
/* Reads exactly SIZE bytes, or returns -ENODATA. Retries once after -EIO. */
[[nodiscard]] int disk_read_full(struct disk_file *file, void *data, size_t size, uint64_t offset);
/*
 * disk_read for checksummed data, tolerating bad sectors. After -EIO, each block is tried twice on
 * its own. An unreadable block is filled with a poison byte, so that it decodes as corrupt, and
 * *RET_REFUSED (may be nullptr) is set, never cleared. -EIO if the whole device fails.
 */
[[nodiscard]] int disk_read_around(struct disk_file *file, void *data, size_t size, uint64_t offset,
				   size_t *ret, bool *ret_refused);
/* Whether DATA, a piece of a metadata block, is the poison of disk_read_around. */
bool disk_is_refused(const void *data, size_t size);
[[nodiscard]] int disk_commit(struct disk *disk, struct disk_job *jobs, size_t count);
/* One write, and no flush, of a file that was not opened DISK_DIRECT. */
[[nodiscard]] int disk_write(struct disk_file *file, const void *data, size_t size,
			     uint64_t offset);
/* One write and one flush of such a file. */
[[nodiscard]] int disk_write_flush(struct disk_file *file, const void *data, size_t size,
				   uint64_t offset);
[[nodiscard]] int disk_flush(struct disk_file *file);
[[nodiscard]] int disk_size(struct disk_file *file, uint64_t *ret);
uint64_t disk_next_data(struct disk_file *file, uint64_t offset);
[[nodiscard]] int disk_truncate(struct disk_file *file, uint64_t size);
[[nodiscard]] int disk_reserve(struct disk_file *file, uint64_t offset, uint64_t size);
[[nodiscard]] int disk_mkdir(struct disk *disk, const char *path);
[[nodiscard]] int disk_unlink(struct disk *disk, const char *path);
[[nodiscard]] int disk_rename(struct disk *disk, const char *from, const char *to);
[[nodiscard]] int disk_sync_dir(struct disk *disk, const char *path);
[[nodiscard]] int disk_list(struct disk *disk, const char *path, disk_list_fn *fn, void *arg);

/*
 * Replaces PATH atomically and durably: writes PATH.tmp, flushes, renames, syncs DIR (PATH's
 * directory). After a crash PATH holds the old bytes or the new ones, whole.
 */
[[nodiscard]] int disk_replace_file(struct disk *disk, const char *dir, const char *path,
				    const void *data, size_t size);
/* Appends ".1", ".2", ... to PATH until the name is unused. -EEXIST too many; -ENAMETOOLONG. */
[[nodiscard]] int disk_free_path(struct disk *disk, char path[static DISK_PATH_MAX]);
/* The whole of PATH, at most SIZE_MAX bytes (-EFBIG), into malloc'ed memory of the caller. */
[[nodiscard]] int disk_read_file(struct disk *disk, const char *path, size_t size_max,
				 void **ret_data, size_t *ret_size);

#endif
