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
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/branch/mount_path.h"
#include "admin/branch/stage.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/fd.h"
#include "base/os/dir_iter.h"
#include "base/text/text_size.h"
#include "fs/core/bulk.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/node.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "tree/snapshot/snapshot_atoms.h"

struct branch {
	const struct branch_options *options;
	struct reterr *err;
	char source[PATH_MAX];   /* resolved */
	char name[NAME_MAX + 1]; /* of DEST in PARENT */
	struct mountinfo mount;
	struct target *target;
	struct stage stage; /* its name is also that of the temporary snapshot */
};

static int failed(const struct branch *branch, int r, const char *what)
{
	(void)target_mount_failed(target_mount_of(branch->target), r, what, branch->err);
	return r;
}

/* ---- Arguments ------------------------------------------------------------------------------- */

/* A link of the mount leads to where it points now, and may have pointed elsewhere in the snapshot. */
[[nodiscard]] static int refuse_links(const struct branch *branch)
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

[[nodiscard]] static int find_source(struct branch *branch)
{
	struct stat st;

	int r = mount_path_resolve(branch->options->source, branch->source, &branch->mount,
				   branch->err);
	if (r < 0)
		return r;
	if (!branch->options->snapshot)
		r = stat(branch->source, &st) < 0 ? -errno : S_ISDIR(st.st_mode) ? 0 : -ENOTDIR;
	if (r < 0)
		return reterr_set(branch->err, r, "the source: %s", strerror(-r));
	r = branch->options->snapshot ? refuse_links(branch) : 0;
	return r < 0 ? r
		     : target_mount_open(branch->mount.mountpoint, TARGET_WRITE, branch->err,
					 &branch->target);
}

[[nodiscard]] static int find_dest(struct branch *branch)
{
	char path[PATH_MAX];
	struct stat st;

	if (snprintf(path, sizeof(path), "%s", branch->options->dest) >= PATH_MAX ||
	    snprintf(branch->name, sizeof(branch->name), "%s", basename(path)) > NAME_MAX)
		return failed(branch, -ENAMETOOLONG, "the destination");
	branch->stage.parent = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (branch->stage.parent < 0 || fstat(branch->stage.parent, &st) < 0)
		return failed(branch, -errno, "the destination's parent");
	if (st.st_dev != branch->mount.device)
		return reterr_set(
			branch->err, -EXDEV,
			"the destination must be in the same mount, '%.200s'; to copy the data elsewhere, use `cp -a`",
			branch->mount.mountpoint);
	if (st.st_ino == inode_number_of(NODE_SNAPS)) /* where mkdir takes a snapshot */
		return reterr_set(branch->err, -EROFS,
				  "a branch is writable, so it cannot lie among the snapshots");
	return 0;
}

static int refuse_existing(const struct branch *branch)
{
	return reterr_set(branch->err, -EEXIST, "the destination exists: name a new directory");
}

/* ---- Temporaries ----------------------------------------------------------------------------- */

[[nodiscard]] static int lock_staging(struct branch *branch)
{
	const int r = stage_lock(&branch->stage, branch->name, branch->err);
	return r < 0 && !branch->err->code ? failed(branch, r, "the destination's parent") : r;
}

[[nodiscard]] static int delete_snapshot(const struct branch *branch, struct reterr *err)
{
	char path[sizeof("snap/") + sizeof(branch->stage.name)];

	(void)snprintf(path, sizeof(path), "snap/%s", branch->stage.name);
	if (faccessat(target_mount_of(branch->target)->top, path, F_OK, 0) < 0 &&
	    (errno == ENOENT || errno == EACCES))
		return 0;
	return target_snapshot_delete(branch->target, branch->stage.name, err);
}

[[nodiscard]] static int reset_temporaries(const struct branch *branch)
{
	const int r = stage_reset(&branch->stage);
	return r < 0 ? failed(branch, r, branch->stage.name) : delete_snapshot(branch, branch->err);
}

static void remove_temporaries(const struct branch *branch)
{
	struct reterr cause = {};

	int r = delete_snapshot(branch, &cause);
	if (r == 0)
		r = stage_remove(&branch->stage);
	if (r < 0)
		log_warning(
			"cannot remove the temporary directory or snapshot '%s': %s. Repeating the command removes them",
			branch->stage.name, strerror(-r));
}

/* ---- The copy -------------------------------------------------------------------------------- */

/* Returns a descriptor of SOURCE in SNAPSHOT. */
[[nodiscard]] static int open_source(const struct branch *branch, const char *snapshot)
{
	char path[sizeof("snap/") + NAME_MAX];

	(void)snprintf(path, sizeof(path), "snap/%s", snapshot);
	CLEANUP(fd_close) int top = mount_path_open(target_mount_of(branch->target)->top, path);
	if (top == -ENOENT)
		return reterr_set(branch->err, top,
				  "there is no snapshot '%s'; `protofs snapshot list` shows them",
				  snapshot);
	if (top < 0)
		return failed(branch, top, path);
	const int r = mount_path_open(top, branch->source + strlen(branch->mount.mountpoint));
	if (r != -ENOENT)
		return r < 0 ? failed(branch, r, "the source") : r;
	if (branch->options->snapshot)
		return reterr_set(branch->err, r, "snapshot '%s' has no such directory", snapshot);
	return reterr_set(
		branch->err, r,
		"the source is not an ordinary directory. To branch from a snapshot, name the original directory, and add --snapshot NAME");
}

/* Whether SOURCE is the top of a snapshot that has records or a root. */
static bool has_atoms(int source)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(source, TREE_RECORDS_PATH, &it);
	return dir_iter_next(&it, &r) || faccessat(source, TREE_ROOT_PATH, F_OK, 0) == 0;
}

[[nodiscard]] static int copy_from(const struct branch *branch, const char *snapshot,
				   struct copy_tree_result *result)
{
	const struct copy_tree_options options = {.omits = stage_is_name,
						  .stop = branch->options->stop};
	char what[RETERR_TEXT_SIZE / 2], size[TEXT_SIZE_LENGTH];

	CLEANUP(fd_close) int source = open_source(branch, snapshot);
	if (source < 0)
		return source;
	if (has_atoms(source))
		log_warning("a branch has only the files: the records and the root are left out");
	int r = copy_tree(source, branch->stage.fd, STAGE_COPY, &options, result);
	/* This fails if a failover may have lost a part of the copy. */
	if (r == 0 && fsync(branch->stage.fd) < 0)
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

[[nodiscard]] static int copy_present(const struct branch *branch, struct copy_tree_result *result)
{
	int r = target_snapshot_create(branch->target, branch->stage.name, branch->err);
	if (r == -EACCES)
		return reterr_set(
			branch->err, r,
			"this user may not take a snapshot: run the command as root or as the mount's owner, or use --snapshot NAME");
	if (r == 0)
		r = copy_from(branch, branch->stage.name, result);
	return r < 0 ? r : delete_snapshot(branch, branch->err);
}

[[nodiscard]] static int build(const struct branch *branch, struct copy_tree_result *result)
{
	const char *snapshot = branch->options->snapshot;
	struct stat st;

	int r = reset_temporaries(branch);
	if (r < 0)
		return r;
	if (fstatat(branch->stage.parent, branch->name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		return refuse_existing(branch);
	r = snapshot ? copy_from(branch, snapshot, result) : copy_present(branch, result);
	if (r < 0)
		return r;
	r = stage_publish(branch->stage.fd, STAGE_COPY, branch->stage.parent, branch->name,
			  RENAME_NOREPLACE);
	if (r == -EEXIST)
		return refuse_existing(branch);
	return r < 0 ? failed(branch, r, "the destination") : 0;
}

int branch_run(const struct branch_options *options, struct copy_tree_result *result,
	       struct reterr *err)
{
	struct branch branch = {.options = options, .err = err, .stage = {.parent = -1, .fd = -1}};

	(void)umask(077);
	int r = find_source(&branch);
	if (r == 0)
		r = find_dest(&branch);
	if (r == 0)
		r = lock_staging(&branch);
	if (r == 0) {
		(void)ioctl(branch.stage.fd, BULK_BEGIN); /* a failure only costs time */
		r = build(&branch, result);
		remove_temporaries(&branch);
	}
	if (r == 0 && fdatasync(branch.stage.parent) < 0)
		r = failed(&branch, -errno, "the branch is complete, but may not be durable");
	stage_close(&branch.stage);
	fd_close(&branch.stage.parent);
	target_close(branch.target);
	mountinfo_done(&branch.mount);
	return r;
}
