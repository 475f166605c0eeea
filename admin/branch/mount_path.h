/* Paths in a mount, for commands that look them up in its snapshots. */
#ifndef PROTOFS_ADMIN_BRANCH_MOUNT_PATH_H
#define PROTOFS_ADMIN_BRANCH_MOUNT_PATH_H

#include <limits.h>

#include "base/reterr.h"
#include "process/mountinfo.h"

/*
 * As realpath(3), but the end of PATH may be missing. Also finds its MOUNT, which starts zeroed and
 * needs mountinfo_done() even after an error. -EXDEV it is not in a whole protofs mount.
 */
[[nodiscard]] int mount_path_resolve(const char *path, char ret[static PATH_MAX],
				     struct mountinfo *mount, struct reterr *err);

/* Whether PATH, which is relative to the top of MOUNT and has no links, is or lies in a view. */
bool mount_path_is_in_view(const struct mountinfo *mount, const char *path);

/*
 * Returns an O_PATH descriptor of the last directory that exists on *PATH below AT, or -errno. Advances
 * *PATH to the rest. Follows no link, since that could leave a snapshot.
 */
[[nodiscard]] int mount_path_descend(int at, const char **path);
/* The same for the whole of PATH. -ENOENT it is no directory. */
[[nodiscard]] int mount_path_open(int at, const char *path);

#endif
