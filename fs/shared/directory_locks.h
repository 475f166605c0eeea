/*
 * The kernel keeps a directory's flock(2) to itself. So when a process opens a file for writing, the mount
 * looks in /proc whether it holds the exclusive lock of that file's directory, and publishes that lock
 * for it. The functions do nothing unless the mount began with writers=any.
 */
#ifndef PROTOFS_FS_SHARED_DIRECTORY_LOCKS_H
#define PROTOFS_FS_SHARED_DIRECTORY_LOCKS_H

#include "fs/core/view.h"

/*
 * Call before the request opens its file for a change, or CREATES one in its directory. -EAGAIN: another
 * member holds that lock too. Otherwise fails as locks_set().
 */
[[nodiscard]] int directory_locks_admit(struct fs_request *request, bool creates);
/* Releases the locks that their processes no longer hold. The caller publishes that. */
void directory_locks_review(struct fs *fs);

#endif
