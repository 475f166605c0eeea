/* A disk wrapper with one unreadable block; see bad_sector.h. */
#include "tests/lib/bad_sector.h"

#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "base/invariant.h"

constexpr int OPEN_MAX_HERE = 16;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static const struct disk_ops *plain;
static struct disk_ops ops;
static char bad_path[DISK_PATH_MAX];
static uint64_t bad_offset, bad_size;
static uint32_t times_left, failed;
static const struct disk_file *holding[OPEN_MAX_HERE]; /* open files of that path */

static bool holds(const struct disk_file *file)
{
	for (unsigned i = 0; i < OPEN_MAX_HERE; i++)
		if (holding[i] == file)
			return true;
	return false;
}

static bool overlaps(uint64_t offset, uint64_t size)
{
	return offset < bad_offset + bad_size && offset + size > bad_offset;
}

static int bad_open(struct disk *disk, const char *path, unsigned flags, struct disk_file **ret)
{
	int r = plain->open(disk, path, flags, ret);
	if (r < 0 || strcmp(path, bad_path) != 0)
		return r;
	(void)pthread_mutex_lock(&lock);
	unsigned i = 0;
	while (i < OPEN_MAX_HERE && holding[i])
		i++;
	invariant(i < OPEN_MAX_HERE);
	holding[i] = *ret;
	if (flags & DISK_REPLACE)
		times_left = 0; /* emptied: it gets other blocks */
	(void)pthread_mutex_unlock(&lock);
	return 0;
}

static void bad_close(struct disk_file *file)
{
	(void)pthread_mutex_lock(&lock);
	for (unsigned i = 0; i < OPEN_MAX_HERE; i++)
		if (holding[i] == file)
			holding[i] = nullptr;
	(void)pthread_mutex_unlock(&lock);
	plain->close(file);
}

static int bad_read(struct disk_file *file, void *data, size_t size, uint64_t offset, size_t *ret)
{
	(void)pthread_mutex_lock(&lock);
	bool fails = times_left > 0 && overlaps(offset, size) && holds(file);
	if (fails && times_left != BAD_SECTOR_FOREVER)
		times_left--;
	failed += fails;
	(void)pthread_mutex_unlock(&lock);
	return fails ? -EIO : plain->read(file, data, size, offset, ret);
}

static bool write_fails(const struct disk_write *write)
{
	uint64_t size = 0;

	for (int i = 0; i < write->iov_count; i++)
		size += write->iov[i].iov_len;
	if (times_left != BAD_SECTOR_FOREVER || !overlaps(write->offset, size))
		return false;
	bool whole = write->offset <= bad_offset && write->offset + size >= bad_offset + bad_size;
	if (whole)
		times_left = 0;
	return !whole;
}

static int bad_commit(struct disk *disk, struct disk_job *jobs, size_t count)
{
	bool fails = false;

	(void)pthread_mutex_lock(&lock);
	for (size_t i = 0; i < count; i++)
		for (unsigned w = 0; holds(jobs[i].file) && w < jobs[i].write_count; w++)
			fails |= write_fails(&jobs[i].writes[w]);
	(void)pthread_mutex_unlock(&lock);
	for (size_t i = 0; fails && i < count; i++)
		jobs[i].result = -EIO;
	return fails ? -EIO : plain->commit(disk, jobs, count);
}

/* The bad sector disappears with its file. */
static int bad_rename(struct disk *disk, const char *from, const char *to)
{
	int r = plain->rename(disk, from, to);
	(void)pthread_mutex_lock(&lock);
	if (r == 0 && (strcmp(to, bad_path) == 0 || strcmp(from, bad_path) == 0))
		times_left = 0;
	(void)pthread_mutex_unlock(&lock);
	return r;
}

void bad_sector_make(struct disk *disk, const char *path, uint64_t offset, uint32_t times)
{
	ck_assert_uint_lt(strlen(path), sizeof(bad_path));
	(void)strcpy(bad_path, path);
	bad_offset = offset;
	bad_size = DISK_BLOCK_SIZE;
	times_left = times;
	failed = 0;
	memset(holding, 0, sizeof(holding));
	plain = disk->ops;
	ops = *plain;
	ops.open = bad_open;
	ops.close = bad_close;
	ops.read = bad_read;
	ops.commit = bad_commit;
	ops.rename = bad_rename;
	disk->ops = &ops;
}

void bad_sector_widen(uint32_t blocks)
{
	bad_size = (uint64_t)blocks * DISK_BLOCK_SIZE;
}

void bad_sector_pass(void)
{
	(void)pthread_mutex_lock(&lock);
	times_left = 0;
	(void)pthread_mutex_unlock(&lock);
}

uint32_t bad_sector_end(struct disk *disk)
{
	disk->ops = plain;
	return failed;
}
