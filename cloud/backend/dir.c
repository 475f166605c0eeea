/*
 * The file:// backend. Each object is the file DIR/<key> and holds only the block's bytes, so `cat`
 * can restore a segment.
 *
 * A put writes an O_TMPFILE, sets the extended attributes user.protofs.xxh3, .chunks and
 * .first_frame, flushes it and links it. The link is the commit point; it fails if the
 * name exists, so one of two concurrent puts wins. The parent directories are flushed even then,
 * since the caller may rely on the existing object. Without O_TMPFILE a locked file .tmp-* is used,
 * and open removes the unlocked ones that a crash left.
 *
 * New objects and directories get the owner and the permissions of roots/. So a bucket is private
 * unless the operator has shared it, and stays its user's when root writes to it.
 *
 * Keys are validated and symlinks are never followed. The kernel provides all synchronization, so
 * several processes may share a directory.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/invariant.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/os/file_owner.h"
#include "base/text/decimal.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/backend/dir.h"
#include "cloud/backend/dir_remove.h"
#include "cloud/cloud.h"

constexpr char XATTR_HASH[] = "user.protofs.xxh3";
constexpr char XATTR_CHUNKS[] = "user.protofs.chunks";
constexpr char XATTR_FIRST_FRAME[] = "user.protofs.first_frame";
#define TEMPORARY_PREFIX ".tmp-"

constexpr int TEMPORARY_MAX = 64;
constexpr int CHUNK_SIZE = 64 << 10;
constexpr int LOCK_WAIT_MS = 5000;

/* Maps an errno to the errors of the block store interface. */
static int code_of(int error)
{
	switch (error) {
	case ENOENT:
	case ENOSPC:
	case ENOMEM:
	case EEXIST:
	case E2BIG:
		return -error;
	case EDQUOT:
		return -ENOSPC;
	case EACCES:
	case EPERM:
	case EROFS:
		return -EACCES;
	case EINTR:
	case EMFILE:
	case ENFILE:
	case EAGAIN:
		return -EAGAIN;
	default:
		return -EIO;
	}
}

static int fail(struct dir_store *store, struct reterr *err, int r, const char *what,
		const char *key)
{
	const int code = code_of(-r);
	if (code == -EIO)
		atomic_store(&store->failed, true);
	return reterr_set(err, code, "cannot %s %s: %s", what, key, strerror(-r));
}

static bool is_on_local_disk(int fd)
{
	constexpr int ZFS_MAGIC = 0x2fc12fc1;
	static const uint32_t types[] = {EXT4_SUPER_MAGIC,     XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,
					 F2FS_SUPER_MAGIC,     ZFS_MAGIC,       TMPFS_MAGIC,
					 OVERLAYFS_SUPER_MAGIC};
	struct statfs fs;

	if (fstatfs(fd, &fs) < 0)
		return false;
	for (size_t i = 0; i < ARRAY_SIZE(types); i++) {
		if ((uint32_t)fs.f_type == types[i])
			return true;
	}
	return false;
}

/* On a local disk, EIO is a bad sector, and the object is corrupt. Elsewhere it may be an outage. */
static int fail_read(struct dir_store *store, struct reterr *err, int r, int fd, const char *key)
{
	if (r != -EIO || !is_on_local_disk(fd))
		return fail(store, err, r, "read", key);
	atomic_store(&store->failed, true);
	return reterr_set(err, -EBADMSG, "cannot read %s: %s", key, strerror(-r));
}

struct rights {
	struct file_owner owner;
	mode_t mode; /* of a directory */
};

static struct rights rights_of(const struct dir_store *store)
{
	struct stat st;

	if (fstatat(store->dir_fd, "roots", &st, 0) < 0)
		return (struct rights){file_owner_of(store->dir_fd, "."), S_IRWXU};
	return (struct rights){{st.st_uid, st.st_gid}, S_IRWXU | (st.st_mode & ACCESSPERMS)};
}

/* ---- The parent directories of an object ---- */

struct way {
	int fds[BLOCK_KEY_DEPTH_MAX]; /* [0] is the store's own, borrowed */
	unsigned count;
	const char *name; /* the file name; points into the key */
};

static void way_done(struct way *way)
{
	for (unsigned i = 1; i < way->count; i++)
		(void)close(way->fds[i]);
}

int block_dir_enter(int parent_fd, const char *name)
{
	int fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Creates missing directories unless CREATE is nullptr. */
static int way_open(const struct dir_store *store, const char *key, const struct rights *create,
		    struct way *ret)
{
	*ret = (struct way){.fds = {store->dir_fd}, .count = 1};
	ret->name = key;
	const char *slash;
	while ((slash = strchr(ret->name, '/')) != nullptr) {
		char name[BLOCK_KEY_MAX + 1];
		int parent = ret->fds[ret->count - 1];
		invariant(ret->count < BLOCK_KEY_DEPTH_MAX);
		(void)snprintf(name, sizeof(name), "%.*s", (int)(slash - ret->name), ret->name);
		const int r = create ? file_owner_mkdir(parent, name, create->mode, create->owner)
				     : 0;
		const int fd = r < 0 ? r : block_dir_enter(parent, name);
		if (fd < 0)
			return fd;
		ret->fds[ret->count++] = fd;
		ret->name = slash + 1;
	}
	return 0;
}

/* Flushes innermost first, so that an entry is never durable before its target. */
static int way_sync(const struct way *way)
{
	for (unsigned i = way->count; i-- > 0;) {
		if (fsync(way->fds[i]) < 0)
			return -errno;
	}
	return 0;
}

/* ---- put ---- */

struct temporary {
	int fd;
	char name[TEMPORARY_MAX]; /* in the store's directory; "" if it has none */
};

static int temporary_named(struct dir_store *store, const struct rights *rights,
			   struct temporary *ret)
{
	unsigned long number = atomic_fetch_add(&store->temporaries, 1);
	(void)snprintf(ret->name, sizeof(ret->name), TEMPORARY_PREFIX "%ld-%lu", (long)getpid(),
		       number);
	int fd = openat(store->dir_fd, ret->name,
			O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC,
			rights->mode & DEFFILEMODE);
	if (fd < 0) {
		int r = errno == EEXIST ? -EAGAIN : -errno;
		ret->name[0] = '\0';
		return r;
	}
	ret->fd = fd;
	/* If another process removed it as a leftover before the lock, the rename gives -EAGAIN. */
	return flock(fd, LOCK_EX | LOCK_NB) < 0 ? -EAGAIN : file_owner_give(fd, rights->owner);
}

static int temporary_new(struct dir_store *store, int parent_fd, const struct rights *rights,
			 struct temporary *ret)
{
	ret->name[0] = '\0';
	ret->fd = -1;
	if (!store->named_only) {
		ret->fd = openat(parent_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC,
				 rights->mode & DEFFILEMODE);
		if (ret->fd >= 0)
			return file_owner_give(ret->fd, rights->owner);
		if (errno != EOPNOTSUPP && errno != EISDIR && errno != EINVAL && errno != ENOENT)
			return -errno;
	}
	return temporary_named(store, rights, ret);
}

static void temporary_done(struct dir_store *store, struct temporary *temporary)
{
	if (temporary->name[0])
		(void)unlinkat(store->dir_fd, temporary->name, 0);
	fd_close(&temporary->fd);
}

static int fill(int fd, const void *data, size_t size, uint64_t first_frame)
{
	char text[HASH_TEXT_LENGTH + 1];
	struct hash hash = hash_of(data, size);
	int r = fd_write(fd, data, size);
	if (r < 0)
		return r;
	/* Where it is not supported, head() reads the file instead. */
	(void)fsetxattr(fd, XATTR_HASH, hash_format(&hash, text), HASH_TEXT_LENGTH, 0);
	if (first_frame != BLOCK_NO_FRAME) {
		int length = snprintf(text, sizeof(text), "%" PRIu64, first_frame);
		(void)fsetxattr(fd, XATTR_FIRST_FRAME, text, (size_t)length, 0);
	}
	struct chunk_sums sums;
	if (chunk_sums_of(data, size, &sums))
		(void)fsetxattr(fd, XATTR_CHUNKS, sums.text, strlen(sums.text), 0);
	return fsync(fd) < 0 ? -errno : 0;
}

/*
 * For a disk with neither hard links nor RENAME_NOREPLACE, such as exFAT through FUSE. The lock does
 * not exclude other machines, so the filesystem must be on a block device.
 */
static int rename_locked(struct dir_store *store, const char *from, int parent, const char *name)
{
	CLEANUP(fd_close) int lock = block_dir_enter(parent, ".");
	struct stat st;

	if (lock < 0 || fstat(lock, &st) < 0)
		return -errno;
	if (major(st.st_dev) == 0)
		return -EPERM;
	for (unsigned ms = 0; flock(lock, LOCK_EX | LOCK_NB) < 0; ms++) {
		if (errno != EAGAIN || ms == LOCK_WAIT_MS)
			return -errno;
		clock_sleep_ms(1);
	}
	if (fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		return -EEXIST;
	if (errno == ENOENT && renameat(store->dir_fd, from, parent, name) == 0)
		return 0;
	return errno == ENOENT ? -EAGAIN : -errno;
}

/* The commit point. -EEXIST. */
static int link_to_name(struct dir_store *store, struct temporary *temporary, const struct way *way)
{
	int parent = way->fds[way->count - 1];
	if (!temporary->name[0]) {
		char path[64];
		(void)snprintf(path, sizeof(path), "/proc/self/fd/%d", temporary->fd);
		if (linkat(AT_FDCWD, path, parent, way->name, AT_SYMLINK_FOLLOW) == 0)
			return 0;
		return errno == ENOENT ? -EAGAIN : -errno; /* the directory was removed as empty */
	}
	if (renameat2(store->dir_fd, temporary->name, parent, way->name, RENAME_NOREPLACE) == 0) {
		temporary->name[0] = '\0';
		return 0;
	}
	if (errno == ENOENT)
		return -EAGAIN;
	if (errno != EINVAL && errno != ENOSYS)
		return -errno;
	int r = io_link(store->dir_fd, temporary->name, parent, way->name);
	if (r != -EOPNOTSUPP)
		return r;
	r = rename_locked(store, temporary->name, parent, way->name);
	if (r == 0)
		temporary->name[0] = '\0';
	return r;
}

static int dir_put(struct block_store *base, const char *key, const void *data, size_t size,
		   uint64_t first_frame, struct reterr *err)
{
	struct dir_store *store = block_dir_of(base);
	int r = block_dir_admit(store, key, err);
	if (r == 0)
		r = block_check_size(key, size, err);
	if (r < 0)
		return r;
	if (faccessat(store->dir_fd, BLOCK_DIR_SEAL, F_OK, 0) == 0)
		return reterr_set(
			err, -EACCES,
			"the filesystem in %.200s was destroyed. To upload there again, delete " BLOCK_DIR_SEAL
			" in it",
			store->path);

	const struct rights rights = rights_of(store);
	CLEANUP(way_done) struct way way;
	r = way_open(store, key, &rights, &way);
	if (r < 0)
		return fail(store, err, r, "create the directory of", key);
	struct temporary temporary;
	r = temporary_new(store, way.fds[way.count - 1], &rights, &temporary);
	if (r == 0)
		r = fill(temporary.fd, data, size, first_frame);
	if (r == 0)
		r = link_to_name(store, &temporary, &way);
	int synced = r == 0 || r == -EEXIST ? way_sync(&way) : 0;
	temporary_done(store, &temporary);
	if (synced < 0)
		return fail(store, err, synced, "flush the directory of", key);
	if (r == -EEXIST)
		return reterr_set(err, r, "block %s already exists", key);
	return r < 0 ? fail(store, err, r, "store", key) : 0;
}

static int dir_replace(struct block_store *base, const char *key, const void *data, size_t size,
		       struct reterr *err)
{
	struct dir_store *store = block_dir_of(base);
	int r = block_dir_admit(store, key, err);
	if (r < 0)
		return r;
	if (strcmp(key, "owner") != 0)
		return reterr_set(err, -EINVAL, "%s: only \"owner\" can be replaced", key);
	r = block_check_size(key, size, err);
	if (r < 0)
		return r;

	struct temporary temporary = {.fd = -1};
	const struct rights rights = rights_of(store);
	r = temporary_named(store, &rights, &temporary);
	if (r == 0)
		r = fill(temporary.fd, data, size, BLOCK_NO_FRAME);
	if (r == 0) {
		r = renameat(store->dir_fd, temporary.name, store->dir_fd, key) < 0 ? -errno : 0;
		if (r == 0)
			temporary.name[0] = '\0';
	}
	if (r == 0 && fsync(store->dir_fd) < 0)
		r = -errno;
	temporary_done(store, &temporary);
	return r < 0 ? fail(store, err, r, "replace", key) : 0;
}

/* ---- get, get_range, head, delete ---- */

static int open_block(struct dir_store *store, const char *key, int *ret_fd, struct stat *ret_st,
		      struct reterr *err)
{
	int r = block_dir_admit(store, key, err);
	if (r < 0)
		return r;
	CLEANUP(way_done) struct way way;
	r = way_open(store, key, nullptr, &way);
	if (r < 0)
		return fail(store, err, r, "open", key);

	/* O_NONBLOCK, so that a FIFO of that name cannot hang the open. */
	const int flags = O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
	CLEANUP(fd_close) int fd = openat(way.fds[way.count - 1], way.name, flags);
	if (fd < 0 || fstat(fd, ret_st) < 0)
		return fail(store, err, -errno, "open", key);
	if (!S_ISREG(ret_st->st_mode))
		return reterr_set(err, -EIO, "%s is not a regular file", key);
	*ret_fd = fd_take(&fd);
	return 0;
}

static int dir_get_chunks(struct block_store *base, const char *key, void *data, size_t size,
			  uint64_t offset, size_t *ret, struct chunk_sums *ret_sums,
			  struct reterr *err)
{
	CLEANUP(fd_close) int fd = -1;
	struct stat st;
	int r = open_block(block_dir_of(base), key, &fd, &st, err);
	if (r < 0)
		return r;
	if (offset >= (uint64_t)st.st_size) {
		*ret = 0;
		return 0;
	}
	if (ret_sums) {
		ssize_t n = fgetxattr(fd, XATTR_CHUNKS, ret_sums->text, sizeof(ret_sums->text) - 1);
		ret_sums->text[n > 0 ? n : 0] = '\0';
	}
	r = fd_read_at(fd, data, size, offset, ret);
	return r < 0 ? fail_read(block_dir_of(base), err, r, fd, key) : 0;
}

static int dir_get_range(struct block_store *base, const char *key, void *data, size_t size,
			 uint64_t offset, size_t *ret, struct reterr *err)
{
	return dir_get_chunks(base, key, data, size, offset, ret, nullptr, err);
}

static int hash_file(int fd, struct hash *ret)
{
	uint8_t *chunk = malloc(CHUNK_SIZE);
	struct hash_stream *stream = nullptr;
	int r = chunk ? hash_stream_new(&stream) : -ENOMEM;
	size_t got = 0;
	for (uint64_t at = 0; r == 0; at += got) {
		r = fd_read_at(fd, chunk, CHUNK_SIZE, at, &got);
		if (r < 0 || got == 0)
			break;
		hash_stream_update(stream, chunk, got);
	}
	if (r == 0)
		*ret = hash_stream_sum(stream);
	hash_stream_free(stream);
	free(chunk);
	return r;
}

/* Reads the object's metadata. The hash is valid only if RECORDED is set. */
static struct block_head head_of(int fd, const struct stat *st)
{
	char text[HASH_TEXT_LENGTH + 1] = "";
	struct block_head head = {
		.size = (uint64_t)st->st_size,
		.first_frame = BLOCK_NO_FRAME,
		.modified_ns =
			(uint64_t)st->st_mtim.tv_sec * 1000000000U + (uint64_t)st->st_mtim.tv_nsec,
	};
	ssize_t n = fgetxattr(fd, XATTR_HASH, text, HASH_TEXT_LENGTH);
	head.recorded = n == HASH_TEXT_LENGTH && hash_parse(text, &head.hash) == 0;

	n = fgetxattr(fd, XATTR_FIRST_FRAME, text, HASH_TEXT_LENGTH);
	text[n > 0 ? n : 0] = '\0';
	uint64_t first;
	if (decimal_parse_digits(text, &first) == 0 && first < head.size)
		head.first_frame = first;
	return head;
}

static int dir_get(struct block_store *base, const char *key, void *data, size_t size_max,
		   struct block_head *ret, struct reterr *err)
{
	CLEANUP(fd_close) int fd = -1;
	struct stat st;
	int r = open_block(block_dir_of(base), key, &fd, &st, err);
	if (r < 0)
		return r;
	struct block_head head = head_of(fd, &st);
	if (head.size > size_max)
		return reterr_set(err, -EFBIG, "%s has %" PRIu64 " bytes, more than %zu", key,
				  head.size, size_max);
	size_t size;
	r = fd_read_at(fd, data, (size_t)head.size, 0, &size);
	if (r < 0)
		return fail_read(block_dir_of(base), err, r, fd, key);
	if (size < head.size)
		return reterr_set(err, -EBADMSG, "%s: read only %zu of %" PRIu64 " bytes", key,
				  size, head.size);
	if (!head.recorded)
		head.hash = hash_of(data, size);
	*ret = head;
	return 0;
}

static int dir_head(struct block_store *base, const char *key, struct block_head *ret,
		    struct reterr *err)
{
	CLEANUP(fd_close) int fd = -1;
	struct stat st;
	int r = open_block(block_dir_of(base), key, &fd, &st, err);
	if (r < 0)
		return r;
	struct block_head head = head_of(fd, &st);
	r = head.recorded ? 0 : hash_file(fd, &head.hash);
	if (r < 0)
		return fail_read(block_dir_of(base), err, r, fd, key);
	*ret = head;
	return 0;
}

/* Removes a segment's directory once it is empty. A concurrent put recreates it. */
static void remove_empty(const struct way *way, const char *key)
{
	char name[BLOCK_KEY_MAX + 1];
	if (way->count < 3)
		return;
	(void)snprintf(name, sizeof(name), "%.*s", (int)(way->name - 1 - strchr(key, '/') - 1),
		       strchr(key, '/') + 1);
	(void)unlinkat(way->fds[way->count - 2], name, AT_REMOVEDIR);
}

/* Deletes the valid KEYS, which share a directory, with one flush. */
static int delete_siblings(struct dir_store *store, const char *const *keys, size_t count,
			   struct reterr *err)
{
	int r = block_dir_admit(store, nullptr, err);
	if (r < 0)
		return r;
	CLEANUP(way_done) struct way way;
	r = way_open(store, keys[0], nullptr, &way);
	if (r < 0)
		return r == -ENOENT ? 0 : fail(store, err, r, "delete", keys[0]);
	const int parent = way.fds[way.count - 1];
	for (size_t i = 0; i < count; i++)
		if (unlinkat(parent, keys[i] + (way.name - keys[0]), 0) < 0 && errno != ENOENT)
			return fail(store, err, -errno, "delete", keys[i]);
	if (fsync(parent) < 0)
		return fail(store, err, -errno, "delete", keys[0]);
	remove_empty(&way, keys[0]);
	return 0;
}

static bool are_siblings(const char *a, const char *b)
{
	const char *slash = strrchr(a, '/');
	return slash && strncmp(a, b, (size_t)(slash + 1 - a)) == 0;
}

static int dir_delete_all(struct block_store *base, const char *const *keys, size_t count,
			  struct reterr *err)
{
	int r = 0;

	for (size_t from = 0, i = 0; r == 0 && i < count; i++) {
		r = block_check_key(keys[i], err);
		if (r < 0 || (i + 1 < count && are_siblings(keys[i], keys[i + 1])))
			continue;
		r = delete_siblings(block_dir_of(base), keys + from, i + 1 - from, err);
		from = i + 1;
	}
	return r;
}

static int dir_delete(struct block_store *base, const char *key, struct reterr *err)
{
	const char *const keys[] = {key};

	return dir_delete_all(base, keys, 1, err);
}

/* ---- Open ---- */

static int dir_check_write(struct block_store *base, struct reterr *err)
{
	struct dir_store *store = block_dir_of(base);
	int r = block_dir_admit(store, nullptr, err);
	if (r == 0 && faccessat(store->dir_fd, ".", W_OK, AT_EACCESS) < 0)
		r = fail(store, err, -errno, "write to", store->path);
	return r;
}

static void dir_status(struct block_store *base, struct block_store_status *ret)
{
	*ret = (struct block_store_status){.place = "directory",
					   .conditional = true,
					   .lacks_checksums =
						   !atomic_load(&block_dir_of(base)->has_xattrs)};
}

static void dir_stop(struct block_store *base)
{
	atomic_store(&block_dir_of(base)->stopped, true);
}

static void dir_free(struct block_store *base)
{
	struct dir_store *store = block_dir_of(base);
	if (store->dir_fd >= 0)
		(void)close(store->dir_fd);
	free(store->path);
	free(store);
}

static const struct block_store_ops dir_ops = {
	.name = "directory",
	.put = dir_put,
	.replace = dir_replace,
	.get = dir_get,
	.get_range = dir_get_range,
	.get_chunks = dir_get_chunks,
	.head = dir_head,
	.list = block_dir_list,
	.delete = dir_delete,
	.delete_all = dir_delete_all,
	.check_write = dir_check_write,
	.has_foreign = block_dir_has_foreign,
	.status = dir_status,
	.stop = dir_stop,
	.free = dir_free,
};

/* Unlinks the temporary file of a crashed process. A live process holds its lock. */
static void remove_leftover(int dir_fd, const char *name)
{
	CLEANUP(fd_close)
	int fd = openat(dir_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0)
		(void)unlinkat(dir_fd, name, 0);
}

/* Best effort: correctness does not depend on it. */
static void remove_leftovers(int dir_fd)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(dir_fd, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (strncmp(it.name, TEMPORARY_PREFIX, strlen(TEMPORARY_PREFIX)) == 0)
			remove_leftover(dir_fd, it.name);
	}
}

static bool supports_xattrs(int fd)
{
	return fd >= 0 && (fgetxattr(fd, XATTR_HASH, nullptr, 0) >= 0 || errno == ENODATA);
}

/* False once the directory was renamed, deleted or hidden by a mount, or its filesystem has died. */
static bool is_at_path(const struct dir_store *store)
{
	const int fd = atomic_load(&store->dir_fd);
	struct stat named, open;

	return fd >= 0 && stat(store->path, &named) == 0 && fstat(fd, &open) == 0 &&
	       named.st_dev == open.st_dev && named.st_ino == open.st_ino;
}

/*
 * Opens the directory that the path names now, provided that it holds objects. An unmounted mount
 * point looks like an empty remote, and the uploader would then copy everything to the very disk
 * that it should protect.
 */
static int reopen(struct dir_store *store, struct reterr *err)
{
	int none = -1;
	CLEANUP(fd_close)
	int fd = open(store->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int r = fd < 0 || faccessat(fd, "roots", F_OK, 0) < 0 ? -errno : 0;
	if (r == -ENOENT)
		return reterr_set(
			err, -EIO,
			"the manifests (roots/) in %.200s are missing: is its filesystem mounted? "
			"Mount it, or restore its contents. If it is lost for good, save a released "
			"store or clone with `protofs backup`. Only a writable store uploads everything "
			"again, once you create the directory \"roots\" there",
			store->path);
	if (r < 0)
		return fail(store, err, r, "open the directory", store->path);
	remove_leftovers(fd);
	atomic_store(&store->has_xattrs, supports_xattrs(fd));
	int found = fd_take(&fd);
	if (atomic_compare_exchange_strong(&store->dir_fd, &none, found))
		return 0;
	/* dup3() keeps the descriptor number valid for calls in progress. */
	r = dup3(found, none, O_CLOEXEC) < 0 ? -errno : 0;
	(void)close(found);
	return r < 0 ? fail(store, err, r, "open the directory", store->path) : 0;
}

int block_dir_admit(struct dir_store *store, const char *key, struct reterr *err)
{
	if (atomic_load(&store->stopped))
		return reterr_set(err, -ECANCELED, "bucket access was stopped");
	if (key && block_check_key(key, err) < 0)
		return -EINVAL;
	if (is_at_path(store) && !(store->awaited && atomic_load(&store->failed)))
		return 0;
	atomic_store(&store->failed, false);
	int r = reopen(store, err);
	if (r < 0)
		atomic_store(&store->failed, true);
	return r;
}

/* Takes FD, which is -1 for an awaited directory. */
static int store_new(const char *dir, int fd, struct reterr *err, struct block_store **ret)
{
	struct dir_store *store = calloc(1, sizeof(*store));
	char *path = strdup(dir);
	if (!store || !path) {
		free(store);
		free(path);
		fd_close(&fd);
		return reterr_set(err, -ENOMEM, "out of memory");
	}
	store->base.ops = &dir_ops;
	store->dir_fd = fd;
	store->path = path;
	store->awaited = fd < 0;
	store->has_xattrs = supports_xattrs(fd);
	*ret = &store->base;
	return 0;
}

int block_store_dir_open(const char *dir, struct reterr *err, struct block_store **ret)
{
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return reterr_set(err, -errno, "cannot open the directory %s: %s", dir,
				  strerror(errno));
	remove_leftovers(fd);
	return store_new(dir, fd, err, ret);
}

int block_store_dir_await(const char *dir, struct reterr *err, struct block_store **ret)
{
	return store_new(dir, -1, err, ret);
}

static bool admits_others(const char *path)
{
	struct stat st;

	return stat(path, &st) == 0 && (st.st_mode & S_IXOTH);
}

bool block_store_dir_is_public(const char *dir)
{
	char path[PATH_MAX], real[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/wal", dir);
	if (access(path, F_OK) < 0)
		(void)snprintf(path, sizeof(path), "%s/roots", dir);
	if (!realpath(path, real))
		return false;
	for (char *slash; (slash = strrchr(real, '/')); *slash = '\0')
		if (!admits_others(real))
			return false;
	return true;
}

void block_store_dir_use_names(struct block_store *base)
{
	block_dir_of(base)->named_only = true;
}
