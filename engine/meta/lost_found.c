/* Saves the data that a repair discards in the store's lost+found/. */
#include "engine/meta/lost_found.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/slice.h"

constexpr int PIECE_SIZE = 1 << 20;

int lost_found_path(struct disk *disk, const char *name, char path[static DISK_PATH_MAX])
{
	int r = disk_mkdir(disk, LOST_FOUND);

	/* Sync even if it existed: an earlier repair may have crashed before doing so. */
	if (r == 0 || r == -EEXIST)
		r = disk_sync_dir(disk, "");
	if (r < 0)
		return r;
	(void)snprintf(path, DISK_PATH_MAX, LOST_FOUND "/%s", name);
	return disk_free_path(disk, path);
}

int lost_found_copy(struct disk *disk, struct disk_file *file, uint64_t from, uint64_t to,
		    const char *path)
{
	struct disk_file *copy = nullptr;
	uint8_t *piece = malloc(PIECE_SIZE);
	uint64_t at = from;

	int r = piece ? disk_open(disk, path, DISK_WRITE | DISK_CREATE | DISK_REPLACE, &copy)
		      : -ENOMEM;
	while (r == 0 && at < to) {
		size_t got, want = to - at < PIECE_SIZE ? (size_t)(to - at) : PIECE_SIZE;
		r = disk_read_around(file, piece, want, at, &got, nullptr);
		if (r < 0 || got == 0)
			break;
		if (!slice_is_zero((struct slice){.data = piece, .size = got}))
			r = disk_write(copy, piece, got, at - from);
		at += got;
	}
	if (r == 0)
		r = disk_truncate(copy, at - from);
	if (r == 0)
		r = disk_flush(copy);
	disk_close(copy);
	free(piece);
	return r == 0 ? disk_sync_dir(disk, LOST_FOUND) : r;
}
