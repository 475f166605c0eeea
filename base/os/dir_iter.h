/*
 * Lists directories. readdir(3) makes it easy to take an error for the end of a directory, and
 * fts(3) always does, so all listings go through this file. Errors are -errno.
 *
 *     CLEANUP(dir_iter_close) struct dir_iter it = {0};
 *
 *     int r = dir_iter_open(at, name, &it);
 *     while (dir_iter_next(&it, &r))
 *             r = visit(it.name);
 *     return r;
 */
#ifndef PROTOFS_BASE_OS_DIR_ITER_H
#define PROTOFS_BASE_OS_DIR_ITER_H

#include <dirent.h>
#include <sys/stat.h>

#include "base/attr.h"
#include "base/buf.h"

struct dir_iter {
	const char *name;   /* of the current entry; valid until the next call */
	unsigned char type; /* DT_*, which may be DT_UNKNOWN */
	uint64_t inode;     /* 0 after dir_iter_load() */
	int fd;             /* the directory, borrowed; -1 after dir_iter_load() */

	DIR *stream;
	struct buf loaded; /* without STREAM: the type, name and a NUL for each entry */
	size_t offset;     /* of the next entry in LOADED */
};

/* Opens the directory NAME below AT (or AT_FDCWD). */
[[nodiscard]] int dir_iter_open(int at, const char *name, struct dir_iter *ret);
/* The same, but reads all entries at once and keeps no descriptor, as a deep recursion needs. */
[[nodiscard]] int dir_iter_load(int at, const char *name, struct dir_iter *ret);
void dir_iter_close(struct dir_iter *it); /* accepts a zeroed one, or one that failed to open */

/*
 * Advances to the next entry other than "." and "..". Returns false at the end, and if *RESULT is
 * not 0. After an error it returns false too, and sets *RESULT.
 */
bool dir_iter_next(struct dir_iter *it, int *result);

struct dir_walk_entry {
	const struct dir_walk_entry *parent; /* nullptr at the top */
	const char *path, *name;
	struct stat st; /* zeroed if it is unavailable */
	int error;
};

enum dir_walk_step { DIR_WALK_CONTINUE, DIR_WALK_SKIP, DIR_WALK_STOP };
typedef enum dir_walk_step dir_walk_fn(void *arg, const struct dir_walk_entry *entry);

/*
 * Calls FN for PATH and everything below it, parents first. Follows no symbolic link except PATH.
 * If a directory cannot be listed, FN is called for it again, with the error.
 */
void dir_walk(const char *path, dir_walk_fn *fn, void *arg);

#endif
