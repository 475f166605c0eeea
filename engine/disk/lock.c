/* The store's lock file, and the identity that distinguishes a store from a copy. */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/hex.h"
#include "base/io.h"
#include "base/os/proc_locks.h"
#include "engine/disk/posix.h"

constexpr int COMMAND_SIZE = 128;
constexpr int LOCK_TEXT_SIZE = 64;

static const char original_line[] = "original ";

/* The arguments of process PID on one printable line, else its name; "" if neither can be read. */
static void command_of(long pid, char text[COMMAND_SIZE])
{
	char path[64];
	(void)snprintf(path, sizeof(path), "/proc/%ld/cmdline", pid);
	int length = io_read_start(AT_FDCWD, path, text, COMMAND_SIZE);
	if (length <= 0) {
		(void)snprintf(path, sizeof(path), "/proc/%ld/comm", pid);
		length = io_read_start(AT_FDCWD, path, text, COMMAND_SIZE);
	}
	while (length > 0 && (text[length - 1] == '\0' || text[length - 1] == '\n'))
		text[--length] = '\0';
	for (int i = 0; i < length; i++) {
		if (text[i] == '\0')
			text[i] = ' ';
		else if (!isprint((unsigned char)text[i]))
			text[i] = '?';
	}
}

/* FD is the lock file. The pid in it may be that of another PID namespace. */
static int busy(const struct posix_disk *disk, int fd, struct reterr *err)
{
	char text[32];
	char command[COMMAND_SIZE] = "";

	(void)io_read_start(disk->dir_fd, "lock", text, sizeof(text));
	const long pid = proc_locks_holder(fd, (pid_t)strtol(text, nullptr, 10));
	if (pid > 0)
		command_of(pid, command);
	if (!*command)
		return reterr_set(err, -EBUSY, "store is in use by another process");
	return reterr_set(err, -EBUSY, "store is in use by process %ld (%s)", pid, command);
}

/* Readers may not be allowed to write the file; the lock does not need it. */
static int open_lock_file(const struct posix_disk *disk, bool exclusive)
{
	const int flags = O_CLOEXEC | O_NOFOLLOW;
	int fd = openat(disk->dir_fd, "lock", O_RDWR | O_CREAT | flags, 0600);
	if (fd >= 0) {
		int r = fd_give_to_owner(fd, disk->dir_fd);
		if (r < 0)
			fd_close(&fd);
		return r < 0 ? r : fd;
	}
	if (!exclusive && (errno == EROFS || errno == EACCES))
		fd = openat(disk->dir_fd, "lock", O_RDONLY | flags);
	return fd < 0 ? -errno : fd;
}

/* Seconds since 1970. */
static time_t boot_time(void)
{
	struct timespec now, up;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	(void)clock_gettime(CLOCK_BOOTTIME, &up);
	return now.tv_sec - up.tv_sec;
}

/*
 * Detects a volume snapshot, whose lock file has the original's pid and inode number. We hold the
 * lock on FD, so if that pid still locks that inode number, it is using the original. A copy that
 * was opened before has the pid in its second line.
 */
static long find_original_user(int fd)
{
	char text[LOCK_TEXT_SIZE] = "";
	struct stat st;
	size_t got;

	/* Pids are reused after a reboot. */
	if (fstat(fd, &st) < 0 || st.st_mtime < boot_time() ||
	    fd_read_at(fd, text, sizeof(text) - 1, 0, &got) < 0)
		return 0;
	const char *has_marker = strstr(text, original_line);
	long pid = strtol(has_marker ? has_marker + strlen(original_line) : text, nullptr, 10);
	return pid > 0 && pid != getpid() && proc_locks_has_flock((pid_t)pid, 0, st.st_ino) ? pid
											    : 0;
}

/* The pid is informational; the lock works without it. */
static void write_pid(int fd, long original_user)
{
	char text[LOCK_TEXT_SIZE];
	int length = snprintf(text, sizeof(text), "%ld\n", (long)getpid());
	if (original_user)
		length += snprintf(text + length, sizeof(text) - (size_t)length, "%s%ld\n",
				   original_line, original_user);
	if (ftruncate(fd, 0) == 0 && pwrite(fd, text, (size_t)length, 0) == length)
		return;
}

int posix_lock(struct disk *base, bool exclusive, struct reterr *err)
{
	struct posix_disk *disk = posix_disk_of(base);
	int fd = disk->lock_fd >= 0 ? disk->lock_fd : open_lock_file(disk, exclusive);
	if (fd < 0)
		return reterr_set(err, fd, "cannot open the store's lock file: %s", strerror(-fd));

	int r;
	do {
		r = flock(fd, (exclusive ? LOCK_EX : LOCK_SH) | LOCK_NB);
	} while (r < 0 && errno == EINTR);
	if (r < 0) {
		r = -errno;
		r = r == -EWOULDBLOCK
			    ? busy(disk, fd, err)
			    : reterr_set(err, r, "cannot lock the store: %s", strerror(-r));
		if (fd != disk->lock_fd)
			(void)close(fd);
		return r;
	}
	if (disk->lock_fd < 0)
		disk->original_user = find_original_user(fd);
	write_pid(fd, disk->original_user);
	disk->lock_fd = fd;
	return 0;
}

/* Reads a 16-byte hexadecimal id from PATH. Leaves OUT unchanged if it is unavailable. */
static void read_id(const char *path, uint8_t out[static 16])
{
	char text[64];
	uint8_t id[16];
	size_t digits = 0;

	(void)io_read_start(AT_FDCWD, path, text, sizeof(text));
	for (const char *c = text; *c && digits < 2 * sizeof(id); c++) {
		int value = hex_digit_any(*c);
		if (*c == '-')
			continue;
		if (value < 0)
			return;
		id[digits / 2] = (uint8_t)(digits % 2 ? id[digits / 2] | value : value << 4);
		digits++;
	}
	if (digits == 2 * sizeof(id))
		memcpy(out, id, sizeof(id));
}

int posix_identity(struct disk *base, struct disk_identity *ret)
{
	struct stat st;
	if (fstat(posix_disk_of(base)->dir_fd, &st) < 0)
		return -errno;
	*ret = (struct disk_identity){.inode = st.st_ino};
	/* Containers may lack the file, and then look alike. */
	read_id("/etc/machine-id", ret->machine);
	read_id("/sys/class/dmi/id/product_uuid", ret->hardware);
	posix_volume(posix_disk_of(base)->dir_fd, ret->volume);
	return 0;
}

long posix_original_user(struct disk *base)
{
	return posix_disk_of(base)->original_user;
}
