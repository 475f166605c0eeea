/* Recognizes, reads and writes backup directories. backup_dir.h describes the format. */
#include "admin/backup/backup_dir.h"

#include <ctype.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/backup/portable_copy.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/model/errors.h"
#include "base/os/dir_iter.h"
#include "cloud/backend/block_key.h"
#include "engine/engine.h"
#include "process/log.h"

constexpr int NAME_SIZE = UUID_TEXT_LENGTH + sizeof(".sum.tmp");
constexpr int DIR_MODE = 0700; /* as private as a store */
constexpr int LOCK_POLL_MS = 100;
constexpr int LOCK_WAIT_MS = 24 * 3600 * 1000; /* daily jobs do not pile up behind a hung one */

static int open_below(int at, const char *name)
{
	int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Returns the S_IFMT bits of NAME, 0 if it does not exist, or -errno. */
static int type_of(int at, const char *name)
{
	struct stat st;

	if (fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		return (int)(st.st_mode & S_IFMT);
	return errno == ENOENT || errno == ENOTDIR ? 0 : -errno;
}

/* Opens the directory of wal/ and roots/: PATH, or in a copy of a mount with LAYOUT_FILES, .protofs. */
static int open_top(const char *path, enum layout *ret_layout)
{
	int top = open_below(AT_FDCWD, path);
	if (top < 0)
		return top;
	const int type = type_of(top, LAYOUT_DIRECTORY "/wal");
	if (type >= 0 && type != S_IFDIR)
		return top;
	int views = type < 0 ? type : open_below(top, LAYOUT_DIRECTORY);
	fd_close(&top);
	if (ret_layout)
		*ret_layout = LAYOUT_FILES;
	return views;
}

void backup_dir_close(struct backup_dir *dir)
{
	fd_close(&dir->segments);
	fd_close(&dir->top);
	buf_done(&dir->list);
	point_file_done(&dir->point);
}

static int try_lock(int fd, int operation)
{
	return flock(fd, operation | LOCK_NB) < 0 ? -errno : 0;
}

/* A backup deletes segments that a reader needs, and of two backups the older might finish last. */
static int lock(const struct backup_dir *dir, int fd, int operation, struct reterr *err)
{
	int r = try_lock(fd, operation);
	if (r == -EWOULDBLOCK)
		log_warning("waiting for another command that is using '%s'", dir->path);
	for (unsigned ms = 0; r == -EWOULDBLOCK && ms < LOCK_WAIT_MS; ms += LOCK_POLL_MS) {
		clock_sleep_ms(LOCK_POLL_MS);
		r = try_lock(fd, operation);
	}
	if (r == -EWOULDBLOCK)
		return reterr_set(
			err, -EBUSY,
			"another command has been using it for a day; `lslocks` names the process");
	if (r < 0 && r != -ENOLCK && r != -EOPNOTSUPP && r != -ENOSYS)
		return reterr_set(err, r, "it cannot be locked: %s", strerror(-r));
	if (r < 0 && fd == dir->top)
		log_warning("'%s' cannot be locked (%s): run only one command on it at a time",
			    dir->path, strerror(-r));
	return 0;
}

/* The unfinished run that has set the state aside may have replaced segments in wal/. */
static int use_preserved(struct backup_dir *dir, struct reterr *err)
{
	CLEANUP(fd_close) int top = open_below(dir->top, dir->preserved);

	fd_close(&dir->segments);
	const int r = dir->segments = top < 0 ? top : open_below(top, "wal");
	return r < 0 ? reterr_set(err, r, "%s/wal: %s", dir->preserved, strerror(-r)) : 0;
}

int backup_dir_open(const char *path, struct backup_dir *ret, struct reterr *err)
{
	static const char *const candidates[] = {"wal", "space", "."};
	struct backup_dir dir = {.path = path, .segments = -1};
	struct stat st;

	if (stat(path, &st) == 0 && S_ISREG(st.st_mode))
		return reterr_set(
			err, -ENOTDIR,
			"it is a file, not a directory; if it is an archive, unpack it first");
	int r = portable_copy_refuse(path, err);
	if (r < 0)
		return r;
	dir.top = open_top(path, &dir.layout);
	if (dir.top < 0)
		return reterr_set(err, dir.top, "%s", strerror(-dir.top));
	r = lock(&dir, dir.top, LOCK_SH, err);
	if (r < 0) {
		backup_dir_close(&dir);
		return r;
	}
	int type = type_of(dir.top, "wal");
	if (type == S_IFDIR)
		type = type_of(dir.top, "roots/by-time");
	dir.of_mount = type == S_IFDIR;
	if (!dir.of_mount && fstatat(dir.top, "segments", &st, 0) == 0 &&
	    fstatat(dir.top, "lock", &st, 0) == 0) {
		backup_dir_close(&dir);
		return reterr_set(
			err, -EINVAL,
			"it is a store, not a copy of its files; `protofs mount` mounts it");
	}
	for (size_t i = 0; i < ARRAY_SIZE(candidates); i++) {
		dir.segments = open_below(dir.top, candidates[i]);
		dir.in_space = strcmp(candidates[i], "space") == 0;
		if (dir.segments != -ENOENT && dir.segments != -ENOTDIR)
			break;
	}
	r = dir.segments < 0 ? dir.segments : type;
	if (r < 0)
		(void)reterr_set(err, r, "%s", strerror(-r));
	else
		r = backup_record_read(&dir, err);
	if (r == 0 && dir.preserved[0])
		r = use_preserved(&dir, err);
	if (r < 0) {
		backup_dir_close(&dir);
		return r;
	}
	*ret = dir;
	return 0;
}

/* The names of a backup, and those that systems, file managers and a NAS leave in any directory. */
static bool is_expected(const char *name)
{
	static const char *const patterns[] = {
		"wal",       "roots",         "lost+found", "[.@#$]*", "System Volume Information",
		"Thumbs.db", "[Dd]esktop.ini"};

	for (size_t i = 0; i < ARRAY_SIZE(patterns); i++)
		if (fnmatch(patterns[i], name, 0) == 0)
			return true;
	return strncmp(name, BACKUP_DIR_PRESERVED, strlen(BACKUP_DIR_PRESERVED)) == 0;
}

/*
 * Refuses a directory with other contents, in case DIR was mistyped, unless it is a backup already.
 * With .protofs, readers would take it for a copy of a mount.
 */
static int check_names(const char *path, int top, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const bool is_backup = backup_record_exists(top);

	int r = dir_iter_open(top, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (strcmp(it.name, LAYOUT_DIRECTORY) != 0 && (is_backup || is_expected(it.name)))
			continue;
		if (portable_copy_refuse(path, nullptr) == -ERR_WRONG_BACKUP_KIND)
			return reterr_set(err, -ENOTEMPTY,
					  "it is a file copy of a mount: update it with the tool "
					  "that made it, or specify an empty or new directory");
		return reterr_set(
			err, -ENOTEMPTY,
			"it holds other files, such as '%.200s'; specify an empty or new directory",
			it.name);
	}
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}

/* A bucket also has wal/ and roots/, so a mixture would be ambiguous for `restore`. */
static int check_kind(const char *path, struct reterr *err)
{
	bool is_bucket;

	const int r = backup_dir_is_bucket(path, &is_bucket, err);
	return is_bucket ? reterr_set(err, -EEXIST,
				      "it is the bucket of a store, whose manifests are in roots/: "
				      "choose another directory")
			 : r;
}

/* wal/ and roots/ belong to the directory's owner, or in a public directory to USER. */
static int make_layout(struct backup_dir *dir, struct file_owner user)
{
	struct file_owner owner = file_owner_of(dir->top, ".");
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/wal", dir->path);
	if (owner.uid == 0)
		owner = file_owner_for(path, user);
	int r = file_owner_mkdir(dir->top, "wal", DIR_MODE, owner);
	if (r == 0)
		r = file_owner_mkdir(dir->top, "roots", DIR_MODE, owner);
	if (r == 0)
		r = dir->segments = open_below(dir->top, "wal");
	if (r >= 0)
		r = io_sync_dir(dir->top);
	return r < 0 ? r : io_sync_parent(dir->path);
}

static int make(struct backup_dir *dir, struct file_owner user, struct reterr *err)
{
	const char *path = dir->path;

	int r = file_owner_mkdir(AT_FDCWD, path, DIR_MODE, file_owner_for(path, user));
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "the directory above '%s' does not exist: create it first", path);
	dir->top = r < 0 ? r : open_below(AT_FDCWD, path);
	if (dir->top < 0)
		return reterr_set(err, dir->top, "%s", strerror(-dir->top));
	r = check_names(path, dir->top, err);
	if (r == 0)
		r = check_kind(path, err);
	if (r == 0)
		r = lock(dir, dir->top, LOCK_EX, err);
	if (r < 0)
		return r;
	r = make_layout(dir, user);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	r = lock(dir, dir->segments, LOCK_EX, err); /* a reader may have been given only wal/ */
	return r < 0 ? r : backup_record_read(dir, err);
}

int backup_dir_make(const char *path, struct file_owner user, struct backup_dir *ret,
		    struct reterr *err)
{
	struct backup_dir dir = {.path = path, .top = -1, .segments = -1};

	const int r = make(&dir, user, err);
	if (r < 0)
		backup_dir_close(&dir);
	else
		*ret = dir;
	return r;
}

int backup_dir_is_bucket(const char *path, bool *ret, struct reterr *err)
{
	CLEANUP(fd_close) int top = open_top(path, nullptr);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	*ret = false;
	int r = top < 0 ? top : dir_iter_open(top, "roots", &it);
	while (!*ret && dir_iter_next(&it, &r)) {
		char key[BLOCK_KEY_MAX + 1];
		int n = snprintf(key, sizeof(key), BLOCK_KEY_MANIFESTS "%s", it.name);
		*ret = n > 0 && (size_t)n < sizeof(key) && block_key_parse(key, nullptr) == 0;
	}
	return r < 0 && r != -ENOENT && r != -ENOTDIR
		       ? reterr_set(err, r, "cannot list roots/: %s", strerror(-r))
		       : 0;
}

int backup_dir_is_encrypted(const char *path, bool *ret, struct reterr *err)
{
	CLEANUP(backup_dir_close) struct backup_dir dir = {.top = -1, .segments = -1};

	const int r = portable_copy_is(path) ? 0 : backup_dir_open(path, &dir, err);
	*ret = dir.encrypted;
	return r;
}

/* ---- Segments ------------------------------------------------------------------------------- */

static char *file_name(const struct uuid *segment, const char *suffix, char name[static NAME_SIZE])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	(void)snprintf(name, NAME_SIZE, "%s%s", uuid_format(segment, uuid), suffix);
	return name;
}

static bool parse_name(const char *name, const char *suffix, struct uuid *ret)
{
	return uuid_take(&name, ret) == 0 && strcmp(name, suffix) == 0;
}

int backup_dir_read_checksums(const struct backup_dir *dir, const struct uuid *segment,
			      struct checksum_file *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = CHECKSUM_FILE_SIZE_MAX};
	struct reterr cause = {};
	char name[NAME_SIZE];

	int r = io_read_file(dir->segments, file_name(segment, ".sum", name), &text);
	if (r == -ENOENT)
		return reterr_set(err, r, "there is no %s", name);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", name, strerror(-r));
	r = checksum_file_parse(buf_slice(&text), ret, &cause);
	return r < 0 ? reterr_set(err, r, "%s: %s", name, cause.text[0] ? cause.text : strerror(-r))
		     : 0;
}

int backup_dir_write_checksums(const struct backup_dir *dir, const struct uuid *segment,
			       const struct checksum_file *sums, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = CHECKSUM_FILE_SIZE_MAX};
	char name[NAME_SIZE];

	(void)file_name(segment, ".sum", name);
	int r = checksum_file_print(sums, &text);
	if (r == 0)
		r = io_replace_file(dir->segments, name, text.data, text.size, 0644);
	return r < 0 ? reterr_set(err, r, "%s: %s", name, strerror(-r)) : 0;
}

/* Creates an empty .sum before a new segment's first byte. An existing .sum is kept. */
static int write_no_sums(const struct backup_dir *dir, const struct uuid *segment,
			 struct reterr *err)
{
	char name[NAME_SIZE];

	if (faccessat(dir->segments, file_name(segment, ".sum", name), F_OK, 0) == 0)
		return 0;
	if (errno != ENOENT)
		return reterr_set(err, -errno, "%s: %s", name, strerror(errno));
	return backup_dir_write_checksums(dir, segment, &(struct checksum_file){}, err);
}

int backup_dir_open_segment(const struct backup_dir *dir, const struct uuid *segment, bool write,
			    struct reterr *err)
{
	const int flags = O_CLOEXEC | (write ? O_RDWR | O_NOFOLLOW : O_RDONLY);
	char name[NAME_SIZE];

	CLEANUP(fd_close) int fd = openat(dir->segments, file_name(segment, "", name), flags);
	int r = fd < 0 ? -errno : 0;
	if (write && r == -ENOENT) {
		r = write_no_sums(dir, segment, err);
		if (r < 0)
			return r;
		fd = openat(dir->segments, name, flags | O_CREAT, 0644);
		r = fd < 0 ? -errno : fd_give_to_owner(fd, dir->segments);
	} else if (write && r == -EACCES &&
		   io_copy_file(dir->segments, dir->segments, name, 0644) == 0) {
		/* Under sudo, earlier versions left the file to root. The copy is ours. */
		fd = openat(dir->segments, name, flags);
		r = fd < 0 ? -errno : 0;
	}
	return r < 0 ? reterr_set(err, r, "%s: %s", name, strerror(-r)) : fd_take(&fd);
}

int backup_dir_read_line(int fd, const struct checksum_file *sums, size_t line, void *data)
{
	const struct engine_sum *sum = &sums->sums[line];
	size_t size = 0;

	const int r = fd_read_at(fd, data, (size_t)sum->length, sum->offset, &size);
	if (r < 0)
		return r;
	if (size < sum->length)
		return -ENODATA;
	return checksum_file_verify(sums, line, data) ? 0 : -EBADMSG;
}

/* Refuses a segment name in upper case, as some filesystems produce, instead of skipping it. */
static int check_name(const char *name, const char *suffix, struct reterr *err)
{
	char lower[NAME_SIZE] = "";
	struct uuid uuid;

	for (size_t i = 0; i < sizeof(lower) - 1 && name[i]; i++)
		lower[i] = (char)tolower((unsigned char)name[i]);
	return strlen(name) < sizeof(lower) && parse_name(lower, suffix, &uuid)
		       ? reterr_set(err, -EINVAL,
				    "%s: file names in a backup are lower case: rename it", name)
		       : 0;
}

/* Calls FN for each file whose name is a segment's and SUFFIX, of those that are LISTED or not. */
static int list_files(const struct backup_dir *dir, const char *suffix, bool listed,
		      backup_dir_fn *fn, void *arg, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(dir->segments, ".", &it);
	while (dir_iter_next(&it, &r)) {
		struct uuid uuid;
		struct stat st;
		int visited = 0;
		if (!parse_name(it.name, suffix, &uuid))
			visited = check_name(it.name, suffix, err);
		else if (backup_dir_lists(dir, &uuid) != listed)
			continue;
		else if (fstatat(it.fd, it.name, &st, 0) < 0)
			visited = reterr_set(err, -errno, "%s: %s", it.name, strerror(errno));
		else if (S_ISREG(st.st_mode))
			visited = fn(arg, &uuid, (uint64_t)st.st_size);
		if (visited < 0)
			return visited;
	}
	return r < 0 ? reterr_set(err, r, "cannot list its segments: %s", strerror(-r)) : 0;
}

int backup_dir_list(const struct backup_dir *dir, backup_dir_fn *fn, void *arg, struct reterr *err)
{
	return list_files(dir, "", true, fn, arg, err);
}

int backup_dir_list_others(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
			   struct reterr *err)
{
	return list_files(dir, "", false, fn, arg, err);
}

int backup_dir_count(void *arg, const struct uuid *, uint64_t)
{
	++*(uint64_t *)arg;
	return 0;
}

int backup_dir_drop(const struct backup_dir *dir, const struct uuid *segment)
{
	static const char *const suffixes[] = {".tmp", ".sum.tmp", "", ".sum"};
	char name[NAME_SIZE];

	for (size_t i = 0; i < ARRAY_SIZE(suffixes); i++)
		if (unlinkat(dir->segments, file_name(segment, suffixes[i], name), 0) < 0 &&
		    errno != ENOENT)
			return -errno;
	return 0;
}

static int drop_segment(void *arg, const struct uuid *segment, uint64_t)
{
	return backup_dir_drop(arg, segment);
}

int backup_dir_drop_others(struct backup_dir *dir, struct reterr *err)
{
	int r = list_files(dir, "", false, drop_segment, dir, nullptr);
	if (r == 0)
		r = list_files(dir, ".sum", false, drop_segment, dir, nullptr);
	return r < 0 ? reterr_set(err, r,
				  "the backup is complete, but obsolete segments remain: %s",
				  strerror(-r))
		     : 0;
}

struct missing {
	const struct backup_dir *dir;
	backup_dir_fn *fn;
	void *arg;
	struct reterr *err;
};

/* Passes SEGMENT on if its file is missing. Without a list, only a .sum reveals that. */
static int pass_missing(void *arg, const struct uuid *segment, uint64_t)
{
	const struct missing *missing = arg;
	struct checksum_file sums;
	char name[NAME_SIZE];

	if (faccessat(missing->dir->segments, file_name(segment, "", name), F_OK, 0) == 0)
		return 0;
	if (errno != ENOENT)
		return reterr_set(missing->err, -errno, "%s: %s", name, strerror(errno));
	int r = backup_dir_read_checksums(missing->dir, segment, &sums, missing->err);
	if (r == -ENOENT)
		return missing->fn(missing->arg, segment, 0);
	if (r < 0)
		return r;
	const uint64_t length = sums.length;
	checksum_file_done(&sums);
	return length || missing->dir->has_list ? missing->fn(missing->arg, segment, length) : 0;
}

int backup_dir_list_missing(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
			    struct reterr *err)
{
	struct missing missing = {.dir = dir, .fn = fn, .arg = arg, .err = err};
	int r = 0;

	if (!dir->has_list)
		return list_files(dir, ".sum", true, pass_missing, &missing, err);
	for (size_t at = 0; r == 0 && at < dir->list.size; at += sizeof(struct uuid)) {
		struct uuid segment;
		memcpy(&segment, dir->list.data + at, sizeof(segment));
		r = pass_missing(&missing, &segment, 0);
	}
	return r;
}

/* ---- Auxiliary files ------------------------------------------------------------------------- */

/* Recognizes a copy of space/ by its root or lock file. Positive if it is one, else 0 or -errno. */
static int is_space(const struct backup_dir *dir)
{
	const int type = type_of(dir->segments, "space_root");
	return type != 0 ? type : type_of(dir->segments, "space_root.lock");
}

static bool is_auxiliary_name(const char *name)
{
	static const char *const others[] = {"space_root", "space_root.lock", "current"};
	struct uuid uuid;

	return !text_is_one_of(name, others, ARRAY_SIZE(others)) &&
	       !point_file_parse_name(name, &(uint64_t){}) && !parse_name(name, "", &uuid) &&
	       !parse_name(name, ".sum", &uuid);
}

int backup_dir_name_files(const struct backup_dir *dir, size_t *ret, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	*ret = 0;
	int r = is_space(dir);
	if (r == 0)
		return 0;
	if (r > 0)
		r = dir_iter_open(dir->segments, ".", &it);
	while (dir_iter_next(&it, &r)) {
		const int type = is_auxiliary_name(it.name) ? type_of(it.fd, it.name) : 0;
		if (type < 0)
			r = type;
		if (type != S_IFREG)
			continue;
		log_warning("'%s' is an auxiliary file, and is not restored", it.name);
		++*ret;
	}
	return r < 0 ? reterr_set(err, r, "cannot list its files: %s", strerror(-r)) : 0;
}
