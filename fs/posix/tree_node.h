/* Shared by the files that implement view_tree.h. */
#ifndef PROTOFS_FS_POSIX_TREE_NODE_H
#define PROTOFS_FS_POSIX_TREE_NODE_H

#include "fs/core/core.h"
#include "fs/update/submit.h"

static inline struct tree *tree_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_TREE);
}

/* Returns the tree for a metadata read. In a clone, that read may block on the remote. */
static inline struct tree *tree_for_metadata(struct fs_request *request)
{
	struct tree *tree = tree_of(request);
	if (request->fs->options.cloud && tree_may_wait_for_cloud(tree))
		request_block(request);
	return tree;
}

static inline uint64_t inode_of(uint64_t id)
{
	return id == NODE_TOP ? (uint64_t)TREE_TOP : node_tree_inode(id);
}

/* Whether the updates of the request's node are sent to the leader. */
static inline bool tree_node_is_shared(const struct fs_request *request)
{
	return fs_sends_updates(request->fs, request->id);
}

/* The node id of INODE. It inherits NODE_AUXILIARY from the node of REQUEST. */
uint64_t tree_node_id(const struct fs_request *request, uint64_t inode);
void tree_node_entry(const struct fs_request *request, const struct tree_attr *attr,
		     struct entry *ret);
/* Returns the FLAGS of an UPDATE_SET for SETTING, whose values RET gets. */
unsigned tree_node_convert(const struct setting *setting, struct tree_attr *ret);
/* Submits an UPDATE_SET of node ID. ATTR has the values that SET selects, and then the result. */
[[nodiscard]] int tree_node_set(struct fs_request *request, uint64_t id, unsigned set,
				struct tree_attr *attr);
/* Submits an UPDATE_UNLINK or UPDATE_RMDIR in the request's directory, and pins the inode (unlinked.h). */
[[nodiscard]] int tree_node_remove(struct fs_request *request, const struct update *update);
/* Links INODE, which may be a victim, as NAME in the node DIRECTORY. */
[[nodiscard]] int tree_node_return(struct fs_request *request, uint64_t inode, uint64_t directory,
				   const char *name, bool replaces);
/* Reads ATTR again if this mount has buffered writes to its file, after sending those. */
[[nodiscard]] int tree_node_settle_attr(struct fs_request *request, struct tree_attr *attr);
/*
 * Updates the access time. CACHED means that reads may have hit the page cache: the open or close
 * then counts as the access, and the kernel's attributes are invalidated. For a listing, FLAGS is
 * O_DIRECTORY.
 */
void tree_node_note_access(struct fs_request *request, int flags, bool cached);
/* Pins an open inode, except the top directory, so that reload.c can replace the tree while it is open. */
[[nodiscard]] int tree_node_hold(const struct fs_request *request, uint64_t id, int flags);
/*
 * Reads attributes for a later request_in_group(). That needs the FUSE request, which an interrupt
 * would free, so a wait in here cannot be interrupted.
 */
[[nodiscard]] int tree_node_attr_for_group(struct fs_request *request, uint64_t id,
					   struct tree_attr *ret);

/* ---- The operations of view_tree, as struct view describes them ------------------------------ */

/* tree_node.c */
int tree_node_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret);
int tree_node_setattr(struct fs_request *request, const uint64_t *handle,
		      const struct setting *setting, struct entry *ret);

/* tree_dir.c */
int tree_node_lookup(struct fs_request *request, const char *name, struct entry *ret);
int tree_node_opendir(struct fs_request *request, struct opened *ret);
void tree_node_releasedir(struct fs_request *request, uint64_t handle);
int tree_node_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
		      struct listing *listing);
int tree_node_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		     struct entry *ret, struct opened *ret_opened);
int tree_node_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		    struct entry *ret);
int tree_node_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret);
int tree_node_symlink(struct fs_request *request, const char *name, const char *target,
		      struct entry *ret);
int tree_node_link(struct fs_request *request, uint64_t id, const char *name, struct entry *ret);
int tree_node_unlink(struct fs_request *request, const char *name);
int tree_node_rmdir(struct fs_request *request, const char *name);
int tree_node_move(struct fs_request *request, const char *from, uint64_t directory, const char *to,
		   unsigned flags);
int tree_node_readlink(struct fs_request *request, struct buf *ret);

/* tree_file.c */
int tree_node_open(struct fs_request *request, int flags, struct opened *ret);
/* The end of an open or a creation that holds the file ID. A failure releases it. */
[[nodiscard]] int tree_node_open_shared(struct fs_request *request, uint64_t id, int flags,
					struct opened *opened);
void tree_node_release(struct fs_request *request, uint64_t handle, int flags);
bool tree_node_resume(struct fs_request *request, int flags);
int tree_node_read(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
		   uint64_t offset, struct slice *ret);
bool tree_node_is_remote(struct fs_request *request);
int tree_node_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		    size_t size, uint64_t offset);
int tree_node_allocate(struct fs_request *request, int mode, uint64_t offset, uint64_t size);
int tree_node_copy(struct fs_request *request, uint64_t offset, uint64_t to, uint64_t to_offset,
		   uint64_t size, uint64_t *ret);
int tree_node_extents(struct fs_request *request, uint64_t offset, struct tree_extents *ret);

/* tree_xattr.c */
int tree_node_getxattr(struct fs_request *request, const char *name, struct buf *ret);
int tree_node_listxattr(struct fs_request *request, struct buf *ret);
int tree_node_setxattr(struct fs_request *request, const char *name, const void *value, size_t size,
		       int flags);
int tree_node_removexattr(struct fs_request *request, const char *name);

/* tree_holes.c */
int tree_node_seek(struct fs_request *request, uint64_t offset, int whence, uint64_t *ret);
/*
 * Call when a reader opens the file. Writes back the mapped pages in its holes, as far as that is
 * cheap. Otherwise the reader's seeks would change the mtime, and tar would report a changed file.
 */
void tree_node_settle_holes(struct fs_request *request);

/* tree_sync.c */
int tree_node_fsync(struct fs_request *request, uint64_t handle);
int tree_node_fsyncdir(struct fs_request *request);

#endif
