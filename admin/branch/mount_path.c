/* Resolves and opens paths in a mount; see mount_path.h. */
#include "admin/branch/mount_path.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/fd.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/node.h"

/* RET_DEVICE is that of the existing part. */
[[nodiscard]] static int resolve(const char *path, char ret[static PATH_MAX], dev_t *ret_device)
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

int mount_path_resolve(const char *path, char ret[static PATH_MAX], struct mountinfo *mount,
		       struct reterr *err)
{
	struct stat st;
	dev_t device = 0;

	int r = resolve(path, ret, &device);
	if (r < 0)
		return reterr_set(err, r, "'%.200s': %s", path, strerror(-r));
	r = mountinfo_whole(ret, device, mount);
	if (r == -ENOENT)
		return reterr_set(err, -EXDEV, "'%.200s' is not in a protofs mount", path);
	if (r < 0)
		return reterr_set(err, r, "cannot read the mount table: %s", strerror(-r));
	if (stat(mount->mountpoint, &st) == 0 && st.st_ino != inode_number_of(NODE_TOP))
		return reterr_set(
			err, -EXDEV,
			"'%.200s' is a bind mount of a subdirectory, which has no snapshots: use a path in the whole mount",
			mount->mountpoint);
	return 0;
}

bool mount_path_is_in_view(const struct mountinfo *mount, const char *path)
{
	char first[PATH_MAX];
	struct stat st;

	path += strspn(path, "/");
	(void)snprintf(first, sizeof(first), "%s/%.*s", mount->mountpoint, (int)strcspn(path, "/"),
		       path);
	return lstat(first, &st) == 0 && inode_number_is_view(st.st_ino);
}

int mount_path_descend(int at, const char **path)
{
	CLEANUP(fd_close) int directory = fcntl(at, F_DUPFD_CLOEXEC, 0);
	char name[PATH_MAX];

	if (directory < 0)
		return -errno;
	for (*path += strspn(*path, "/"); **path; *path += strspn(*path, "/")) {
		(void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(*path, "/"), *path);
		const int next =
			openat(directory, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		if (next < 0)
			return errno == ENOENT || errno == ENOTDIR ? fd_take(&directory) : -errno;
		fd_close(&directory);
		directory = next;
		*path += strlen(name);
	}
	return fd_take(&directory);
}

int mount_path_open(int at, const char *path)
{
	CLEANUP(fd_close) int directory = mount_path_descend(at, &path);

	return directory >= 0 && *path ? -ENOENT : fd_take(&directory);
}
