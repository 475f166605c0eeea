/*
 * Other users' access to space/, wal/, atoms/, roots/, snap/ and .protofs/ on a mount with allow_other.
 *
 * The kernel enforces the modes of these directories. By default only .protofs/ is open. With
 * private_views=no, chmod(2) can remove permissions of the group and of others, and restore them, but
 * grants nothing beyond 0755. .protofs/data is always closed, even without allow_other.
 */
#ifndef PROTOFS_FS_POSIX_VIEW_ACCESS_H
#define PROTOFS_FS_POSIX_VIEW_ACCESS_H

#include "fs/core/view.h"

/* The mode of the directory ID, whose default is MODE. Owner-only if the stored mode is unreadable. */
mode_t view_access_mode(struct fs_request *request, enum node_fixed id, mode_t mode);

/* Whether SETTING is a chmod(2) that view_access_chmod() must handle instead of the node's view. */
bool view_access_is_chmod(const struct fs_request *request, const struct setting *setting);
/* Stores MODE durably for the directory of REQUEST. -EROFS on a follower or a read-only mount. */
[[nodiscard]] int view_access_chmod(struct fs_request *request, mode_t mode, struct entry *ret);

/*
 * Computed nodes ignore the owners, modes and times that chown -R and copying tools set. -EPERM if
 * that would leave a node with the mode SHOWN, below the directory WITHIN (or 0), readable by users
 * whom SETTING excludes.
 */
[[nodiscard]] int view_access_ignore(struct fs_request *request, enum node_fixed within,
				     const struct setting *setting, mode_t shown);

#endif
