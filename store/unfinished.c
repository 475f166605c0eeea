/* Locks a marker, and keeps its note. */
#include "store/unfinished.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"

/* The children of a killed command share its lock, and may outlive it for a moment. */
constexpr int LOCK_WAIT_MS = 2000;
constexpr int LOCK_POLL_MS = 10;

/* -EAGAIN it is locked, or has just been removed. */
static int try_lock(int directory, const char *name)
{
	const int flags = O_RDWR | O_NOFOLLOW | O_CLOEXEC;
	struct stat opened, named;

	CLEANUP(fd_close) int fd = openat(directory, name, flags | O_CREAT | O_EXCL, 0600);
	const bool adopted = fd < 0 && errno == EEXIST;
	if (adopted)
		fd = openat(directory, name, flags);
	if (fd < 0)
		return adopted && errno == ENOENT ? -EAGAIN : -errno;
	/* Some network filesystems have no locks. */
	if (flock(fd, LOCK_EX | LOCK_NB) < 0 && (adopted || errno == EAGAIN))
		return -errno;
	if (fstat(fd, &opened) < 0 || fstatat(directory, name, &named, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? -EAGAIN : -errno;
	if (opened.st_ino != named.st_ino)
		return -EAGAIN;
	if (adopted &&
	    (!S_ISREG(opened.st_mode) || opened.st_uid != geteuid() || opened.st_nlink > 1))
		return -EEXIST;
	return fd_take(&fd);
}

int unfinished_lock(int directory, const char *name, struct reterr *err)
{
	int r = try_lock(directory, name);

	for (unsigned ms = 0; r == -EAGAIN && ms < LOCK_WAIT_MS; ms += LOCK_POLL_MS) {
		clock_sleep_ms(LOCK_POLL_MS);
		r = try_lock(directory, name);
	}
	if (r == -EAGAIN)
		return reterr_set(err, -EBUSY, "another protofs command is creating it");
	if (r == -EEXIST)
		return reterr_set(err, r, "another user has begun to create it, and has left %s",
				  name);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : r;
}

int unfinished_read(int marker, char ret[static UNFINISHED_NOTE_SIZE])
{
	size_t size = 0;

	const int r = fd_read_at(marker, ret, UNFINISHED_NOTE_SIZE - 1, 0, &size);
	ret[r < 0 ? 0 : size] = '\0';
	return r;
}

/* The NUL cuts off a longer note, so one write replaces it. */
int unfinished_write(int directory, int marker, const char *note)
{
	int r = lseek(marker, 0, SEEK_SET) < 0 ? -errno : fd_write(marker, note, strlen(note) + 1);
	if (r == 0 && fsync(marker) < 0)
		r = -errno;
	return r < 0 ? r : io_sync_dir(directory);
}
