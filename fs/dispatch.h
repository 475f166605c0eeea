/* Requests on their way to views: what the dispatch files share. */
#ifndef PROTOFS_FS_DISPATCH_H
#define PROTOFS_FS_DISPATCH_H

#include "fs/core/core.h"

/*
 * Begins a call for node ID and finds its view. False: there is no such node; the request has been
 * answered ESTALE. Otherwise it ends with a reply_*().
 */
MUST_CHECK bool dispatch_begin(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
			       const struct view **ret);

/* The same for a request about an open file, whose handle in INFO becomes the view's. False also if the file is stale. */
MUST_CHECK bool dispatch_begin_open(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
				    struct fuse_file_info *info, const struct view **ret);
/* The same for a change or an fsync. */
MUST_CHECK bool dispatch_begin_change(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
				      struct fuse_file_info *info, const struct view **ret);

/* What read-only mounts and views refuse before the view is asked: 0 or -EROFS, with its reason. */
MUST_CHECK int dispatch_may_write(struct fs_request *request, const struct view *view);
/* The same, and the fence (fence.h). The bytes of an open file need only the first: the fence was asked when it was opened. */
MUST_CHECK int dispatch_may_change(struct fs_request *request, const struct view *view);

/* What a change for which VIEW has no operation is answered. WHAT names it: "symbolic links". */
int dispatch_refusal(struct fs_request *request, const struct view *view, const char *what);

/*
 * After the reply to a change of the node ID, or of NAME in the directory PARENT. If the caller was killed before it
 * was done, the kernel may have asked meanwhile how things are, and would go on believing that: it is to ask again.
 */
void dispatch_refresh_node(const struct fs_request *request, uint64_t id);
void dispatch_refresh_name(const struct fs_request *request, uint64_t parent, const char *name);

/*
 * After a reply that did not arrive: the file ID, opened with HANDLE, is released. NODE is its own if it is an
 * allocated one, and the caller holds a reference.
 */
void dispatch_close(const struct fs_request *request, uint64_t id, struct node *node,
		    uint64_t handle, int flags);

/* The fsync of what has none of its own: all that was accepted is durable. */
MUST_CHECK int dispatch_sync(struct fs_request *request);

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
void dispatch_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, int op);
void dispatch_fallocate(fuse_req_t req, fuse_ino_t id, int mode, off_t offset, off_t size,
			struct fuse_file_info *info);
void dispatch_copy(fuse_req_t req, fuse_ino_t id, off_t offset, struct fuse_file_info *info,
		   fuse_ino_t to, off_t to_offset, struct fuse_file_info *to_info, size_t size,
		   int flags);
void dispatch_lseek(fuse_req_t req, fuse_ino_t id, off_t offset, int whence,
		    struct fuse_file_info *info);

#endif
