/*
 * Stores the files that are copied into .protofs/data, until they are imported. They are ordinary
 * files in the tree's hidden directory TREE_INCOMING, and so survive a crash or a failover.
 */
#ifndef PROTOFS_FS_PACK_INCOMING_H
#define PROTOFS_FS_PACK_INCOMING_H

#include "fs/pack/copy_files.h"
#include "tree/records/nested.h"

/* These behave like the tree's functions. A directory that does not exist is empty. */
[[nodiscard]] int incoming_lookup(struct tree *tree, const struct incoming_dir *dir,
				  const char *name, struct tree_attr *ret);
[[nodiscard]] int incoming_unlink(struct tree *tree, const struct incoming_dir *dir,
				  const char *name);
[[nodiscard]] int incoming_rename(struct tree *tree, const struct incoming_dir *dir,
				  const char *from, const char *to, unsigned flags);
/* Creates or replaces the empty file NAME. */
[[nodiscard]] int incoming_create(struct tree *tree, const struct incoming_dir *dir,
				  const char *name, struct tree_attr *ret);
/* Records that NAME has arrived, as an empty file in its place. */
[[nodiscard]] int incoming_note(struct tree *tree, const struct incoming_dir *dir,
				const char *name);
/* Whether a piece, a point or a record has arrived, even if it is gone again: 1, 0 or -errno. */
[[nodiscard]] int incoming_has_begun(struct tree *tree);
/* The same for DIR. */
[[nodiscard]] int incoming_exists(struct tree *tree, const struct incoming_dir *dir);
/* Calls FN for each piece or point, until it fails. FN must not use the tree. */
[[nodiscard]] int incoming_list(struct tree *tree, const struct incoming_dir *dir,
				int (*fn)(void *arg, const char *name), void *arg);

/* The last name of INODE. */
[[nodiscard]] int incoming_locate(struct tree *tree, uint64_t inode, struct incoming_dir *ret,
				  char ret_name[static NESTED_PATH_SIZE]);
/* Borrows TREE. */
struct copy_files incoming_files(struct tree *tree);

/* Empties TREE_INCOMING. */
[[nodiscard]] int incoming_clear(struct tree *tree);

#endif
