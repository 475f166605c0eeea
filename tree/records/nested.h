/*
 * The directories of records: ordinary directories below TREE_NAMES, to which these rules add:
 *
 * 1. Their inode numbers are a range of their own (hidden.h), so a scan finds them all without a walk.
 * 2. They are never renamed. Each stores its path below TREE_NAMES, with a final slash, as its TARGET item.
 * 3. The target of a link begins with one "../", and another for each directory above it. A rename
 *    adjusts that in the same transaction.
 * 4. Each change of their entries also changes the times of TREE_NAMES.
 *
 * A PATH is relative to TREE_NAMES. A DIRECTORY is TREE_NAMES, or one below it.
 */
#ifndef PROTOFS_TREE_RECORDS_NESTED_H
#define PROTOFS_TREE_RECORDS_NESTED_H

#include "tree/hidden.h"

/* tree_make() of a directory gives -ENAMETOOLONG unless every name in it stays within these limits. */
constexpr int NESTED_PATH_SIZE = 1024;
constexpr int NESTED_DEPTH_MAX = 64;

/*
 * Formats the path of NAME in DIRECTORY, and returns the number of directories in that path. NAME
 * may be empty. A DIRECTORY that has been removed may give -ESTALE.
 */
[[nodiscard]] int nested_path(struct tree *tree, uint64_t directory, const char *name,
			      char ret[static NESTED_PATH_SIZE]);
/* The number of slashes in PATH. */
unsigned nested_depth(struct slice path);
/* Skips every leading "../" of the target of a link. */
struct slice nested_skip_parents(struct slice target);

/* Finds the directory of *PATH, and leaves its last component in *PATH. -ENOENT, -ENOTDIR. */
[[nodiscard]] int nested_descend(struct tree *tree, const char **path, uint64_t *ret);
/* As tree_lookup(), for a PATH. */
[[nodiscard]] int nested_lookup(struct tree *tree, const char *path, struct tree_attr *ret);

/* The directory with the next higher inode number, or 0 after the last. TREE_NAMES counts as the first. */
[[nodiscard]] int nested_next(struct tree *tree, uint64_t directory, uint64_t *ret);
/* As tree_list(), but a directory that has been removed is empty. */
[[nodiscard]] int nested_list(struct tree *tree, uint64_t directory, uint64_t after,
			      tree_list_fn *fn, void *arg);

#endif
