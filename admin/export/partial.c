/* Publishes a file under its final name. */
#include "admin/export/partial.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/uuid.h"

void partial_init(struct partial *partial, uint64_t id, bool overwrite)
{
	(void)snprintf(partial->name, sizeof(partial->name), PARTIAL_PREFIX "%016" PRIx64, id);
	partial->overwrite = overwrite;
}

int partial_check(const struct partial *partial, int at, const char *name)
{
	struct stat st;

	if (fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode))
		return -EISDIR;
	return partial->overwrite ? 0 : -EEXIST;
}

constexpr int COPY_SIZE = 32 << 10;

/* Whether the file NAME begins with all bytes of the file FROM. */
static bool begins_with(int at, const char *name, int from)
{
	CLEANUP(fd_close) int fd = openat(at, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	uint8_t wanted[COPY_SIZE], found[COPY_SIZE];
	bool is_same = fd >= 0;

	for (size_t n = COPY_SIZE, got = 0, done = 0; is_same && n == COPY_SIZE; done += n)
		is_same = fd_read_at(from, wanted, COPY_SIZE, done, &n) == 0 &&
			  fd_read_at(fd, found, n, done, &got) == 0 && got == n &&
			  memcmp(wanted, found, n) == 0;
	return is_same;
}

/*
 * Copies the temporary file to NAME, a segment in space/ of a mount. The segment may have these
 * bytes already, and may have grown or be read-only.
 */
static int copy_segment(const struct partial *partial, int at, const char *name)
{
	const int flags = O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC;
	CLEANUP(fd_close) int from = openat(at, partial->name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	struct stat st;

	if (from < 0 || fstat(from, &st) < 0)
		return -errno;
	if (partial->overwrite && begins_with(at, name, from))
		return 0;
	CLEANUP(fd_close)
	int to = openat(at, name, flags | (partial->overwrite ? O_TRUNC : O_EXCL),
			st.st_mode & ACCESSPERMS);
	if (to < 0)
		return -errno;
	const int r = fd_copy(from, to);
	if (r < 0)
		return r;
	(void)futimens(to, (struct timespec[]){st.st_atim, st.st_mtim}); /* for resume_has_file() */
	return close(fd_take(&to)) < 0 ? -errno : 0;
}

int partial_publish(const struct partial *partial, int at, const char *name)
{
	if (renameat2(at, partial->name, at, name, partial->overwrite ? 0 : RENAME_NOREPLACE) == 0)
		return 0;
	int r = -errno;
	/* A mount refuses to rename a file to a segment. */
	if (r == -EXDEV && uuid_parse(name, &(struct uuid){}) == 0)
		r = copy_segment(partial, at, name);
	else if (r == -EINVAL) /* NFS lacks RENAME_NOREPLACE. */
		r = io_link(at, partial->name, at, name);
	/* exFAT through FUSE lacks both. The kernel has just checked that the name is free. */
	if (r == -EOPNOTSUPP)
		return renameat(at, partial->name, at, name) < 0 ? -errno : 0;
	if (r == 0)
		partial_discard(partial, at);
	return r;
}

void partial_discard(const struct partial *partial, int at)
{
	(void)unlinkat(at, partial->name, 0);
}
