/*
 * Recreates the ordinary and auxiliary files of a portable copy in a tree, as `cp -a` would. They
 * have no checksums. A file that cannot be read is a flaw of the source, and is left out.
 */
#ifndef PROTOFS_ADMIN_RESTORE_PORTABLE_FILES_H
#define PROTOFS_ADMIN_RESTORE_PORTABLE_FILES_H

#include <sys/stat.h>

#include "admin/backup/portable_copy.h"
#include "admin/restore/restore_from.h"
#include "codec/point_file.h"
#include "tree/tree.h"

/* Where the files of a tree without data came from. Starts zeroed. */
struct portable_files {
	struct file_origin *origins; /* by inode */
	size_t count, capacity;
	struct buf names;
	uint64_t open_inode; /* 0: FD is not open */
	int fd;
};

/* With FILES, regular files stay holes, and FILES records where their data is. */
[[nodiscard]] int portable_files_load(const struct portable_copy *copy, struct restore_from *from,
				      struct tree *tree, struct portable_files *files,
				      struct reterr *err);
/* Returns a descriptor for the data of INODE, which is borrowed until the next call; or -errno. */
[[nodiscard]] int portable_files_open(struct portable_files *files,
				      const struct portable_copy *copy, uint64_t inode);
void portable_files_done(struct portable_files *files);

/* The attributes of a file. FOR_STORE, only root keeps other owners, as with cp. */
struct tree_attr portable_files_attr(const struct stat *st, bool for_store);

/* portable_links.c: recreates the names of a copy in the formats 5 to 8, which has them as symlinks. */

/*
 * The segments of POINT are sorted by UUID. A missing name is a flaw of FROM. A name that POINT does
 * not list is kept if its atom is.
 */
[[nodiscard]] int portable_links_load(const struct portable_copy *copy,
				      const struct point_file *point, struct restore_from *from,
				      struct tree *tree, struct reterr *err);

#endif
