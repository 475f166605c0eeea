/* See use.h. */
#include "admin/history/use.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/xattr.h>

#include "base/clock.h"
#include "base/fd.h"
#include "fs/core/files/xattr.h"

/* The writers of a record have an inode of their own. The daemon learns of a close a moment later. */
enum use use_of_record(const char *path)
{
	constexpr int POLLS_MAX = 100;
	constexpr int POLL_MS = 10;
	char value = 0;

	for (int polls = 0; polls < POLLS_MAX; polls++) {
		if (lgetxattr(path, XATTR_APPENDED, &value, 1) < 0 || value != '1')
			return USE_NONE;
		clock_sleep_ms(POLL_MS);
	}
	return USE_WRITE;
}

enum use use_of_file(const char *path, bool *ret_is_shared)
{
	struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
	char member[16];

	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0) /* EWOULDBLOCK: another program holds a write lease */
		return errno == ENOENT ? USE_NONE : errno == EWOULDBLOCK ? USE_WRITE : USE_UNKNOWN;
	const bool is_shared = fgetxattr(fd, XATTR_USED_BY, member, sizeof(member)) > 0;
	if (is_shared && member[0] != '0')
		return USE_ELSEWHERE;
	if (ret_is_shared)
		*ret_is_shared = is_shared;
	(void)signal(SIGIO, SIG_IGN); /* which announces that another program opens the file */
	if (fcntl(fd, F_SETLEASE, F_WRLCK) == 0)
		return USE_NONE;
	if (errno == EAGAIN)
		return fcntl(fd, F_SETLEASE, F_RDLCK) == 0 ? USE_READ : USE_WRITE;
	return fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK ? USE_WRITE
									    : USE_UNKNOWN;
}
