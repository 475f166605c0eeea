/* The links stay valid, because segments only grow and all other files are replaced by renaming. */
#include "admin/backup/backup_preserve.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/dir_iter.h"
#include "base/fd.h"
#include "base/io.h"

/* Whether DIR has neither the bytes of RANGE nor a record of their loss. */
static bool is_new_loss(const struct backup_dir *dir, const struct segment_range *range)
{
	CLEANUP(checksum_file_done) struct checksum_file sums = {0};

	return !segment_ranges_cover(&dir->point.lost, range) &&
	       (backup_dir_read_checksums(dir, &range->segment, &sums, NULL) < 0 ||
		sums.length < range->to);
}

/* Creates the directory NAME durably, unless it exists, and opens it. */
static int make_directory(int at, const char *name)
{
	const int r = mkdirat(at, name, 0700) < 0 && errno != EEXIST ? -errno : io_sync_dir(at);
	if (r < 0)
		return r;
	const int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 ? -errno : fd;
}

/* Links the files of FROM/NAME into TO/NAME. Keeps the links of an interrupted attempt. */
static int link_files(int from, int to, const char *name)
{
	CLEANUP(fd_close) int copy = make_directory(to, name);
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	int r = copy < 0 ? copy : dir_iter_open(from, name, &it);
	while (dir_iter_next(&it, &r))
		if (it.type != DT_DIR && linkat(it.fd, it.name, copy, it.name, 0) < 0 &&
		    errno != EEXIST)
			r = -errno;
	return r < 0 ? r : io_sync_dir(copy);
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
	CLEANUP(fd_close) int top = make_directory(dir->top, name);
	int r = top < 0 ? top : link_files(dir->top, top, "wal");
	if (r == 0)
		r = link_files(dir->top, top, "roots");
	if (r < 0)
		return reterr_set(
			err, r,
			"this backup may have data that the store lacks, and linking it into %s failed (%s): back up to another directory",
			name, strerror(-r));
	memcpy(dir->preserved, name, sizeof(name));
	return 0;
}
