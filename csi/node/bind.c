/* Bind mounts and fsGroup. A volume's contents are untrusted: an earlier pod wrote them. */
#include "csi/node/bind.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/os/dir_iter.h"

constexpr int FD_PATH_SIZE = 32;
constexpr int FILE_BITS = 0660;

static int fail(struct reterr *err, const char *verb, const char *path)
{
	return reterr_set(err, -errno, "cannot %s '%.300s': %s", verb, path, strerror(errno));
}

static const char *path_of(int dir, char path[static FD_PATH_SIZE])
{
	(void)snprintf(path, FD_PATH_SIZE, "/proc/self/fd/%d/.", dir);
	return path;
}

int bind_make_directory(int parent, const char *name)
{
	if (mkdirat(parent, name, 0755) < 0)
		return errno == EEXIST ? 0 : -errno;
	return fchmodat(parent, name, 0755, 0) < 0 ? -errno : 0;
}

int bind_open(const char *mountpoint, const char *subdir, struct reterr *err)
{
	const int flags = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
	CLEANUP(fd_close) int dir = open(mountpoint, flags);
	char names[PATH_MAX], *rest = names;

	if (dir < 0)
		return fail(err, "open", mountpoint);
	(void)snprintf(names, sizeof(names), "%s", subdir);
	for (const char *name; (name = strsep(&rest, "/"));) {
		CLEANUP(fd_close) int parent = fd_take(&dir);

		const int r = bind_make_directory(parent, name);
		if (r < 0)
			return reterr_set(err, r, "cannot create the subdir '%.300s': %s", subdir,
					  strerror(-r));
		dir = openat(parent, name, flags);
		if (dir < 0 && errno == ENOTDIR)
			return reterr_set(
				err, -ENOTDIR,
				"'%.200s' is a file or a symbolic link: choose another subdir",
				name);
		if (dir < 0)
			return fail(err, "open the subdir", subdir);
	}
	return fd_take(&dir);
}

/* ---- fsGroup --------------------------------------------------------------------------------- */

struct regroup {
	gid_t group;
	void (*progress)(void *arg);
	void *arg;
	int result;
};

static int regroup_file(const char *path, mode_t mode, gid_t group)
{
	const mode_t bits = S_ISDIR(mode) ? BIND_GROUP_BITS : FILE_BITS;

	if (lchown(path, (uid_t)-1, group) < 0)
		return -errno;
	return S_ISLNK(mode) || chmod(path, (mode & ALLPERMS) | bits) == 0 ? 0 : -errno;
}

static enum dir_walk_step regroup_entry(void *arg, const struct dir_walk_entry *entry)
{
	struct regroup *walk = arg;

	walk->progress(walk->arg);
	walk->result = entry->error;
	if (walk->result == 0 && entry->parent)
		walk->result = regroup_file(entry->path, entry->st.st_mode, walk->group);
	return walk->result < 0 ? DIR_WALK_STOP : DIR_WALK_CONTINUE;
}

int bind_set_group(int dir, gid_t group, void (*progress)(void *arg), void *arg, struct reterr *err)
{
	struct regroup walk = {.group = group, .progress = progress, .arg = arg};
	char path[FD_PATH_SIZE];
	struct stat top;

	if (stat(path_of(dir, path), &top) < 0)
		return fail(err, "examine", path);
	if (top.st_gid == group && (top.st_mode & BIND_GROUP_BITS) == BIND_GROUP_BITS)
		return 0;
	dir_walk(path, regroup_entry, &walk);
	/* The top changes last, so that an interrupted walk is repeated. */
	const int r = walk.result < 0 ? walk.result : regroup_file(path, top.st_mode, group);
	return r < 0 ? reterr_set(err, r, "cannot apply the fsGroup %u: %s", group, strerror(-r))
		     : 0;
}

int bind_check_group(int dir, gid_t group, struct reterr *err)
{
	struct stat top;

	if (fstat(dir, &top) < 0)
		return fail(err, "examine", "subdir");
	if (top.st_gid == group)
		return 0;
	return reterr_set(
		err, -EBUSY,
		"other pods use the volume with the group %u: give this pod that fsGroup instead of %u, or end those pods",
		top.st_gid, group);
}

/* ---- Mounts ---------------------------------------------------------------------------------- */

/* Resolves only the parent, since PATH itself may hang. */
static int find_mount(const char *path, struct mountinfo *ret)
{
	char *resolved = nullptr;

	int r = mountinfo_resolve_parent(path, &resolved);
	if (r == 0)
		r = mountinfo_at(resolved, ret);
	free(resolved);
	return r;
}

int bind_find(const char *path, struct mountinfo *ret, struct reterr *err)
{
	const int r = find_mount(path, ret);

	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "cannot look up the mount at '%.300s': %s", path,
				  strerror(-r));
	return r == 0;
}

int bind_exists(const char *path, struct reterr *err)
{
	return bind_find(path, nullptr, err);
}

int bind_detach(const char *path, struct reterr *err)
{
	int r;

	while ((r = bind_exists(path, err)) > 0)
		if (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) < 0)
			return fail(err, "unmount", path);
	return r;
}

int bind_remove_target(const char *target, struct reterr *err)
{
	return rmdir(target) < 0 && errno != ENOENT ? fail(err, "remove", target) : 0;
}

static int restrict_mount(const char *path, bool read_only, struct reterr *err)
{
	const unsigned long flags = MS_NOSUID | MS_NODEV | (read_only ? MS_RDONLY : 0);
	CLEANUP(mountinfo_done) struct mountinfo there = {};

	int r = find_mount(path, &there);
	if (r == 0 &&
	    mount(nullptr, path, nullptr, MS_REMOUNT | MS_BIND | there.flags | flags, nullptr) < 0)
		r = -errno;
	return r < 0 ? reterr_set(err, r, "cannot remount '%.300s': %s", path, strerror(-r)) : 0;
}

/* A remount would not propagate to the host, so the mount gets its flags before it is at TARGET. */
int bind_attach(int dir, const char *scratch, const char *target, bool read_only,
		struct reterr *err)
{
	char source[FD_PATH_SIZE];

	if (mount(path_of(dir, source), scratch, nullptr, MS_BIND, nullptr) < 0)
		return fail(err, "mount", scratch);
	int r = restrict_mount(scratch, read_only, err);
	if (r == 0)
		r = bind_detach(target, err);
	if (r == 0 && mkdir(target, 0750) < 0 && errno != EEXIST)
		r = fail(err, "create", target);
	if (r == 0 && mount(scratch, target, nullptr, MS_BIND, nullptr) < 0)
		r = fail(err, "mount", target);
	(void)umount2(scratch, MNT_DETACH);
	return r;
}
