/* Which files of the tree belong to a database. retired.h says why a member of a cluster has to know. */
#ifndef PROTOFS_FS_CORE_DATABASE_FILE_H
#define PROTOFS_FS_CORE_DATABASE_FILE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"

struct tree;

enum database_kind { DATABASE_NONE, DATABASE_OTHER, DATABASE_SQLITE };

/* What the file INODE is, which a program has opened with FLAGS. What cannot be read may be SQLite's, and counts as that. */
enum database_kind database_kind_of(struct tree *tree, uint64_t inode, int flags);

/*
 * Calls FN for each file that is named as SQLite names the files beside a database. Those can be empty, so only their names tell
 * what they are, and all names of the tree are read. The first error, of the tree or of FN, ends it and is returned.
 */
typedef int database_side_file_fn(void *arg, uint64_t inode, bool is_wal_index);
MUST_CHECK int database_side_files(struct tree *tree, database_side_file_fn *fn, void *arg);

#endif
