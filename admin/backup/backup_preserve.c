/* The links stay valid, because segments only grow and all other files are replaced by renaming. */
#include "admin/backup/backup_preserve.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/dir_iter.h"
#include "base/fd.h"
#include "base/io.h"
#include "process/log.h"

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

int backup_preserve(const struct backup_dir *dir, const struct segment_ranges *lost,
		    struct reterr *err)
{
	char name[sizeof(BACKUP_DIR_PRESERVED) + 20];
	bool needed = false;

	for (size_t i = 0; dir->has_list && !needed && i < lost->count; i++)
		needed = is_new_loss(dir, &lost->items[i]);
	if (!needed)
		return 0;
	(void)snprintf(name, sizeof(name), BACKUP_DIR_PRESERVED "%" PRIu64, dir->time_ns);
	CLEANUP(fd_close) int top = make_directory(dir->top, name);
	int r = top < 0 ? top : link_files(dir->top, top, "wal");
	if (r == 0)
		r = link_files(dir->top, top, "roots");
	if (r < 0)
		return reterr_set(
			err, r,
			"the store has lost data that this backup may have, and linking it into %s failed (%s): back up to another directory",
			name, strerror(-r));
	log_warning(
		"the store has lost data, so the previous backup is kept in '%s/%s': get the lost files with `protofs export`, then delete it",
		dir->path, name);
	return 0;
}
