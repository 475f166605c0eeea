/* Backend-independent disk operations: method wrappers, bad sectors, atomic file replacement. */
#include "engine/disk.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/lock.h"
#include "engine/disk/path.h"

void disk_free(struct disk *disk)
{
	if (disk)
		disk->ops->free(disk);
}

/* Callers treat an exhausted quota like a full disk. */
static int quota_is_space(int r)
{
	return r == -EDQUOT ? -ENOSPC : r;
}

int disk_open(struct disk *disk, const char *path, unsigned flags, struct disk_file **ret)
{
	return quota_is_space(disk->ops->open(disk, path, flags, ret));
}

void disk_close(struct disk_file *file)
{
	if (file)
		file->disk->ops->close(file);
}

int disk_read(struct disk_file *file, void *data, size_t size, uint64_t offset, size_t *ret)
{
	return file->disk->ops->read(file, data, size, offset, ret);
}

int disk_read_full(struct disk_file *file, void *data, size_t size, uint64_t offset)
{
	size_t got;
	int r = disk_read(file, data, size, offset, &got);
	if (r == -EIO)
		r = disk_read(file, data, size, offset, &got);
	if (r < 0)
		return r;
	return got == size ? 0 : -ENODATA;
}

constexpr int REFUSED_BYTE = 0xdb;

/*
 * Whether the device can read either superblock copy, bypassing the page cache. If not, it is
 * offline rather than corrupt, and a repair must not discard its data.
 */
static bool device_responds(struct disk *disk)
{
	uint8_t block[DISK_BLOCK_SIZE];
	struct disk_file *file;
	size_t got;

	int r = disk_open(disk, SUPERBLOCK_PATH, DISK_READ | DISK_READ_FRESH, &file);
	if (r < 0)
		return r != -EIO;
	r = disk_read(file, block, sizeof(block), 0, &got);
	if (r == -EIO)
		r = disk_read(file, block, sizeof(block), SUPERBLOCK_COPY_SIZE, &got);
	disk_close(file);
	return r != -EIO;
}

/* Within one block. */
static int read_block(struct disk_file *file, uint8_t *data, size_t size, uint64_t offset,
		      size_t *ret, bool *ret_refused)
{
	int r = disk_read(file, data, size, offset, ret);
	if (r == -EIO)
		r = disk_read(file, data, size, offset, ret);
	if (r != -EIO || !device_responds(file->disk))
		return r;
	memset(data, REFUSED_BYTE, size);
	*ret = size;
	*ret_refused = true;
	return 0;
}

int disk_read_around(struct disk_file *file, void *data, size_t size, uint64_t offset, size_t *ret,
		     bool *ret_refused)
{
	uint8_t *to = data;
	bool refused = false;
	size_t done = 0;
	int r = disk_read(file, data, size, offset, ret);
	if (r != -EIO)
		return r;
	for (r = 0; r == 0 && done < size;) {
		size_t got, want = DISK_BLOCK_SIZE - (size_t)((offset + done) % DISK_BLOCK_SIZE);
		if (want > size - done)
			want = size - done;
		r = read_block(file, to + done, want, offset + done, &got, &refused);
		if (r == 0)
			done += got;
		if (r == 0 && got < want)
			break;
	}
	if (r < 0)
		return r;
	*ret = done;
	if (refused && ret_refused)
		*ret_refused = true;
	return 0;
}

bool disk_is_refused(const void *data, size_t size)
{
	const uint8_t *bytes = data;
	return size > 0 && bytes[0] == REFUSED_BYTE && memcmp(bytes, bytes + 1, size - 1) == 0;
}

int disk_commit(struct disk *disk, struct disk_job *jobs, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (!jobs[i].no_flush)
			locks_assert_may_flush();
	int r = count ? disk->ops->commit(disk, jobs, count) : 0;

	for (size_t i = 0; r < 0 && i < count; i++)
		jobs[i].result = quota_is_space(jobs[i].result);
	return quota_is_space(r);
}

static int write_once(struct disk_file *file, const void *data, size_t size, uint64_t offset,
		      bool flush)
{
	/* The cast only drops const, which struct iovec cannot carry: writes do not change it. */
	struct iovec iov = {.iov_base = (void *)(uintptr_t)data, .iov_len = size};
	struct disk_job job = {
		.file = file,
		.writes = {{.iov = &iov, .iov_count = 1, .offset = offset}},
		.write_count = 1,
		.no_flush = !flush,
	};
	return disk_commit(file->disk, &job, 1);
}

int disk_write(struct disk_file *file, const void *data, size_t size, uint64_t offset)
{
	return size ? write_once(file, data, size, offset, false) : 0;
}

int disk_write_flush(struct disk_file *file, const void *data, size_t size, uint64_t offset)
{
	return write_once(file, data, size, offset, true);
}

int disk_flush(struct disk_file *file)
{
	locks_assert_may_flush();
	return quota_is_space(file->disk->ops->flush(file));
}

int disk_size(struct disk_file *file, uint64_t *ret)
{
	return file->disk->ops->size(file, ret);
}

void disk_read_ahead(struct disk_file *file, uint64_t offset, uint64_t size)
{
	if (file->disk->ops->read_ahead)
		file->disk->ops->read_ahead(file, offset, size);
}

uint64_t disk_next_data(struct disk_file *file, uint64_t offset)
{
	const struct disk_ops *ops = file->disk->ops;
	return ops->next_data ? ops->next_data(file, offset) : offset;
}

int disk_truncate(struct disk_file *file, uint64_t size)
{
	return quota_is_space(file->disk->ops->truncate(file, size));
}

int disk_reserve(struct disk_file *file, uint64_t offset, uint64_t size)
{
	return quota_is_space(file->disk->ops->reserve(file, offset, size));
}

int disk_mkdir(struct disk *disk, const char *path)
{
	return quota_is_space(disk->ops->mkdir(disk, path));
}

int disk_unlink(struct disk *disk, const char *path)
{
	return disk->ops->unlink(disk, path);
}

int disk_rename(struct disk *disk, const char *from, const char *to)
{
	return quota_is_space(disk->ops->rename(disk, from, to));
}

int disk_sync_dir(struct disk *disk, const char *path)
{
	locks_assert_may_flush();
	return quota_is_space(disk->ops->sync_dir(disk, path));
}

int disk_list(struct disk *disk, const char *path, disk_list_fn *fn, void *arg)
{
	return disk->ops->list(disk, path, fn, arg);
}

/* Writes and flushes a file of exactly these bytes; one of that name is emptied first. */
static int write_whole_file(struct disk *disk, const char *path, const void *data, size_t size)
{
	struct disk_file *file;
	int r = disk_open(disk, path, DISK_WRITE | DISK_CREATE | DISK_REPLACE, &file);
	if (r < 0)
		return r;
	r = size ? disk_write_flush(file, data, size, 0) : disk_flush(file);
	disk_close(file);
	return r;
}

int disk_replace_file(struct disk *disk, const char *dir, const char *path, const void *data,
		      size_t size)
{
	char temporary[DISK_PATH_MAX + 1];
	int length = snprintf(temporary, sizeof(temporary), "%s.tmp", path);
	if (length < 0 || (size_t)length >= sizeof(temporary))
		return -ENAMETOOLONG;

	int r = write_whole_file(disk, temporary, data, size);
	if (r == 0)
		r = disk_rename(disk, temporary, path);
	if (r < 0) {
		/* Only tidies up: the next replacement would empty it too. */
		int ignored = disk_unlink(disk, temporary);
		(void)ignored;
		return r;
	}
	return disk_sync_dir(disk, dir);
}

int disk_free_path(struct disk *disk, char path[static DISK_PATH_MAX])
{
	constexpr int TRIES_MAX = 10000;
	size_t length = strlen(path);

	for (unsigned i = 1; i <= TRIES_MAX; i++) {
		struct disk_file *file;
		int r = disk_open(disk, path, DISK_READ, &file);
		if (r < 0)
			return r == -ENOENT ? 0 : r;
		disk_close(file);
		int added = snprintf(path + length, DISK_PATH_MAX - length, ".%u", i);
		if (added < 0 || (size_t)added >= DISK_PATH_MAX - length)
			return -ENAMETOOLONG;
	}
	return -EEXIST;
}

int disk_read_file(struct disk *disk, const char *path, size_t size_max, void **ret_data,
		   size_t *ret_size)
{
	struct disk_file *file;
	int r = disk_open(disk, path, DISK_READ, &file);
	if (r < 0)
		return r;

	void *data = nullptr;
	uint64_t size = 0;
	r = disk_size(file, &size);
	if (r == 0 && size > size_max)
		r = -EFBIG;
	if (r == 0) {
		data = malloc(size ? (size_t)size : 1);
		r = data ? disk_read_full(file, data, (size_t)size, 0) : -ENOMEM;
	}
	disk_close(file);
	if (r < 0) {
		free(data);
		return r;
	}
	*ret_data = data;
	*ret_size = (size_t)size;
	return 0;
}
