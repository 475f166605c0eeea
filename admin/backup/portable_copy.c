/* Recognizes a copy by the names in its directories, and opens its pieces. */
#include "admin/backup/portable_copy.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/compare.h"
#include "base/fd.h"
#include "base/model/errors.h"
#include "base/os/dir_iter.h"
#include "codec/point_file.h"
#include "tree/records/nested.h"

static const char *const views[] = {"space", "wal", "atoms", "roots", ".ctl", "snap"};

static bool is_view(const char *name)
{
	return text_is_one_of(name, views, ARRAY_SIZE(views));
}

static bool is_atoms(const char *name)
{
	return strcmp(name, "atoms") == 0;
}

/* ---- Recognizing a copy ---------------------------------------------------------------------- */

/* An interrupted copy has only some of these. */
static bool belongs_in_data(const char *name)
{
	return point_file_parse_name(name, &(uint64_t){}) || strcmp(name, "atoms") == 0 ||
	       strcmp(name, ".log") == 0 || strcmp(name, "space") == 0 ||
	       strcmp(name, "records") == 0;
}

static bool belongs_in_wal(const char *name)
{
	return uuid_take(&name, &(struct uuid){{}}) == 0 && strcmp(name, ".sum") == 0;
}

/* Whether DIRECTORY exists, and has a name that MATCHES: 1, 0 or -errno. */
static int has_name(int top, const char *directory, bool (*matches)(const char *name))
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(top, directory, &it);
	while (dir_iter_next(&it, &r))
		if (matches(it.name))
			return 1;
	return r == -ENOENT || r == -ENOTDIR || r == -ELOOP ? 0 : r;
}

static bool has_atoms_link(int top)
{
	char target[sizeof(LAYOUT_ATOMS_TARGET) + 1] = "";

	return readlinkat(top, "atoms", target, sizeof(target) - 1) > 0 &&
	       strcmp(target, LAYOUT_ATOMS_TARGET) == 0;
}

static int find_layout(int top, struct portable_copy *copy)
{
	int r = has_name(top, LAYOUT_DIRECTORY "/wal", belongs_in_wal);
	copy->layout = r > 0 ? LAYOUT_FILES : LAYOUT_STANDARD;
	if (r == 0)
		r = has_name(top, "wal", belongs_in_wal);
	copy->has_old_views = r > 0;
	if (r != 0)
		return r;
	copy->has_atoms_link = has_atoms_link(top);
	if (copy->has_atoms_link) {
		copy->layout = LAYOUT_RECORDS;
		return 0;
	}
	/* The point of a copy with atoms has the layout, unless that is LAYOUT_STANDARD. */
	r = has_name(top, ".", copy->has_data ? is_view : is_atoms);
	if (r > 0)
		copy->layout = LAYOUT_FILES;
	else if (!copy->has_data)
		copy->layout = LAYOUT_RECORDS;
	return r;
}

static void cut_suffix(char *path, const char *suffix)
{
	const size_t length = strlen(path), cut = strlen(suffix);

	if (length > cut && strcmp(path + length - cut, suffix) == 0)
		path[length - cut] = '\0';
}

/* Every mount has .protofs/data, beside a current wal/. No tool copies this unlisted attribute. */
static bool is_mount(const char *path)
{
	return getxattr(path, "user.protofs.encrypted", nullptr, 0) >= 0;
}

/* An empty disk has lost+found. */
static bool is_content(const char *name)
{
	return strcmp(name, "lost+found") != 0;
}

/* What is left of a backup must not pass for files. Returns 1, 0 or -errno. */
static int has_only_files(int top)
{
	if (faccessat(top, "wal/", F_OK, 0) == 0 ||
	    faccessat(top, LAYOUT_DIRECTORY "/wal/", F_OK, 0) == 0)
		return 0;
	return has_name(top, ".", is_content);
}

int portable_copy_open(const char *path, struct portable_copy *ret)
{
	*ret = (struct portable_copy){.fd = -1};
	if (!realpath(path, ret->top))
		return -errno;
	cut_suffix(ret->top, "/" PORTABLE_DATA);
	cut_suffix(ret->top, "/" LAYOUT_DIRECTORY);
	CLEANUP(fd_close) int top = open(ret->top, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (top < 0)
		return -errno;
	if (is_mount(ret->top))
		return -ERR_WRONG_BACKUP_KIND;
	int r = has_name(top, PORTABLE_DATA, belongs_in_data);
	ret->has_data = r > 0;
	if (r == 0)
		r = has_only_files(top);
	if (r <= 0)
		return r < 0 ? r : -ERR_WRONG_BACKUP_KIND;
	ret->fd = openat(top, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	r = ret->fd < 0 ? -errno : find_layout(top, ret);
	return r < 0 ? r : 0;
}

int portable_copy_refuse(const char *path, struct reterr *err)
{
	struct portable_copy copy;

	const int r = portable_copy_open(path, &copy);
	fd_close(&copy.fd);
	if (r < 0 && r != -ERR_WRONG_BACKUP_KIND)
		return reterr_set(err, r, "%s", strerror(-r));
	if (!copy.has_data)
		return 0;
	return reterr_set(err, -ERR_WRONG_BACKUP_KIND,
			  "it is a file copy of a mount, which only `protofs restore`, "
			  "`export` and `fsck` read");
}

/* ---- Its contents ---------------------------------------------------------------------------- */

bool portable_copy_hides(const struct portable_copy *copy, const char *name)
{
	return strcmp(name, LAYOUT_DIRECTORY) == 0 || (copy->has_atoms_link && is_atoms(name)) ||
	       (copy->has_old_views && copy->layout == LAYOUT_STANDARD && is_view(name));
}

static bool is_segment(const char *name)
{
	return uuid_parse(name, &(struct uuid){{}}) == 0;
}

/* Whether DIRECTORY has anything but directories of records, which need no atom: 1, 0 or -errno. */
static int has_record(int at, const char *directory, unsigned depth)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct stat st;

	int r = dir_iter_open(at, directory, &it);
	while (dir_iter_next(&it, &r)) {
		if (depth == NESTED_DEPTH_MAX ||
		    fstatat(it.fd, it.name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISDIR(st.st_mode))
			return 1;
		r = has_record(it.fd, it.name, depth + 1);
		if (r != 0)
			return r;
	}
	return r == -ENOENT || r == -ENOTDIR || r == -ELOOP ? 0 : r;
}

int portable_copy_has_atoms(const struct portable_copy *copy)
{
	int r = has_name(copy->fd, PORTABLE_DATA "/.log", is_segment);
	if (r == 0)
		r = has_name(copy->fd, PORTABLE_DATA "/atoms", is_segment);
	if (r == 0)
		r = has_record(copy->fd, PORTABLE_DATA "/records", 0);
	return r != 0 ? r : has_record(copy->fd, PORTABLE_DATA "/atoms/in", 0);
}

bool portable_copy_is_export(const struct portable_copy *copy)
{
	struct stat st;

	return (fstatat(copy->fd, LAYOUT_DIRECTORY "/space", &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		S_ISDIR(st.st_mode)) ||
	       (fstatat(copy->fd, LAYOUT_DIRECTORY "/atoms", &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		S_ISDIR(st.st_mode));
}

static bool has_trace(int top, const char *directory, char path[static PATH_MAX])
{
	static const char *const traces[] = {LAYOUT_DIRECTORY,  "atoms/in",    "roots/current",
					     "roots/spare",     "roots/store", "protofs.conf",
					     "catalogue.mirror"};
	struct stat st;

	for (size_t i = 0; i < ARRAY_SIZE(traces); i++) {
		(void)snprintf(path, PATH_MAX, "%s%s%s", directory, *directory ? "/" : "",
			       traces[i]);
		if (fstatat(top, path, &st, AT_SYMLINK_NOFOLLOW) == 0)
			return true;
	}
	return false;
}

int portable_copy_find_trace(const struct portable_copy *copy, char ret[static PATH_MAX])
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct stat st;

	if (has_trace(copy->fd, "", ret))
		return 1;
	int r = dir_iter_open(copy->fd, ".", &it);
	while (dir_iter_next(&it, &r))
		if (fstatat(copy->fd, it.name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		    S_ISDIR(st.st_mode) && has_trace(copy->fd, it.name, ret))
			return 1;
	return r;
}

/* An absolute target proves nothing, since it may lie in another mount. */
bool portable_copy_is_record_link(const char *target, unsigned depth)
{
	(void)text_skip(&target, "./");
	for (; depth > 0; depth--)
		if (!text_skip(&target, "../"))
			return false;
	if (text_skip(&target, LAYOUT_DIRECTORY "/") && text_skip(&target, "data/") &&
	    text_skip(&target, "records/"))
		return *target != '\0';
	if (text_skip(&target, "atoms/in/"))
		return *target != '\0';
	if (text_skip(&target, "atoms/") || text_skip(&target, "space/"))
		return uuid_take(&target, &(struct uuid){{}}) == 0;
	return text_skip(&target, "roots/current");
}

static char *path_of(const struct incoming_dir *dir, const char *name, char path[static PATH_MAX])
{
	char uuid[UUID_TEXT_LENGTH + 1];

	if (dir->area == INCOMING_POINTS)
		(void)snprintf(path, PATH_MAX, PORTABLE_DATA "/%s", name);
	else if (dir->area == INCOMING_RECORDS)
		(void)snprintf(path, PATH_MAX, PORTABLE_DATA "/records/%s", name);
	else
		(void)snprintf(path, PATH_MAX, PORTABLE_DATA "/%s/%s/%s",
			       dir->area == INCOMING_LOG ? ".log" : "atoms",
			       uuid_format(&dir->segment, uuid), name);
	return path;
}

/* A bad sector costs its file, as a bad checksum does. */
static int as_damage(int r)
{
	return r == -EIO || r == -EUCLEAN || r == -ENOTDIR || r == -ELOOP ? -EBADMSG : r;
}

static int64_t stamp_of(const struct stat *st)
{
	return (int64_t)(((uint64_t)st->st_mtim.tv_sec << 30) + (uint64_t)st->st_mtim.tv_nsec);
}

static int list_pieces(void *self, const struct incoming_dir *dir, copy_name_fn *fn, void *arg)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const struct portable_copy *copy = self;
	char path[PATH_MAX];

	int r = dir_iter_open(copy->fd, path_of(dir, "", path), &it);
	if (r == -ENOENT || r == -ENOTDIR)
		return 0;
	while (dir_iter_next(&it, &r))
		r = fn(arg, it.name);
	return r;
}

static int open_piece(void *self, const struct incoming_dir *dir, const char *name,
		      struct copy_file *ret)
{
	const struct portable_copy *copy = self;
	char path[PATH_MAX];
	struct stat st;

	CLEANUP(fd_close)
	int fd = openat(copy->fd, path_of(dir, name, path),
			O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &st) < 0)
		return as_damage(-errno);
	if (!S_ISREG(st.st_mode))
		return -EBADMSG;
	*ret = (struct copy_file){true, (uint64_t)fd_take(&fd), (uint64_t)st.st_size,
				  stamp_of(&st)};
	return 0;
}

static int read_piece(void *, const struct copy_file *file, void *data, size_t size,
		      uint64_t offset)
{
	struct stat st;
	size_t got = 0;

	const int r = fd_read_at((int)file->handle, data, size, offset, &got);
	if (r < 0 || fstat((int)file->handle, &st) < 0)
		return as_damage(r < 0 ? r : -errno);
	return got == size && stamp_of(&st) == file->stamp ? 0 : -EBADMSG;
}

static void close_piece(const struct copy_file *file)
{
	(void)close((int)file->handle);
}

struct copy_files portable_copy_pieces(struct portable_copy *copy)
{
	return (struct copy_files){list_pieces, open_piece, read_piece, close_piece, copy};
}
