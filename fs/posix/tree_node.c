/* Node ids, attributes and access times of the files and directories in the tree. */
#include "fs/posix/tree_node.h"

#include <errno.h>
#include <fcntl.h>
#include <stdckdint.h>
#include <sys/mount.h>

#include "base/hash.h"
#include "fs/core/caller.h"
#include "fs/core/cluster/followed.h"
#include "fs/core/node/inode_number.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/buffers.h"
#include "tree/placement.h"

constexpr int STAT_UNIT = 512;

uint64_t tree_node_id(const struct fs_request *request, uint64_t inode)
{
	if (inode == TREE_TOP)
		return NODE_TOP;
	const uint64_t id = node_of_tree(inode) |
			    (node_is_auxiliary(request->id) ? NODE_AUXILIARY : 0);
	return revoked_current_id(&request->fs->revoked, id);
}

/* Clamps TIME to the range that an inode can store: the years 1677 to 2262. */
static int64_t ns_of(const struct timespec *time)
{
	int64_t ns;

	if (ckd_mul(&ns, time->tv_sec, 1000000000) || ckd_add(&ns, ns, time->tv_nsec))
		return time->tv_sec < 0 ? INT64_MIN : INT64_MAX;
	return ns;
}

void view_tree_entry(const struct tree_attr *attr, uint64_t id, struct entry *ret)
{
	ret->id = id;
	ret->entry_timeout = FS_FOREVER;
	ret->attr_timeout = attr->settled ? FS_FOREVER : FS_BRIEFLY;
	ret->birth = attr_timespec_of(attr->birth_ns);
	/* The inode of a file that was lost in a crash is allocated again, with another birth time. */
	ret->generation = attr->inode == TREE_TOP
				  ? 0
				  : (uint32_t)hash64_of(&attr->birth_ns, sizeof(attr->birth_ns));
	ret->attr = (struct stat){
		.st_ino = inode_number_of(id),
		.st_mode = attr->mode,
		.st_nlink = attr->links,
		.st_uid = attr->uid,
		.st_gid = attr->gid,
		.st_rdev = attr->device,
		.st_size = (off_t)attr->size,
		.st_blksize = 4096,
		.st_blocks = (blkcnt_t)((attr->stored + STAT_UNIT - 1) / STAT_UNIT),
		.st_atim = attr_timespec_of(attr->atime_ns),
		.st_mtim = attr_timespec_of(attr->mtime_ns),
		.st_ctim = attr_timespec_of(attr->ctime_ns),
	};
}

void tree_node_entry(const struct fs_request *request, const struct tree_attr *attr,
		     struct entry *ret)
{
	const bool is_self = S_ISREG(attr->mode) && attr->inode == inode_of(request->id);

	view_tree_entry(attr, is_self ? request->id : tree_node_id(request, attr->inode), ret);
	/* Tools take a file without blocks for one hole, but a mapping may have filled it. */
	if (S_ISREG(attr->mode) && attr->size > 0 && attr->stored == 0) {
		ret->attr.st_blocks = mappings_is_tracked(&request->fs->mappings, ret->id);
		ret->attr_timeout = FS_NEVER;
	}
	if (S_ISREG(attr->mode))
		followed_limit_caching(request->fs, ret);
	/* The name returns to its first id as soon as possible (revoked.h). */
	if (request->fs->revoked.per_file && ret->id & NODE_INCARNATION_MASK)
		ret->entry_timeout = FS_NEVER;
	if (attr->inode == TREE_TOP) {
		ret->attr.st_nlink += top_count(request->fs);
		top_set_time(request->fs, ret);
	}
	if (attr->inode == TREE_TOP && request->fs->placeholder)
		ret->attr_timeout = FS_BRIEFLY;
	/* An auxiliary symlink is the name of an atom, and has an owner and a mode (links.h). */
	if (!node_is_auxiliary(ret->id) || S_ISLNK(attr->mode))
		return;
	/*
	 * Another module owns the name of an auxiliary file, and can rebind it unknown to the
	 * kernel.
	 */
	ret->entry_timeout = FS_NEVER;
	ret->attr.st_mode &= S_IFMT | 0777;
	ret->attr.st_uid = request->fs->uid;
	ret->attr.st_gid = request->fs->gid;
}

int tree_node_set(struct fs_request *request, uint64_t id, unsigned set, struct tree_attr *attr)
{
	const struct update update = {
		.kind = UPDATE_SET, .inode = inode_of(id), .flags = set, .attr = *attr};
	struct update_result result;

	const int r = update_submit(request, id, &update, &result);
	if (r == 0)
		*attr = result.attr;
	return r;
}

/* The buffer may have been answered just after ATTR was read, so it is always read again. */
int tree_node_settle_attr(struct fs_request *request, struct tree_attr *attr)
{
	if (!S_ISREG(attr->mode))
		return 0;
	if (!request->fs->buffers)
		return fs_follows(request->fs)
			       ? followed_show(request, tree_node_id(request, attr->inode),
					       attr->size)
			       : 0;
	const int r = buffers_drain(request, attr->inode);
	return r < 0 ? r : tree_attr(tree_of(request), attr->inode, attr);
}

int tree_node_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct tree_attr attr;
	int r = buffers_drain(request, inode_of(request->id));
	if (r == 0)
		r = tree_attr(tree_for_metadata(request), inode_of(request->id), &attr);
	if (r == 0)
		r = followed_show(request, request->id, attr.size);
	if (r == 0)
		tree_node_entry(request, &attr, ret);
	return r;
}

unsigned tree_node_convert(const struct setting *setting, struct tree_attr *ret)
{
	static const struct {
		unsigned ours, trees;
	} pairs[] = {
		{SET_MODE, TREE_SET_MODE},         {SET_UID, TREE_SET_UID},
		{SET_GID, TREE_SET_GID},           {SET_SIZE, TREE_SET_SIZE},
		{SET_ATIME, TREE_SET_ATIME},       {SET_MTIME, TREE_SET_MTIME},
		{SET_ATIME_NOW, UPDATE_ATIME_NOW}, {SET_MTIME_NOW, UPDATE_MTIME_NOW},
	};
	unsigned set = 0;

	*ret = (struct tree_attr){
		.mode = setting->attr.st_mode,
		.uid = setting->attr.st_uid,
		.gid = setting->attr.st_gid,
		.size = (uint64_t)setting->attr.st_size,
		.atime_ns = ns_of(&setting->attr.st_atim),
		.mtime_ns = ns_of(&setting->attr.st_mtim),
	};
	for (size_t i = 0; i < ARRAY_SIZE(pairs); i++)
		set |= setting->valid & pairs[i].ours ? pairs[i].trees : 0;
	return set;
}

int tree_node_setattr(struct fs_request *request, const uint64_t *, const struct setting *setting,
		      struct entry *ret)
{
	struct tree_attr attr;

	unsigned set = tree_node_convert(setting, &attr);
	/* Linux clears the set-id bits on chown, and on truncation by an unprivileged caller. */
	if (setting->valid & (SET_UID | SET_GID) ||
	    (setting->valid & SET_SIZE && !caller_keeps_setid(request)))
		set |= TREE_DROP_SETID;
	if (setting->valid & SET_SIZE) {
		request_block_unrepeatable(request);
	} else if (setting->valid & SET_MTIME &&
		   mappings_is_tracked(&request->fs->mappings, request->id)) {
		/* A later writeback of mapped pages would overwrite the time. (A truncation blocks writeback.) */
		request_block_unrepeatable(request);
		fs_invalidate_data(request->fs, request->id);
	}
	const int r = tree_node_set(request, request->id, set, &attr);
	if (r == 0)
		tree_node_entry(request, &attr, ret);
	return r;
}

void tree_node_note_access(struct fs_request *request, int flags, bool cached)
{
	uint64_t inode = inode_of(request->id);

	/* A backup that reads auxiliary files must not make the log grow. */
	if (node_is_auxiliary(request->id))
		return;
	const unsigned long mounted = fs_mount_flags(request->fs);
	if (flags & O_NOATIME || mounted & (MS_NOATIME | MS_RDONLY) ||
	    (flags & O_DIRECTORY && mounted & MS_NODIRATIME) ||
	    !tree_access_counts(tree_of(request), inode, mounted & MS_STRICTATIME))
		return;
	tree_accessed(tree_of(request), inode);
	if (cached)
		fs_invalidate_attr(request->fs, request->id);
}

int tree_node_hold(const struct fs_request *request, uint64_t id, int flags)
{
	if (id == NODE_TOP)
		return 0;
	int r = tree_hold(tree_of(request), inode_of(id));
	if (r < 0)
		return r;
	if ((flags & O_ACCMODE) == O_RDWR)
		caller_note_open(request, inode_of(id));
	r = mappings_track(&request->fs->mappings, id, flags);
	if (r < 0)
		tree_release(tree_of(request), inode_of(id));
	else if (request->fs->options.cloud && (flags & O_ACCMODE) != O_WRONLY)
		tree_note_reader(tree_of(request), inode_of(id));
	return r;
}

int tree_node_attr_for_group(struct fs_request *request, uint64_t id, struct tree_attr *ret)
{
	workers_observe_waits();
	int r = tree_attr(tree_of(request), inode_of(id), ret);
	request_observe_waits(request);
	return r;
}
