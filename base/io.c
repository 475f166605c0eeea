/* Whole-file reads, atomic replacement, and directory operations. */
#include "base/io.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/fd.h"
#include "base/lock.h"
#include "base/os/dir_iter.h"
#include "base/reterr.h"

constexpr int READ_CHUNK_SIZE = 16384;
constexpr int DIRECT_ALIGNMENT = 4096;
constexpr int TREE_FDS = 16;

int io_read_file(int at, const char *name, struct buf *buf)
{
	CLEANUP(fd_close) int fd = openat(at, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0)
		return -errno;
	for (;;) {
		size_t room = buf->max - buf->size < READ_CHUNK_SIZE ? buf->max - buf->size
								     : READ_CHUNK_SIZE;
		char extra; /* detects a file larger than the buffer */
		int r = buf_reserve(buf, room);
		if (r < 0)
			return r;
		ssize_t n = room ? read(fd, buf->data + buf->size, room) : read(fd, &extra, 1);
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -errno;
		if (n == 0)
			return 0;
		if (!room)
			return -EFBIG;
		buf->size += (size_t)n;
	}
}

/* The contents are those of the file FROM, or DATA if that is negative. */
static int replace(int at, const char *name, int from, struct slice data, mode_t mode)
{
	char temporary[NAME_MAX + 1];
	int length = snprintf(temporary, sizeof(temporary), "%s.tmp", name);
	if (length < 0 || (size_t)length >= sizeof(temporary))
		return -ENAMETOOLONG;
	CLEANUP(fd_close)
	int fd = openat(at, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, mode);
	if (fd < 0)
		return -errno;
	int r = fd_give_to_owner(fd, at);
	if (r == 0)
		r = from < 0 ? fd_write(fd, data.data, data.size) : fd_copy(from, fd);
	locks_assert_may_flush();
	if (r == 0 && fsync(fd) < 0)
		r = -errno;
	if (r == 0 && renameat(at, temporary, at, name) < 0)
		r = -errno;
	if (r < 0) {
		(void)unlinkat(at, temporary, 0);
		return r;
	}
	return io_sync_dir(at);
}

int io_replace_file(int at, const char *name, const void *data, size_t size, mode_t mode)
{
	return replace(at, name, -1, (struct slice){data, size}, mode);
}

int io_copy_file(int from, int to, const char *name, mode_t mode)
{
	CLEANUP(fd_close)
	int fd = openat(from, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	return fd < 0 ? -errno : replace(to, name, fd, (struct slice){}, mode);
}

static int explain(int r, const char *verb, const char *directory, const char *name,
		   struct reterr *err)
{
	return reterr_set(err, r, "cannot %s '%s/%s': %s", verb, directory, name, strerror(-r));
}

int io_load(const char *directory, const char *name, struct buf *buf, struct reterr *err)
{
	CLEANUP(fd_close) int at = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int r = at < 0 ? -errno : io_read_file(at, name, buf);
	return r < 0 ? explain(r, "read", directory, name, err) : 0;
}

int io_save(const char *directory, const char *name, const void *data, size_t size,
	    struct reterr *err)
{
	CLEANUP(fd_close) int at = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int r = at < 0 ? -errno : io_replace_file(at, name, data, size, 0600);
	return r < 0 ? explain(r, "write", directory, name, err) : 0;
}

int io_remove(const char *directory, const char *name, struct reterr *err)
{
	CLEANUP(fd_close) int at = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int r = at < 0 || unlinkat(at, name, 0) < 0 ? -errno : io_sync_dir(at);
	return r < 0 && r != -ENOENT ? explain(r, "remove", directory, name, err) : 0;
}

int io_read_start(int at, const char *name, char *text, size_t size)
{
	CLEANUP(fd_close) int fd = openat(at, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	const ssize_t n = fd < 0 ? -1 : read(fd, text, size - 1);

	text[n > 0 ? n : 0] = '\0';
	return n < 0 ? -errno : (int)n;
}

int io_link(int from, const char *name, int to, const char *new_name)
{
	if (linkat(from, name, to, new_name, 0) == 0)
		return 0;
	return errno == EPERM || errno == ENOSYS || errno == EMLINK ? -EOPNOTSUPP : -errno;
}

int io_sync_dir(int at)
{
	/* AT may be an O_PATH descriptor, which fsync rejects. */
	CLEANUP(fd_close) int fd = openat(at, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return -errno;
	/* EINVAL: the filesystem does not sync directories. */
	locks_assert_may_flush();
	return fsync(fd) < 0 && errno != EINVAL ? -errno : 0;
}

int io_sync_parent(const char *path)
{
	char *copy = strdup(path);
	if (!copy)
		return -ENOMEM;
	CLEANUP(fd_close) int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int r = fd < 0 ? -errno : io_sync_dir(fd);
	free(copy);
	return r;
}

int io_dir_is_empty(const char *path)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(AT_FDCWD, path, &it);
	const bool empty = !dir_iter_next(&it, &r);
	return r < 0 ? r : empty;
}

static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
	(void)remove(path);
	return 0;
}

void io_remove_tree(const char *path)
{
	(void)nftw(path, remove_entry, TREE_FDS, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
}

void *io_alloc(size_t size)
{
	size_t rounded = (size + DIRECT_ALIGNMENT - 1) / DIRECT_ALIGNMENT * DIRECT_ALIGNMENT;
	return aligned_alloc(DIRECT_ALIGNMENT, rounded);
}
