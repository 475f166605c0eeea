/*
 * The space that a revert needs. On a full disk, its first write would make the daemon delete the undo
 * snapshots, including the one that it reads from. So it asks before it writes.
 */
#ifndef PROTOFS_ADMIN_HISTORY_REVERT_SPACE_H
#define PROTOFS_ADMIN_HISTORY_REVERT_SPACE_H

#include "admin/history/revert.h"

/* -ENOSPC unless the metadata of all changes fits into the open DIRECTORY. Sets no error text. */
[[nodiscard]] int revert_space_check(const struct revert *revert, int directory);
/* Call it once the copies are staged. Files that are rewritten in place need their space a second time. */
[[nodiscard]] int revert_space_check_rewrites(const struct revert *revert);
/* For a failure R before the first change: if it is for lack of space, says what to do. Returns R. */
[[nodiscard]] int revert_space_explain(const struct revert *revert, int r);

#endif
