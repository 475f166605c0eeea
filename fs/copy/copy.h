/*
 * .protofs/data: the atoms, names and root of a filesystem as files that any tool can copy out, and
 * back into another filesystem. ../pack/README.md has the design.
 */
#ifndef PROTOFS_FS_COPY_COPY_H
#define PROTOFS_FS_COPY_COPY_H

#include "fs/core/view.h"

struct tree;

/* As import_problem(). */
void copy_problem(struct fs *fs, struct reterr *ret);
/* As import_resume(), for a tree that was loaded late. Reports errors. */
void copy_resume(struct fs *fs, struct tree *tree);
/* As import_accept_loss() and import_discard(). */
[[nodiscard]] int copy_accept_loss(struct fs_request *request);
[[nodiscard]] int copy_discard(struct fs_request *request);

/* Whether `protofs restore` has lost data, and that is not acknowledged yet. Never waits. */
bool copy_restore_is_incomplete(struct fs *fs);
/* -EINVAL there is no such loss. */
[[nodiscard]] int copy_acknowledge_restore(struct fs_request *request);

#endif
