/*
 * snap/: read-only snapshots of the tree. mkdir creates one, and rmdir deletes it.
 *
 * A snapshot can be deleted at any time, also by another cluster member, and compaction then
 * discards its data. So a read is valid only if the snapshot still exists afterwards.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "fs/core/change_time.h"
#include "fs/core/core.h"
#include "fs/core/mappings.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/request_call.h"
#include "fs/posix/snap_handles.h"
#include "fs/posix/snap_schedule.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_snap.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "tree/hidden.h"
#include "tree/snapshot/snapshot_atoms.h"
#include "tree/snapshot/undo.h"

struct snaps {
	struct snap_handles *handles;
	struct snap_schedule *schedule; /* nullptr if this role runs none */
};

static struct snap_handles *handles_of(const struct fs_request *request)
{
	const struct snaps *snaps = fs_state(request->fs, FS_MODULE_SNAP);
	return snaps->handles;
}

static struct tree *live_tree(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_TREE);
}

/* Takes the handle of the snapshot that contains the request's node. */
[[nodiscard]] static int handle_get(const struct fs_request *request, struct snap_handle **ret)
{
	return snap_handle_of_slot(handles_of(request), live_tree(request),
				   node_snap_slot(request->id), ret);
}

[[nodiscard]] static int handle_put(const struct fs_request *request, struct snap_handle *snap,
				    int r)
{
	return snap_handle_put(handles_of(request), live_tree(request), snap, r);
}

/* ---- Files in a snapshot -------------------------------------------------------------------- */

static void fill(const struct snap_handle *snap, const struct tree_attr *attr, struct entry *ret)
{
	struct tree_attr of = *attr;

	if (of.inode == TREE_TOP) /* so that `ls -l snap` shows creation times */
		of.mtime_ns = of.ctime_ns = snap->snapshot.time_ns;
	view_tree_entry(&of, node_of_snap(snap->slot, of.inode), ret);
	ret->attr.st_ino = inode_number_in_snapshot(snap->snapshot.name, of.inode);
	ret->generation =
		(uint32_t)hash64_of(&snap->snapshot.time_ns, sizeof(snap->snapshot.time_ns));
}

/*
 * In the standard layout, a directory named space that is copied to the top of a mount merges into
 * that view. So a snapshot shows the auxiliary files as space/, with the view's present
 * permissions. -ENOENT if it has none.
 */
static int space_entry(struct fs_request *request, const struct snap_handle *snap,
		       struct entry *ret)
{
	struct tree_attr attr;

	int r = top_layout(request->fs) == LAYOUT_STANDARD
			? tree_has_entries(snap->tree, TREE_SPACE)
			: 0;
	if (r <= 0)
		return r < 0 ? r : -ENOENT;
	r = tree_attr(snap->tree, TREE_SPACE, &attr);
	if (r < 0)
		return r;
	attr.mode = S_IFDIR | view_access_mode(request, NODE_SPACE, 0755);
	attr.uid = request->fs->uid;
	attr.gid = request->fs->gid;
	fill(snap, &attr, ret);
	ret->attr_timeout = FS_NEVER;
	return 0;
}

int view_snap_parent(struct fs_request *request, uint64_t *ret)
{
	const uint64_t inode = node_snap_inode(request->id);
	struct snap_handle *snap;
	uint64_t parent = TREE_TOP;

	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	if (inode != TREE_SPACE)
		r = tree_parent(snap->tree, inode, &parent);
	if (r == 0)
		*ret = inode == TREE_TOP ? NODE_SNAPS : node_of_snap(snap->slot, parent);
	return handle_put(request, snap, r);
}

int view_snap_entry(struct fs_request *request, mode_t mode, uint64_t size, struct entry *ret)
{
	struct tree_attr attr = {.inode = node_snap_inode(request->id),
				 .mode = mode,
				 .links = 1,
				 .uid = request->fs->uid,
				 .gid = request->fs->gid,
				 .size = size};
	struct snap_handle *snap;

	const int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	attr.atime_ns = attr.mtime_ns = attr.ctime_ns = snap->snapshot.time_ns;
	fill(snap, &attr, ret);
	ret->attr_timeout = FS_NEVER;
	return handle_put(request, snap, 0);
}

int view_snap_root(struct fs_request *request, struct engine_root *ret)
{
	struct snap_handle *snap;

	const int r = handle_get(request, &snap);
	return r < 0 ? r : handle_put(request, snap, tree_snapshot_root(snap->tree, ret));
}

static int snap_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct tree_attr attr;
	struct snap_handle *snap;

	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	if (node_snap_inode(request->id) == TREE_SPACE)
		return handle_put(request, snap, space_entry(request, snap, ret));
	r = tree_attr(snap->tree, node_snap_inode(request->id), &attr);
	if (r == 0)
		fill(snap, &attr, ret);
	return handle_put(request, snap, r);
}

static int snap_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_attr attr;
	struct snap_handle *snap;

	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = tree_lookup(snap->tree, node_snap_inode(request->id), name, &attr);
	const bool is_free = r == -ENOENT && node_snap_inode(request->id) == TREE_TOP;
	if (r == 0)
		fill(snap, &attr, ret);
	else if (is_free && strcmp(name, "space") == 0)
		r = space_entry(request, snap, ret);
	else if (is_free && strcmp(name, LAYOUT_DIRECTORY) == 0)
		r = fs_entry_of(request, node_of_snap(snap->slot, NODE_SNAP_PLACES), ret);
	return handle_put(request, snap, r);
}

constexpr int POSITION_SPACE = 1; /* readdir offset after space/; those of files follow */

struct filling {
	const struct snap_handle *snap;
	struct listing *listing;
	int result;
};

static bool list_name(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	struct filling *filling = arg;
	const struct snap_handle *snap = filling->snap;
	struct entry entry = {
		.id = node_of_snap(snap->slot, inode),
		.attr = {.st_ino = inode_number_in_snapshot(snap->snapshot.name, inode),
			 .st_mode = mode}};
	struct tree_attr attr;

	if (listing_wants_attr(filling->listing)) {
		filling->result = tree_attr(snap->tree, inode, &attr);
		if (filling->result < 0)
			return false;
		fill(snap, &attr, &entry);
	}
	return listing_add(filling->listing, name, &entry, POSITION_SPACE + position);
}

static int snap_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			struct listing *listing)
{
	struct filling filling = {.listing = listing};
	struct snap_handle *snap;

	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	if (offset == 0 && node_snap_inode(request->id) == TREE_TOP) {
		struct entry entry = {};
		r = space_entry(request, snap, &entry);
		if (r != -ENOENT &&
		    (r < 0 || !listing_add(listing, "space", &entry, POSITION_SPACE)))
			return handle_put(request, snap, r);
	}
	filling.snap = snap;
	r = tree_list(snap->tree, node_snap_inode(request->id),
		      offset > 0 ? offset - POSITION_SPACE : 0, list_name, &filling);
	return handle_put(request, snap, r < 0 ? r : filling.result);
}

static int snap_open(struct fs_request *request, int flags, struct opened *ret)
{
	if (flags & (O_WRONLY | O_RDWR))
		return -EROFS;
	ret->keep_cache = true;
	ret->flushless = true;
	return snap_slot_pin(handles_of(request), node_snap_slot(request->id));
}

static void snap_release(struct fs_request *request, uint64_t, int)
{
	snap_slot_unpin(handles_of(request), node_snap_slot(request->id));
}

/* The handles last as long as the mount. */
static bool snap_resume(struct fs_request *, int)
{
	return true;
}

static int snap_extents(struct fs_request *request, uint64_t offset, struct tree_extents *ret)
{
	struct snap_handle *snap;

	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = tree_extents(snap->tree, node_snap_inode(request->id), offset, ret);
	return handle_put(request, snap, r);
}

static int snap_seek(struct fs_request *request, uint64_t offset, int whence, uint64_t *ret)
{
	struct snap_handle *snap;

	request_block(request);
	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = tree_seek(snap->tree, node_snap_inode(request->id), offset, whence, ret);
	return handle_put(request, snap, r);
}

static int snap_copy(struct fs_request *request, uint64_t offset, uint64_t to, uint64_t to_offset,
		     uint64_t size, uint64_t *ret)
{
	struct snap_handle *snap;

	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = view_tree_copy(request, snap->tree, node_snap_inode(request->id), offset, to, to_offset,
			   size, ret);
	return handle_put(request, snap, r);
}

static int snap_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	struct snap_handle *snap;
	size_t count = 0;

	request_block(request);
	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = tree_read(snap->tree, node_snap_inode(request->id), data, size, offset, &count);
	*ret = (struct slice){.data = data, .size = count};
	return handle_put(request, snap, r);
}

static int snap_readlink(struct fs_request *request, struct buf *ret)
{
	struct snap_handle *snap;
	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = tree_readlink(snap->tree, node_snap_inode(request->id), ret);
	return handle_put(request, snap, r);
}

static int snap_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	struct snap_handle *snap;
	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	r = view_tree_getxattr(request, snap->tree, node_snap_inode(request->id), name, ret);
	return handle_put(request, snap, r);
}

static int snap_listxattr(struct fs_request *request, struct buf *ret)
{
	struct snap_handle *snap;
	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	if (node_snap_inode(request->id) != TREE_SPACE) /* whose attributes are internal */
		r = tree_listxattr(snap->tree, node_snap_inode(request->id), ret);
	return handle_put(request, snap, r);
}

/* The attributes in a snapshot are stored ones, so a change must fail instead of being ignored. */
static int snap_setattr(struct fs_request *, const uint64_t *, const struct setting *,
			struct entry *)
{
	return -EROFS;
}

const struct view view_snapshot = {
	.name = "a snapshot",
	.getattr = snap_getattr,
	.setattr = snap_setattr,
	.lookup = snap_lookup,
	.readdir = snap_readdir,
	.open = snap_open,
	.release = snap_release,
	.resume = snap_resume,
	.read = snap_read,
	.seek = snap_seek,
	.extents = snap_extents,
	.copy = snap_copy,
	.readlink = snap_readlink,
	.getxattr = snap_getxattr,
	.listxattr = snap_listxattr,
	.special_files = true,
	.read_only = true,
};

/* ---- snap/ ---------------------------------------------------------------------------------- */

static int snaps_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	int64_t newest_ns;

	if (tree_log_is_unreachable(live_tree(request)))
		return -EIO;
	const size_t count = tree_snapshot_count(live_tree(request), &newest_ns);
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_SNAPS, 0755), (unsigned)count);
	const uint64_t state[] = {count, (uint64_t)newest_ns};
	/* An earlier mount may have deleted a snapshot. */
	const uint64_t known_ns =
		(uint64_t)newest_ns > fs_started_ns(request->fs) ? (uint64_t)newest_ns : 0;
	attr_set_time(&ret->attr,
		      change_time_of(request->fs, NODE_SNAPS, known_ns, state, ARRAY_SIZE(state)));
	ret->attr_timeout = FS_BRIEFLY;
	return 0;
}

static int fill_snapshot(struct fs_request *request, const struct tree_snapshot *snapshot,
			 struct entry *ret)
{
	struct tree_attr attr;
	struct snap_handle *snap = nullptr; /* gcc does not see that it is set */

	int r = snap_handle_of(handles_of(request), live_tree(request), snapshot, &snap);
	if (r < 0)
		return r;
	r = tree_attr(snap->tree, TREE_TOP, &attr);
	if (r == 0)
		fill(snap, &attr, ret);
	if (snapshot->undo) /* the tree deletes it without telling the kernel */
		ret->entry_timeout = FS_NEVER;
	return handle_put(request, snap, r);
}

static int snaps_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_snapshot snapshot;

	int r = tree_snapshot_find(live_tree(request), name, &snapshot);
	return r < 0 ? r : fill_snapshot(request, &snapshot, ret);
}

struct listing_snaps {
	struct fs_request *request;
	struct listing *listing;
	int result;
};

static bool list_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct listing_snaps *listing = arg;
	struct entry entry = {};

	int r = fill_snapshot(listing->request, snapshot, &entry);
	if (r == -ESTALE)
		return true; /* deleted concurrently */
	listing->result = r;
	return listing->result == 0 &&
	       listing_add(listing->listing, snapshot->name, &entry, snapshot->number);
}

static int snaps_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			 struct listing *listing)
{
	struct listing_snaps snaps = {.request = request, .listing = listing};
	int r = tree_snapshots_after(live_tree(request), offset, list_snapshot, &snaps);
	return r < 0 ? r : snaps.result;
}

/* With undo=yes, the sticky bit asks for an undo snapshot. */
static int snaps_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret)
{
	struct call_snapshot params = {.undo = (mode & S_ISVTX) != 0};

	const int r = request_call(
		request, &(struct call){CALL_SNAPSHOT_CREATE, .params = &params, .input = name});
	return r < 0 ? r : snaps_lookup(request, name, ret);
}

static int snaps_rmdir(struct fs_request *request, const char *name)
{
	return request_call(request, &(struct call){CALL_SNAPSHOT_DELETE, .input = name});
}

static const struct view view_snaps = {
	.name = "snap",
	.getattr = snaps_getattr,
	.lookup = snaps_lookup,
	.readdir = snaps_readdir,
	.mkdir = snaps_mkdir,
	.rmdir = snaps_rmdir,
	.sends_updates = true,
};

/* ---- The module ----------------------------------------------------------------------------- */

static int module_snap_start(struct fs *fs, struct reterr *, void **ret_state)
{
	fs_add_fixed(fs, NODE_SNAPS, &view_snaps);
	fs_set_view(fs, NODE_SNAP, &view_snapshot);
	if (!*ret_state)
		*ret_state = calloc(1, sizeof(struct snaps));
	struct snaps *snaps = *ret_state;
	if (!snaps)
		return -ENOMEM;
	int r = snaps->handles ? 0 : snap_handles_new(&snaps->handles);
	if (r < 0 || !fs->options.properties || fs->options.read_only || fs_only_reads(fs))
		return r;
	return snap_schedule_start(fs, snaps->handles, &snaps->schedule);
}

void view_snap_prepare_stop(struct fs *fs, const struct remote_caller *caller)
{
	const struct snaps *snaps = fs->states[FS_MODULE_SNAP];

	snap_schedule_prepare_stop(snaps ? snaps->schedule : nullptr, caller);
}

static int module_snap_finish(struct fs *, void *state, struct reterr *)
{
	struct snaps *snaps = state;

	snap_schedule_stop(snaps->schedule);
	snaps->schedule = nullptr;
	return 0;
}

static void module_snap_suspend(struct fs *, void *state)
{
	const struct snaps *snaps = state;

	snap_handles_suspend(snaps->handles);
}

static void module_snap_stop(struct fs *, void *state)
{
	struct snaps *snaps = state;

	snap_handles_free(snaps->handles);
	free(snaps);
}

const struct module module_snap = {.start = module_snap_start,
				   .finish = module_snap_finish,
				   .stop = module_snap_stop,
				   .suspend = module_snap_suspend};
