/* Fills struct stat for the nodes that views synthesize. */
#include "fs/core/core.h"
#include "fs/core/node/inode_number.h"

#include "base/clock.h"

constexpr int ATTR_BLOCK_SIZE = 4096;
constexpr int ATTR_STAT_UNIT = 512;

struct timespec attr_timespec_of(int64_t ns)
{
	struct timespec ret = {.tv_sec = ns / SECOND_NS, .tv_nsec = ns % SECOND_NS};

	if (ret.tv_nsec < 0) {
		ret.tv_sec--;
		ret.tv_nsec += SECOND_NS;
	}
	return ret;
}

uint64_t attr_ns_of(const struct timespec *time)
{
	const time_t last = INT64_MAX / SECOND_NS - 1;
	const time_t seconds = time->tv_sec > last    ? last
			       : time->tv_sec < -last ? -last
						      : time->tv_sec;
	return (uint64_t)(seconds * SECOND_NS + time->tv_nsec);
}

static void attr_begin(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode,
		       uint64_t size, uint64_t mtime_ns)
{
	struct timespec time = attr_timespec_of((int64_t)mtime_ns);
	*attr = (struct stat){
		.st_ino = inode_number_of(id),
		.st_mode = mode,
		.st_nlink = 1,
		.st_uid = fs->uid,
		.st_gid = fs->gid,
		.st_size = (off_t)size,
		.st_blksize = ATTR_BLOCK_SIZE,
		.st_blocks = (blkcnt_t)((size + ATTR_STAT_UNIT - 1) / ATTR_STAT_UNIT),
		.st_atim = time,
		.st_mtim = time,
		.st_ctim = time,
	};
}

void attr_file(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode, uint64_t size,
	       uint64_t mtime_ns)
{
	attr_begin(fs, attr, id, S_IFREG | (mode & 0777), size, mtime_ns);
}

void attr_directory(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode,
		    unsigned subdirectories)
{
	attr_begin(fs, attr, id, S_IFDIR | (mode & 01777), 0, fs->started_ns);
	attr->st_nlink = 2 + subdirectories;
}

void attr_set_time(struct stat *attr, uint64_t mtime_ns)
{
	if (mtime_ns > 0)
		attr->st_mtim = attr->st_ctim = attr_timespec_of((int64_t)mtime_ns);
}

void attr_advance_time(struct stat *attr, uint64_t mtime_ns)
{
	if ((int64_t)mtime_ns > (int64_t)attr_ns_of(&attr->st_ctim))
		attr_set_time(attr, mtime_ns);
}

void attr_symlink(const struct fs *fs, struct stat *attr, uint64_t id, size_t target_length,
		  uint64_t mtime_ns)
{
	attr_begin(fs, attr, id, S_IFLNK | 0777, target_length, mtime_ns);
}
