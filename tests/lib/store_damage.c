/*
 * Corrupts a store's files as a fuzzer's input directs. A step consists of an operation, a file and arguments. An
 * offset is 16 bits relative to the file's start, its end or an open part's tables, or 24 bits absolute, so that a
 * fuzzer finds the structures quickly.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/part/format.h"
#include "tests/lib/store_image.h"

constexpr int BYTES_MAX = 4096;
constexpr int NAME_MAX_FROM_INPUT = 40;

struct damage {
	const struct store_image *image, *old;
	struct disk *disk;
	struct slice *in;
};

static unsigned take(struct damage *d, unsigned bytes)
{
	unsigned value = 0;
	for (unsigned i = 0; i < bytes && d->in->size > 0; i++) {
		value |= (unsigned)d->in->data[0] << 8 * i;
		d->in->data++;
		d->in->size--;
	}
	return value;
}

/* nullptr: it is a directory, or there is none. */
static const struct store_image_file *take_file(struct damage *d)
{
	unsigned n = take(d, 1);
	const struct store_image_file *file =
		d->image->count ? &d->image->files[n % d->image->count] : nullptr;
	return file && !file->is_dir ? file : nullptr;
}

static uint64_t take_offset(struct damage *d, uint64_t size)
{
	unsigned how = take(d, 1);
	uint64_t at = take(d, how % 4 == 3 ? 3 : 2);
	if (how % 4 == 1)
		at = size > at ? size - at : 0;
	if (how % 4 == 2)
		at += part_geometry_of(64 << 10).data_size;
	return size ? at % size : 0;
}

/* Takes LENGTH bytes of the input, fewer at its end, over what is there. */
static int write_bytes(struct damage *d, struct disk_file *file, uint64_t at, size_t length)
{
	if (length > d->in->size)
		length = d->in->size;
	int r = length ? disk_write_flush(file, d->in->data, length, at) : -ENODATA;
	d->in->data += length;
	d->in->size -= length;
	return r;
}

static int fill_bytes(struct disk_file *file, uint64_t at, size_t length, uint8_t fill)
{
	uint8_t bytes[BYTES_MAX];
	length = length % sizeof(bytes) + 1;
	memset(bytes, fill, length);
	return disk_write_flush(file, bytes, length, at);
}

static int swap_bytes(struct disk_file *file, uint64_t a, uint64_t b, size_t length)
{
	uint8_t one[BYTES_MAX] = {}, other[BYTES_MAX] = {};
	size_t got;
	length = length % BYTES_MAX + 1;
	int r = disk_read(file, one, length, a, &got);
	if (r == 0)
		r = disk_read(file, other, length, b, &got);
	if (r == 0)
		r = disk_write_flush(file, other, length, a);
	return r == 0 ? disk_write_flush(file, one, length, b) : r;
}

static int damage_bytes(struct damage *d, unsigned kind)
{
	const struct store_image_file *found = take_file(d);
	struct disk_file *file;
	uint64_t size;
	if (!found || disk_open(d->disk, found->path, DISK_WRITE, &file) < 0)
		return -ENOENT;
	int r = disk_size(file, &size);
	invariant(r == 0);
	uint64_t at = take_offset(d, size);
	switch (kind) {
	case 0:
		r = write_bytes(d, file, at, take(d, 1) % 64 + 1);
		break;
	case 1:
		r = fill_bytes(file, at, take(d, 2), 0);
		break;
	case 2:
		r = fill_bytes(file, at, take(d, 2), (uint8_t)take(d, 1));
		break;
	case 3: {
		uint64_t other = take_offset(d, size);
		r = swap_bytes(file, at, other, take(d, 2));
		break;
	}
	case 4:
		r = disk_truncate(file, at);
		break;
	default: /* longer */
		r = disk_truncate(file, size + take(d, 3));
		break;
	}
	disk_close(file);
	return r;
}

/* Replaces PATH with the image's file FROM. If FROM is nullptr, removes PATH. */
static int put_file(struct disk *disk, const char *path, const struct store_image_file *from)
{
	struct disk_file *file;
	int r = disk_unlink(disk, path);
	if (!from)
		return r;
	r = disk_open(disk, path, DISK_WRITE | DISK_CREATE, &file);
	if (r < 0)
		return r;
	for (size_t b = 0; r == 0 && b < from->block_count; b++)
		r = disk_write_flush(file, from->blocks[b].bytes, DISK_BLOCK_SIZE,
				     from->blocks[b].offset);
	if (r == 0)
		r = disk_truncate(file, from->size);
	disk_close(file);
	return r;
}

/* A name of the input's in the directory of PATH; without slashes, as no directory has such. */
static void take_name(struct damage *d, const char *path, char ret[static DISK_PATH_MAX])
{
	const char *slash = strrchr(path, '/');
	size_t used = slash ? (size_t)(slash - path) + 1 : 0;
	size_t length = take(d, 1) % NAME_MAX_FROM_INPUT + 1;
	memcpy(ret, path, used);
	for (size_t i = 0; i < length && used + 1 < DISK_PATH_MAX; i++) {
		char c = (char)take(d, 1);
		ret[used++] = c && c != '/' ? c : '0';
	}
	ret[used] = '\0';
}

static int damage_names(struct damage *d, unsigned kind)
{
	const struct store_image_file *file = take_file(d), *other;
	char path[DISK_PATH_MAX];
	if (!file)
		return -ENOENT;
	switch (kind) {
	case 6:
		return disk_unlink(d->disk, file->path);
	case 7:
		other = take_file(d);
		return other ? put_file(d->disk, file->path, other) : -ENOENT;
	case 8:
		return put_file(d->disk, file->path, store_image_find(d->old, file->path));
	case 9:
		take_name(d, file->path, path);
		return disk_rename(d->disk, file->path, path);
	case 10:
		take_name(d, file->path, path);
		return put_file(d->disk, path, file);
	default:
		take_name(d, file->path, path);
		return disk_mkdir(d->disk, path);
	}
}

unsigned store_damage(const struct store_image *image, const struct store_image *old,
		      struct disk *disk, struct slice *in)
{
	struct damage d = {.image = image, .old = old, .disk = disk, .in = in};
	unsigned done = 0;
	for (unsigned steps = 0; in->size > 0 && steps < STORE_DAMAGE_MAX; steps++) {
		unsigned kind = take(&d, 1) % 12;
		int r = kind < 6 ? damage_bytes(&d, kind) : damage_names(&d, kind);
		done += r == 0;
	}
	return done;
}
