/* Reads fstab with libmount, whose own searches would access unrelated mountpoints. */
#include "process/fstab.h"

#include <errno.h>
#include <fcntl.h>
#include <libmount.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "process/mountinfo.h"

typedef bool line_fn(struct libmnt_fs *line, const char *target, const char *path, void *ret);

/* Whether MATCHES is true of a line. Its TARGET has no trailing slash. */
static bool search(line_fn *matches, const char *path, void *ret)
{
	struct libmnt_table *table = mnt_new_table_from_file(mnt_get_fstab_path());
	struct libmnt_iter *iter = mnt_new_iter(MNT_ITER_FORWARD);
	struct libmnt_fs *line;
	char target[PATH_MAX];
	bool found = false;

	while (table && iter && !found && mnt_table_next_fs(table, iter, &line) == 0) {
		const char *given = mnt_fs_get_target(line);
		(void)snprintf(target, sizeof(target), "%s", given ? given : "");
		for (size_t n = strlen(target); n > 0 && target[n - 1] == '/'; n--)
			target[n - 1] = '\0';
		found = target[0] == '/' && matches(line, target, path, ret);
	}
	mnt_free_iter(iter);
	mnt_unref_table(table);
	return found;
}

static bool has_option(struct libmnt_fs *line, const char *name)
{
	return mnt_fs_get_option(line, name, nullptr, nullptr) == 0;
}

/* Follows symlinks, but neither triggers an automount nor asks a FUSE daemon. */
static bool look(const char *path, struct statx *ret)
{
	return statx(AT_FDCWD, path, AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_INO, ret) == 0;
}

/* An automount that is in progress blocks even look(), so TARGET must have the same name. */
static bool leads_to(const char *target, const char *mountpoint)
{
	const char *name = strrchr(target, '/'), *wanted = strrchr(mountpoint, '/');
	struct statx a, b;

	if (strcmp(target, mountpoint) == 0)
		return true;
	return name && wanted && strcmp(name, wanted) == 0 && look(target, &a) &&
	       look(mountpoint, &b) && a.stx_ino == b.stx_ino &&
	       a.stx_dev_major == b.stx_dev_major && a.stx_dev_minor == b.stx_dev_minor;
}

static bool mounts_at(struct libmnt_fs *line, const char *target, const char *mountpoint, void *ret)
{
	if (!mnt_fs_match_fstype(line, "protofs," MOUNTINFO_TYPE) || !leads_to(target, mountpoint))
		return false;
	*(struct fstab_line *)ret = (struct fstab_line){
		.netdev = has_option(line, "_netdev"),
		.for_users = has_option(line, "user") || has_option(line, "users"),
	};
	return true;
}

bool fstab_find(const char *mountpoint, struct fstab_line *ret)
{
	return search(mounts_at, mountpoint, ret);
}

static bool is_missing(struct libmnt_fs *, const char *target, const char *path, void *err)
{
	struct statx st;

	if (!mountinfo_is_below(path, target) ||
	    (look(target, &st) && st.stx_attributes & STATX_ATTR_MOUNT_ROOT))
		return false;
	(void)reterr_set(err, -ENODEV,
			 "'%.200s' belongs on '%.200s', which fstab lists but is not mounted: "
			 "mount that first",
			 path, target);
	return true;
}

int fstab_check_mounted(const char *path, struct reterr *err)
{
	return search(is_missing, path, err) ? -ENODEV : 0;
}
