/* Lists and inspects a segment's part files directly, for recovery and fsck. */
#include "engine/part/list.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/slice.h"
#include "engine/part/class.h"
#include "engine/part/scan.h"

/* Other names are leftovers of an interrupted seal. */
static bool parse(const char *name, struct part_found *ret)
{
	*ret = (struct part_found){};
	ret->data = part_name_parse(name, "", &ret->start) == 0;
	ret->table = !ret->data && part_name_parse(name, ".table", &ret->start) == 0;
	ret->has_marker = !ret->data && !ret->table &&
			  part_name_parse(name, ".remote", &ret->start) == 0;
	return ret->data || ret->table || ret->has_marker;
}

static int collect(void *arg, const char *name, bool is_dir)
{
	struct part_list *list = arg;
	struct part_found found;

	if (is_dir || !parse(name, &found))
		return 0;
	if (list->count == PART_LIST_MAX)
		return -E2BIG;
	return ARRAY_APPEND(list, items, found);
}

/* Merges the entries with the same start, and drops lone eviction markers. */
static void merge(struct part_list *list)
{
	size_t kept = 0;

	for (size_t i = 0; i < list->count;) {
		struct part_found found = list->items[i];
		for (i++; i < list->count && list->items[i].start == found.start; i++) {
			found.data |= list->items[i].data;
			found.table |= list->items[i].table;
			found.has_marker |= list->items[i].has_marker;
		}
		if (found.data || found.table)
			list->items[kept++] = found;
	}
	list->count = kept;
}

int part_list_load(struct disk *disk, const struct uuid *segment, struct part_list *ret)
{
	static const enum part_file dirs[] = {PART_DATA, PART_TABLE};
	struct part_list list = {};
	int r = 0;

	for (size_t i = 0; i < ARRAY_SIZE(dirs) && r == 0; i++) {
		char path[DISK_PATH_MAX];
		part_dir(dirs[i], segment, path);
		r = disk_list(disk, path, collect, &list);
		if (r == -ENOENT)
			r = 0;
	}
	if (r < 0) {
		part_list_done(&list);
		return r;
	}
	SORT(list.items, list.count, compare_u64);
	merge(&list);
	*ret = list;
	return 0;
}

void part_list_done(struct part_list *list)
{
	free(list->items);
	*list = (struct part_list){};
}

int part_file_open(struct disk *disk, enum part_file which, const struct uuid *segment,
		   uint64_t start, unsigned flags, struct disk_file **ret)
{
	char path[DISK_PATH_MAX];

	part_path(which, segment, start, path);
	return disk_open(disk, path, flags, ret);
}

int part_file_size(struct disk *disk, const struct uuid *segment, uint64_t start, uint64_t *ret)
{
	struct disk_file *file;

	int r = part_file_open(disk, PART_DATA, segment, start, DISK_READ, &file);
	if (r < 0)
		return r;
	r = disk_size(file, ret);
	disk_close(file);
	return r;
}

bool part_is_lost(struct disk *disk, const struct uuid *segment, const struct part_found *found)
{
	uint64_t size;

	if (!found->table || !found->data)
		return found->table && !found->has_marker;
	return part_file_size(disk, segment, found->start, &size) == 0 && size == 0;
}

/* As many bytes at OFFSET as one part has, without verifying them. */
static int read_part(struct disk *disk, const struct uuid *segment, const struct part_list *list,
		     uint64_t offset, void *data, size_t size, size_t *ret)
{
	struct disk_file *file = nullptr;
	size_t i = list->count;

	*ret = 0;
	while (i > 0 && list->items[i - 1].start > offset)
		i--;
	if (i == 0)
		return 0;
	if (i < list->count && list->items[i].start - offset < size)
		size = (size_t)(list->items[i].start - offset);
	int r = part_file_open(disk, PART_DATA, segment, list->items[i - 1].start, DISK_READ,
			       &file);
	if (r == 0)
		r = disk_read(file, data, size, offset - list->items[i - 1].start, ret);
	disk_close(file);
	return r;
}

int part_list_read(struct disk *disk, const struct uuid *segment, uint64_t offset, void *data,
		   size_t size, size_t *ret)
{
	struct part_list list;
	size_t got = 1;

	*ret = 0;
	int r = part_list_load(disk, segment, &list);
	if (r < 0)
		return r;
	while (r == 0 && got > 0 && *ret < size) {
		r = read_part(disk, segment, &list, offset + *ret, (uint8_t *)data + *ret,
			      size - *ret, &got);
		*ret += got;
	}
	part_list_done(&list);
	return r == -ENOENT ? 0 : r;
}

struct segment_dirs {
	segment_dir_fn *fn;
	void *arg;
};

static int visit_segment(void *arg, const char *name, bool is_dir)
{
	const struct segment_dirs *dirs = arg;
	struct uuid uuid;

	return is_dir && uuid_parse(name, &uuid) == 0 ? dirs->fn(dirs->arg, &uuid) : 0;
}

static int list_segments(struct disk *disk, const char *parent, segment_dir_fn *fn, void *arg)
{
	struct segment_dirs dirs = {.fn = fn, .arg = arg};
	int r = disk_list(disk, parent, visit_segment, &dirs);
	return r == -ENOENT ? 0 : r;
}

int part_list_segments(struct disk *disk, segment_dir_fn *fn, void *arg)
{
	return list_segments(disk, "segments", fn, arg);
}

int part_list_sealed(struct disk *disk, segment_dir_fn *fn, void *arg)
{
	return list_segments(disk, "sealed", fn, arg);
}

static int stop_listing(void *, const char *, bool)
{
	return -EEXIST;
}

int part_list_has_dir(struct disk *disk, const struct uuid *segment)
{
	char path[DISK_PATH_MAX];

	part_dir(PART_DATA, segment, path);
	const int r = disk_list(disk, path, stop_listing, nullptr);
	return r == 0 || r == -EEXIST ? 1 : r == -ENOENT ? 0 : r;
}

int part_dirs_create(struct disk *disk, struct reterr *err)
{
	static const char *const dirs[] = {"segments", "sealed", "staging"};

	for (size_t i = 0; i < ARRAY_SIZE(dirs); i++) {
		int r = disk_list(disk, dirs[i], stop_listing, nullptr);
		if (r == 0 || r == -EEXIST)
			continue;
		if (r != -ENOENT)
			return reterr_set(err, r, "cannot list %s: %s", dirs[i], strerror(-r));
		r = disk_mkdir(disk, dirs[i]);
		if (r == 0)
			r = disk_sync_dir(disk, "");
		if (r < 0)
			return reterr_set(err, r, "cannot create %s: %s", dirs[i], strerror(-r));
	}
	return 0;
}

int part_file_nonzero_end(struct disk_file *file, uint64_t size, uint64_t *ret)
{
	uint8_t block[DISK_BLOCK_SIZE];

	*ret = 0;
	for (uint64_t at = 0; at < size; at = disk_next_data(file, at + sizeof(block))) {
		size_t got;
		int r = disk_read_around(file, block, sizeof(block), at, &got, nullptr);
		if (r < 0)
			return r;
		if (slice_is_zero((struct slice){block, got}))
			continue;
		while (block[got - 1] == 0)
			got--;
		*ret = at + got;
	}
	return 0;
}

/*
 * An open part gets its full size before any data. So a shorter file with a byte other than zero is
 * a sealed part, or has lost its commit tables. part_scan() looks only at one sector of it.
 */
static int is_short_with_data(struct disk_file *file, const struct part_geometry *geometry)
{
	uint64_t size, end = 0;

	int r = disk_size(file, &size);
	if (r == 0 && size < part_table_offset(geometry, PART_TABLE_COPIES))
		r = part_file_nonzero_end(file, size, &end);
	return r < 0 ? r : end > 0;
}

static int part_has_bytes(struct disk *disk, const struct part_geometry *geometry,
			  const struct uuid *segment, uint64_t start)
{
	struct part_scan scan = {
		.geometry = *geometry, .segment = *segment, .start = start, .limit = UINT64_MAX};

	int r = part_file_open(disk, PART_DATA, segment, start, DISK_READ, &scan.file);
	if (r == 0)
		r = part_scan(&scan);
	if (r == 0)
		r = scan.length > 0 || scan.damaged ? 1 : is_short_with_data(scan.file, geometry);
	disk_close(scan.file);
	return r;
}

int part_list_has_bytes(struct disk *disk, const struct part_geometry *geometry,
			const struct uuid *segment)
{
	CLEANUP(part_list_done) struct part_list list = {};

	int r = part_list_load(disk, segment, &list);
	for (size_t i = 0; r == 0 && i < list.count; i++)
		r = list.items[i].table;
	for (size_t i = 0; r == 0 && i < list.count; i++)
		r = part_has_bytes(disk, geometry, segment, list.items[i].start);
	return r;
}

int part_list_class(struct disk *disk, const struct uuid *segment)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {};
	struct disk_file *file = nullptr;
	size_t got;

	int r = part_file_open(disk, PART_DATA, segment, 0, DISK_READ, &file);
	if (r == 0)
		r = disk_read_around(file, header, sizeof(header), 0, &got, nullptr);
	disk_close(file);
	if (r < 0 && r != -ENOENT)
		return r;
	return (int)class_by_first_frame(segment, header);
}
