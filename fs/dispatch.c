/* The table of FUSE operations, and requests about attributes. */
#include "fs/dispatch.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <time.h>

#include "engine/budget.h"
#include "engine/engine.h"
#include "engine/resident.h"
#include "fs/atoms/views.h"
#include "fs/core/caller.h"
#include "fs/core/cluster/change.h"
#include "fs/core/cluster/followed.h"
#include "fs/core/files/xattr.h"
#include "fs/core/reply/reply.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/grants.h"
#include "fs/space/space.h"
#include "tree/acl.h"
#include "tree/tree.h"

constexpr int XATTR_VALUE_MAX = 64 << 10;
constexpr int LINK_TARGET_MAX = 4096;

static void dispatch_forget_one(struct fs *fs, uint64_t id, uint64_t count)
{
	if (node_kind(id) == NODE_TREE)
		view_tree_forget(fs, id);
	grants_forget(fs, id);
	if (node_kind(id) != NODE_ALLOCATED || id < NODE_FIXED_MAX)
		return;
	struct node *node = node_get_for_kernel(fs->nodes, id);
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
	struct fs_request request;
	const struct view *view;
	const uint64_t handle = info ? info->fh : 0;
	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;

	struct entry entry = {.id = id};
	int r = view->getattr(&request, info ? &info->fh : nullptr, &entry);
	/* A read beyond the new end of the file sends no other request. */
	if (r == 0 && info)
		r = followed_check_read(&request, handle, 0, false);
	if (r == 0)
		r = grants_await_gate(&request, id);
	if (r == 0)
		grants_give(&request, nullptr, &entry);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_attr(&request, &entry);
}

/* libfuse's flags as ours, and "now" as a time. */
static struct setting setting_of(const struct fs *fs, const struct stat *attr, int flags)
{
	static const struct {
		int theirs;
		unsigned ours;
	} pairs[] = {
		{FUSE_SET_ATTR_MODE, SET_MODE},
		{FUSE_SET_ATTR_UID, SET_UID},
		{FUSE_SET_ATTR_GID, SET_GID},
		{FUSE_SET_ATTR_SIZE, SET_SIZE},
		{FUSE_SET_ATTR_ATIME, SET_ATIME},
		{FUSE_SET_ATTR_MTIME, SET_MTIME},
		{FUSE_SET_ATTR_ATIME_NOW, SET_ATIME_NOW},
		{FUSE_SET_ATTR_MTIME_NOW, SET_MTIME_NOW},
	};
	struct setting setting = {.attr = *attr};
	for (size_t i = 0; i < ARRAY_SIZE(pairs); i++) {
		if (flags & pairs[i].theirs)
			setting.valid |= pairs[i].ours;
	}
	const struct timespec now = attr_timespec_of(tree_now_ns(fs_state(fs, FS_MODULE_TREE)));
	if (flags & FUSE_SET_ATTR_ATIME_NOW)
		setting.attr.st_atim = now;
	if (flags & FUSE_SET_ATTR_MTIME_NOW)
		setting.attr.st_mtim = now;
	return setting;
}

static int apply_setting(struct fs_request *request, const struct view *view,
			 const uint64_t *handle, const struct setting *setting, struct entry *ret)
{
	if (view_access_is_chmod(request, setting)) {
		/* The mode is stored in TREE_SPACE, whose inode also marks the import as complete. */
		int r = space_import_check(request);
		return r < 0 ? r : view_access_chmod(request, setting->attr.st_mode, ret);
	}
	if (view->setattr) {
		int r = dispatch_may_change(request, view);
		return r < 0 ? r : view->setattr(request, handle, setting, ret);
	}
	if (setting->valid & SET_SIZE)
		return dispatch_refusal(request, view, "truncation");
	int r = view->getattr(request, handle, ret);
	return r < 0 ? r : view_access_ignore(request, view->within, setting, ret->attr.st_mode);
}

/* With force_owner, a chown to the ids that are shown stores nothing, and any other is refused. */
static int apply_with_forced_owner(struct fs_request *request, const struct view *view,
				   const uint64_t *handle, struct setting setting,
				   struct entry *ret)
{
	if ((setting.valid & SET_UID && setting.attr.st_uid != request->fs->uid) ||
	    (setting.valid & SET_GID && setting.attr.st_gid != request->fs->gid))
		return reterr_set(&request->err, -EPERM,
				  "owners cannot be changed with the option force_owner");
	setting.valid &= ~(unsigned)(SET_UID | SET_GID);
	return setting.valid ? apply_setting(request, view, handle, &setting, ret)
			     : view->getattr(request, handle, ret);
}

static void dispatch_setattr(fuse_req_t req, fuse_ino_t id, struct stat *attr, int flags,
			     struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_change(&request, req, id, info, &view))
		return;

	struct setting setting = setting_of(request.fs, attr, flags);
	struct entry entry = {.id = id};
	const uint64_t *handle = info ? &info->fh : nullptr;
	int r = request.fs->options.force_owner && setting.valid & (SET_UID | SET_GID)
			? apply_with_forced_owner(&request, view, handle, setting, &entry)
			: apply_setting(&request, view, handle, &setting, &entry);
	r = dispatch_commit(&request, id, r);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_attr(&request, &entry);
	dispatch_refresh_node(&request, id);
}

static void dispatch_readlink(fuse_req_t req, fuse_ino_t id)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	CLEANUP(buf_done) struct buf target = {.max = LINK_TARGET_MAX};
	int r = view->readlink ? view->readlink(&request, &target) : -EINVAL;
	/* A follower has removed the link since the lookup, which the kernel then repeats. */
	if (r == -EINVAL && node_kind(id) == NODE_TREE)
		r = -ESTALE;
	if (r < 0)
		reply_error(&request, r);
	else
		(void)reply_data(&request, target.data, target.size);
}

/* df reports the filesystem that holds the store, including its use by other programs. */
static void disk_below(const struct fs_request *request, struct statvfs *ret)
{
	constexpr int UNIT = 4096;
	struct engine_stats stats;

	engine_stats(request->engine, &stats);
	if (!request->fs->options.store || statvfs(request->fs->options.store, ret) < 0)
		/* A store in memory, or a directory that was renamed. */
		*ret = (struct statvfs){
			.f_bsize = UNIT,
			.f_frsize = UNIT,
			.f_blocks = stats.disk_total / UNIT,
			.f_bfree = stats.disk_available / UNIT,
			.f_bavail = stats.disk_available / UNIT,
		};
	/* The cache gives this space back to any writer of the mount. */
	const uint64_t borrowed =
		ret->f_frsize ? engine_cache_borrowed(request->engine) / ret->f_frsize : 0;
	ret->f_bfree += borrowed;
	ret->f_bavail += borrowed;
	const uint64_t kept =
		ret->f_frsize ? engine_free_min_unevicted(request->engine) / ret->f_frsize : 0;
	ret->f_bavail -= kept < ret->f_bavail ? kept : ret->f_bavail;
	ret->f_namemax = NAME_MAX;
}

/* A store that evicts is as large as its bucket, which has no size to report. */
static void show_bucket(const struct fs_request *request, const struct tree_usage *usage,
			struct statvfs *disk)
{
	struct engine_stats stats;

	engine_stats(request->engine, &stats);
	const uint64_t used =
		stats.bytes_stored > usage->garbage ? stats.bytes_stored - usage->garbage : 0;
	disk->f_bfree = disk->f_bavail = BUCKET_FREE_SIZE / disk->f_frsize;
	disk->f_blocks = disk->f_bfree + used / disk->f_frsize;
}

/* Counts the inodes in use, and subtracts the space that fallocate has promised. */
static void add_usage(struct fs_request *request, struct statvfs *disk)
{
	struct tree_usage usage;

	request_block(request);
	view_tree_settle(request->fs);
	if (tree_usage(fs_state(request->fs, FS_MODULE_TREE), &usage) < 0)
		usage = (struct tree_usage){}; /* df must work without the metadata too */
	/* Only space limits the inodes. A larger figure would overflow in 32-bit programs. */
	disk->f_ffree = disk->f_favail = INT32_MAX;
	disk->f_files = disk->f_ffree + usage.files;
	if (disk->f_frsize && engine_evicts(request->engine))
		show_bucket(request, &usage, disk);
	const uint64_t promised = disk->f_frsize ? usage.promised / disk->f_frsize : 0;
	disk->f_bfree -= promised < disk->f_bfree ? promised : disk->f_bfree;
	disk->f_bavail -= promised < disk->f_bavail ? promised : disk->f_bavail;
}

/* Shows the quota as the size. The disk still limits what is available, unless the store evicts. */
static void apply_quota(struct fs_request *request, struct statvfs *disk)
{
	struct tree_quota quota;

	if (disk->f_frsize == 0 || tree_quota(fs_state(request->fs, FS_MODULE_TREE), &quota) < 0)
		return;
	disk->f_blocks = quota.limit / disk->f_frsize;
	disk->f_bfree = quota.used < quota.limit ? (quota.limit - quota.used) / disk->f_frsize : 0;
	if (disk->f_bavail > disk->f_bfree || engine_evicts(request->engine))
		disk->f_bavail = disk->f_bfree;
}

static void dispatch_statfs(fuse_req_t req, fuse_ino_t id)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	struct statvfs statfs;
	disk_below(&request, &statfs);
	add_usage(&request, &statfs);
	apply_quota(&request, &statfs);
	reply_statfs(&request, &statfs);
}

static void dispatch_getxattr(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	CLEANUP(buf_done) struct buf value = {.max = XATTR_VALUE_MAX};
	int r = xattr_of_daemon(name, &value);
	if (r == -ENODATA && view->getxattr)
		r = view->getxattr(&request, name, &value);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_xattr(&request, &value, size);
}

/* The kernel refuses to read trusted.* for ordinary users, but leaves it to the filesystem not to list them. */
static void hide_trusted(struct buf *names)
{
	size_t kept = 0;

	for (size_t at = 0, size; at < names->size; at += size) {
		const char *name = (const char *)names->data + at;
		size = strlen(name) + 1;
		if (strncmp(name, "trusted.", strlen("trusted.")) == 0)
			continue;
		memmove(names->data + kept, name, size);
		kept += size;
	}
	names->size = kept;
}

static void dispatch_listxattr(fuse_req_t req, fuse_ino_t id, size_t size)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	CLEANUP(buf_done) struct buf names = {.max = XATTR_VALUE_MAX};
	int r = view->listxattr ? view->listxattr(&request, &names) : 0;
	if (r == 0 && !caller_lists_trusted(&request))
		hide_trusted(&names);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_xattr(&request, &names, size);
}

/* For views that store no attributes. user.protofs.* is ignored, because copying tools set it. */
static int refuse_xattr(struct fs_request *request, const char *name)
{
	if (xattr_is_ours(name))
		return 0;
	/* Others, such as ACLs, are tried by tools that can do without. */
	if (strncmp(name, "user.", strlen("user.")) == 0)
		reterr_set(&request->err, -ENOTSUP, "extended attributes cannot be stored there");
	return -ENOTSUP;
}

/* `tar --acls` sets each mode as an ACL too, and would warn once for every record that it restores. */
static bool is_copied_acl(const struct fs_request *request, const struct view *view,
			  const char *name)
{
	return (view->within == NODE_COPY || view == request->fs->incoming ||
		request->id == NODE_VIEWS) &&
	       acl_is_name(name);
}

/* For a view that stores no ACLs: one that a mode can express acts as chmod(2). */
static int set_acl_as_mode(struct fs_request *request, const struct view *view, const char *name,
			   struct slice acl)
{
	struct entry entry = {.id = request->id};

	const int r = view->getattr(request, nullptr, &entry);
	if (r < 0)
		return r;
	uint32_t mode = entry.attr.st_mode;
	if (strcmp(name, ACL_ACCESS) != 0 || acl_to_mode(acl, &mode) != 0)
		return -ENOTSUP;
	const struct setting setting = {.valid = SET_MODE, .attr.st_mode = mode};
	return apply_setting(request, view, nullptr, &setting, &entry);
}

/* cp sets a mode as an ACL, and falls back to chmod(2) after ENOTSUP, but not after EROFS. */
static int may_change_xattr(struct fs_request *request, const struct view *view)
{
	return view->setattr || view->setxattr ? dispatch_may_change(request, view) : 0;
}

static void dispatch_setxattr(fuse_req_t req, fuse_ino_t id, const char *name, const char *value,
			      size_t size, int flags)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;
	int r = may_change_xattr(&request, view);
	if (r == 0 && view->setxattr)
		r = view->setxattr(&request, name, value, size, flags);
	else if (r == 0 && is_copied_acl(&request, view, name))
		r = set_acl_as_mode(&request, view, name,
				    (struct slice){(const uint8_t *)value, size});
	else if (r == 0)
		r = refuse_xattr(&request, name);
	reply_error(&request, dispatch_commit(&request, id, r));
}

static void dispatch_removexattr(fuse_req_t req, fuse_ino_t id, const char *name)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;
	int r = may_change_xattr(&request, view);
	if (r == 0 && view->removexattr)
		r = view->removexattr(&request, name);
	else if (r == 0 && !is_copied_acl(&request, view, name))
		r = refuse_xattr(&request, name);
	reply_error(&request, dispatch_commit(&request, id, r));
}

/* Omitted: access, poll and bmap. After one ENOSYS the kernel uses its defaults. */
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
	.fallocate = dispatch_fallocate,
	.lseek = dispatch_lseek,
	.getlk = dispatch_getlk,
	.setlk = dispatch_setlk,
	.flock = dispatch_flock,
	.ioctl = dispatch_ioctl,
	.copy_file_range = dispatch_copy,
};
