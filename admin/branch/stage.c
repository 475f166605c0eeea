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

constexpr int DIRECTORY_FLAGS = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;

/* The kernel keeps a directory's lock to itself, so with writers=any a file in it is locked too. */
constexpr char LOCK_FILE[] = "lock";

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

[[nodiscard]] static int find_mount(int directory, char path[static PATH_MAX],
				    struct mountinfo *ret)
{
	char link[sizeof("/proc/self/fd/") + 11];

	(void)snprintf(link, sizeof(link), "/proc/self/fd/%d", directory);
	return mount_path_resolve(link, path, ret, nullptr);
}

static bool shares_locks(int directory)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	char path[PATH_MAX];

	return find_mount(directory, path, &mount) == 0 && views_shares_locks(mount.mountpoint);
}

/* FLAGS may have O_CREAT. -ENOENT: there is no lock file, or its holder has just removed it. */
[[nodiscard]] static int lock_among_members(struct stage *stage, int flags)
{
	struct stat locked, named;

	if (!shares_locks(stage->fd))
		return 0;
	stage->lock = openat(stage->fd, LOCK_FILE, flags | O_RDONLY | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (stage->lock < 0 || flock(stage->lock, LOCK_EX | LOCK_NB) < 0 ||
	    fstat(stage->lock, &locked) < 0 ||
	    fstatat(stage->fd, LOCK_FILE, &named, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ESTALE ? -ENOENT : -errno;
	return locked.st_ino == named.st_ino ? 0 : -ENOENT;
}

void stage_close(struct stage *stage)
{
	if (stage->fd >= 0 && stage->lock >= 0) {
		(void)flock(stage->lock, LOCK_UN); /* the release after a close is asynchronous */
		fd_close(&stage->lock);
	}
	fd_close(&stage->fd);
}

static bool is_private(const struct stat *st)
{
	return st->st_uid == geteuid() && !(st->st_mode & 077);
}

static int check_place(int directory, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	char path[PATH_MAX];
	struct stat st;

	if (find_mount(directory, path, &mount) < 0)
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
	stage->lock = -1;
	stage->fd = openat(stage->parent, stage->name, DIRECTORY_FLAGS);
	r = stage->fd < 0 || flock(stage->fd, LOCK_EX | LOCK_NB) < 0 || fstat(stage->fd, &st) < 0
		    ? -errno
		    : 0;
	if (r == 0 && is_private(&st))
		r = lock_among_members(stage, O_CREAT);
	/* The previous holder of the lock removes the directory. */
	if (r == -EWOULDBLOCK || r == -ENOENT || (r == 0 && st.st_nlink == 0))
		return reterr_set(err, -EBUSY,
				  "another branch or revert to this destination is in progress");
	if (r == -EACCES || (r == 0 && !is_private(&st)))
		return reterr_set(
			err, -EBUSY,
			"'%s' beside the destination is not private to this user: remove it, unless another user's branch is in progress",
			stage->name);
	return r;
}

[[nodiscard]] static int clear(const struct stage *stage)
{
	return copy_tree_clear(stage->fd, stage->lock < 0 ? nullptr : LOCK_FILE);
}

int stage_reset(const struct stage *stage)
{
	if (fchmod(stage->fd, 0700) < 0 ||
	    (fremovexattr(stage->fd, "system.posix_acl_default") < 0 && errno != ENODATA &&
	     errno != ENOTSUP))
		return -errno;
	return clear(stage);
}

int stage_remove(const struct stage *stage)
{
	const int r = clear(stage);

	if (r < 0 || (stage->lock >= 0 && unlinkat(stage->fd, LOCK_FILE, 0) < 0))
		return r < 0 ? r : -errno;
	if (unlinkat(stage->parent, stage->name, AT_REMOVEDIR) == 0)
		return 0;
	/* Without the lock file, another member may take the directory over. */
	return stage->lock >= 0 && (errno == ENOTEMPTY || errno == ENOENT) ? 0 : -errno;
}

/* Locks NAME below AT. FLAGS are for its lock file. */
static bool open_abandoned(int at, const char *name, int flags, struct stage *ret)
{
	struct stat st;

	*ret = (struct stage){.parent = at, .fd = openat(at, name, DIRECTORY_FLAGS), .lock = -1};
	if (ret->fd < 0 || flock(ret->fd, LOCK_EX | LOCK_NB) < 0 || fstat(ret->fd, &st) < 0 ||
	    !is_private(&st))
		return false;
	const int r = lock_among_members(ret, flags);
	return r == 0 || (r == -ENOENT && !(flags & O_CREAT));
}

bool stage_is_abandoned(int at, const char *name)
{
	CLEANUP(stage_close) struct stage stage = {.fd = -1};

	return open_abandoned(at, name, 0, &stage);
}

int stage_remove_abandoned(int parent, const char *name)
{
	CLEANUP(stage_close) struct stage stage = {.fd = -1};

	if (!open_abandoned(parent, name, O_CREAT, &stage))
		return -EBUSY;
	(void)snprintf(stage.name, sizeof(stage.name), "%s", name);
	return stage_remove(&stage);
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
