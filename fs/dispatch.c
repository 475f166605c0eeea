#include "fs/dispatch.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/statvfs.h>
#include <time.h>

#include "engine/engine.h"
#include "fs/core/change.h"
#include "fs/core/open_table.h"
#include "fs/core/reply.h"
#include "fs/core/xattr.h"
#include "fs/fence.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_tree.h"

enum { XATTR_VALUE_MAX = 64 << 10, LINK_TARGET_MAX = 4096 };

bool dispatch_begin(struct call *call, fuse_req_t req, fuse_ino_t id, const struct view **ret)
{
	struct fs *fs = fuse_req_userdata(req);
	const struct fuse_ctx *caller = fuse_req_ctx(req);

	call->fs = fs;
	call->engine = fs->engine;
	call->id = id;
	call->node = node_kind(id) == NODE_ALLOCATED ? node_get(fs->nodes, id) : NULL;
	call->uid = caller->uid;
	call->gid = caller->gid;
	call->pid = caller->pid;
	call->umask = caller->umask;
	call->err.code = 0;
	call->req = req;
	atomic_init(&call->wait.state, PARK_NONE);
	atomic_init(&call->wait.signalled, false);
	call->untold = false;

	*ret = fs_view_of(fs, id, call->node);
	if (*ret)
		return true;
	reply_error(call, -ESTALE);
	return false;
}

static bool goes_on(struct call *call, int r)
{
	if (r < 0)
		reply_error(call, r);
	return r == 0;
}

bool dispatch_begin_open(struct call *call, fuse_req_t req, fuse_ino_t id,
			 struct fuse_file_info *info, const struct view **ret)
{
	return dispatch_begin(call, req, id, ret) &&
	       goes_on(call, info ? opens_use(call->fs, &info->fh, &call->err) : 0);
}

bool dispatch_begin_change(struct call *call, fuse_req_t req, fuse_ino_t id,
			   struct fuse_file_info *info, const struct view **ret)
{
	return dispatch_begin(call, req, id, ret) &&
	       goes_on(call, info ? opens_change(call->fs, &info->fh, &call->err) : 0);
}

int dispatch_may_write(struct call *call, const struct view *view)
{
	if (call->fs->options.follows)
		return view->any_member ? 0 : call_check_writer(call);
	if (call->fs->options.read_only)
		return reterr_set(&call->err, -EROFS, "the store is mounted read-only (option ro)");
	if (view->read_only)
		return reterr_set(&call->err, -EROFS,
				  "%s: nothing can be written there. Files go into the mount's top "
				  "directory and those that are made in it",
				  view->name);
	return 0;
}

int dispatch_may_change(struct call *call, const struct view *view)
{
	int r = dispatch_may_write(call, view);
	return r < 0 ? r : fence_check(call);
}

int dispatch_refusal(struct call *call, const struct view *view, const char *what)
{
	int r = dispatch_may_change(call, view);
	return r < 0 ? r : reterr_set(&call->err, -EPERM, "%s: no %s there", view->name, what);
}

int dispatch_sync(struct call *call)
{
	if (call->fs->options.read_only && !call->fs->options.follows)
		return 0;
	call_block(call);
	return change_commit(call, NULL, 0);
}

void dispatch_refresh_node(const struct call *call, uint64_t id)
{
	if (!call->untold)
		return;
	/* It waits for reads that others have begun: not as a receiver. */
	crew_drop_buffers();
	crew_leave();
	fs_forget_data(call->fs, id);
}

void dispatch_refresh_name(const struct call *call, uint64_t parent, const char *name)
{
	if (!call->untold)
		return;
	crew_leave();
	fs_forget_entry(call->fs, parent, name);
}

void dispatch_close(const struct call *call, uint64_t id, struct node *node, uint64_t handle,
		    int flags)
{
	/* Its request is gone: what waits must not arm it. */
	struct call closing = {.fs = call->fs, .engine = call->engine, .id = id, .node = node};
	atomic_init(&closing.wait.state, PARK_ANSWERED);
	const struct view *view = fs_view_of(call->fs, id, node);
	if (view && view->release)
		view->release(&closing, handle, flags);
}

static void dispatch_forget_one(struct fs *fs, uint64_t id, uint64_t count)
{
	if (node_kind(id) == NODE_TREE)
		view_tree_forget(fs, id);
	if (node_kind(id) != NODE_ALLOCATED || id < NODE_FIXED_MAX)
		return;
	/* It is there: the kernel holds the references that it returns. */
	struct node *node = node_get(fs->nodes, id);
	if (node)
		node_unref(fs->nodes, node, count + 1);
}

static void dispatch_forget(fuse_req_t req, fuse_ino_t id, uint64_t count)
{
	dispatch_forget_one(fuse_req_userdata(req), id, count);
	fuse_reply_none(req);
}

static void dispatch_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
	for (size_t i = 0; i < count; i++)
		dispatch_forget_one(fuse_req_userdata(req), forgets[i].ino, forgets[i].nlookup);
	fuse_reply_none(req);
}

static void dispatch_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin_open(&call, req, id, info, &view))
		return;

	struct entry entry = {.id = id};
	int r = view->getattr(&call, info ? &info->fh : NULL, &entry);
	if (r < 0)
		reply_error(&call, r);
	else
		reply_attr(&call, &entry);
}

/* libfuse's flags as ours, and "now" as a time. */
static struct setting setting_of(const struct stat *attr, int flags)
{
	static const struct {
		int theirs;
		unsigned ours;
	} pairs[] = {
		{FUSE_SET_ATTR_MODE, SET_MODE},   {FUSE_SET_ATTR_UID, SET_UID},
		{FUSE_SET_ATTR_GID, SET_GID},     {FUSE_SET_ATTR_SIZE, SET_SIZE},
		{FUSE_SET_ATTR_ATIME, SET_ATIME}, {FUSE_SET_ATTR_MTIME, SET_MTIME},
	};
	struct setting setting = {.attr = *attr};
	for (size_t i = 0; i < ARRAY_SIZE(pairs); i++) {
		if (flags & pairs[i].theirs)
			setting.valid |= pairs[i].ours;
	}
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	if (flags & FUSE_SET_ATTR_ATIME_NOW)
		setting.attr.st_atim = now;
	if (flags & FUSE_SET_ATTR_MTIME_NOW)
		setting.attr.st_mtim = now;
	return setting;
}

static void dispatch_setattr(fuse_req_t req, fuse_ino_t id, struct stat *attr, int flags,
			     struct fuse_file_info *info)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin_change(&call, req, id, info, &view))
		return;

	struct setting setting = setting_of(attr, flags);
	struct entry entry = {.id = id};
	int r = dispatch_may_change(&call, view);
	if (r == 0)
		r = view->setattr ? view->setattr(&call, info ? &info->fh : NULL, &setting, &entry)
				  : dispatch_refusal(&call, view, "change of attributes");
	if (r < 0)
		reply_error(&call, r);
	else
		reply_attr(&call, &entry);
	dispatch_refresh_node(&call, id);
}

static void dispatch_readlink(fuse_req_t req, fuse_ino_t id)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;

	CLEANUP(buf_done) struct buf target = {.max = LINK_TARGET_MAX};
	int r = view->readlink ? view->readlink(&call, &target) : -EINVAL;
	if (r < 0)
		reply_error(&call, r);
	else
		(void)reply_data(&call, target.data, target.size);
}

/* What df shows is the disk that the store lies on, whoever may write there. */
static void disk_below(const struct call *call, struct statvfs *ret)
{
	enum { UNIT = 4096 };
	struct engine_stats stats;

	engine_stats(call->engine, &stats);
	if (!call->fs->options.store || statvfs(call->fs->options.store, ret) < 0)
		/* A store in memory, or a directory that was renamed. */
		*ret = (struct statvfs){
			.f_bsize = UNIT,
			.f_frsize = UNIT,
			.f_blocks = stats.disk_total / UNIT,
			.f_bfree = stats.disk_available / UNIT,
			.f_bavail = stats.disk_available / UNIT,
		};
	ret->f_files = NODE_NUMBER_MAX;
	ret->f_ffree = ret->f_favail = NODE_NUMBER_MAX - stats.segments;
	ret->f_namemax = NAME_MAX;
}

static void dispatch_statfs(fuse_req_t req, fuse_ino_t id)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;

	struct statvfs statfs;
	disk_below(&call, &statfs);
	reply_statfs(&call, &statfs);
}

static void dispatch_getxattr(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;

	CLEANUP(buf_done) struct buf value = {.max = XATTR_VALUE_MAX};
	int r = view->getxattr ? view->getxattr(&call, name, &value) : -ENODATA;
	if (r < 0)
		reply_error(&call, r);
	else
		reply_xattr(&call, &value, size);
}

static void dispatch_listxattr(fuse_req_t req, fuse_ino_t id, size_t size)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;

	CLEANUP(buf_done) struct buf names = {.max = XATTR_VALUE_MAX};
	int r = view->listxattr ? view->listxattr(&call, &names) : 0;
	if (r < 0)
		reply_error(&call, r);
	else
		reply_xattr(&call, &names, size);
}

/* A view that keeps none: ours are accepted, since copying tools set what they were shown. */
static int refuse_xattr(struct call *call, const char *name)
{
	if (xattr_is_ours(name))
		return 0;
	/* Others, such as ACLs, are tried by tools that can do without. */
	if (strncmp(name, "user.", strlen("user.")) == 0)
		reterr_set(
			&call->err, -ENOTSUP,
			"extended attributes are not kept there, but for those that protofs makes");
	return -ENOTSUP;
}

static void dispatch_setxattr(fuse_req_t req, fuse_ino_t id, const char *name, const char *value,
			      size_t size, int flags)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;
	int r = dispatch_may_change(&call, view);
	if (r == 0)
		r = view->setxattr ? view->setxattr(&call, name, value, size, flags)
				   : refuse_xattr(&call, name);
	reply_error(&call, r);
}

static void dispatch_removexattr(fuse_req_t req, fuse_ino_t id, const char *name)
{
	struct call call;
	const struct view *view;
	if (!dispatch_begin(&call, req, id, &view))
		return;
	int r = dispatch_may_change(&call, view);
	if (r == 0)
		r = view->removexattr ? view->removexattr(&call, name) : refuse_xattr(&call, name);
	reply_error(&call, r);
}

/*
 * What is left out: the kernel does it by itself or with other requests (ENOSYS once: access, poll, ioctl, bmap).
 */
const struct fuse_lowlevel_ops dispatch_ops = {
	.init = session_init,
	.lookup = dispatch_lookup,
	.forget = dispatch_forget,
	.forget_multi = dispatch_forget_multi,
	.getattr = dispatch_getattr,
	.setattr = dispatch_setattr,
	.readlink = dispatch_readlink,
	.statfs = dispatch_statfs,
	.getxattr = dispatch_getxattr,
	.listxattr = dispatch_listxattr,
	.setxattr = dispatch_setxattr,
	.removexattr = dispatch_removexattr,
	.opendir = dispatch_opendir,
	.readdir = dispatch_readdir,
	.readdirplus = dispatch_readdirplus,
	.releasedir = dispatch_releasedir,
	.fsyncdir = dispatch_fsyncdir,
	.create = dispatch_create,
	.mknod = dispatch_mknod,
	.mkdir = dispatch_mkdir,
	.unlink = dispatch_unlink,
	.rmdir = dispatch_rmdir,
	.symlink = dispatch_symlink,
	.rename = dispatch_rename,
	.link = dispatch_link,
	.open = dispatch_open,
	.read = dispatch_read,
	.write = dispatch_write,
	.flush = dispatch_flush,
	.fsync = dispatch_fsync,
	.release = dispatch_release,
	.flock = dispatch_flock,
	.fallocate = dispatch_fallocate,
	.lseek = dispatch_lseek,
	.copy_file_range = dispatch_copy,
};
