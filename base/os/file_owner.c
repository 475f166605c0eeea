/* Chooses the owner of what root creates, and hands it over. */
#include "base/os/file_owner.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/os/dir_iter.h"

struct file_owner file_owner_of(int at, const char *name)
{
	struct stat st;

	return fstatat(at, name, &st, 0) < 0 ? (struct file_owner){}
					     : (struct file_owner){st.st_uid, st.st_gid};
}

struct file_owner file_owner_in(const char *directory, const char *name)
{
	CLEANUP(fd_close) int at = directory ? open(directory, O_PATH | O_CLOEXEC) : -1;

	return at < 0 ? (struct file_owner){} : file_owner_of(at, name);
}

struct file_owner file_owner_for(const char *path, struct file_owner user)
{
	char copy[PATH_MAX];
	struct stat st;

	(void)snprintf(copy, sizeof(copy), "%s", path);
	if (stat(dirname(copy), &st) < 0)
		return (struct file_owner){};
	/* In a public directory, a stranger may have made PATH to obtain the data. */
	if (access(path, F_OK) == 0 && !(st.st_mode & S_IWOTH))
		return file_owner_of(AT_FDCWD, path);
	const mode_t writable = st.st_gid == user.gid ? S_IWGRP : S_IWOTH;
	return st.st_uid == user.uid || (st.st_mode & writable) ? user : (struct file_owner){};
}

static bool applies(struct file_owner owner)
{
	return owner.uid != 0 && geteuid() == 0;
}

int file_owner_give(int fd, struct file_owner owner)
{
	return applies(owner) ? fd_give(fd, owner.uid, owner.gid) : 0;
}

/* A directory is given after its entries, so the user cannot change them during the walk. */
int file_owner_give_tree(int at, const char *name, struct file_owner owner)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	if (!applies(owner))
		return 0;
	CLEANUP(fd_close) int fd = openat(at, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0)
		return -errno;
	int r = dir_iter_open(fd, ".", &it);
	while (dir_iter_next(&it, &r))
		r = file_owner_give_tree(fd, it.name, owner);
	return r < 0 && r != -ENOTDIR ? r : file_owner_give(fd, owner);
}

int file_owner_mkdir(int at, const char *name, mode_t mode, struct file_owner owner)
{
	if (mkdirat(at, name, mode) < 0)
		return errno == EEXIST ? 0 : -errno;
	if (!applies(owner))
		return 0;
	CLEANUP(fd_close)
	int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	const int r = fd < 0 ? -errno : file_owner_give(fd, owner);
	if (r < 0)
		(void)unlinkat(at, name, AT_REMOVEDIR);
	return r;
}
