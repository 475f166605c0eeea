/* Copies a store's files between disks. */
#include "tests/lib/store_image.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"

struct walk {
	struct store_image *image;
	struct disk *disk;
	const char *dir;
	bool names_only;
};

static bool is_zero(const uint8_t *bytes, size_t size)
{
	return bytes[0] == 0 && memcmp(bytes, bytes + 1, size - 1) == 0;
}

static void take_bytes(struct store_image_file *file, struct disk *disk)
{
	struct disk_file *from;
	uint8_t block[DISK_BLOCK_SIZE];

	invariant(disk_open(disk, file->path, DISK_READ, &from) == 0);
	invariant(disk_size(from, &file->size) == 0);
	for (uint64_t at = 0; at < file->size; at += sizeof(block)) {
		size_t got = 0;
		memset(block, 0, sizeof(block));
		invariant(disk_read(from, block, sizeof(block), at, &got) == 0);
		if (is_zero(block, sizeof(block)))
			continue;
		if ((file->block_count & (file->block_count - 1)) == 0) /* 0, or a power of two */
			file->blocks = realloc(file->blocks,
					       (2 * file->block_count + 1) * sizeof(*file->blocks));
		invariant(file->blocks);
		struct store_image_block *to = &file->blocks[file->block_count++];
		to->offset = at;
		memcpy(to->bytes, block, sizeof(block));
	}
	disk_close(from);
}

static int take_one(void *arg, const char *name, bool is_dir)
{
	const struct walk *walk = arg;
	struct store_image *image = walk->image;
	struct store_image_file file = {.is_dir = is_dir};

	int length = snprintf(file.path, sizeof(file.path), "%s%s%s", walk->dir,
			      walk->dir[0] ? "/" : "", name);
	invariant(length > 0 && (size_t)length < sizeof(file.path));
	if (!is_dir && !walk->names_only)
		take_bytes(&file, walk->disk);
	image->files = realloc(image->files, (image->count + 1) * sizeof(*image->files));
	invariant(image->files);
	image->files[image->count++] = file;
	return 0;
}

static int by_path(const void *a, const void *b)
{
	return strcmp(((const struct store_image_file *)a)->path,
		      ((const struct store_image_file *)b)->path);
}

static void take(struct store_image *image, struct disk *disk, bool names_only)
{
	*image = (struct store_image){};
	struct walk walk = {.image = image, .disk = disk, .dir = "", .names_only = names_only};
	invariant(disk_list(disk, "", take_one, &walk) == 0);
	/* Directories that are found on the way are behind those that were read. */
	for (size_t i = 0; i < image->count; i++) {
		char dir[DISK_PATH_MAX];
		if (!image->files[i].is_dir)
			continue;
		memcpy(dir, image->files[i].path, sizeof(dir));
		walk.dir = dir;
		invariant(disk_list(disk, dir, take_one, &walk) == 0);
	}
	if (image->count)
		qsort(image->files, image->count, sizeof(*image->files), by_path);
}

void store_image_take(struct store_image *image, struct disk *disk)
{
	take(image, disk, false);
}

void store_image_names(struct store_image *image, struct disk *disk)
{
	take(image, disk, true);
}

void store_image_put(const struct store_image *image, struct disk *disk)
{
	for (size_t i = 0; i < image->count; i++) {
		const struct store_image_file *file = &image->files[i];
		struct disk_file *to;
		if (file->is_dir) {
			invariant(disk_mkdir(disk, file->path) == 0);
			continue;
		}
		invariant(disk_open(disk, file->path, DISK_WRITE | DISK_CREATE, &to) == 0);
		for (size_t b = 0; b < file->block_count; b++)
			invariant(disk_write_flush(to, file->blocks[b].bytes, DISK_BLOCK_SIZE,
						   file->blocks[b].offset) == 0);
		invariant(disk_truncate(to, file->size) == 0);
		disk_close(to);
	}
}

const struct store_image_file *store_image_find(const struct store_image *image, const char *path)
{
	for (size_t i = 0; i < image->count; i++)
		if (strcmp(image->files[i].path, path) == 0)
			return &image->files[i];
	return nullptr;
}

void store_image_done(struct store_image *image)
{
	for (size_t i = 0; i < image->count; i++)
		free(image->files[i].blocks);
	free(image->files);
	*image = (struct store_image){};
}
