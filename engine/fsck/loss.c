/* Keeps the store's corrupt and lost ranges (engine/damage.h) up to date during a repair. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "engine/fsck/fsck.h"
#include "engine/meta/lost_found.h"

int fsck_load_damage(struct fsck *f, struct reterr *err)
{
	const int r = damage_file_read(f->disk, &f->superblock, &f->damage, err);

	/* A crash between the two copies looks the same, and any mount rewrites them. */
	f->damage_changed = r > 0;
	return r < 0 ? r : 0;
}

int fsck_save_damage(struct fsck *f, struct reterr *err)
{
	int r = 0;

	if (f->damage_changed) {
		f->damage.generation++;
		r = damage_file_write(f->disk, &f->damage, err);
	}
	f->damage_changed = r < 0;
	if (r < 0 || f->damage.lost.count == 0 || f->superblock.flags & SUPERBLOCK_LOST)
		return r;
	struct superblock next = f->superblock;
	next.flags |= SUPERBLOCK_LOST;
	r = superblock_write(f->disk, &next, err);
	if (r == 0)
		f->superblock = next;
	return r;
}

/* A range that does not fit is still reported, and a deep check finds it again. */
void fsck_set_corrupt(struct fsck *f, const struct segment_range *range)
{
	f->damage_changed |= damage_file_add_corrupt(&f->damage, range);
}

void fsck_set_intact(struct fsck *f, const struct segment_range *range)
{
	if (segment_ranges_find(&f->damage.corrupt, range, nullptr))
		f->damage_changed |= segment_ranges_remove(&f->damage.corrupt, range) == 0;
}

int fsck_set_lost(struct fsck *f, const struct segment_range *range)
{
	struct segment_range one = *range;

	f->damage_changed = true;
	return damage_file_lose(&f->damage, &(struct segment_ranges){.items = &one, .count = 1},
				nullptr);
}

static int kept_path(struct fsck *f, const struct uuid *segment, uint64_t offset,
		     char path[static DISK_PATH_MAX])
{
	char name[DISK_PATH_MAX], text[UUID_TEXT_LENGTH + 1];

	(void)snprintf(name, sizeof(name), "%s.%020" PRIu64, uuid_format(segment, text), offset);
	return lost_found_path(f->disk, name, path);
}

int fsck_keep_bytes(struct fsck *f, struct disk_file *file, uint64_t start,
		    const struct segment_range *range)
{
	char path[DISK_PATH_MAX];

	int r = kept_path(f, &range->segment, range->from, path);
	if (r == 0)
		r = lost_found_copy(f->disk, file, range->from - start, range->to - start, path);
	if (r == 0)
		fsck_fixed(f, "the damaged bytes are kept in %s", path);
	return r;
}

int fsck_keep_part(struct fsck *f, const struct uuid *segment, uint64_t start)
{
	char path[DISK_PATH_MAX], kept[DISK_PATH_MAX];

	part_path(PART_DATA, segment, start, path);
	int r = kept_path(f, segment, start, kept);
	if (r == 0)
		r = disk_rename(f->disk, path, kept);
	if (r == 0 || r == -ENOENT)
		r = disk_sync_dir(f->disk, LOST_FOUND);
	for (enum part_file file = PART_TABLE; r == 0 && file <= PART_BLOCK_SUMS; file++) {
		part_path(file, segment, start, path);
		(void)disk_unlink(f->disk, path);
	}
	part_dir(PART_DATA, segment, path);
	return r < 0 ? r : disk_sync_dir(f->disk, path);
}
