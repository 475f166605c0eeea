/*
 * The files of which this mount has lost a buffered write (buffers.h), after that write had succeeded.
 * A program that ignores the result of close(2), as a shell does, takes such a file for complete. So it
 * cannot be renamed or linked until an fsync has reported the loss, or a truncation has removed the gap.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_INCOMPLETE_H
#define PROTOFS_FS_SHARED_INCOMPLETE_H

#include "fs/core/view.h"

constexpr int INCOMPLETE_MAX = 64;

struct incomplete;

[[nodiscard]] int incomplete_new(struct incomplete **ret);
void incomplete_free(struct incomplete *files); /* accepts nullptr */

size_t incomplete_count(const struct incomplete *files);
/* The write at OFFSET of INODE has failed with ERROR. The caller has ensured that there is room. */
void incomplete_add(struct incomplete *files, uint64_t inode, uint64_t offset, int error);
/* Forgets INODE if its first SIZE bytes are complete, and then returns its error. Otherwise 0. */
int incomplete_remove(struct incomplete *files, uint64_t inode, uint64_t size);
/* Forgets the files that have been deleted. */
void incomplete_prune(struct fs *fs);

/* Fails with the error of the lost write if INODE is such a file, or a directory above one. */
[[nodiscard]] int incomplete_check(struct fs_request *request, uint64_t inode);

#endif
