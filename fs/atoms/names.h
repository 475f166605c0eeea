/*
 * The stored names of a portable filesystem: symlinks to ../<uuid>/<offset> in a hidden directory of
 * the tree, which atoms/in and .protofs/data/atoms/in both show.
 *
 * One lock serializes their changes with each other, and with the removal of segments by `gc --atoms`.
 * It nests inside a staged file's content_lock, and is held across calls of the tree and the engine.
 */
#ifndef PROTOFS_FS_ATOMS_NAMES_H
#define PROTOFS_FS_ATOMS_NAMES_H

#include "engine/engine.h"
#include "fs/core/view.h"

void names_lock(struct fs *fs);
void names_unlock(struct fs *fs);

/*
 * From now on, FN is called under the lock with the atom of each name that is created or renamed. So a
 * later scan of the directory, together with FN, misses no name. One watcher at a time; NULL ends it.
 */
typedef void names_watch_fn(void *arg, const struct engine_pointer *pointer);
void names_watch(struct fs *fs, names_watch_fn *fn, void *arg);
/* Tells the watcher of a name for POINTER. Call it under the same hold of the lock as the change. */
void names_announce(struct fs *fs, const struct engine_pointer *pointer);

#endif
