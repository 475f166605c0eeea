/* The directory iterator, and a walk of a tree that is built on it. */
#include "base/os/dir_iter.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"

constexpr size_t LOADED_SIZE_MAX = (size_t)2 << 30;

int dir_iter_open(int at, const char *name, struct dir_iter *ret)
{
	CLEANUP(fd_close) int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	*ret = (struct dir_iter){.fd = -1, .stream = fd < 0 ? nullptr : fdopendir(fd)};
	if (!ret->stream)
		return -errno;
	ret->fd = fd_take(&fd);
	return 0;
}

int dir_iter_load(int at, const char *name, struct dir_iter *ret)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	*ret = (struct dir_iter){.fd = -1, .loaded.max = LOADED_SIZE_MAX};
	int r = dir_iter_open(at, name, &it);
	while (dir_iter_next(&it, &r)) {
		r = buf_append(&ret->loaded, &it.type, 1);
		if (r == 0)
			r = buf_append(&ret->loaded, it.name, strlen(it.name) + 1);
	}
	return r;
}

void dir_iter_close(struct dir_iter *it)
{
	if (it->stream)
		(void)closedir(it->stream);
	buf_done(&it->loaded);
	*it = (struct dir_iter){.fd = -1};
}

static bool next_loaded(struct dir_iter *it)
{
	if (it->offset >= it->loaded.size)
		return false;
	it->type = it->loaded.data[it->offset];
	it->name = (const char *)it->loaded.data + it->offset + 1;
	it->offset += strlen(it->name) + 2;
	return true;
}

bool dir_iter_next(struct dir_iter *it, int *result)
{
	if (*result != 0)
		return false;
	if (!it->stream)
		return next_loaded(it);
	do {
		errno = 0;
		const struct dirent *entry = readdir(it->stream);
		if (!entry) {
			*result = -errno;
			return false;
		}
		it->name = entry->d_name;
		it->type = entry->d_type;
		it->inode = entry->d_ino;
	} while (strcmp(it->name, ".") == 0 || strcmp(it->name, "..") == 0);
	return true;
}

/* Returns false if FN has stopped the walk. PATH_MAX bounds the depth. */
static bool walk(struct dir_walk_entry *entry, dir_walk_fn *fn, void *arg)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	if (fstatat(AT_FDCWD, entry->path, &entry->st, entry->parent ? AT_SYMLINK_NOFOLLOW : 0) < 0)
		entry->error = -errno;
	const enum dir_walk_step step = fn(arg, entry);
	if (step != DIR_WALK_CONTINUE || !S_ISDIR(entry->st.st_mode))
		return step != DIR_WALK_STOP;

	const char *slash = entry->path[strlen(entry->path) - 1] == '/' ? "" : "/";
	entry->error = dir_iter_load(AT_FDCWD, entry->path, &it);
	while (dir_iter_next(&it, &entry->error)) {
		char *path;
		if (asprintf(&path, "%s%s%s", entry->path, slash, it.name) < 0) {
			entry->error = -ENOMEM;
			break;
		}
		struct dir_walk_entry child = {.parent = entry, .path = path, .name = it.name};
		const bool more = walk(&child, fn, arg);
		free(path);
		if (!more)
			return false;
	}
	return entry->error == 0 || fn(arg, entry) != DIR_WALK_STOP;
}

void dir_walk(const char *path, dir_walk_fn *fn, void *arg)
{
	(void)walk(&(struct dir_walk_entry){.path = path, .name = path}, fn, arg);
}
