/* Heuristics that recognize database files, which need protection from a failover (revoked.h). */
#ifndef PROTOFS_FS_CORE_REPLY_DATABASE_FILE_H
#define PROTOFS_FS_CORE_REPLY_DATABASE_FILE_H

#include <stdint.h>

struct tree;

enum database_kind { DATABASE_NONE, DATABASE_OTHER, DATABASE_SQLITE };

/* Classifies INODE, which is open with FLAGS. To be safe, an unreadable file counts as SQLite's. */
enum database_kind database_kind_of(struct tree *tree, uint64_t inode, int flags);

/*
 * Calls FN for each file named *-wal, *-shm or *-journal. These can be empty, so only a scan of all
 * names finds them. Stops at the first error of the tree or of FN, and returns it.
 */
typedef int database_side_file_fn(void *arg, uint64_t inode, bool is_wal_index);
[[nodiscard]] int database_side_files(struct tree *tree, database_side_file_fn *fn, void *arg);

/* Whether the open INODE has the header of SQLite's rollback journal. Never waits for the remote. */
bool database_is_journal(struct tree *tree, uint64_t inode);

bool database_is_in_wal_mode(struct tree *tree, uint64_t inode);
/* Whether a reader of the SQLite database NAME in DIRECTORY would have to roll it back first. */
bool database_has_hot_journal(struct tree *tree, uint64_t directory, const char *name);

/*
 * Whether SQLite commits a synced transaction by removing NAME from DIRECTORY. That holds for a
 * rollback journal, unless synchronous=OFF, and for the super-journal of several databases. To be
 * safe, an unreadable *-journal counts too.
 */
bool database_commits_by_unlink(struct tree *tree, uint64_t directory, const char *name);

#endif
