/* The dispatcher, which routes FUSE requests to views. Shared by dispatch*.c. */
#ifndef PROTOFS_FS_DISPATCH_H
#define PROTOFS_FS_DISPATCH_H

#include "fs/core/core.h"

/*
 * Initializes REQUEST for node ID, and finds its view. If the node does not exist, replies ESTALE
 * and returns false. Otherwise the caller must end the request with a reply_*() function.
 */
[[nodiscard]] bool dispatch_begin(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
				  const struct view **ret);
/* The same, but returns nullptr without a reply if the node does not exist. */
const struct view *dispatch_begin_any(struct fs_request *request, fuse_req_t req, fuse_ino_t id);

/*
 * As dispatch_begin(), for an open file. Replaces the handle in INFO by the view's. Also fails if the file is
 * stale.
 */
[[nodiscard]] bool dispatch_begin_open(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
				       struct fuse_file_info *info, const struct view **ret);
/* The same for a change or an fsync. */
[[nodiscard]] bool dispatch_begin_change(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
					 struct fuse_file_info *info, const struct view **ret);

/* -EROFS, with a cause, if the mount or the view is read-only. May wait while the role is in doubt. */
[[nodiscard]] int dispatch_may_write(struct fs_request *request, const struct view *view);
/*
 * Also checks the fence (see below). Writes to an open file do not need that, because the open was
 * checked.
 */
[[nodiscard]] int dispatch_may_change(struct fs_request *request, const struct view *view);

/*
 * The error for a modification that VIEW does not implement. WHAT names it, e.g. "symbolic links".
 */
int dispatch_refusal(struct fs_request *request, const struct view *view, const char *what);

/*
 * Call after replying to a modification of node ID, or of NAME in PARENT. If the caller was killed
 * before the operation completed, or if dispatch_commit() has failed, the kernel may have cached the
 * old state, which these functions invalidate.
 */
void dispatch_refresh_node(const struct fs_request *request, uint64_t id);
void dispatch_refresh_name(const struct fs_request *request, uint64_t parent, const char *name);

/*
 * Releases HANDLE of file ID after the reply to its open was lost. For an allocated id, the caller
 * holds a reference to NODE.
 */
void dispatch_close(const struct fs_request *request, uint64_t id, struct node *node,
		    uint64_t handle, int flags);

/* The default fsync, which commits everything that the engine has accepted. */
[[nodiscard]] int dispatch_sync(struct fs_request *request);

/*
 * Ends a change of node ID, other than a write, whose result is R. With the mount option dirsync or
 * sync, or with writers=any, it commits the change. Returns the result to reply with.
 */
[[nodiscard]] int dispatch_commit(struct fs_request *request, uint64_t id, int r);
/* Commits a successful change of the tree, whatever the mount options. */
[[nodiscard]] int dispatch_commit_always(struct fs_request *request, uint64_t id);

/* dispatch_dir.c */
void dispatch_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void dispatch_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info);
void dispatch_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		      struct fuse_file_info *info);
void dispatch_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
			  struct fuse_file_info *info);
void dispatch_releasedir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info);
void dispatch_fsyncdir(fuse_req_t req, fuse_ino_t id, int datasync, struct fuse_file_info *info);
void dispatch_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		     struct fuse_file_info *info);
void dispatch_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev);
void dispatch_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode);
void dispatch_unlink(fuse_req_t req, fuse_ino_t parent, const char *name);
void dispatch_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name);
void dispatch_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name);
void dispatch_rename(fuse_req_t req, fuse_ino_t from_parent, const char *from, fuse_ino_t to_parent,
		     const char *to, unsigned flags);
void dispatch_link(fuse_req_t req, fuse_ino_t id, fuse_ino_t parent, const char *name);

/* dispatch_file.c */
void dispatch_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info);
void dispatch_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		   struct fuse_file_info *info);
void dispatch_write(fuse_req_t req, fuse_ino_t id, const char *data, size_t size, off_t offset,
		    struct fuse_file_info *info);
void dispatch_flush(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info);
void dispatch_fsync(fuse_req_t req, fuse_ino_t id, int datasync, struct fuse_file_info *info);
void dispatch_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info);
void dispatch_fallocate(fuse_req_t req, fuse_ino_t id, int mode, off_t offset, off_t size,
			struct fuse_file_info *info);
void dispatch_copy(fuse_req_t req, fuse_ino_t id, off_t offset, struct fuse_file_info *info,
		   fuse_ino_t to, off_t to_offset, struct fuse_file_info *to_info, size_t size,
		   int flags);
void dispatch_lseek(fuse_req_t req, fuse_ino_t id, off_t offset, int whence,
		    struct fuse_file_info *info);

/* dispatch_lock.c */
/* The kernel's own lock owner recurs as soon as a file is closed, which is before its RELEASE is served. */
uint64_t dispatch_flock_owner(const struct fuse_file_info *info);
void dispatch_getlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, struct flock *lock);
void dispatch_setlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, struct flock *lock,
		    int waits);
void dispatch_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, int op);

/* dispatch_ioctl.c */
void dispatch_ioctl(fuse_req_t req, fuse_ino_t id, unsigned command, void *arg,
		    struct fuse_file_info *info, unsigned flags, const void *in, size_t in_size,
		    size_t out_size);

/*
 * fence.c: the option fence_programs. When a leader steps down, all working directories below the top become
 * stale (core/node/revoked.h). That is not enough: PostgreSQL opens its control file by absolute path,
 * and would overwrite it at shutdown. A process whose working directory is stale, or in the mount
 * of a dead daemon, may therefore modify no file by any path. Children inherit the fence, and `cd`
 * lifts it.
 */

/* -EPERM: OPTIONS enable fencing, but the daemon cannot see its callers' working directories. */
[[nodiscard]] int fence_check_options(const struct fs_options *options, struct reterr *err);

/* Call before REQUEST modifies a file or opens it for writing. -ESTALE: the caller is fenced. */
[[nodiscard]] int fence_check(struct fs_request *request);

#endif
