/* The disk backend for a directory: opening, reading, preallocation and namespace operations. */
#include "engine/disk/posix.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/os/dir_iter.h"
#include "base/slice.h"
#include "base/thread/waiting.h"
#include "engine/disk/path.h"

constexpr int READ_LONG = 64 << 10;         /* shorter ones gain from the kernel's read-ahead */
constexpr int READ_AHEAD_PIECE = 128 << 10; /* the kernel may ignore the rest of a longer range */
constexpr int QUICK_READ_US = 30;           /* more than a copy from the page cache takes */
constexpr int QUICK_READS_MIN = 32;
constexpr int RESERVE_PIECE = 64 << 10;

/* ---- Files ---- */

static int open_flags(unsigned flags)
{
	int out = O_CLOEXEC | O_NOFOLLOW | (flags & DISK_WRITE ? O_RDWR : O_RDONLY);
	if (flags & DISK_CREATE)
		out |= O_CREAT | (flags & DISK_REPLACE ? O_TRUNC : O_EXCL);
	return out;
}

/* Rejects anything but a regular file: open(2) also succeeds on a directory. */
static int check_is_file(int fd)
{
	struct stat st;
	if (fstat(fd, &st) < 0)
		return -errno;
	if (S_ISDIR(st.st_mode))
		return -EISDIR;
	return S_ISREG(st.st_mode) ? 0 : -EINVAL;
}

/*
 * Disables copy-on-write, best effort: our files are preallocated and have their own checksums.
 * Without this a write may fail with -ENOSPC, which the engine tolerates.
 */
static void write_in_place(int fd)
{
	int flags;

	if (ioctl(fd, FS_IOC_GETFLAGS, &flags) < 0)
		return;
	flags |= FS_NOCOW_FL;
	(void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
}

static int posix_open(struct disk *base, const char *path, unsigned flags, struct disk_file **ret)
{
	struct posix_disk *disk = posix_disk_of(base);
	int r = disk_path_check(path);
	if (r < 0)
		return r;
	struct posix_file *file = calloc(1, sizeof(*file));
	if (!file)
		return -ENOMEM;

	file->base.disk = base;
	file->direct = flags & DISK_DIRECT;
	file->direct_fd = -1;
	file->once_fd = -1;
	/* A previous user may have left dirty pages. */
	atomic_init(&file->unflushed, true);
	file->fd = openat(disk->dir_fd, path, open_flags(flags), 0600);
	r = file->fd < 0 ? -errno : check_is_file(file->fd);
	if (r == 0 && (flags & DISK_CREATE)) {
		if (disk->copies_on_write)
			write_in_place(file->fd);
		r = fd_give_to_owner(file->fd, disk->dir_fd);
		if (r < 0 && !(flags & DISK_REPLACE))
			(void)unlinkat(disk->dir_fd, path, 0);
	}
	if (r == 0 && (flags & DISK_WRITE) && file->direct && !disk->no_direct) {
		const int direct = O_WRONLY | O_DIRECT | O_CLOEXEC | O_NOFOLLOW;
		file->direct_fd = openat(disk->dir_fd, path, direct);
		if (file->direct_fd < 0 && errno != EINVAL && errno != EOPNOTSUPP)
			r = -errno;
	}
	if (r < 0) {
		fd_close(&file->fd);
		free(file);
		return r;
	}
	/* Advice: a long read is then one request, however small the device's read-ahead is. */
	if (flags & DISK_READ_EXACT)
		(void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_RANDOM);
	if (flags & DISK_READ_FRESH)
		(void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_DONTNEED);
	file->writes_whole = flags & DISK_WRITE_WHOLE;
	/* If this fails, reads are buffered. */
	if ((flags & DISK_READ_ONCE) && !disk->no_direct)
		file->once_fd =
			openat(disk->dir_fd, path, O_RDONLY | O_DIRECT | O_CLOEXEC | O_NOFOLLOW);
	*ret = &file->base;
	return 0;
}

static void posix_close(struct disk_file *base)
{
	struct posix_file *file = posix_file_of(base);
	fd_close(&file->direct_fd);
	fd_close(&file->once_fd);
	fd_close(&file->fd);
	free(file);
}

static bool is_long_and_aligned(const void *data, size_t size, uint64_t offset)
{
	return size >= READ_LONG &&
	       ((uintptr_t)data | size | (uintptr_t)offset) % DISK_BLOCK_SIZE == 0;
}

/* Reads with O_DIRECT, in slices while short commits are active. */
static int read_direct(const struct posix_file *file, uint8_t *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	const size_t slice = posix_share_slice(posix_disk_of(file->base.disk));

	waiting_for_disk();
	*ret = 0;
	while (*ret < size) {
		const size_t wanted = size - *ret < slice ? size - *ret : slice;
		size_t got;
		int r = fd_read_at(file->once_fd, data + *ret, wanted, offset + *ret, &got);
		if (r < 0)
			return r;
		*ret += got;
		if (got < wanted)
			break;
	}
	return 0;
}

/*
 * Announces the wait, so that other threads can send their reads to the device meanwhile. That costs
 * more than a read from the page cache, so it stops while all reads are quick.
 */
static int read_buffered(const struct posix_file *file, void *data, size_t size, uint64_t offset,
			 size_t *ret)
{
	atomic_uint *quick_reads = &posix_disk_of(file->base.disk)->quick_reads;
	const bool may_wait = atomic_load(quick_reads) < QUICK_READS_MIN;

	if (may_wait)
		waiting_for_disk();
	const uint64_t start_us = clock_now_us();
	const int r = fd_read_at(file->fd, data, size, offset, ret);
	if (clock_now_us() - start_us > QUICK_READ_US)
		atomic_store(quick_reads, 0);
	else if (may_wait)
		atomic_fetch_add(quick_reads, 1);
	return r;
}

static int read_file(const struct posix_file *file, void *data, size_t size, uint64_t offset,
		     size_t *ret)
{
	if (file->once_fd >= 0 && is_long_and_aligned(data, size, offset)) {
		/*
		 * Any error falls back to a buffered read. O_DIRECT cannot resume after a short
		 * read, and reports bad sectors as ENODATA, EILSEQ etc., where the page cache
		 * reports EIO.
		 */
		if (read_direct(file, data, size, offset, ret) == 0)
			return 0;
	}
	return read_buffered(file, data, size, offset, ret);
}

static int posix_read(struct disk_file *base, void *data, size_t size, uint64_t offset, size_t *ret)
{
	struct posix_disk *disk = posix_disk_of(base->disk);
	const struct posix_use use = posix_share_begin_transfer(disk, size);

	const int r = read_file(posix_file_of(base), data, size, offset, ret);
	posix_share_end(disk, &use);
	return r;
}

static void posix_read_ahead(struct disk_file *base, uint64_t offset, uint64_t size)
{
	for (uint64_t done = 0, piece; done < size; done += piece) {
		piece = size - done < READ_AHEAD_PIECE ? size - done : READ_AHEAD_PIECE;
		(void)posix_fadvise(posix_file_of(base)->fd, (off_t)(offset + done), (off_t)piece,
				    POSIX_FADV_WILLNEED);
	}
}

static int posix_size(struct disk_file *base, uint64_t *ret)
{
	struct stat st;
	if (fstat(posix_file_of(base)->fd, &st) < 0)
		return -errno;
	*ret = (uint64_t)st.st_size;
	return 0;
}

/* Unwritten extents count as holes. Without SEEK_DATA, everything counts as data. */
static uint64_t posix_next_data(struct disk_file *base, uint64_t offset)
{
	off_t at = lseek(posix_file_of(base)->fd, (off_t)offset, SEEK_DATA);
	if (at >= 0)
		return (uint64_t)at;
	return errno == ENXIO ? UINT64_MAX : offset;
}

static int posix_truncate(struct disk_file *base, uint64_t size)
{
	struct posix_file *file = posix_file_of(base);
	while (ftruncate(file->fd, (off_t)size) < 0) {
		if (errno != EINTR)
			return -errno;
	}
	atomic_store(&file->unflushed, true);
	return 0;
}

static int write_piece(int fd, const char *data, size_t size, uint64_t offset)
{
	while (size) {
		ssize_t n = pwrite(fd, data, size, (off_t)offset);
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return n < 0 ? -errno : -EIO;
		data += n;
		size -= (size_t)n;
		offset += (uint64_t)n;
	}
	return 0;
}

/* Writes zeros over holes and existing zeros only, preserving the contents. */
static int write_zeros(int fd, uint64_t from, uint64_t to)
{
	static const char zeros[RESERVE_PIECE];
	uint8_t there[RESERVE_PIECE];
	size_t piece;

	for (uint64_t at = from; at < to; at += piece) {
		size_t got;
		piece = to - at < sizeof(there) ? (size_t)(to - at) : sizeof(there);
		int r = fd_read_at(fd, there, piece, at, &got);
		if (r == 0 && !slice_is_zero((struct slice){there, got}) && piece > DISK_BLOCK_SIZE)
			piece = DISK_BLOCK_SIZE - (size_t)(at % DISK_BLOCK_SIZE);
		if (r == 0 && slice_is_zero((struct slice){there, got < piece ? got : piece}))
			r = write_piece(fd, zeros, piece, at);
		if (r < 0)
			return r;
	}
	return 0;
}

/* Without fallocate, writes zeros and flushes: some filesystems report -ENOSPC only then. */
static int reserve(int fd, uint64_t offset, uint64_t size)
{
	while (fallocate(fd, 0, (off_t)offset, (off_t)size) < 0) {
		if (errno == EOPNOTSUPP || errno == ENOSYS) {
			int r = write_zeros(fd, offset, offset + size);
			return r == 0 && fdatasync(fd) < 0 ? -errno : r;
		}
		if (errno != EINTR)
			return -errno;
	}
	return 0;
}

static int posix_reserve(struct disk_file *base, uint64_t offset, uint64_t size)
{
	struct posix_file *file = posix_file_of(base);
	if (size == 0)
		return 0;
	off_t end;
	if (ckd_add(&end, offset, size))
		return -EFBIG;
	int r = reserve(file->fd, offset, size);
	atomic_store(&file->unflushed, true);
	return r;
}

/* ---- Names ---- */

static int open_dir(struct posix_disk *disk, const char *path)
{
	int r = disk_path_check(path);
	if (r < 0)
		return r;
	const int flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW;
	int fd = openat(disk->dir_fd, *path ? path : ".", flags);
	return fd < 0 ? -errno : fd;
}

static int posix_mkdir(struct disk *base, const char *path)
{
	struct posix_disk *disk = posix_disk_of(base);
	int r = disk_path_check(path);
	if (r < 0)
		return r;
	if (mkdirat(disk->dir_fd, path, 0700) < 0)
		return -errno;
	CLEANUP(fd_close) int fd = open_dir(disk, path);
	r = fd < 0 ? fd : fd_give_to_owner(fd, disk->dir_fd);
	if (r < 0)
		(void)unlinkat(disk->dir_fd, path, AT_REMOVEDIR);
	return r;
}

static int remove_name(struct disk *base, const char *path, int flags)
{
	int r = disk_path_check(path);
	if (r < 0)
		return r;
	return unlinkat(posix_disk_of(base)->dir_fd, path, flags) < 0 ? -errno : 0;
}

static int posix_rmdir(struct disk *base, const char *path)
{
	return remove_name(base, path, AT_REMOVEDIR);
}

static int posix_unlink(struct disk *base, const char *path)
{
	return remove_name(base, path, 0);
}

static int posix_rename(struct disk *base, const char *from, const char *to)
{
	int dir_fd = posix_disk_of(base)->dir_fd;
	int r = disk_path_check(from);
	if (r == 0)
		r = disk_path_check(to);
	if (r < 0)
		return r;
	return renameat(dir_fd, from, dir_fd, to) < 0 ? -errno : 0;
}

static int posix_sync_dir(struct disk *base, const char *path)
{
	int fd = open_dir(posix_disk_of(base), path);
	if (fd < 0)
		return fd;
	int r = fsync(fd) < 0 ? -errno : 0;
	(void)close(fd);
	return r;
}

static int entry_is_dir(const struct dir_iter *entry, bool *ret)
{
	if (entry->type != DT_UNKNOWN) {
		*ret = entry->type == DT_DIR;
		return 0;
	}
	struct stat st;
	if (fstatat(entry->fd, entry->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	*ret = S_ISDIR(st.st_mode);
	return 0;
}

static int posix_list(struct disk *base, const char *path, disk_list_fn *fn, void *arg)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	int fd = open_dir(posix_disk_of(base), path);

	int r = fd < 0 ? fd : dir_iter_open(fd, ".", &it);
	fd_close(&fd);
	while (dir_iter_next(&it, &r)) {
		bool is_dir = false;
		int visited = entry_is_dir(&it, &is_dir);
		if (visited == -ENOENT)
			continue; /* removed meanwhile */
		if (visited == 0)
			visited = fn(arg, it.name, is_dir);
		if (visited < 0)
			return visited;
	}
	return r;
}

/* ---- The disk ---- */

static int posix_space(struct disk *base, struct disk_space *ret)
{
	struct statvfs vfs;
	if (fstatvfs(posix_disk_of(base)->dir_fd, &vfs) < 0)
		return -errno;
	*ret = (struct disk_space){.total = (uint64_t)vfs.f_blocks * vfs.f_frsize,
				   .available = (uint64_t)vfs.f_bavail * vfs.f_frsize};
	return 0;
}

static void posix_free(struct disk *base)
{
	struct posix_disk *disk = posix_disk_of(base);
	disk_rings_free(disk->rings);
	disk_workers_free(disk->workers);
	fd_close(&disk->lock_fd);
	fd_close(&disk->dir_fd);
	mutex_done(&disk->pacer_lock);
	free(disk);
}

static const struct disk_ops posix_ops = {
	.open = posix_open,
	.close = posix_close,
	.read = posix_read,
	.commit = posix_commit,
	.flush = posix_flush,
	.size = posix_size,
	.read_ahead = posix_read_ahead,
	.pace_ms = posix_pace_ms,
	.next_data = posix_next_data,
	.truncate = posix_truncate,
	.reserve = posix_reserve,
	.mkdir = posix_mkdir,
	.rmdir = posix_rmdir,
	.unlink = posix_unlink,
	.rename = posix_rename,
	.sync_dir = posix_sync_dir,
	.list = posix_list,
	.space = posix_space,
	.identity = posix_identity,
	.original_user = posix_original_user,
	.lock = posix_lock,
	.free = posix_free,
};

/*
 * Probes O_DIRECT once, on an O_TMPFILE. If that cannot be created (a read-only or full disk), each
 * file finds out at its first write.
 */
static bool direct_is_refused(int dir_fd)
{
	int fd = openat(dir_fd, ".", O_TMPFILE | O_WRONLY | O_DIRECT | O_CLOEXEC, 0600);
	if (fd < 0)
		return errno == EINVAL;
	void *block = nullptr;
	bool refused = false;
	if (posix_memalign(&block, DISK_BLOCK_SIZE, DISK_BLOCK_SIZE) == 0) {
		memset(block, 0, DISK_BLOCK_SIZE);
		refused = pwrite(fd, block, DISK_BLOCK_SIZE, 0) < 0 && errno == EINVAL;
	}
	free(block);
	(void)close(fd);
	return refused;
}

static const char *name_of(const struct posix_disk *disk, enum disk_path path)
{
	if (path == DISK_PATH_BUFFERED)
		return "buffered";
	if (disk->no_direct)
		return disk->rings ? "io_uring, buffered (O_DIRECT refused)"
				   : "threads, buffered (O_DIRECT refused)";
	return disk->rings ? "io_uring" : "threads";
}

static int posix_setup(struct posix_disk *disk, const char *dir, enum disk_path path,
		       struct reterr *err)
{
	disk->dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (disk->dir_fd < 0)
		return reterr_set(err, -errno, "cannot open the directory %s: %s", dir,
				  strerror(errno));
	int r = disk_workers_new(&disk->workers);
	if (r == 0 && path != DISK_PATH_THREADS) {
		r = disk_rings_new(&disk->rings);
		if (r < 0 && path != DISK_PATH_IO_URING)
			r = 0;
	}
	if (r < 0)
		return reterr_set(err, r, "cannot set up commits to %s: %s", dir, strerror(-r));
	struct statfs fs;
	disk->copies_on_write = fstatfs(disk->dir_fd, &fs) == 0 && fs.f_type == BTRFS_SUPER_MAGIC;
	disk->no_direct = path == DISK_PATH_BUFFERED || direct_is_refused(disk->dir_fd);
	disk->ops = posix_ops;
	disk->ops.name = name_of(disk, path);
	disk->base.ops = &disk->ops;
	return 0;
}

int disk_posix_open(const char *dir, enum disk_path path, struct reterr *err, struct disk **ret)
{
	struct posix_disk *disk = calloc(1, sizeof(*disk));
	if (!disk)
		return reterr_set(err, -ENOMEM, "out of memory");
	disk->dir_fd = -1;
	disk->lock_fd = -1;
	disk->clock = clock_system();
	mutex_init(&disk->pacer_lock, "engine.pacer");
	int r = posix_setup(disk, dir, path, err);
	if (r < 0) {
		posix_free(&disk->base);
		return r;
	}
	*ret = &disk->base;
	return 0;
}
