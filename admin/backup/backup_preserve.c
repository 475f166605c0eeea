/* The links stay valid, because segments only grow and all other files are replaced by renaming. */
#include "admin/backup/backup_dir.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"

/* Whether DIR has neither the bytes of RANGE nor a record of their loss. */
static bool is_new_loss(const struct backup_dir *dir, const struct segment_range *range)
{
	CLEANUP(checksum_file_done) struct checksum_file sums = {};

	return !segment_ranges_cover(&dir->point.lost, range) &&
	       (backup_dir_read_checksums(dir, &range->segment, &sums, nullptr) < 0 ||
		sums.length < range->to);
}

/* Creates the directory NAME durably, unless it exists, and opens it. */
static int make_directory(const struct backup_dir *dir, int at, const char *name)
{
	int r = file_owner_mkdir(at, name, 0700, file_owner_of(dir->segments, "."));
	if (r == 0)
		r = io_sync_dir(at);
	if (r < 0)
		return r;
	const int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 ? -errno : fd;
}

/* Keeps the result of an interrupted attempt. Hidden files other than points are a file manager's. */
static int link_or_copy(int from, int to, const char *name)
{
	struct stat st;

	if (name[0] == '.' && !point_file_parse_name(name, &(uint64_t){}))
		return 0;
	if (fstatat(from, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	const int r = S_ISDIR(st.st_mode) ? 0 : io_link(from, name, to, name);
	if (r == -EOPNOTSUPP)
		return io_copy_file(from, to, name, st.st_mode & ACCESSPERMS);
	return r == -EEXIST ? 0 : r;
}

/* Gives TO/NAME the files of the backup's directory NAME. */
static int preserve_files(const struct backup_dir *dir, int to, const char *name)
{
	CLEANUP(fd_close) int copy = make_directory(dir, to, name);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = copy < 0 ? copy : dir_iter_open(dir->top, name, &it);
	while (dir_iter_next(&it, &r))
		r = link_or_copy(it.fd, copy, it.name);
	return r < 0 ? r : io_sync_dir(copy);
}

/* Nothing relies on an attempt that has not reached roots/. Its copies take space, and grow stale. */
static void discard_attempt(const struct backup_dir *dir, const char *name)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/roots", name);
	if (faccessat(dir->top, path, F_OK, 0) < 0 && errno == ENOENT &&
	    snprintf(path, sizeof(path), "%s/%s", dir->path, name) < PATH_MAX)
		io_remove_tree(path);
}

bool backup_gains_loss(const struct backup_dir *dir, const struct segment_ranges *lost)
{
	for (size_t i = 0; dir->has_list && i < lost->count; i++)
		if (is_new_loss(dir, &lost->items[i]))
			return true;
	return false;
}

static char *name_of(uint64_t time_ns, char name[static BACKUP_DIR_PRESERVED_SIZE])
{
	(void)snprintf(name, BACKUP_DIR_PRESERVED_SIZE, BACKUP_DIR_PRESERVED "%" PRIu64, time_ns);
	return name;
}

/* The record is linked after the segments, and repeats the other files of roots/. */
int backup_find_preserved(struct backup_dir *dir, struct reterr *err)
{
	char name[BACKUP_DIR_PRESERVED_SIZE], path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%s", name_of(dir->time_ns, name), dir->record);
	if (dir->time_ns == 0)
		return 0;
	if (faccessat(dir->top, path, F_OK, 0) == 0)
		memcpy(dir->preserved, name, sizeof(name));
	else if (errno != ENOENT)
		return reterr_set(err, -errno, "%s: %s", name, strerror(errno));
	return 0;
}

int backup_preserve(struct backup_dir *dir, struct reterr *err)
{
	char name[BACKUP_DIR_PRESERVED_SIZE];

	if (dir->preserved[0])
		return 0;
	(void)name_of(dir->time_ns ? dir->time_ns : clock_wall_ns(), name);
	discard_attempt(dir, name);
	CLEANUP(fd_close) int top = make_directory(dir, dir->top, name);
	int r = top < 0 ? top : preserve_files(dir, top, "wal");
	if (r == 0)
		r = preserve_files(dir, top, "roots");
	if (r < 0) {
		discard_attempt(dir, name);
		return reterr_set(
			err, r,
			"this backup may have data that the store lacks, and keeping it in %s failed (%s): back up to another directory",
			name, strerror(-r));
	}
	memcpy(dir->preserved, name, sizeof(name));
	return 0;
}
