/*
 * The steps of a branch:
 *
 * 1. Create and lock a private staging directory beside DEST.
 * 2. Take a temporary snapshot, unless one is named.
 * 3. Copy SOURCE from the snapshot into the staging directory.
 * 4. Delete the temporary snapshot.
 * 5. Rename the copy to DEST, and remove the staging directory.
 *
 * Both temporaries are named after DEST, so the next attempt removes what a killed one has left.
 */
#include "admin/branch/branch.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/text_size.h"
#include "fs/core/bulk.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/node.h"
#include "process/log.h"
#include "process/mountinfo.h"

#define TEMPORARY_PREFIX ".protofs-branch-"
#define COPY_NAME "unfinished-branch" /* in the staging directory */

enum { HASH_DIGITS = 16, DIRECTORY_FLAGS = O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC };

struct branch {
	const struct branch_options *options;
	struct reterr *err;
	char source[PATH_MAX];   /* resolved */
	char name[NAME_MAX + 1]; /* of DEST in PARENT */
	char temporary[sizeof(TEMPORARY_PREFIX) + HASH_DIGITS];
	struct mountinfo mount;
	struct target *target;
	int parent, staging;
};

static int failed(const struct branch *branch, int r, const char *what)
{
	(void)target_mount_failed(target_mount_of(branch->target), r, what, branch->err);
	return r;
}

/* ---- Arguments ------------------------------------------------------------------------------- */

/* As realpath(3), but the end of PATH may be missing. RET_DEVICE is that of the existing part. */
MUST_CHECK static int resolve(const char *path, char ret[static PATH_MAX], dev_t *ret_device)
{
	char whole[PATH_MAX], head[PATH_MAX];
	struct stat st;

	if (snprintf(whole, PATH_MAX, "%s%s", path[0] == '/' ? "/." : "./", path) >= PATH_MAX)
		return -ENAMETOOLONG;
	(void)snprintf(head, sizeof(head), "%s", whole);
	while (!realpath(head, ret)) {
		char *slash = strrchr(head, '/');
		if ((errno != ENOENT && errno != ENOTDIR) || !slash || strcmp(slash, "/..") == 0)
			return -errno;
		*slash = '\0';
	}
	if (stat(ret, &st) < 0)
		return -errno;
	*ret_device = st.st_dev;
	const size_t length = strlen(ret), room = PATH_MAX - length;
	return (size_t)snprintf(ret + length, room, "%s", whole + strlen(head)) < room
		       ? 0
		       : -ENAMETOOLONG;
}

/* A link of the mount leads to where it points now, and may have pointed elsewhere in the snapshot. */
MUST_CHECK static int refuse_links(const struct branch *branch)
{
	char path[PATH_MAX];
	struct stat st;

	(void)snprintf(path, sizeof(path), "%s/", branch->options->source);
	for (char *slash; (slash = strrchr(path, '/'));) {
		*slash = '\0';
		if (lstat(path, &st) == 0 && S_ISLNK(st.st_mode) &&
		    st.st_dev == branch->mount.device)
			return reterr_set(
				branch->err, -ELOOP,
				"'%.200s' is a symbolic link, which may differ in the snapshot: name the directory itself",
				path);
	}
	return 0;
}

MUST_CHECK static int find_source(struct branch *branch)
{
	struct stat st;
	dev_t device = 0;

	int r = resolve(branch->options->source, branch->source, &device);
	if (r == 0 && !branch->options->snapshot)
		r = stat(branch->source, &st) < 0 ? -errno : S_ISDIR(st.st_mode) ? 0 : -ENOTDIR;
	if (r < 0)
		return reterr_set(branch->err, r, "the source: %s", strerror(-r));
	r = mountinfo_holding(branch->source, &branch->mount);
	if (r == -ENOENT || (r == 0 && branch->mount.device != device))
		return reterr_set(branch->err, -EXDEV, "the source is not in a protofs mount");
	if (r < 0)
		return reterr_set(branch->err, r, "cannot read the mount table: %s", strerror(-r));
	if (stat(branch->mount.mountpoint, &st) == 0 && st.st_ino != inode_number_of(NODE_TOP))
		return reterr_set(
			branch->err, -EXDEV,
			"'%.200s' is a bind mount of a subdirectory, which has no snapshots: use a path in the whole mount",
			branch->mount.mountpoint);
	r = branch->options->snapshot ? refuse_links(branch) : 0;
	return r < 0 ? r
		     : target_mount_open(branch->mount.mountpoint, branch->err, &branch->target);
}

MUST_CHECK static int find_dest(struct branch *branch)
{
	char path[PATH_MAX];
	struct stat st;

	if (snprintf(path, sizeof(path), "%s", branch->options->dest) >= PATH_MAX ||
	    snprintf(branch->name, sizeof(branch->name), "%s", basename(path)) > NAME_MAX)
		return failed(branch, -ENAMETOOLONG, "the destination");
	branch->parent = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (branch->parent < 0 || fstat(branch->parent, &st) < 0)
		return failed(branch, -errno, "the destination's parent");
	if (st.st_dev != branch->mount.device)
		return reterr_set(
			branch->err, -EXDEV,
			"the destination must be in the same mount, '%.200s'; to copy the data elsewhere, use `cp -a`",
			branch->mount.mountpoint);
	if (st.st_ino == inode_number_of(NODE_SNAPS)) /* where mkdir takes a snapshot */
		return reterr_set(branch->err, -EROFS,
				  "a branch is writable, so it cannot lie among the snapshots");
	(void)snprintf(branch->temporary, sizeof(branch->temporary), TEMPORARY_PREFIX "%016" PRIx64,
		       hash64_of(branch->name, strlen(branch->name)) + st.st_ino);
	return 0;
}

static int refuse_existing(const struct branch *branch)
{
	return reterr_set(branch->err, -EEXIST, "the destination exists: name a new directory");
}

/* ---- Temporaries ----------------------------------------------------------------------------- */

static bool is_temporary(const char *name)
{
	const size_t prefix = strlen(TEMPORARY_PREFIX);

	return strncmp(name, TEMPORARY_PREFIX, prefix) == 0 &&
	       strspn(name + prefix, "0123456789abcdef") == HASH_DIGITS &&
	       !name[prefix + HASH_DIGITS];
}

MUST_CHECK static int lock_staging(struct branch *branch)
{
	struct stat st;

	if (mkdirat(branch->parent, branch->temporary, 0700) < 0 && errno != EEXIST)
		return failed(branch, -errno, "the destination's parent");
	branch->staging = openat(branch->parent, branch->temporary, O_RDONLY | DIRECTORY_FLAGS);
	int r = branch->staging < 0 || flock(branch->staging, LOCK_EX | LOCK_NB) < 0 ||
				fstat(branch->staging, &st) < 0
			? -errno
			: 0;
	/* The previous holder of the lock removes the directory. */
	if (r == -EWOULDBLOCK || r == -ENOENT || (r == 0 && st.st_nlink == 0))
		return reterr_set(branch->err, -EBUSY,
				  "another branch to this destination is in progress");
	if (r == -EACCES || (r == 0 && (st.st_uid != geteuid() || (st.st_mode & 077))))
		return reterr_set(
			branch->err, -EBUSY,
			"'%s' beside the destination is not private to this user: remove it, unless another user's branch is in progress",
			branch->temporary);
	return r < 0 ? failed(branch, r, branch->temporary) : 0;
}

MUST_CHECK static int delete_snapshot(const struct branch *branch, struct reterr *err)
{
	char path[sizeof("snap/") + sizeof(branch->temporary)];

	(void)snprintf(path, sizeof(path), "snap/%s", branch->temporary);
	if (faccessat(target_mount_of(branch->target)->top, path, F_OK, 0) < 0 &&
	    (errno == ENOENT || errno == EACCES))
		return 0;
	return target_snapshot_delete(branch->target, branch->temporary, err);
}

/* Leaves the staging directory empty, and with nothing for the copy to inherit. */
MUST_CHECK static int reset_temporaries(const struct branch *branch)
{
	int r = fchmod(branch->staging, 0700) < 0 ? -errno
						  : copy_tree_remove(branch->staging, COPY_NAME);
	if (r == 0 && fremovexattr(branch->staging, "system.posix_acl_default") < 0)
		r = -errno;
	return r < 0 ? failed(branch, r, branch->temporary) : delete_snapshot(branch, branch->err);
}

static void remove_temporaries(const struct branch *branch)
{
	struct reterr cause = {0};

	int r = delete_snapshot(branch, &cause);
	if (r == 0)
		r = copy_tree_remove(branch->staging, COPY_NAME);
	if (r == 0 && unlinkat(branch->parent, branch->temporary, AT_REMOVEDIR) < 0)
		r = -errno;
	if (r < 0)
		log_warning(
			"cannot remove the temporary directory or snapshot '%s': %s. Repeating the command removes them",
			branch->temporary, strerror(-r));
}

/* ---- The copy -------------------------------------------------------------------------------- */

/* Returns a descriptor of PATH below AT. Follows no link, since that could leave the snapshot. */
MUST_CHECK static int open_below(int at, const char *path)
{
	CLEANUP(fd_close) int directory = fcntl(at, F_DUPFD_CLOEXEC, 0);
	char names[PATH_MAX];

	if (directory < 0)
		return -errno;
	(void)snprintf(names, sizeof(names), "%s", path);
	for (char *rest = names, *name; (name = strsep(&rest, "/"));) {
		const int next = openat(directory, *name ? name : ".", O_PATH | DIRECTORY_FLAGS);
		if (next < 0)
			return -errno;
		fd_close(&directory);
		directory = next;
	}
	return fd_take(&directory);
}

/* Returns a descriptor of SOURCE in SNAPSHOT. */
MUST_CHECK static int open_source(const struct branch *branch, const char *snapshot)
{
	char path[sizeof("snap/") + NAME_MAX];

	(void)snprintf(path, sizeof(path), "snap/%s", snapshot);
	CLEANUP(fd_close) int top = open_below(target_mount_of(branch->target)->top, path);
	if (top == -ENOENT)
		return reterr_set(branch->err, top,
				  "there is no snapshot '%s'; `protofs snapshot list` shows them",
				  snapshot);
	if (top < 0)
		return failed(branch, top, path);
	const int r = open_below(top, branch->source + strlen(branch->mount.mountpoint));
	if (r != -ENOENT && r != -ENOTDIR)
		return r < 0 ? failed(branch, r, "the source") : r;
	if (branch->options->snapshot)
		return reterr_set(branch->err, r, "snapshot '%s' has no such directory", snapshot);
	return reterr_set(
		branch->err, r,
		"the source is not an ordinary directory. To branch from a snapshot, name the original directory, and add --snapshot NAME");
}

MUST_CHECK static int copy_from(const struct branch *branch, const char *snapshot,
				struct copy_tree_result *result)
{
	const struct copy_tree_options options = {.omits = is_temporary,
						  .stop = branch->options->stop};
	char what[RETERR_TEXT_SIZE / 2], size[TEXT_SIZE_LENGTH];

	CLEANUP(fd_close) int source = open_source(branch, snapshot);
	if (source < 0)
		return source;
	int r = copy_tree(source, branch->staging, COPY_NAME, &options, result);
	/* This fails if a failover may have lost a part of the copy. */
	if (r == 0 && fsync(branch->staging) < 0)
		r = -errno;
	if (r == -ESTALE)
		return reterr_set(
			branch->err, r,
			"the snapshot was deleted, or the member changed its role: try again");
	if (r == -EDQUOT)
		return reterr_set(
			branch->err, r,
			"the branch counts as %s, which the quota does not leave: delete files, or raise it with `protofs config set MNT quota=SIZE`",
			text_size(result->quota_bytes, size));
	if (r == -ENOSPC)
		return reterr_set(
			branch->err, r,
			"the store's disk has no space for the branch's metadata beside other writers: delete files or snapshots, or enlarge the disk");
	(void)snprintf(what, sizeof(what), "'.%.200s'", result->failed);
	return r < 0 ? failed(branch, r, what) : 0;
}

MUST_CHECK static int copy_present(const struct branch *branch, struct copy_tree_result *result)
{
	int r = target_snapshot_create(branch->target, branch->temporary, branch->err);
	if (r == -EACCES)
		return reterr_set(
			branch->err, r,
			"this user may not take a snapshot: run the command as root or as the mount's owner, or use --snapshot NAME");
	if (r == 0)
		r = copy_from(branch, branch->temporary, result);
	return r < 0 ? r : delete_snapshot(branch, branch->err);
}

MUST_CHECK static int publish(const struct branch *branch)
{
	struct stat st;

	CLEANUP(fd_close) int copy = openat(branch->staging, COPY_NAME, O_RDONLY | DIRECTORY_FLAGS);
	if (copy < 0 || fstat(copy, &st) < 0)
		return -errno;
	/* Moving a directory needs the permission to change its "..". */
	const bool read_only = geteuid() != 0 && !(st.st_mode & S_IWUSR);
	if (read_only && fchmod(copy, st.st_mode | S_IWUSR) < 0)
		return -errno;
	if (renameat2(branch->staging, COPY_NAME, branch->parent, branch->name, RENAME_NOREPLACE) <
	    0)
		return -errno;
	return read_only && fchmod(copy, st.st_mode) < 0 ? -errno : 0;
}

MUST_CHECK static int build(const struct branch *branch, struct copy_tree_result *result)
{
	const char *snapshot = branch->options->snapshot;
	struct stat st;

	int r = reset_temporaries(branch);
	if (r < 0)
		return r;
	if (fstatat(branch->parent, branch->name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		return refuse_existing(branch);
	r = snapshot ? copy_from(branch, snapshot, result) : copy_present(branch, result);
	if (r < 0)
		return r;
	r = publish(branch);
	if (r == -EEXIST)
		return refuse_existing(branch);
	return r < 0 ? failed(branch, r, "the destination") : 0;
}

int branch_run(const struct branch_options *options, struct copy_tree_result *result,
	       struct reterr *err)
{
	struct branch branch = {.options = options, .err = err, .parent = -1, .staging = -1};

	(void)umask(077);
	int r = find_source(&branch);
	if (r == 0)
		r = find_dest(&branch);
	if (r == 0)
		r = lock_staging(&branch);
	if (r == 0) {
		(void)ioctl(branch.staging, BULK_BEGIN); /* a failure only costs time */
		r = build(&branch, result);
		remove_temporaries(&branch);
	}
	if (r == 0 && fdatasync(branch.parent) < 0)
		r = failed(&branch, -errno, "the branch is complete, but may not be durable");
	fd_close(&branch.staging);
	fd_close(&branch.parent);
	target_close(branch.target);
	mountinfo_done(&branch.mount);
	return r;
}
