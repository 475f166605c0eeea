/*
 * With writers=any, the changes of view_tree become updates (fs/shared/client.h). Each function
 * behaves like the one of tree.h that it replaces, and may also fail as client_update() does.
 */
#ifndef PROTOFS_FS_POSIX_TREE_SHARED_H
#define PROTOFS_FS_POSIX_TREE_SHARED_H

#include "fs/core/core.h"
#include "tree/update/update.h"

/* These act on the node of REQUEST. Other arguments are inodes, except ID and TO. */

/* Unless the FLAGS of open(2) have O_EXCL, it may return a file that another member has just made. */
[[nodiscard]] int tree_shared_make(struct fs_request *request, const struct tree_new *wanted,
				   int flags, struct tree_attr *ret);
[[nodiscard]] int tree_shared_link(struct fs_request *request, uint64_t inode, const char *name,
				   struct tree_attr *ret);
/* KIND is UPDATE_UNLINK or UPDATE_RMDIR. */
[[nodiscard]] int tree_shared_remove(struct fs_request *request, enum update_kind kind,
				     const char *name);
[[nodiscard]] int tree_shared_rename(struct fs_request *request, const char *from,
				     uint64_t directory, const char *to, unsigned flags);
[[nodiscard]] int tree_shared_set(struct fs_request *request, uint64_t id, unsigned set,
				  const struct tree_attr *wanted, struct tree_attr *ret);
/* FLAGS are those of the open file, and HOW is enum tree_write. */
[[nodiscard]] int tree_shared_write(struct fs_request *request, uint64_t handle, int flags,
				    struct slice data, uint64_t offset, unsigned how);
[[nodiscard]] int tree_shared_allocate(struct fs_request *request, int mode, uint64_t offset,
				       uint64_t size);
[[nodiscard]] int tree_shared_copy(struct fs_request *request, struct tree *source, uint64_t from,
				   uint64_t offset, uint64_t to, uint64_t to_offset, uint64_t size,
				   unsigned how, uint64_t *ret);
/* KIND is UPDATE_SETXATTR or UPDATE_REMOVEXATTR. */
[[nodiscard]] int tree_shared_xattr(struct fs_request *request, enum update_kind kind,
				    const char *name, struct slice value, int flags);

/* Chooses how the kernel caches the file ID, opened with FLAGS. A writer gets a handle (buffers.h). */
[[nodiscard]] int tree_shared_open(struct fs_request *request, uint64_t id, int flags,
				   struct opened *opened);

#endif
