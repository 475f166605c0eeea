/* The staging directory; see stage.h. */
#include "admin/branch/stage.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/branch/copy_tree.h"
#include "admin/branch/mount_path.h"
#include "base/fd.h"
#include "base/hash.h"
#include "process/views.h"

enum { DIRECTORY_FLAGS = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC };

bool stage_is_name(const char *name)
{
	const size_t prefix = strlen(STAGE_PREFIX);

	return strncmp(name, STAGE_PREFIX, prefix) == 0 &&
	       strspn(name + prefix, "0123456789abcdef") == STAGE_HASH_DIGITS &&
	       !name[prefix + STAGE_HASH_DIGITS];
}

int stage_name(struct stage *stage, const char *dest)
{
	struct stat st;

	if (fstat(stage->parent, &st) < 0)
		return -errno;
	(void)snprintf(stage->name, sizeof(stage->name), STAGE_PREFIX "%016" PRIx64,
		       hash64_of(dest, strlen(dest)) + st.st_ino);
	return 0;
}

static int check_place(int directory, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {0};
	char link[sizeof("/proc/self/fd/") + 11], path[PATH_MAX];
	struct stat st;

	(void)snprintf(link, sizeof(link), "/proc/self/fd/%d", directory);
	if (mount_path_resolve(link, path, &mount, NULL) < 0)
		return 0;
	/* A directory of records cannot be renamed into place, and the first one changes the format. */
	if (mount_path_is_in_view(&mount, path + strlen(mount.mountpoint)))
		return reterr_set(
			err, -EXDEV,
			"the destination cannot lie among the records, or elsewhere in .protofs: name another one, and copy it from there with `cp -r`");
	/* The owner could replace what root has staged, for example by a symbolic link. */
	if (fstat(directory, &st) == 0 && st.st_uid != geteuid() &&
	    views_forces_owner(mount.mountpoint))
		return reterr_set(
			err, -EPERM,
			"with force_owner, all files belong to user %u: run this as that user, for example with `sudo -u '#%u'`",
			st.st_uid, st.st_uid);
	return 0;
}

int stage_lock(struct stage *stage, const char *dest, struct reterr *err)
{
	struct stat st;

	int r = check_place(stage->parent, err);
	if (r == 0)
		r = stage_name(stage, dest);
	if (r < 0)
		return r;
	if (mkdirat(stage->parent, stage->name, 0700) < 0 && errno != EEXIST)
		return -errno;
	stage->fd = openat(stage->parent, stage->name, DIRECTORY_FLAGS);
	r = stage->fd < 0 || flock(stage->fd, LOCK_EX | LOCK_NB) < 0 || fstat(stage->fd, &st) < 0
		    ? -errno
		    : 0;
	/* The previous holder of the lock removes the directory. */
	if (r == -EWOULDBLOCK || r == -ENOENT || (r == 0 && st.st_nlink == 0))
		return reterr_set(err, -EBUSY,
				  "another branch or revert to this destination is in progress");
	if (r == -EACCES || (r == 0 && (st.st_uid != geteuid() || (st.st_mode & 077))))
		return reterr_set(
			err, -EBUSY,
			"'%s' beside the destination is not private to this user: remove it, unless another user's branch is in progress",
			stage->name);
	return r;
}

int stage_reset(const struct stage *stage)
{
	if (fchmod(stage->fd, 0700) < 0 ||
	    (fremovexattr(stage->fd, "system.posix_acl_default") < 0 && errno != ENODATA &&
	     errno != ENOTSUP))
		return -errno;
	return copy_tree_clear(stage->fd);
}

int stage_remove(const struct stage *stage)
{
	const int r = copy_tree_clear(stage->fd);

	return r == 0 && unlinkat(stage->parent, stage->name, AT_REMOVEDIR) < 0 ? -errno : r;
}

/* Returns a descriptor that holds its lock, or -EBUSY. */
MUST_CHECK static int open_abandoned(int at, const char *name)
{
	CLEANUP(fd_close) int fd = openat(at, name, DIRECTORY_FLAGS);
	struct stat st;

	return fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0 && fstat(fd, &st) == 0 &&
			       st.st_uid == geteuid() && !(st.st_mode & 077)
		       ? fd_take(&fd)
		       : -EBUSY;
}

bool stage_is_abandoned(int at, const char *name)
{
	CLEANUP(fd_close) int fd = open_abandoned(at, name);

	return fd >= 0;
}

int stage_remove_abandoned(int parent, const char *name)
{
	CLEANUP(fd_close) int fd = open_abandoned(parent, name);
	struct stage stage = {.parent = parent, .fd = fd};

	(void)snprintf(stage.name, sizeof(stage.name), "%s", name);
	return fd < 0 ? fd : stage_remove(&stage);
}

int stage_publish(int from, const char *name, int to, const char *dest, unsigned flags)
{
	struct stat st;

	if (fstatat(from, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	/* Moving a directory needs the permission to change its "..". */
	const bool read_only = geteuid() != 0 && S_ISDIR(st.st_mode) && !(st.st_mode & S_IWUSR);
	CLEANUP(fd_close) int copy = read_only ? openat(from, name, DIRECTORY_FLAGS) : -1;
	if (read_only && (copy < 0 || fchmod(copy, st.st_mode | S_IWUSR) < 0))
		return -errno;
	/* NFS supports no flags. */
	if (renameat2(from, name, to, dest, flags) < 0 &&
	    (errno != EINVAL || renameat(from, name, to, dest) < 0))
		return -errno;
	return read_only && fchmod(copy, st.st_mode) < 0 ? -errno : 0;
}
