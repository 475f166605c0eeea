/* Complete reads and writes on file descriptors, and ownership of files that root creates. */
#include "base/fd.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

/* Linux transfers just under 2 GiB per call; stay below that, page-aligned. */
constexpr int PIECE_MAX = 1 << 30;
constexpr int COPY_SIZE = 64 << 10;

void fd_close(int *fd)
{
	if (*fd >= 0)
		(void)close(*fd);
	*fd = -1;
}

int fd_take(int *fd)
{
	int taken = *fd;
	*fd = -1;
	return taken;
}

int fd_read_at(int fd, void *data, size_t size, uint64_t offset, size_t *ret)
{
	uint8_t *to = data;
	size_t done = 0;

	while (done < size) {
		size_t piece = size - done < PIECE_MAX ? size - done : PIECE_MAX;
		ssize_t n = pread(fd, to + done, piece, (off_t)(offset + done));
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -errno;
		if (n == 0)
			break;
		done += (size_t)n;
	}
	*ret = done;
	return 0;
}

int fd_write(int fd, const void *data, size_t size)
{
	const uint8_t *from = data;

	while (size > 0) {
		ssize_t n = write(fd, from, size < PIECE_MAX ? size : PIECE_MAX);
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return n < 0 ? -errno : -EIO;
		from += n;
		size -= (size_t)n;
	}
	return 0;
}

int fd_copy(int from, int to)
{
	uint8_t data[COPY_SIZE];
	size_t n = COPY_SIZE;
	int r = 0;

	for (uint64_t done = 0; r == 0 && n == COPY_SIZE; done += n) {
		r = fd_read_at(from, data, COPY_SIZE, done, &n);
		if (r == 0)
			r = fd_write(to, data, n);
	}
	return r;
}

int fd_give_to_owner(int fd, int dir_fd)
{
	struct stat dir;

	if (geteuid() != 0)
		return 0;
	return fstat(dir_fd, &dir) < 0 ? -errno : fd_give(fd, dir.st_uid, dir.st_gid);
}

int fd_give(int fd, uid_t uid, gid_t gid)
{
	struct stat st;

	if (fstat(fd, &st) < 0)
		return -errno;
	/* A file with a second link is not new, and may belong to another user. */
	if (st.st_uid == uid || (!S_ISDIR(st.st_mode) && st.st_nlink > 1))
		return 0;
	if (fchown(fd, uid, gid) == 0)
		return 0;
	/*
	 * Best effort: vfat, CIFS and NFS with root_squash fix the owner, and a container may lack
	 * the capability or the uid mapping.
	 */
	return errno == EPERM || errno == EINVAL || errno == EOPNOTSUPP || errno == ENOSYS ? 0
											   : -errno;
}
