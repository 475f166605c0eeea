/* A failed run leaves whole segments, and bytes appended to the segments of the recorded point. */
#include "admin/backup/backup_segment.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"

struct reclaim {
	const struct backup_dir *dir;
	struct segments next; /* sorted */
	uint8_t *chunk;
};

static int drop_unused(void *arg, const struct uuid *segment, uint64_t)
{
	const struct reclaim *reclaim = arg;

	if (!segments_find(&reclaim->next, segment))
		(void)backup_dir_drop(reclaim->dir, segment);
	return 0;
}

/* Cuts the longer SUMS of the file FD back to RECORDED. Returns whether they then match its checksum. */
static bool rewind_sums(int fd, const struct point_segment *recorded, uint8_t *chunk,
			struct checksum_file *sums)
{
	const size_t line = (size_t)((recorded->length - 1) / ENGINE_SUM_SIZE);
	struct hash total;

	if (line >= sums->count || backup_dir_read_line(fd, sums, line, chunk) < 0)
		return false;
	struct engine_sum *last = &sums->sums[line];
	last->length = recorded->length - last->offset;
	last->hash = hash_of(chunk, (size_t)last->length);
	sums->count = line + 1;
	sums->length = recorded->length;
	return checksum_file_total(sums, &total) == 0 && hash_equal(&total, &recorded->checksum);
}

/* The file is never shorter than its .sum. The first truncation makes room for the new .sum. */
static int trim_unused(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct reclaim *reclaim = arg;
	const struct point_segment *recorded = backup_dir_find(reclaim->dir, segment);
	CLEANUP(checksum_file_done) struct checksum_file sums = {};
	struct stat st;

	if (!recorded || size <= recorded->length || segments_find(&reclaim->next, segment) ||
	    backup_dir_read_checksums(reclaim->dir, segment, &sums, nullptr) < 0 ||
	    sums.length < recorded->length || sums.length > size)
		return 0;
	CLEANUP(fd_close) int fd = backup_dir_open_segment(reclaim->dir, segment, true, nullptr);
	if (fd < 0 || ftruncate(fd, (off_t)sums.length) < 0 || fstat(fd, &st) < 0)
		return 0;
	/* A second link belongs to another backup, which has its own .sum. */
	if (sums.length > recorded->length && st.st_nlink == 1 &&
	    rewind_sums(fd, recorded, reclaim->chunk, &sums) &&
	    backup_dir_write_checksums(reclaim->dir, segment, &sums, nullptr) == 0)
		(void)!ftruncate(fd, (off_t)sums.length);
	return 0;
}

void backup_reclaim(const struct backup_dir *dir, const struct segments *next, uint8_t *chunk)
{
	struct reclaim reclaim = {.dir = dir, .next = *next, .chunk = chunk};

	reclaim.next.items = calloc(next->count + 1, sizeof(*next->items));
	if (!reclaim.next.items)
		return;
	if (next->count > 0)
		memcpy(reclaim.next.items, next->items, next->count * sizeof(*next->items));
	segments_sort(&reclaim.next);
	(void)backup_dir_list_others(dir, drop_unused, &reclaim, nullptr);
	(void)backup_dir_list(dir, dir->unfinished ? drop_unused : trim_unused, &reclaim, nullptr);
	segments_done(&reclaim.next);
}
