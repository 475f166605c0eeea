/* Examines the names in a directory, and words the commands that copy it back. */
#include "admin/backup/portable_copy.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/dir_iter.h"
#include "base/fd.h"
#include "codec/point_file.h"

#define DATA LAYOUT_DIRECTORY "/data"

static const char *const views[] = {"space", "wal", "atoms", "roots", ".ctl", "snap"};

/* ---- Recognizing a copy ---------------------------------------------------------------------- */

static bool is_view(const char *name)
{
	for (size_t i = 0; i < ARRAY_SIZE(views); i++)
		if (strcmp(name, views[i]) == 0)
			return true;
	return false;
}

/* An interrupted copy has only some of these. */
static bool belongs_in_data(const char *name)
{
	return point_file_parse_name(name, &(uint64_t){0}) || strcmp(name, "atoms") == 0 ||
	       strcmp(name, "log") == 0 || strcmp(name, "space") == 0;
}

static bool belongs_in_wal(const char *name)
{
	return uuid_take(&name, &(struct uuid){{0}}) == 0 && strcmp(name, ".sum") == 0;
}

/* Whether DIRECTORY exists, and has a name that MATCHES: 1, 0 or -errno. */
static int has_name(int top, const char *directory, bool (*matches)(const char *name))
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	int r = dir_iter_open(top, directory, &it);
	while (dir_iter_next(&it, &r))
		if (matches(it.name))
			return 1;
	return r == -ENOENT || r == -ENOTDIR || r == -ELOOP ? 0 : r;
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
	r = has_name(top, ".", is_view);
	if (r > 0)
		copy->layout = LAYOUT_FILES;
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
	return getxattr(path, "user.protofs.encrypted", NULL, 0) >= 0;
}

int portable_copy_find(const char *path, struct portable_copy *ret)
{
	struct portable_copy copy;

	if (!realpath(path, copy.top))
		return -errno;
	cut_suffix(copy.top, "/" DATA);
	cut_suffix(copy.top, "/" LAYOUT_DIRECTORY);
	CLEANUP(fd_close) int top = open(copy.top, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (top < 0)
		return -errno;
	int r = is_mount(copy.top) ? 0 : has_name(top, DATA, belongs_in_data);
	if (r <= 0)
		return r;
	r = find_layout(top, &copy);
	if (r < 0)
		return r;
	*ret = copy;
	return 1;
}

int portable_copy_refuse(const char *path, struct reterr *err)
{
	struct portable_copy copy = {.has_old_views = false};

	int r = portable_copy_find(path, &copy);
	if (r <= 0)
		return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
	return reterr_set(
		err, -EMEDIUMTYPE,
		"it is a file copy of a portable mount%s. Read its files as they are, and "
		"its records in " DATA "/atoms/in. `protofs restore` shows how to copy it back",
		copy.has_old_views ? ", and its wal/ may be outdated" : "");
}

/* ---- Copying it back ------------------------------------------------------------------------- */

/* Makes PATH, without trailing slashes, one word of a shell. RET ends in a NUL. */
static int quote(const char *path, struct buf *ret)
{
	size_t length = strlen(path);
	bool is_plain = true;

	while (length > 1 && path[length - 1] == '/')
		length--;
	for (size_t i = 0; i < length; i++)
		is_plain &= isalnum((unsigned char)path[i]) || strchr("/._-", path[i]);
	/* It could be taken for an option, or by rsync for a host. */
	const bool needs_dot = *path == '-' || path[strcspn(path, ":/")] == ':';
	int r = buf_printf(ret, "%s%s", needs_dot ? "./" : "", is_plain ? "" : "'");
	for (size_t i = 0; r == 0 && i < length; i++)
		r = path[i] == '\'' ? buf_append_text(ret, "'\\''") : buf_append(ret, &path[i], 1);
	if (r == 0 && !is_plain)
		r = buf_append_text(ret, "'");
	return r < 0 ? r : buf_append(ret, "", 1);
}

static int print_tool(const struct portable_copy *copy, struct buf *out)
{
	const char *parent = copy->layout == LAYOUT_FILES ? LAYOUT_DIRECTORY "/" : "";

	int r = buf_append_text(out, copy->has_old_views ? "  rsync -aHAX" : "  cp -aT");
	for (size_t i = 0; r == 0 && copy->has_old_views && i < ARRAY_SIZE(views); i++)
		r = buf_printf(out, " --exclude=/%s%s", parent, views[i]);
	return r;
}

int portable_copy_commands(const struct portable_copy *copy, const char *store, struct buf *out)
{
	CLEANUP(buf_done) struct buf quoted_top = {.max = out->max};
	CLEANUP(buf_done) struct buf quoted_store = {.max = out->max};

	int r = quote(copy->top, &quoted_top);
	if (r == 0)
		r = quote(store, &quoted_store);
	if (r < 0)
		return r;
	const char *from = (const char *)quoted_top.data, *to = (const char *)quoted_store.data;
	r = buf_printf(
		out, "  protofs init %s --portable%s\n  mkdir %s.mnt\n  protofs mount %s %s.mnt\n",
		to, copy->layout == LAYOUT_FILES ? " --layout files" : "", to, to, to);
	if (r == 0)
		r = print_tool(copy, out);
	return r < 0 ? r : buf_printf(out, " %s/ %s.mnt\n  protofs status %s.mnt\n", from, to, to);
}
