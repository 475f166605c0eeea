/* The checks and commits that the handlers of all requests share. */
#include "fs/dispatch.h"

#include <errno.h>
#include <sys/mount.h>

#include "base/clock.h"
#include "engine/engine.h"
#include "fs/atoms/views.h"
#include "fs/core/caller.h"
#include "fs/core/cluster/change.h"
#include "fs/core/mount_flags.h"
#include "fs/core/node/name_key.h"
#include "fs/core/reply/open_table.h"
#include "fs/core/reply/reply.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/bucket_sync.h"
#include "tree/tree.h"

const struct view *dispatch_begin_any(struct fs_request *request, fuse_req_t req, fuse_ino_t id)
{
	struct fs *fs = fuse_req_userdata(req);
	const struct fuse_ctx *caller = fuse_req_ctx(req);

	request->fs = fs;
	request->engine = fs->engine;
	request->id = id;
	request->node = node_get_top(fs->nodes, id);
	request->uid = caller->uid;
	request->gid = caller->gid;
	request->pid = caller->pid;
	request->umask = caller->umask;
	request->err.code = 0;
	request->req = req;
	atomic_init(&request->wait.state, INTERRUPT_NONE);
	atomic_init(&request->wait.signalled, false);
	request->wait.has_grace = false;
	request->reply_lost = request->uncommitted = request->writeback = request->datasync = false;
	request->is_split = request->is_cached = false;
	request->progress = (struct request_progress){};
	request->began_ms = fs->grants ? clock_now_ms() : 0;
	request->replayed = fs->replayed;
	request_observe_waits(request);

	if (!request->node && node_kind(id) == NODE_ALLOCATED)
		request->node = record_revive(request);
	return fs_view_of(fs, id, request->node);
}

bool dispatch_begin(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
		    const struct view **ret)
{
	*ret = dispatch_begin_any(request, req, id);
	if (*ret)
		return true;
	reply_error(request, -ESTALE);
	return false;
}

static bool proceed(struct fs_request *request, int r)
{
	if (r < 0)
		reply_error(request, r);
	return r == 0;
}

bool dispatch_begin_open(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
			 struct fuse_file_info *info, const struct view **ret)
{
	return dispatch_begin(request, req, id, ret) &&
	       proceed(request, info ? open_table_use(request->fs, &info->fh, &request->err) : 0);
}

bool dispatch_begin_change(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
			   struct fuse_file_info *info, const struct view **ret)
{
	return dispatch_begin(request, req, id, ret) &&
	       proceed(request,
		       info ? open_table_change(request->fs, &info->fh, &request->err) : 0);
}

static int refuse_read_only(struct fs_request *request, const struct view *view)
{
	const bool in_copies = view->within == NODE_WAL || view->within == NODE_ATOMS ||
			       view->within == NODE_ROOTS;

	return reterr_set(&request->err, -EROFS,
			  "%s: this view is read-only. Put files in the mount's top "
			  "directory or in your own subdirectories%s",
			  view->name,
			  in_copies ? ". To bring back a copy of a mount, use `protofs restore`"
				    : "");
}

/* With writers=any, it may change what updates can. VIEW is that of a copy's destination. */
static int may_follower_write(struct fs_request *request, const struct view *view)
{
	const uint64_t id = request->id;
	const bool sends = view == &view_tree
				   ? !node_is_auxiliary(id) || fs_sends_updates(request->fs, id)
				   : view->sends_updates;

	if (view->read_only && !sends && fs_is_shared(request->fs))
		return refuse_read_only(request, view);
	return sends ? request_check_sender(request) : request_check_leader(request);
}

/* Whether a change of node ID waits on this member alone for its sync, also with writers=any. */
static bool is_own_change(const struct fs *fs, uint64_t id)
{
	if (node_kind(id) == NODE_TREE)
		return !fs_sends_updates(fs, id) && node_is_auxiliary(id);
	return id == NODE_SPACE || node_kind(id) == NODE_SEGMENT;
}

/*
 * Holds a change back while another machine may have taken this one's role. The kernel has already
 * accepted a mapped page, and an update waits for its majority anyway.
 */
static int await_role(struct fs_request *request)
{
	const struct fs *fs = request->fs;
	const struct fs_cluster *cluster = fs->options.cluster;
	const struct fs_cloud *cloud = fs->options.cloud;
	const struct remote_caller caller = request_caller(request);

	if (request->writeback)
		return 0;
	if (cloud && cloud->check_owner)
		cloud->check_owner(cloud->arg);
	if (!cluster || (fs->client && !is_own_change(fs, request->id)))
		return 0;
	return cluster->admit_change(cluster->arg, &caller, &request->err);
}

int dispatch_may_write(struct fs_request *request, const struct view *view)
{
	if (view->stores_nothing && view->stores_nothing(request))
		return 0;
	if (request->fs->options.role == FS_ROLE_FOLLOWER)
		return view->any_member ? 0 : may_follower_write(request, view);
	if (request->fs->options.read_only)
		return reterr_set(&request->err, -EROFS,
				  "the store is mounted read-only (option ro)");
	if (view->read_only)
		return refuse_read_only(request, view);
	const int r = await_role(request);
	if (r < 0)
		return r;
	view_tree_settle(request->fs);
	if (request->fs->client && is_own_change(request->fs, request->id))
		atomic_store(&request->fs->has_own_changes, true);
	return programs_check_fence(&request->fs->programs, &request->err);
}

int dispatch_may_change(struct fs_request *request, const struct view *view)
{
	int r = dispatch_may_write(request, view);
	return r < 0 ? r : fence_check(request);
}

int dispatch_refusal(struct fs_request *request, const struct view *view, const char *what)
{
	int r = dispatch_may_change(request, view);
	return r < 0 ? r
		     : reterr_set(&request->err, -EPERM, "%s: this view does not support %s",
				  view->name, what);
}

int dispatch_sync(struct fs_request *request)
{
	if (request->fs->options.read_only && request->fs->options.role != FS_ROLE_FOLLOWER)
		return 0;
	request_block(request);
	return change_commit(request, nullptr, 0);
}

static bool is_sent(const struct fs *fs, uint64_t id)
{
	return fs_sends_updates(fs, id) || fs_sends_entries(fs, id);
}

int dispatch_commit_always(struct fs_request *request, uint64_t id)
{
	const uint64_t inode = node_kind(id) == NODE_TREE ? node_tree_inode(id) : TREE_TOP;

	if (is_sent(request->fs, id)) { /* a majority has it */
		const int r = bucket_sync_wait(request);
		request->uncommitted = r < 0 && r != -ECANCELED;
		return r;
	}
	request_block_unrepeatable(request);
	const struct remote_caller caller = request_caller(request);
	const uint64_t start_us = clock_now_us();
	int r = tree_sync(fs_state(request->fs, FS_MODULE_TREE), inode, &caller, &request->err);
	meter_fsync(request, start_us);
	request->uncommitted = r < 0;
	return r;
}

static bool commits_each_change(const struct fs *fs, uint64_t id)
{
	const unsigned long wanted = MS_DIRSYNC | MS_SYNCHRONOUS;

	if (is_sent(fs, id))
		return bucket_sync_is_needed(fs) &&
		       mount_flags_given(fs->mount_flags, fs->device) & wanted;
	return !fs_only_reads(fs) && !fs->options.read_only && fs_mount_flags(fs) & wanted;
}

int dispatch_commit(struct fs_request *request, uint64_t id, int r)
{
	struct fs *fs = request->fs;
	const bool in_tree = node_kind(id) == NODE_TREE;
	const bool has_names = id == NODE_TOP || id == NODE_SPACE || id == NODE_COPY_RECORDS ||
			       id == NODE_COPY_SPACE || node_kind(id) == NODE_NESTED ||
			       id == NODE_ATOMS_IN || id == NODE_BY_NAME;

	/* The other views commit their changes themselves, or keep nothing. */
	if (r < 0 || !(in_tree || has_names) || !commits_each_change(fs, id) ||
	    bulk_has(&fs->bulk, request->pid, caller_user(request)))
		return r;
	return dispatch_commit_always(request, id);
}

void dispatch_refresh_node(const struct fs_request *request, uint64_t id)
{
	if (!request->reply_lost && !request->uncommitted)
		return;
	/* The invalidation waits for pending reads, which other workers must be able to serve. */
	workers_drop_buffers();
	workers_block();
	fs_invalidate_data(request->fs, id);
}

void dispatch_refresh_name(const struct fs_request *request, uint64_t parent, const char *name)
{
	if (!request->reply_lost && !request->uncommitted)
		return;
	workers_block();
	fs_invalidate_entry(request->fs, parent, name);
}

void dispatch_close(const struct fs_request *request, uint64_t id, struct node *node,
		    uint64_t handle, int flags)
{
	/* There is no FUSE request any more, so a blocking call must not arm an interrupt. */
	struct fs_request closing = {
		.fs = request->fs, .engine = request->engine, .id = id, .node = node};
	atomic_init(&closing.wait.state, INTERRUPT_ANSWERED);
	const struct view *view = fs_view_of(request->fs, id, node);
	if (view && view->release)
		view->release(&closing, handle, flags);
}
