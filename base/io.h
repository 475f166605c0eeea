/* Whole-file reads, crash-safe replacement, and directory operations. Errors are -errno. */
#ifndef PROTOFS_BASE_IO_H
#define PROTOFS_BASE_IO_H

#include <stddef.h>
#include <sys/types.h>

struct buf;
struct reterr;

/* Appends the file NAME below AT (or AT_FDCWD) to BUF. -EFBIG beyond the buffer's limit. */
[[nodiscard]] int io_read_file(int at, const char *name, struct buf *buf);

/* Replaces NAME below AT atomically and durably, by way of NAME.tmp, which is made with MODE. */
[[nodiscard]] int io_replace_file(int at, const char *name, const void *data, size_t size,
				  mode_t mode);

/* The same in the directory TO, with the contents of NAME in FROM, which may be the same directory. */
[[nodiscard]] int io_copy_file(int from, int to, const char *name, mode_t mode);

/* The same for a private file in DIRECTORY. A removal is durable too, and accepts a missing file. */
[[nodiscard]] int io_load(const char *directory, const char *name, struct buf *buf,
			  struct reterr *err);
[[nodiscard]] int io_save(const char *directory, const char *name, const void *data, size_t size,
			  struct reterr *err);
[[nodiscard]] int io_remove(const char *directory, const char *name, struct reterr *err);
/* One read of a file that is no link, as in /proc. Returns the length of TEXT, which is empty after an error. */
int io_read_start(int at, const char *name, char *text, size_t size);

/* linkat(2). -EOPNOTSUPP the filesystem has no hard links, or permits none to this file. */
[[nodiscard]] int io_link(int from, const char *name, int to, const char *new_name);

/* Syncs the directory AT. */
[[nodiscard]] int io_sync_dir(int at);

/* Syncs the directory that contains PATH. */
[[nodiscard]] int io_sync_parent(const char *path);

/* 1 if the directory PATH has no entries, 0 if it has. -ENOENT, -ENOTDIR. */
[[nodiscard]] int io_dir_is_empty(const char *path);

/* Removes PATH recursively, within one filesystem. Ignores errors. */
void io_remove_tree(const char *path);

/* Aligned for direct I/O; released by free(3). nullptr without memory. */
void *io_alloc(size_t size);

#endif
