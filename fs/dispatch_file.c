/* Requests about open files. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/core/flock.h"
#include "fs/core/open_table.h"
#include "fs/core/reply.h"
#include "fs/dispatch.h"
#include "fs/fuse/worker_pool.h"

void dispatch_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;

	struct opened opened = {0};
	int r = 0;
	if (open_changes(info->flags))
		r = dispatch_may_change(&call, view);
	if (r == 0 && view->open)
		r = view->open(&call, info->flags, &opened);
	if (r < 0) {
		reply_error(&call, r);
		return;
	}
	/* The reply gives the call's reference back. */
	struct fs *fs = call.fs;
	struct node *node = call.node;
	if (node)
		node_ref(node, 1);
	if (!reply_open(&call, &opened, info->flags))
		dispatch_close(&call, id, node, opened.handle, info->flags);
	if (node)
		node_unref(fs->nodes, node, 1);
	if (info->flags & O_TRUNC)
		dispatch_refresh_node(&call, id);
}

/* A read that may go to the cloud holds up nobody there, and holds no memory before its turn. */
static void leave_if_remote(struct call *call, const struct view *view)
{
	enum node_kind kind = node_kind(call->id);
	bool is_remote = false;

	if (kind >= NODE_SEGMENT && kind <= NODE_ATOM_FRAME)
		is_remote = call_is_remote(call, call_segment(call));
	else if (view->is_remote)
		is_remote = view->is_remote(call);
	if (is_remote)
		call_block(call);
}

static void read_zeros(fuse_req_t req, size_t size)
{
	void *data = crew_scratch(size);

	if (data)
		(void)fuse_reply_buf(req, memset(data, 0, size), size);
	else
		(void)fuse_reply_err(req, ENOMEM);
}

void dispatch_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		   struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (size > FS_SCRATCH_SIZE)
		size = FS_SCRATCH_SIZE;
	if (opens_reads_zeros(fuse_req_userdata(req), info->fh)) {
		read_zeros(req, size);
		return;
	}
	if (!dispatch_begin_open(&call, req, id, info, &view))
		return;

	leave_if_remote(&call, view);
	void *data = crew_scratch(size);
	struct slice bytes = {.data = data, .size = 0};
	int r = 0;
	if (!data)
		r = -ENOMEM;
	else if (offset < 0 || !view->read)
		r = -EINVAL;
	if (r == 0)
		r = view->read(&call, info->fh, info->flags, data, size, (uint64_t)offset, &bytes);
	if (r < 0)
		reply_error(&call, r);
	else
		(void)reply_data(&call, bytes.data, bytes.size);
}

void dispatch_write(fuse_req_t req, fuse_ino_t id, const char *data, size_t size, off_t offset,
		    struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin_change(&call, req, id, info, &view))
		return;

	int r = dispatch_may_write(&call, view);
	if (r == 0 && offset < 0)
		r = -EINVAL;
	if (r == 0)
		r = view->write ? view->write(&call, info->fh, info->flags, data, size,
					      (uint64_t)offset)
				: dispatch_refusal(&call, view, "writing");
	if (r < 0)
		reply_error(&call, r);
	else
		reply_written(&call, size);
	dispatch_refresh_node(&call, id);
}

void dispatch_flush(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin_open(&call, req, id, info, &view))
		return;
	reply_error(&call, view->flush ? view->flush(&call, info->fh) : 0);
}

void dispatch_fsync(fuse_req_t req, fuse_ino_t id, int datasync, struct fuse_file_info *info)
{
	(void)datasync;
	struct call call;
	const struct view *view;
	if (!dispatch_begin_change(&call, req, id, info, &view))
		return;
	reply_error(&call, view->fsync ? view->fsync(&call, info->fh) : dispatch_sync(&call));
}

void dispatch_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	struct fs *fs = fuse_req_userdata(req);
	const bool is_known = opens_remove(fs, &info->fh);

	if (info->flock_release && fs->flocks)
		flock_release(fs, id, info->lock_owner);
	if (!dispatch_begin(&call, req, id, &view))
		return;
	if (is_known && view->release)
		view->release(&call, info->fh, info->flags);
	reply_error(&call, 0);
}

void dispatch_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, int op)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;
	int r = flock_apply(&call, info->lock_owner, op);
	reply_error(&call, r);
	if (r == 0 && call.untold)
		flock_release(call.fs, id, info->lock_owner);
}

void dispatch_fallocate(fuse_req_t req, fuse_ino_t id, int mode, off_t offset, off_t size,
			struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin_change(&call, req, id, info, &view))
		return;
	int r = dispatch_may_write(&call, view);
	if (r == 0)
		r = view->allocate ? view->allocate(&call, mode, (uint64_t)offset, (uint64_t)size)
				   : -EOPNOTSUPP;
	reply_error(&call, r);
	dispatch_refresh_node(&call, id);
}

void dispatch_copy(fuse_req_t req, fuse_ino_t id, off_t offset, struct fuse_file_info *info,
		   fuse_ino_t to, off_t to_offset, struct fuse_file_info *to_info, size_t size,
		   int flags)
{
	(void)flags;
	uint64_t copied = 0;
	struct call call;
	const struct view *view;
	if (!dispatch_begin_open(&call, req, id, info, &view))
		return;
	int r = opens_change(call.fs, &to_info->fh, &call.err);
	if (r == 0)
		r = view->copy ? dispatch_may_write(&call, view) : -EXDEV;
	if (r == 0 && (offset < 0 || to_offset < 0))
		r = -EINVAL;
	if (r == 0)
		r = view->copy(&call, (uint64_t)offset, to, (uint64_t)to_offset, size, &copied);
	if (r < 0)
		reply_error(&call, r);
	else
		reply_written(&call, copied);
	dispatch_refresh_node(&call, to);
}

void dispatch_lseek(fuse_req_t req, fuse_ino_t id, off_t offset, int whence,
		    struct fuse_file_info *info)
{
	uint64_t found = 0;
	struct call call;
	const struct view *view;
	if (!dispatch_begin_open(&call, req, id, info, &view))
		return;
	int r = !view->seek  ? -EINVAL
		: offset < 0 ? -ENXIO
			     : view->seek(&call, (uint64_t)offset, whence, &found);
	if (r < 0)
		reply_error(&call, r);
	else
		reply_offset(&call, found);
}
