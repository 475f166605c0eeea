/* Recognizes, reads and writes backup directories. backup_dir.h describes the format. */
#include "admin/backup/backup_dir.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/dir_iter.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/utc.h"
#include "cloud/backend/block_key.h"
#include "codec/point_file.h"
#include "codec/root_json.h"
#include "codec/text.h"
#include "engine/engine.h"
#include "process/log.h"

enum {
	NAME_SIZE = UUID_TEXT_LENGTH + 8,
	LIST_LINE_SIZE = UUID_TEXT_LENGTH + 4, /* with quotes, comma and separator */
	DIR_MODE = 0700,                       /* as private as a store */
};

/* A store has at most 2^25 segments. */
#define LIST_MAX ((size_t)1 << 25)
#define ROOT_SIZE_MAX (ROOT_PARSE_SIZE_MAX + LIST_MAX * LIST_LINE_SIZE)

static int open_below(int at, const char *name)
{
	int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

static bool is_directory(int at, const char *name)
{
	struct stat st;
	return fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode);
}

/* Opens the directory of wal/ and roots/: PATH, or in a copy of a mount with LAYOUT_FILES, .protofs. */
static int open_top(const char *path, enum layout *ret_layout)
{
	int top = open_below(AT_FDCWD, path);
	if (top < 0 || !is_directory(top, LAYOUT_DIRECTORY "/wal"))
		return top;
	int views = open_below(top, LAYOUT_DIRECTORY);
	fd_close(&top);
	if (ret_layout)
		*ret_layout = LAYOUT_FILES;
	return views;
}

/* Reads roots/store, which only `protofs backup` writes. */
static int read_origin(struct backup_dir *dir)
{
	char text[UUID_TEXT_LENGTH + 1] = "";
	struct uuid store;
	size_t size;

	CLEANUP(fd_close) int fd = openat(dir->top, "roots/store", O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return errno == ENOENT || errno == ENOTDIR ? 0 : -errno;
	dir->made = true;
	int r = fd_read_at(fd, text, UUID_TEXT_LENGTH, 0, &size);
	if (r == 0 && uuid_parse(text, &store) == 0)
		dir->layout = layout_of(&store);
	return r;
}

void backup_dir_close(struct backup_dir *dir)
{
	fd_close(&dir->segments);
	fd_close(&dir->top);
	buf_done(&dir->list);
}

static int compare_uuids(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

/* Reads the segment list. Manual copies and older backups have none. */
static int read_list(struct backup_dir *dir, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_SIZE_MAX};

	dir->list.max = LIST_MAX * sizeof(struct uuid);
	buf_clear(&dir->list);
	int r = io_read_file(dir->top, "roots/current", &text);
	dir->unfinished = dir->made && r == -ENOENT;
	if (r == 0 && text.size > 0)
		r = root_parse_segments(buf_slice(&text), &dir->list);
	else if (r == 0)
		r = -ENOENT;
	dir->has_list = r == 0;
	dir->of_follower = dir->has_list && root_is_of_follower(buf_slice(&text));
	if (dir->has_list && root_parse_point_time(buf_slice(&text), &dir->time_ns) < 0)
		dir->time_ns = 0;
	if (dir->list.size > 0)
		qsort(dir->list.data, dir->list.size / sizeof(struct uuid), sizeof(struct uuid),
		      compare_uuids);
	if (r == -EINVAL)
		return reterr_set(err, -EBADMSG, "roots/current: not a valid backup root");
	return r < 0 && r != -ENOENT && r != -ENOTDIR
		       ? reterr_set(err, r, "roots/current: %s", strerror(-r))
		       : 0;
}

bool backup_dir_lists(const struct backup_dir *dir, const struct uuid *segment)
{
	return !dir->has_list ||
	       (dir->list.size > 0 &&
		bsearch(segment, dir->list.data, dir->list.size / sizeof(struct uuid),
			sizeof(struct uuid), compare_uuids));
}

int backup_dir_open(const char *path, struct backup_dir *ret, struct reterr *err)
{
	static const char *const candidates[] = {"wal", "space", "."};
	struct backup_dir dir = {.path = path, .segments = -1};
	struct stat st;

	dir.top = open_top(path, &dir.layout);
	if (dir.top < 0)
		return reterr_set(err, dir.top, "%s", strerror(-dir.top));
	dir.of_mount = is_directory(dir.top, "wal") && is_directory(dir.top, "roots/by-time");
	if (!dir.of_mount && fstatat(dir.top, "segments", &st, 0) == 0 &&
	    fstatat(dir.top, "lock", &st, 0) == 0) {
		backup_dir_close(&dir);
		return reterr_set(
			err, -EINVAL,
			"it is a store, not a copy of its files; `protofs mount` mounts it");
	}
	for (size_t i = 0; i < ARRAY_SIZE(candidates); i++) {
		dir.segments = open_below(dir.top, candidates[i]);
		if (dir.segments != -ENOENT && dir.segments != -ENOTDIR)
			break;
	}
	int r = dir.segments < 0 ? dir.segments : read_origin(&dir);
	if (r < 0)
		(void)reterr_set(err, r, "%s", strerror(-r));
	else
		r = read_list(&dir, err);
	if (r < 0) {
		backup_dir_close(&dir);
		return r;
	}
	*ret = dir;
	return 0;
}

/* The names of a backup, and lost+found on a dedicated disk. */
static bool is_expected(const char *name)
{
	static const char *const names[] = {"wal", "roots", "lost+found"};

	for (size_t i = 0; i < ARRAY_SIZE(names); i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return false;
}

/* Refuses a directory with other contents, in case DIR was mistyped. */
static int check_names(int top, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	int r = dir_iter_open(top, ".", &it);
	while (dir_iter_next(&it, &r))
		if (!is_expected(it.name))
			return reterr_set(
				err, -ENOTEMPTY,
				"it holds '%.200s', which is not part of a backup; specify "
				"an empty or new directory",
				it.name);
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

/* Excludes concurrent backups, of which the one with the older root might finish last. */
static int lock_top(const struct backup_dir *dir, struct reterr *err)
{
	if (flock(dir->top, LOCK_EX | LOCK_NB) == 0)
		return 0;
	if (errno == EWOULDBLOCK)
		return reterr_set(err, -EBUSY, "another backup is writing to it");
	if (errno != ENOLCK && errno != EOPNOTSUPP && errno != ENOSYS)
		return reterr_set(err, -errno, "it cannot be locked: %s", strerror(errno));
	log_warning("'%s' cannot be locked (%s): do not run another backup to it at the same time",
		    dir->path, strerror(errno));
	return 0;
}

/* Binds DIR to STORE, or verifies that it is bound to it. */
static int claim(struct backup_dir *dir, const struct uuid *store, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = UUID_TEXT_LENGTH + 2}; /* with CRLF */
	CLEANUP(fd_close) int roots = open_below(dir->top, "roots");
	char uuid[UUID_TEXT_LENGTH + 1];

	uuid_format(store, uuid)[UUID_TEXT_LENGTH] = '\n';
	int r = roots < 0 ? roots : io_read_file(roots, "store", &text);
	dir->adopted = r == -ENOENT;
	if (dir->adopted)
		r = io_replace_file(roots, "store", uuid, sizeof(uuid), 0644);
	else if (r == 0 &&
		 (text.size < UUID_TEXT_LENGTH || memcmp(text.data, uuid, UUID_TEXT_LENGTH) != 0))
		return reterr_set(
			err, -EEXIST,
			"it is the backup of another store: choose another directory, or, if this "
			"store continues from that backup, remove roots/store there");
	return r < 0 ? reterr_set(err, r, "roots/store: %s", strerror(-r)) : 0;
}

int backup_dir_make(const char *path, const struct uuid *store, struct backup_dir *ret,
		    struct reterr *err)
{
	struct backup_dir dir = {.path = path, .top = -1, .segments = -1, .made = true};
	int r = mkdir(path, DIR_MODE) == 0 || errno == EEXIST ? 0 : -errno;

	if (r == 0)
		r = dir.top = open_below(AT_FDCWD, path);
	if (r >= 0) {
		r = check_names(dir.top, err);
		if (r == 0)
			r = check_kind(path, err);
		if (r == 0)
			r = lock_top(&dir, err);
		if (r < 0)
			goto fail;
	}
	if (r >= 0 && ((mkdirat(dir.top, "wal", DIR_MODE) < 0 && errno != EEXIST) ||
		       (mkdirat(dir.top, "roots", DIR_MODE) < 0 && errno != EEXIST)))
		r = -errno;
	if (r >= 0)
		r = dir.segments = open_below(dir.top, "wal");
	if (r >= 0)
		r = io_sync_dir(dir.top);
	if (r >= 0)
		r = io_sync_parent(path);
	if (r >= 0) {
		r = claim(&dir, store, err);
		if (r < 0)
			goto fail;
		(void)read_list(&dir, NULL); /* a backup replaces a malformed list */
		*ret = dir;
		return 0;
	}
	(void)reterr_set(err, r, "%s", strerror(-r));
fail:
	backup_dir_close(&dir);
	return r;
}

int backup_dir_is_bucket(const char *path, bool *ret, struct reterr *err)
{
	CLEANUP(fd_close) int top = open_top(path, NULL);
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	*ret = false;
	int r = top < 0 ? top : dir_iter_open(top, "roots", &it);
	while (!*ret && dir_iter_next(&it, &r)) {
		char key[BLOCK_KEY_MAX + 1];
		int n = snprintf(key, sizeof(key), BLOCK_KEY_MANIFESTS "%s", it.name);
		*ret = n > 0 && (size_t)n < sizeof(key) && block_key_parse(key, NULL) == 0;
	}
	return r < 0 && r != -ENOENT && r != -ENOTDIR
		       ? reterr_set(err, r, "cannot list roots/: %s", strerror(-r))
		       : 0;
}

/* ---- The root ------------------------------------------------------------------------------- */

/*
 * Recovers ROOT's payload: TEXT itself if PUBLISHED, else its member "payload". A payload with
 * another pointer is dropped, since the operator has edited the file to select an older root.
 */
static int read_payload(struct slice text, bool published, struct engine_root *root)
{
	struct engine_root shown;

	if (published) {
		if (text.size > sizeof(root->payload))
			return 0; /* too large for a payload: restore only the pointer */
		memcpy(root->payload, text.data, text.size);
		root->payload_size = (uint32_t)text.size;
		return 0;
	}
	int r = root_parse_payload(text, root);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = root_parse((struct slice){.data = root->payload, .size = root->payload_size}, &shown);
	if (r == 0 && (shown.pointer.offset != root->pointer.offset ||
		       !uuid_equal(&shown.pointer.segment, &root->pointer.segment)))
		root->payload_size = 0;
	return 0;
}

/*
 * In a copy of a mount, roots/current (with the contents CURRENT) yields to space/space_root in two
 * cases. If both name the same atom, only space_root has the publisher's text. And cp(1) copies
 * space/ before wal/ but roots/ after it, so a commit in between leaves roots/current without data.
 */
static bool prefers_space_root(const struct backup_dir *dir, struct slice current)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_PARSE_SIZE_MAX};
	char name[UUID_TEXT_LENGTH + 1];
	struct engine_root newest, shown;
	struct stat st = {.st_size = 0};

	if (root_parse(current, &newest) < 0 ||
	    io_read_file(dir->top, "space/space_root", &text) < 0 ||
	    root_parse(buf_slice(&text), &shown) < 0)
		return false;
	if (newest.pointer.offset == shown.pointer.offset &&
	    uuid_equal(&newest.pointer.segment, &shown.pointer.segment))
		return true;
	if (fstatat(dir->segments, uuid_format(&newest.pointer.segment, name), &st, 0) < 0 &&
	    errno != ENOENT)
		return false;
	if (newest.pointer.offset < (uint64_t)st.st_size)
		return false;
	log_warning(
		"roots/current was published after its segment was copied: using the older root in space/space_root");
	return true;
}

int backup_dir_read_root(const struct backup_dir *dir, struct engine_root *ret, struct reterr *err)
{
	static const struct {
		const char *name;
		bool published; /* the file holds the client's original text */
	} files[] = {
		{"roots/current", false},
		{"current", false},
		{"space/space_root", true},
		{"space_root", true},
	};
	CLEANUP(buf_done) struct buf buf = {.max = ROOT_SIZE_MAX};
	int r = -ENOENT;
	size_t i = 0;

	while (r == -ENOENT && i < ARRAY_SIZE(files)) {
		const char *path = files[i++].name;
		if (dir->of_mount && !strchr(path, '/'))
			continue;
		r = io_read_file(dir->top, path, &buf);
		if (r == 0 && i == 1 && dir->of_mount && prefers_space_root(dir, buf_slice(&buf)))
			buf.size = 0;
		/* What `cat MNT/roots/current >` leaves of a store that has no root yet. */
		if (r == 0 && buf.size == 0 && !dir->made)
			r = -ENOENT;
	}
	if (r == -ENOENT)
		return reterr_set(err, r, "it holds no root: roots/current is missing");
	const char *name = files[i - 1].name;
	if (r < 0)
		return reterr_set(err, r, "%s: %s", name, strerror(-r));
	const struct slice text = buf_slice(&buf);
	r = root_parse(text, ret);
	if (r == -ENOENT)
		return reterr_set(err, r, "the store had no root");
	if (r == 0)
		r = read_payload(text, files[i - 1].published, ret);
	return r < 0 ? reterr_set(err, -EBADMSG,
				  "%s: invalid root: expected {\"transaction_id\": UUID, "
				  "\"offset\": N}",
				  name)
		     : 0;
}

/* The root as the mount shows it, if there is one, followed by what only a backup needs. */
static int print_root(const struct engine_root *root, uint64_t time_ns, bool of_follower,
		      struct slice segments, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_LINE};
	char time[UTC_TEXT_SIZE], uuid[UUID_TEXT_LENGTH + 1];
	struct uuid segment;

	json_open(&w, JSON_MAP);
	root_json_members_with_payload(&w, root);
	json_name_string(&w, "point_time", utc_format(time_ns, time));
	if (of_follower)
		json_name_bool(&w, "follower", true);
	json_key(&w, "segments");
	json_open(&w, JSON_ARRAY);
	for (size_t at = 0; at < segments.size; at += sizeof(segment)) {
		memcpy(&segment, segments.data + at, sizeof(segment));
		json_string(&w, slice_of_text(uuid_format(&segment, uuid)), false);
	}
	json_close(&w, JSON_ARRAY);
	json_line_end(&w);
	return w.error;
}

int backup_dir_write_root(struct backup_dir *dir, const struct engine_root *root, uint64_t time_ns,
			  struct slice segments, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_SIZE_MAX};
	CLEANUP(fd_close) int roots = open_below(dir->top, "roots");

	int r = roots < 0 ? roots : print_root(root, time_ns, dir->of_follower, segments, &text);
	if (r == 0)
		r = io_replace_file(roots, "current", text.data, text.size, 0644);
	return r < 0 ? reterr_set(err, r, "roots/current: %s", strerror(-r)) : read_list(dir, err);
}

/* ---- Recovery points ------------------------------------------------------------------------ */

int backup_dir_points(const struct backup_dir *dir, uint64_t at_ns, uint64_t *ret_oldest_ns,
		      uint64_t *ret_newest_ns, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};
	uint64_t time_ns;

	*ret_oldest_ns = dir->time_ns;
	*ret_newest_ns = dir->time_ns <= at_ns ? dir->time_ns : 0;
	if (dir->made || dir->has_list)
		return 0;
	int r = dir_iter_open(dir->segments, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (!point_file_parse_name(it.name, &time_ns))
			continue;
		if (*ret_oldest_ns == 0 || time_ns < *ret_oldest_ns)
			*ret_oldest_ns = time_ns;
		if (time_ns <= at_ns && time_ns > *ret_newest_ns)
			*ret_newest_ns = time_ns;
	}
	return r < 0 ? reterr_set(err, r, "cannot list its segments: %s", strerror(-r)) : 0;
}

int backup_dir_read_point(const struct backup_dir *dir, uint64_t time_ns, struct point_file *ret,
			  struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	char name[POINT_FILE_NAME_SIZE];

	int r = io_read_file(dir->segments, point_file_name(time_ns, name), &text);
	if (r == 0)
		r = text.size > 0 ? point_file_parse(buf_slice(&text), ret) : -EINVAL;
	ret->time_ns = time_ns;
	if (r == -EINVAL)
		return reterr_set(
			err, -EBADMSG,
			"%s is truncated or corrupt: copy wal/ again, or delete this file", name);
	return r < 0 ? reterr_set(err, r, "%s: %s", name, strerror(-r)) : 0;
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
	struct reterr cause = {0};
	char name[NAME_SIZE];

	int r = io_read_file(dir->segments, file_name(segment, ".sum", name), &text);
	if (r == -ENOENT)
		return reterr_set(err, r, "there is no %s", name);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", name, strerror(-r));
	r = checksum_file_parse(buf_slice(&text), ret, &cause);
	return r < 0 ? reterr_set(err, r, "%s: %.300s", name,
				  cause.text[0] ? cause.text : strerror(-r))
		     : 0;
}

int backup_dir_write_checksums(const struct backup_dir *dir, const struct uuid *segment,
			       const struct checksum_file *sums, struct reterr *err)
{
	size_t size = sums->count * CHECKSUM_FILE_LINE_SIZE;
	char *text = malloc(size ? size : 1);
	char name[NAME_SIZE];

	if (!text)
		return reterr_set(err, -ENOMEM, "out of memory");
	for (size_t i = 0; i < sums->count; i++)
		checksum_file_line(&sums->sums[i], text + i * CHECKSUM_FILE_LINE_SIZE);
	int r = io_replace_file(dir->segments, file_name(segment, ".sum", name), text, size, 0644);
	free(text);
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
	return backup_dir_write_checksums(dir, segment, &(struct checksum_file){0}, err);
}

int backup_dir_open_segment(const struct backup_dir *dir, const struct uuid *segment, bool write,
			    struct reterr *err)
{
	const int flags = O_CLOEXEC | (write ? O_RDWR | O_NOFOLLOW : O_RDONLY);
	char name[NAME_SIZE];

	int fd = openat(dir->segments, file_name(segment, "", name), flags);
	if (fd < 0 && errno == ENOENT && write) {
		int r = write_no_sums(dir, segment, err);
		if (r < 0)
			return r;
		fd = openat(dir->segments, name, flags | O_CREAT, 0644);
	}
	return fd < 0 ? reterr_set(err, -errno, "%s: %s", name, strerror(errno)) : fd;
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
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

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

static int drop_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	static const char *const suffixes[] = {"", ".sum"};
	const struct backup_dir *dir = arg;
	char name[NAME_SIZE];

	(void)size;
	for (size_t i = 0; i < ARRAY_SIZE(suffixes); i++)
		if (unlinkat(dir->segments, file_name(segment, suffixes[i], name), 0) < 0 &&
		    errno != ENOENT)
			return -errno;
	return 0;
}

int backup_dir_drop_others(struct backup_dir *dir, struct reterr *err)
{
	int r = list_files(dir, "", false, drop_segment, dir, NULL);
	if (r == 0)
		r = list_files(dir, ".sum", false, drop_segment, dir, NULL);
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
static int pass_missing(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct missing *missing = arg;
	struct checksum_file sums;
	char name[NAME_SIZE];

	(void)size;
	if (faccessat(missing->dir->segments, file_name(segment, "", name), F_OK, 0) == 0)
		return 0;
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

/* Recognizes a copy of space/ by its root or lock file. */
static bool is_space(const struct backup_dir *dir)
{
	return faccessat(dir->segments, "space_root", F_OK, 0) == 0 ||
	       faccessat(dir->segments, "space_root.lock", F_OK, 0) == 0;
}

static bool is_small_file(int at, const char *name)
{
	static const char *const others[] = {"space_root", "space_root.lock", "current"};
	struct uuid uuid;
	struct stat st;

	for (size_t i = 0; i < ARRAY_SIZE(others); i++)
		if (strcmp(name, others[i]) == 0)
			return false;
	return !point_file_parse_name(name, &(uint64_t){0}) && !parse_name(name, "", &uuid) &&
	       !parse_name(name, ".sum", &uuid) &&
	       fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode);
}

int backup_dir_name_files(const struct backup_dir *dir, size_t *ret, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	*ret = 0;
	if (!is_space(dir))
		return 0;
	int r = dir_iter_open(dir->segments, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (!is_small_file(it.fd, it.name))
			continue;
		log_warning("'%s' is an auxiliary file, and is not restored", it.name);
		++*ret;
	}
	return r < 0 ? reterr_set(err, r, "cannot list its files: %s", strerror(-r)) : 0;
}
