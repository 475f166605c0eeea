/* Requests about open files. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "fs/atoms/record.h"
#include "fs/core/cluster/flock.h"
#include "fs/core/cluster/followed.h"
#include "fs/core/notifier.h"
#include "fs/core/reply/open_table.h"
#include "fs/core/reply/reply.h"
#include "fs/database_guard.h"
#include "fs/dispatch.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/bucket_sync.h"
#include "fs/shared/buffers.h"
#include "fs/shared/directory_locks.h"
#include "fs/shared/locks.h"
#include "fs/shared/moves.h"

void dispatch_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	struct opened opened = {};
	int r = moves_open(&request);
	if (r == 0 && open_changes(info->flags))
		r = dispatch_may_change(&request, view);
	if (r == 0 && open_changes(info->flags))
		r = directory_locks_admit(&request, false);
	if (r == 0 && view->open)
		r = view->open(&request, info->flags, &opened);
	if (r < 0) {
		reply_error(&request, r);
		return;
	}
	/* The reply drops the request's reference. */
	struct fs *fs = request.fs;
	struct node *node = request.node;
	if (node)
		node_ref(node, 1);
	if (info->flags & O_TRUNC)
		r = dispatch_commit(&request, id, r);
	if (r < 0)
		reply_error(&request, r);
	if (r < 0 || !reply_open(&request, &opened, info->flags))
		dispatch_close(&request, id, node, opened.handle, info->flags);
	if (node)
		node_unref(fs->nodes, node, 1);
	if (info->flags & O_TRUNC)
		dispatch_refresh_node(&request, id);
}

/*
 * A read that may fetch from the remote must not stall other requests, nor hold a buffer while it
 * queues.
 */
static void leave_if_remote(struct fs_request *request, const struct view *view)
{
	enum node_kind kind = node_kind(request->id);
	bool is_remote = false;

	if (kind >= NODE_SEGMENT && kind <= NODE_ATOM_FRAME)
		is_remote = request_is_remote(request, request_segment(request));
	else if (view->is_remote)
		is_remote = view->is_remote(request);
	if (is_remote)
		request_block(request);
}

static void read_zeros(fuse_req_t req, size_t size)
{
	void *data = workers_scratch(size);

	if (data)
		(void)fuse_reply_buf(req, memset(data, 0, size), size);
	else
		(void)fuse_reply_err(req, ENOMEM);
}

void dispatch_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		   struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (size > FS_SCRATCH_SIZE)
		size = FS_SCRATCH_SIZE;
	if (open_table_reads_zeros(fuse_req_userdata(req), info->fh)) {
		read_zeros(req, size);
		return;
	}
	const uint64_t handle = info->fh;
	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;

	leave_if_remote(&request, view);
	void *data = workers_scratch(size);
	struct slice bytes = {.data = data, .size = 0};
	int r = 0;
	if (!data)
		r = -ENOMEM;
	else if (offset < 0 || !view->read)
		r = -EINVAL;
	if (r == 0)
		r = view->read(&request, info->fh, info->flags, data, size, (uint64_t)offset,
			       &bytes);
	/* Only a read that bypasses the page cache has a lock owner. */
	if (r == 0)
		r = followed_check_read(&request, handle, info->lock_owner, info->lock_owner == 0);
	if (r < 0) {
		reply_error(&request, r);
		return;
	}
	if (bytes.size < size)
		followed_note_end(&request, (uint64_t)offset + bytes.size);
	meter_read(&request, bytes.size);
	(void)reply_data(&request, bytes.data, bytes.size);
}

void dispatch_write(fuse_req_t req, fuse_ino_t id, const char *data, size_t size, off_t offset,
		    struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	const uint64_t handle = info->fh;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	const size_t page_size = (size_t)getpagesize(), in_page = (size_t)offset % page_size;
	request.writeback = info->writepage;
	request.is_cached = !info->writepage && info->lock_owner == 0;
	/* A write that begins within a page that is not cached comes in two parts. */
	request.is_split = request.is_cached && in_page > 0 && in_page + size == page_size;
	/* Like a buffer, a mapped page is still sent after a return to writers=leader. */
	const bool was_accepted = info->writepage && fs_follows(request.fs) &&
				  !fs_is_shared(request.fs) && fs_sends_updates(request.fs, id);
	int r = open_table_change(request.fs, &info->fh, &request.err);
	if (r == 0 && !was_accepted)
		r = dispatch_may_write(&request, view);
	if (r == 0 && offset < 0)
		r = -EINVAL;
	if (r == 0 && offset == 0)
		r = database_guard_write(&request, handle, data, size);
	if (r == 0)
		r = view->write ? view->write(&request, info->fh, info->flags, data, size,
					      (uint64_t)offset)
				: dispatch_refusal(&request, view, "writing");
	if (r >= 0)
		meter_written(&request, size);
	const bool is_postponed = r == -ECANCELED && request.progress.is_resumable;
	if (r < 0 && info->writepage && !is_postponed)
		mappings_write_failed(&request.fs->mappings, r);
	/* A retry such as rsync's would otherwise find its bytes in place, and skip them. */
	if (r < 0 && !is_postponed) {
		workers_block();
		notifier_drop_refused(
			request.fs,
			&(struct invalidation){.id = id, .offset = (uint64_t)offset, .size = size});
	}
	if (r < 0)
		reply_error(&request, r);
	else
		reply_written(&request, size);
	dispatch_refresh_node(&request, id);
}

void dispatch_flush(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	struct fs *fs = fuse_req_userdata(req);
	const uint64_t handle = info->fh;

	followed_flush(fs, id, info->lock_owner);
	if (open_table_flushes_only_locks(fs, info->fh)) {
		(void)fuse_reply_err(req, 0);
		return;
	}
	/* With writers=any, a close that succeeds has shown the data to every member. */
	const bool commits = (fs->client || fs_is_shared(fs)) && open_table_is_writer(fs, info->fh);

	if (!(commits && node_kind(id) == NODE_TREE ? dispatch_begin_change : dispatch_begin_open)(
		    &request, req, id, info, &view))
		return;
	request.wait.has_grace = fs->locks != nullptr;
	int r = view->flush ? view->flush(&request, info->fh) : 0;
	if (r == 0 && commits && fs_sends_updates(fs, id))
		r = buffers_close(&request, info->fh);
	if (r != -ECANCELED && fs->locks && locks_close(&request, info->lock_owner, handle) < 0)
		r = r < 0 ? r : -ECANCELED;
	/* The close of a record has stored its name in atoms/in. */
	const uint64_t changed = view == &view_draft ? NODE_ATOMS_IN : id;
	reply_error(&request, commits ? dispatch_commit(&request, changed, r) : r);
}

void dispatch_fsync(fuse_req_t req, fuse_ino_t id, int, struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_change(&request, req, id, info, &view))
		return;
	const uint64_t start_us = clock_now_us();
	int r = view->fsync ? view->fsync(&request, info->fh) : dispatch_sync(&request);
	if (r == 0 && (node_kind(id) == NODE_TREE || view == &view_draft || view == &view_spool))
		r = bucket_sync_wait(&request);
	meter_fsync(&request, start_us);
	syncers_add(&request.fs->syncers, request.pid, id);
	reply_error(&request, r);
}

void dispatch_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	struct fs *fs = fuse_req_userdata(req);
	uint64_t handle = info->fh;

	const bool has_begun = dispatch_begin(&request, req, id, &view);
	/* The next holder of a record's lock must find what this one has written. */
	const bool unlocks_last = has_begun && info->flock_release && record_is_named(&request);
	if (info->flock_release && !unlocks_last)
		flock_release(fs, dispatch_flock_owner(info));
	if (has_begun && view->release && open_table_use(fs, &handle, nullptr) == 0)
		view->release(&request, handle, info->flags);
	if (has_begun && request.progress.is_resumable) {
		reply_error(&request, -ECANCELED);
		return;
	}
	if (unlocks_last) {
		record_await_writers(&request);
		flock_release(fs, dispatch_flock_owner(info));
	}
	open_table_confirm(fs, info->fh);
	(void)open_table_remove(fs, &info->fh);
	if (!has_begun)
		return;
	reply_error(&request, 0);
	if (fs->locks)
		locks_settle(fs, id);
}

void dispatch_fallocate(fuse_req_t req, fuse_ino_t id, int mode, off_t offset, off_t size,
			struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_change(&request, req, id, info, &view))
		return;
	int r = dispatch_may_write(&request, view);
	if (r == 0)
		r = view->allocate
			    ? view->allocate(&request, mode, (uint64_t)offset, (uint64_t)size)
			    : -EOPNOTSUPP;
	reply_error(&request, dispatch_commit(&request, id, r));
	dispatch_refresh_node(&request, id);
}

void dispatch_copy(fuse_req_t req, fuse_ino_t id, off_t offset, struct fuse_file_info *info,
		   fuse_ino_t to, off_t to_offset, struct fuse_file_info *to_info, size_t size, int)
{
	uint64_t copied = 0;
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;
	int r = open_table_change(request.fs, &to_info->fh, &request.err);
	if (r == 0)
		r = view->copy && node_kind(to) == NODE_TREE
			    ? dispatch_may_write(&request, request.fs->kinds[NODE_TREE])
			    : -EXDEV;
	if (r == 0 && (offset < 0 || to_offset < 0))
		r = -EINVAL;
	if (r == 0)
		r = view->copy(&request, (uint64_t)offset, to, (uint64_t)to_offset, size, &copied);
	r = dispatch_commit(&request, to, r);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_written(&request, copied);
	dispatch_refresh_node(&request, to);
}

void dispatch_lseek(fuse_req_t req, fuse_ino_t id, off_t offset, int whence,
		    struct fuse_file_info *info)
{
	uint64_t found = 0;
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;
	int r = !view->seek  ? -EINVAL
		: offset < 0 ? -ENXIO
			     : view->seek(&request, (uint64_t)offset, whence, &found);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_offset(&request, found);
}
