/* Finds and deletes the part files of an inherited segment. */
#include "engine/part/inherited_list.h"

#include <errno.h>
#include <stdlib.h>

#include "engine/part/sealed.h"

/* Only an evicted part's table is read whole: the size of a file confirms its table's header. */
static int measure(struct disk *disk, const struct uuid *segment, const struct part_found *found,
		   uint64_t *ret)
{
	struct sealed_header header;
	uint64_t size = 0;
	void *table;
	int r;

	if (part_is_remote(found)) {
		r = sealed_load_table(disk, segment, found->start, nullptr, &header, &table);
		if (r < 0)
			return r;
		free(table);
		*ret = header.length;
		return 0;
	}
	r = sealed_peek_length(disk, segment, found->start, ret);
	if (r == 0)
		r = part_file_size(disk, segment, found->start, &size);
	return r == 0 && size != *ret ? -EBADMSG : r;
}

static void describe_damage(const struct uuid *segment, uint64_t start, struct reterr *ret)
{
	char path[DISK_PATH_MAX];

	part_path(PART_TABLE, segment, start, path);
	(void)reterr_set(ret, -EBADMSG, "%s is unreadable, or does not match its part", path);
}

int inherited_list_walk(struct disk *disk, const struct uuid *segment, uint64_t length,
			inherited_range_fn *fn, void *arg, struct reterr *ret_damage)
{
	CLEANUP(part_list_done) struct part_list list = {};
	uint64_t at = 0;

	int r = part_list_load(disk, segment, &list);
	for (size_t i = 0; r == 0 && i < list.count && list.items[i].start < length; i++) {
		const struct part_found *found = &list.items[i];
		uint64_t size = 0;

		const int measured = measure(disk, segment, found, &size);
		if (measured == -ENOMEM || measured == -EMFILE || measured == -ENFILE)
			return measured;
		if (measured < 0 && found->data && found->table)
			describe_damage(segment, found->start, ret_damage);
		if (measured < 0 || found->start < at || size == 0 || size > length - found->start)
			continue;
		if (found->start > at)
			r = fn(arg, ENGINE_ABSENT, at, found->start);
		at = found->start + size;
		if (r == 0)
			r = fn(arg, found->data ? ENGINE_LOCAL : ENGINE_EVICTED, found->start, at);
	}
	return r == 0 && at < length ? fn(arg, ENGINE_ABSENT, at, length) : r;
}

static int clear_part(struct disk *disk, const struct uuid *segment, uint64_t start)
{
	static const enum part_file files[] = {PART_MARKER, PART_TABLE, PART_INDEX, PART_BLOCK_SUMS,
					       PART_DATA};
	static const enum part_file dirs[] = {PART_TABLE, PART_DATA};
	char path[DISK_PATH_MAX];
	int r = 0;

	for (size_t i = 0; i < ARRAY_SIZE(files) && (r == 0 || r == -ENOENT); i++) {
		part_path(files[i], segment, start, path);
		r = disk_unlink(disk, path);
	}
	for (size_t i = 0; i < ARRAY_SIZE(dirs) && (r == 0 || r == -ENOENT); i++) {
		part_dir(dirs[i], segment, path);
		r = disk_sync_dir(disk, path);
	}
	return r == -ENOENT ? 0 : r;
}

int inherited_list_clear(struct disk *disk, const struct uuid *segment, uint64_t from, uint64_t to)
{
	CLEANUP(part_list_done) struct part_list list = {};

	int r = part_list_load(disk, segment, &list);
	for (size_t i = 0; r == 0 && i < list.count; i++)
		if (list.items[i].start >= from && list.items[i].start < to)
			r = clear_part(disk, segment, list.items[i].start);
	return r;
}
