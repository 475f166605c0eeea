/* Finds, checks and prepares an exported directory; see directory.h. */
#include "admin/nfs/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"
#include "base/model/layout.h"
#include "base/os/dir_iter.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "tree/acl.h"

union handle {
	struct file_handle head;
	char space[sizeof(struct file_handle) + MAX_HANDLE_SZ];
};

static int get_handle(int fd, union handle *ret)
{
	int mount_id;

	ret->head.handle_bytes = MAX_HANDLE_SZ;
	return name_to_handle_at(fd, "", &ret->head, &mount_id, AT_EMPTY_PATH);
}

static int explain(struct reterr *err, const char *what)
{
	const int r = -errno;

	return reterr_set(err, r, "%s%s", what, strerror(-r));
}

/* In the standard layout, .protofs/ has a link for each view in the top directory. */
static bool is_reserved(const char *mountpoint, const char *name)
{
	char views[PATH_MAX], link[sizeof(LAYOUT_DIRECTORY) + EXPORT_PATH_SIZE];
	CLEANUP(fd_close) int top = views_open(mountpoint, views);

	if (mountinfo_is_below(name, "/" LAYOUT_DIRECTORY) ||
	    mountinfo_is_below(name, "/" NFS_STATE))
		return true;
	(void)snprintf(link, sizeof(link), LAYOUT_DIRECTORY "/%.*s", (int)strcspn(name + 1, "/"),
		       name + 1);
	return top >= 0 && faccessat(top, link, F_OK, 0) == 0;
}

static int check_name(const char *mountpoint, const char *name, struct reterr *err)
{
	if (name[0] == '\0')
		return reterr_set(err, -EINVAL,
				  "the top of a mount has its control files: name a subdirectory");
	if (strlen(name) >= EXPORT_PATH_SIZE || !export_is_printable(name))
		return reterr_set(
			err, -EINVAL,
			"its path in the mount must be printable UTF-8 of at most %d bytes",
			EXPORT_PATH_SIZE - 1);
	if (is_reserved(mountpoint, name))
		return reterr_set(err, -EINVAL,
				  "it belongs to protofs: name an ordinary directory");
	return 0;
}

int nfs_directory_identify(const struct nfs_directory *directory, uint64_t *ret)
{
	CLEANUP(fd_close) int fd = open(directory->path, O_PATH | O_CLOEXEC);
	union handle handle;

	if (fd < 0 || get_handle(fd, &handle) < 0)
		return -errno;
	*ret = hash64_of(handle.head.f_handle, handle.head.handle_bytes);
	return 0;
}

int nfs_directory_find(const char *path, struct nfs_directory *ret, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	CLEANUP(fd_close) int fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct stat st;

	if (fd < 0 && errno == ENOENT)
		return reterr_set(
			err, -ENOENT,
			"there is no such directory: mount the store, and create it on the leader");
	if (fd < 0 || fstat(fd, &st) < 0 || !realpath(path, ret->path))
		return explain(err, "");
	if (mountinfo_holding(ret->path, &mount) < 0 || mount.device != st.st_dev)
		return reterr_set(err, -EINVAL, "it is not in a protofs mount");
	const char *name = ret->path + strlen(mount.mountpoint);
	int r = check_name(mount.mountpoint, name, err);
	if (r < 0)
		return r;
	r = nfs_directory_identify(ret, &ret->identity);
	if (r < 0)
		return reterr_set(err, r, "the kernel gives no file handles: %s", strerror(-r));
	(void)snprintf(ret->mountpoint, sizeof(ret->mountpoint), "%s", mount.mountpoint);
	*(char *)mempcpy(ret->name, name, strlen(name)) = '\0';
	return 0;
}

static int check_handles(const char *path, struct reterr *err)
{
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	union handle handle;

	if (fd < 0 || get_handle(fd, &handle) < 0)
		return explain(err, "");
	CLEANUP(fd_close) int again = open_by_handle_at(fd, &handle.head, O_PATH | O_CLOEXEC);
	return again < 0
		       ? explain(err, "the server needs CAP_DAC_READ_SEARCH to open file handles: ")
		       : 0;
}

static int check_no_fence(int views, struct reterr *err)
{
	CLEANUP(json_free) yajl_val stats = nullptr;

	const int r = views_read_stats(views, &stats);
	if (r < 0)
		return reterr_set(err, r, "cannot read the status of its mount: %s", strerror(-r));
	yajl_val fences = json_get(json_get(stats, "cluster"), "fence_programs");
	if (!YAJL_IS_TRUE(fences))
		return 0;
	return reterr_set(
		err, -EINVAL,
		"fence_programs makes file handles stale at a failover: mount without it, and start databases with `protofs run`");
}

static int check_mount(const char *mountpoint, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	CLEANUP(fd_close) int views = views_open(mountpoint, nullptr);

	if (mountinfo_at(mountpoint, &mount) < 0)
		return reterr_set(err, -ENOENT, "it is no longer mounted");
	const int r = views_check_daemon(mountpoint, err);
	if (r < 0)
		return r;
	if (views < 0 || faccessat(views, ".ctl/run", F_OK, 0) < 0)
		return reterr_set(
			err, -EINVAL,
			"its mount has no control files: use the store's own mountpoint, not a bind mount");
	if (mount.flags & MS_RDONLY)
		return reterr_set(
			err, -EROFS,
			"its mount is read-only, but the server has to record its clients there");
	const bool commits = mount.flags & (MS_DIRSYNC | MS_SYNCHRONOUS);
	if (mount.allow_other && commits)
		return check_no_fence(views, err);
	return reterr_set(
		err, -EINVAL, "%s. Unmount '%s', and mount it with -o allow_other,dirsync",
		commits ? "without allow_other, the clients' users have no access"
			: "without dirsync, a crash would undo changes that clients take for durable",
		mountpoint);
}

int nfs_directory_check(const struct nfs_directory *directory, struct reterr *err)
{
	char path[PATH_MAX];

	if (geteuid() != 0)
		return reterr_set(err, -EPERM, "the server acts for all users: run this as root");
	if (!realpath(directory->path, path))
		return explain(err, "");
	if (strcmp(path, directory->path) != 0)
		return reterr_set(err, -ELOOP, "it has been replaced by a symbolic link");
	const int r = check_mount(directory->mountpoint, err);
	return r < 0 ? r : check_handles(path, err);
}

static enum dir_walk_step find_acl(void *arg, const struct dir_walk_entry *entry)
{
	static const char *const names[] = {ACL_ACCESS, ACL_DEFAULT};
	const size_t count = S_ISDIR(entry->st.st_mode) ? 2 : !S_ISLNK(entry->st.st_mode);
	struct reterr *found = arg;
	int error = abs(entry->error);

	for (size_t i = 0; error == 0 && i < count; i++) {
		const ssize_t size = lgetxattr(entry->path, names[i], nullptr, 0);
		if (size > (ssize_t)ACL_MINIMAL_SIZE) {
			(void)reterr_set(
				found, -ENOTSUP,
				"'%.200s' has an ACL, which this version of Ganesha would ignore: install "
				"version 6 or later, or replace the ACLs by modes (`getfacl -Rs` lists them)",
				entry->path);
			return DIR_WALK_STOP;
		}
		error = size < 0 && errno != ENODATA && errno != ENOTSUP ? errno : 0;
	}
	if (error == 0 || error == ENOENT)
		return DIR_WALK_CONTINUE;
	(void)reterr_set(found, -error, "cannot search '%.200s' for ACLs: %s", entry->path,
			 strerror(error));
	return DIR_WALK_STOP;
}

int nfs_directory_check_no_acl(const struct nfs_directory *directory, struct reterr *err)
{
	struct reterr found = {};

	dir_walk(directory->path, find_acl, &found);
	return found.code ? reterr_set(err, found.code, "%s", found.text) : 0;
}

/*
 * Each server starts a new list of clients, NODE.XXXXXX, and points the link NODE to it when its grace
 * period ends. If the server is killed before, its list stays for ever.
 */
static void remove_abandoned_lists(int state)
{
	char path[64 + NAME_MAX];
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(state, "v4recov", &it);
	while (dir_iter_next(&it, &r)) { /* after an error, the next server tries again */
		const char *name = it.name, *dot = strchr(name, '.');
		char node[NAME_MAX + 1], current[NAME_MAX + 1] = "";

		if (!dot || dot == name)
			continue;
		(void)snprintf(node, sizeof(node), "%.*s", (int)(dot - name), name);
		(void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", it.fd, name);
		if ((readlinkat(it.fd, node, current, NAME_MAX) > 0 || errno == ENOENT) &&
		    strcmp(current, name) != 0)
			io_remove_tree(path);
	}
}

int nfs_directory_prepare(const struct nfs_directory *directory, struct reterr *err)
{
	CLEANUP(fd_close) int top = open(directory->mountpoint, O_PATH | O_CLOEXEC);
	struct stat st;

	if (top < 0 || (mkdirat(top, NFS_STATE, 0700) < 0 && errno != EEXIST))
		return explain(err, "cannot create " NFS_STATE " in its mount: ");
	CLEANUP(fd_close) int state = openat(top, NFS_STATE, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	if (state < 0 || fstat(state, &st) < 0)
		return explain(err, "cannot open " NFS_STATE " in its mount: ");
	if (!S_ISDIR(st.st_mode) || st.st_uid != 0 || st.st_mode & (S_IWGRP | S_IWOTH))
		return reterr_set(err, -EPERM,
				  "'%s/" NFS_STATE
				  "' must be a directory that only root can write: move it away",
				  directory->mountpoint);
	remove_abandoned_lists(state);
	return 0;
}
