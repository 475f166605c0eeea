#include "engine/meta/damage_file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/meta/checksummed.h"

constexpr char MAGIC[] = "protodmg";

constexpr int HEADER_SIZE = 16;
constexpr int LIST_SIZE_MAX = 4 + SEGMENT_RANGES_MAX * SEGMENT_RANGE_ENCODED_SIZE;
constexpr int FILE_SIZE_MAX = HEADER_SIZE + 2 * LIST_SIZE_MAX + HASH_SIZE;

static const char *const paths[] = {"damage", "damage.copy"};

void damage_file_done(struct damage_file *file)
{
	segment_ranges_done(&file->lost);
	segment_ranges_done(&file->corrupt);
	file->generation = 0;
}

static int decode(struct slice in, struct damage_file *ret)
{
	if (in.size < HEADER_SIZE + HASH_SIZE || checksummed_check(in, in.size, MAGIC) < 0)
		return -EBADMSG;
	struct slice lists = {in.data + HEADER_SIZE, in.size - HEADER_SIZE - HASH_SIZE};
	ret->generation = load_le64(in.data + CHECKSUMMED_MAGIC_SIZE);
	int r = segment_ranges_decode(&lists, &ret->lost);
	return r < 0 ? r : segment_ranges_decode(&lists, &ret->corrupt);
}

/* Leaves RET empty after an error. -EBADMSG the file is corrupt or unreadable. */
static int read_copy(struct disk *disk, const char *path, struct damage_file *ret)
{
	void *data = nullptr;
	size_t size = 0;

	int r = disk_read_file(disk, path, FILE_SIZE_MAX, &data, &size);
	if (r == 0) {
		r = decode((struct slice){data, size}, ret);
		free(data);
	}
	if (r < 0)
		damage_file_done(ret);
	return r == -EIO || r == -EFBIG || r == -E2BIG || r == -ENODATA ? -EBADMSG : r;
}

int damage_file_read(struct disk *disk, const struct superblock *superblock,
		     struct damage_file *ret, struct reterr *err)
{
	struct damage_file copies[2] = {};
	unsigned valid = 0, missing = 0;

	for (size_t i = 0; i < ARRAY_SIZE(copies); i++) {
		const int r = read_copy(disk, paths[i], &copies[i]);
		if (r < 0 && r != -ENOENT && r != -EBADMSG) {
			damage_file_done(&copies[0]);
			return reterr_set(err, r, "%s: %s", paths[i], strerror(-r));
		}
		valid += r == 0;
		missing += r == -ENOENT;
	}
	if (valid == 0 && superblock->flags & SUPERBLOCK_LOST)
		return reterr_set(err, -EBADMSG,
				  "both %s and %s are missing or corrupt, so lost bytes cannot be "
				  "told from data; restore the store from its bucket or a backup",
				  paths[0], paths[1]);
	const bool agree = missing == 2 ||
			   (valid == 2 && copies[0].generation == copies[1].generation);
	const size_t newest = copies[1].generation > copies[0].generation;
	*ret = copies[newest];
	damage_file_done(&copies[1 - newest]);
	return !agree;
}

static int encode(const struct damage_file *file, struct buf *ret)
{
	int r = buf_append_zeros(ret, HEADER_SIZE);
	if (r == 0)
		r = segment_ranges_encode(&file->lost, ret);
	if (r == 0)
		r = segment_ranges_encode(&file->corrupt, ret);
	if (r == 0)
		r = buf_append_zeros(ret, HASH_SIZE);
	if (r < 0)
		return r;
	store_le64(ret->data + CHECKSUMMED_MAGIC_SIZE, file->generation);
	checksummed_finish(ret->data, ret->size, MAGIC);
	return 0;
}

int damage_file_write(struct disk *disk, const struct damage_file *file, struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = FILE_SIZE_MAX};

	int r = encode(file, &bytes);
	for (size_t i = 0; i < ARRAY_SIZE(paths) && r == 0; i++)
		r = disk_replace_file(disk, "", paths[i], bytes.data, bytes.size);
	return r < 0 ? reterr_set(err, r, "cannot save the list of damage: %s", strerror(-r)) : 0;
}

bool damage_file_add_corrupt(struct damage_file *file, const struct segment_range *range)
{
	struct segment_range rest = *range;
	bool added = false;

	while (rest.from < rest.to) {
		struct segment_range lost = {.from = rest.to, .to = rest.to};

		(void)segment_ranges_find(&file->lost, &rest, &lost);
		const struct segment_range piece = {rest.segment, rest.from, lost.from};
		if (!segment_ranges_cover(&file->corrupt, &piece))
			added |= segment_ranges_add(&file->corrupt, &piece) == 0;
		rest.from = lost.to;
	}
	return added;
}

int damage_file_lose(struct damage_file *file, const struct segment_ranges *ranges,
		     struct reterr *err)
{
	int r = segment_ranges_add_all(&file->lost, ranges);
	if (r == 0)
		r = segment_ranges_remove_all(&file->corrupt, ranges);
	if (r == -E2BIG)
		return reterr_set(err, r,
				  "more than %d ranges are lost; `protofs export` saves the files "
				  "that can still be read",
				  SEGMENT_RANGES_MAX);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}
