/*
 * The file is one sector, and is overwritten in place, so that a full disk still takes it:
 *
 *     0  8    "pfcommit"
 *     8  16   UUID of the cluster
 *    24  u64  birth time of this file in nanoseconds; 0 if the filesystem has none
 *    32  u32  size of the record
 *    36       the record (consensus/commit_record.c), padded with zeros
 *   496  16   XXH3-128 of all preceding bytes
 *
 * No tool can set a birth time, so it exposes a store that was restored from a backup of its files.
 */
#include "cluster/format/commit_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/le.h"
#include "base/lock.h"

constexpr int FILE_SIZE = 512;
constexpr int BORN_AT = 24;
constexpr int SIZE_AT = 32;
constexpr int RECORD_AT = 36;
constexpr int HASH_AT = 496;
constexpr int MODE = 0600;
static_assert(RECORD_AT + COMMIT_RECORD_SIZE_MAX <= HASH_AT, "the record fits");

static const char magic[8] = {'p', 'f', 'c', 'o', 'm', 'm', 'i', 't'};

static int fail(const struct identity *identity, int r, struct reterr *err)
{
	return reterr_set(err, r, "%s/" CLUSTER_COMMIT_FILE ": %s", identity->directory,
			  strerror(-r));
}

static int open_file(const struct identity *identity, int flags, int *ret)
{
	CLEANUP(fd_close) int at = open(identity->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	*ret = at < 0 ? -1 : openat(at, CLUSTER_COMMIT_FILE, flags | O_CLOEXEC, MODE);
	if (*ret < 0)
		return -errno;
	return flags & O_CREAT ? fd_give_to_owner(*ret, at) : 0;
}

static uint64_t born_ns(int fd)
{
	struct statx attr;

	if (statx(fd, "", AT_EMPTY_PATH, STATX_BTIME, &attr) < 0 || !(attr.stx_mask & STATX_BTIME))
		return 0;
	return (uint64_t)attr.stx_btime.tv_sec * SECOND_NS + attr.stx_btime.tv_nsec;
}

static bool decode(const struct identity *identity, const uint8_t bytes[static FILE_SIZE],
		   struct commit_record *ret)
{
	const struct hash digest = hash_of(bytes, HASH_AT);
	const struct slice record = {.data = bytes + RECORD_AT, .size = load_le32(bytes + SIZE_AT)};

	return memcmp(bytes, magic, sizeof(magic)) == 0 &&
	       memcmp(bytes + HASH_AT, digest.bytes, HASH_SIZE) == 0 &&
	       memcmp(bytes + sizeof(magic), &identity->cluster, sizeof(identity->cluster)) == 0 &&
	       record.size <= COMMIT_RECORD_SIZE_MAX && commit_record_read(record, ret) == 0;
}

int commit_file_read(const struct identity *identity, struct commit_record *ret, struct reterr *err)
{
	CLEANUP(fd_close) int fd = -1;
	uint8_t bytes[FILE_SIZE] = {};

	*ret = (struct commit_record){};
	int r = open_file(identity, O_RDONLY, &fd);
	if (r == 0 && pread(fd, bytes, sizeof(bytes), 0) < 0)
		r = -errno;
	if (r < 0)
		return r == -ENOENT ? 0 : fail(identity, r, err);
	if (!decode(identity, bytes, ret))
		return 0;
	const uint64_t recorded_ns = load_le64(bytes + BORN_AT), actual_ns = born_ns(fd);
	return recorded_ns != 0 && actual_ns != 0 && recorded_ns != actual_ns;
}

int commit_file_write(const struct identity *identity, const struct commit_record *record,
		      bool flush, struct reterr *err)
{
	CLEANUP(buf_done) struct buf encoded = {.max = COMMIT_RECORD_SIZE_MAX};
	CLEANUP(fd_close) int fd = -1;
	uint8_t bytes[FILE_SIZE] = {};

	int r = commit_record_write(record, &encoded);
	if (r >= 0)
		r = open_file(identity, O_WRONLY | O_CREAT | O_NOFOLLOW, &fd);
	if (r < 0)
		return fail(identity, r, err);
	memcpy(bytes, magic, sizeof(magic));
	memcpy(bytes + sizeof(magic), &identity->cluster, sizeof(identity->cluster));
	store_le64(bytes + BORN_AT, born_ns(fd));
	store_le32(bytes + SIZE_AT, (uint32_t)encoded.size);
	memcpy(bytes + RECORD_AT, encoded.data, encoded.size);
	const struct hash digest = hash_of(bytes, HASH_AT);
	memcpy(bytes + HASH_AT, digest.bytes, HASH_SIZE);

	const ssize_t written = pwrite(fd, bytes, sizeof(bytes), 0);
	if (written != FILE_SIZE)
		return fail(identity, written < 0 ? -errno : -ENOSPC, err);
	if (flush)
		locks_assert_may_flush();
	return flush && fdatasync(fd) < 0 ? fail(identity, -errno, err) : 0;
}
