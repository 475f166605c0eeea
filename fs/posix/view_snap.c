/*
 * snap/: read-only snapshots of the tree. mkdir creates one, and rmdir deletes it.
 *
 * A snapshot is accessed through a handle, which has a slot number. A node id consists of the slot
 * and an inode. The slot derives from the snapshot's number, so NFS file handles survive a remount.
 * No slot is reused within a mount.
 *
 * A snapshot can be deleted at any time, also by another cluster member, and compaction then
 * discards its data. So a read is valid only if the snapshot still exists afterwards.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "fs/core/core.h"
#include "fs/core/inode_number.h"
#include "fs/core/mappings.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_snap.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "tree/tree.h"

enum { SLOTS = NODE_SNAP_SLOT_MAX + 1 };

struct snap_handle {
	struct snap_handle *next;
	uint32_t slot;
	unsigned users; /* operations in progress */
	bool deleted;   /* the snapshot was deleted; the last user frees the handle */
	struct tree_snapshot snapshot;
	struct tree *tree; /* opened on first use in each role */
};

struct snaps {
	atomic_bool assigned; /* assign_slots() has succeeded */
	pthread_mutex_t lock; /* protects the fields below */
	struct snap_handle *handles;
	uint64_t used[SLOTS / 64]; /* bitmap of the slots assigned in this mount */
};

static struct snaps *snaps_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_SNAP);
}

static struct tree *live_tree(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_TREE);
}

/* ---- Snapshot handles ----------------------------------------------------------------------- */

/* Lock held. Returns NULL if no handle has SLOT. */
static struct snap_handle *handle_of_slot(const struct snaps *snaps, uint32_t slot)
{
	struct snap_handle *snap = snaps->handles;
	while (snap && snap->slot != slot)
		snap = snap->next;
	return snap;
}

/* Lock held. Returns NULL if SNAPSHOT has no handle. */
static struct snap_handle *handle_of_snapshot(const struct snaps *snaps,
					      const struct tree_snapshot *snapshot)
{
	struct snap_handle *snap = snaps->handles;
	while (snap && (snap->snapshot.number != snapshot->number ||
			snap->snapshot.time_ns != snapshot->time_ns))
		snap = snap->next;
	return snap;
}

static void handle_free(struct snap_handle *snap)
{
	(void)!tree_close(snap->tree, NULL); /* nothing was written to it */
	free(snap);
}

/* Lock held. */
MUST_CHECK static int handle_load(const struct fs_request *request, struct snap_handle *snap)
{
	return snap->tree ? 0
			  : tree_snapshot_open(live_tree(request), &snap->snapshot, &snap->tree);
}

/* Lock held. Removes the handle from the list. */
static void handle_forget(struct snaps *snaps, struct snap_handle *snap)
{
	struct snap_handle **link = &snaps->handles;
	while (*link != snap)
		link = &(*link)->next;
	*link = snap->next;
	snap->deleted = true;
}

/*
 * Drops a reference. Returns R, the result of the operation, or -ESTALE if the snapshot was deleted
 * meanwhile.
 */
MUST_CHECK static int handle_put(const struct fs_request *request, struct snap_handle *snap, int r)
{
	struct snaps *snaps = snaps_of(request);
	int exists = tree_snapshot_check(live_tree(request), &snap->snapshot);

	(void)pthread_mutex_lock(&snaps->lock);
	if (exists == -ESTALE && !snap->deleted)
		handle_forget(snaps, snap);
	bool last = --snap->users == 0 && snap->deleted;
	(void)pthread_mutex_unlock(&snaps->lock);
	if (last)
		handle_free(snap);
	return exists < 0 ? exists : r;
}

/* Frees the handles of deleted snapshots. */
static void free_deleted_handles(const struct fs_request *request)
{
	struct snaps *snaps = snaps_of(request);

	for (uint32_t below = UINT32_MAX;;) {
		(void)pthread_mutex_lock(&snaps->lock);
		struct snap_handle *snap = snaps->handles; /* sorted by descending slot */
		while (snap && snap->slot >= below)
			snap = snap->next;
		if (snap)
			snap->users++;
		(void)pthread_mutex_unlock(&snaps->lock);
		if (!snap)
			return;
		below = snap->slot;
		(void)!handle_put(request, snap, 0);
	}
}

static uint32_t preferred_slot(const struct tree_snapshot *snapshot)
{
	return (uint32_t)(snapshot->number % SLOTS);
}

/* Lock held. Adds a handle for SNAPSHOT. -ENOSPC all slots are used up until the next mount. */
MUST_CHECK static int handle_add(struct snaps *snaps, const struct tree_snapshot *snapshot,
				 struct snap_handle **ret)
{
	uint32_t slot = preferred_slot(snapshot);
	while (snaps->used[slot / 64] >> slot % 64 & 1) {
		slot = (slot + 1) % SLOTS;
		if (slot == preferred_slot(snapshot))
			return -ENOSPC;
	}
	struct snap_handle *snap = malloc(sizeof(*snap)), **link = &snaps->handles;
	if (!snap)
		return -ENOMEM;
	while (*link && (*link)->slot > slot)
		link = &(*link)->next;
	*snap = (struct snap_handle){.next = *link, .slot = slot, .snapshot = *snapshot};
	snaps->used[slot / 64] |= (uint64_t)1 << slot % 64;
	*ret = *link = snap;
	return 0;
}

/* Returns the handle of SNAPSHOT with a reference, which handle_put() drops. */
MUST_CHECK static int handle_open(const struct fs_request *request,
				  const struct tree_snapshot *snapshot, struct snap_handle **ret)
{
	struct snaps *snaps = snaps_of(request);

	(void)pthread_mutex_lock(&snaps->lock);
	*ret = handle_of_snapshot(snaps, snapshot);
	int r = *ret ? 0 : handle_add(snaps, snapshot, ret);
	if (r == 0)
		r = handle_load(request, *ret);
	if (r == 0)
		(*ret)->users++;
	(void)pthread_mutex_unlock(&snaps->lock);
	return r;
}

struct assignment {
	struct snaps *snaps;
	int result;
};

static bool assign_slot(void *arg, const struct tree_snapshot *snapshot)
{
	struct assignment *assignment = arg;

	(void)pthread_mutex_lock(&assignment->snaps->lock);
	struct snap_handle *snap = handle_of_snapshot(assignment->snaps, snapshot);
	assignment->result = snap ? 0 : handle_add(assignment->snaps, snapshot, &snap);
	(void)pthread_mutex_unlock(&assignment->snaps->lock);
	return assignment->result == 0;
}

/* At the first access, assigns the slots of all snapshots, oldest first, so that each mount resolves collisions alike. */
MUST_CHECK static int assign_slots(const struct fs_request *request)
{
	struct assignment assignment = {.snaps = snaps_of(request)};

	if (atomic_load(&assignment.snaps->assigned))
		return 0;
	int r = tree_snapshots(live_tree(request), assign_slot, &assignment);
	if (r == 0 && assignment.result != -ENOSPC)
		r = assignment.result;
	if (r == 0)
		atomic_store(&assignment.snaps->assigned, true);
	return r;
}

/* Like handle_open(), for the snapshot that contains the request's node. -ESTALE it was deleted. */
MUST_CHECK static int handle_get(const struct fs_request *request, struct snap_handle **ret)
{
	struct snaps *snaps = snaps_of(request);

	int r = assign_slots(request);
	if (r < 0)
		return r;
	(void)pthread_mutex_lock(&snaps->lock);
	*ret = handle_of_slot(snaps, node_snap_slot(request->id));
	r = *ret ? handle_load(request, *ret) : -ESTALE;
	if (r == 0)
		(*ret)->users++;
	(void)pthread_mutex_unlock(&snaps->lock);
	return r;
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

	int r = top_layout(request->fs) == LAYOUT_STANDARD ? top_has_space_files(snap->tree) : 0;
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

static int snap_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct tree_attr attr;
	struct snap_handle *snap;

	(void)handle;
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
	if (r == 0)
		fill(snap, &attr, ret);
	else if (r == -ENOENT && node_snap_inode(request->id) == TREE_TOP &&
		 strcmp(name, "space") == 0)
		r = space_entry(request, snap, ret);
	return handle_put(request, snap, r);
}

enum { POSITION_SPACE = 1 }; /* readdir offset after space/; those of files follow */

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

static int snap_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			struct listing *listing)
{
	struct filling filling = {.listing = listing};
	struct snap_handle *snap;

	(void)handle;
	int r = handle_get(request, &snap);
	if (r < 0)
		return r;
	if (offset == 0 && node_snap_inode(request->id) == TREE_TOP) {
		struct entry entry = {0};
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
	(void)request;
	ret->keep_cache = true;
	ret->flushless = true;
	return flags & (O_WRONLY | O_RDWR) ? -EROFS : 0;
}

static int snap_read(struct fs_request *request, uint64_t handle, int flags, void *data,
		     size_t size, uint64_t offset, struct slice *ret)
{
	struct snap_handle *snap;
	size_t count = 0;

	(void)handle;
	(void)flags;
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
	r = tree_getxattr(snap->tree, node_snap_inode(request->id), name, ret);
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

static const struct view view_snapshot = {
	.name = "a snapshot",
	.getattr = snap_getattr,
	.lookup = snap_lookup,
	.readdir = snap_readdir,
	.open = snap_open,
	.read = snap_read,
	.readlink = snap_readlink,
	.getxattr = snap_getxattr,
	.listxattr = snap_listxattr,
	.special_files = true,
	.read_only = true,
};

/* ---- snap/ ---------------------------------------------------------------------------------- */

struct summary {
	const char *name; /* to search for, or NULL */
	struct tree_snapshot found;
	unsigned count;
	int64_t newest_ns;
};

static bool summarize(void *arg, const struct tree_snapshot *snapshot)
{
	struct summary *summary = arg;

	summary->count++;
	summary->newest_ns = snapshot->time_ns;
	if (summary->name && strcmp(summary->name, snapshot->name) == 0)
		summary->found = *snapshot;
	return true;
}

static int snaps_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct summary summary = {.name = NULL};

	(void)handle;
	int r = tree_snapshots(live_tree(request), summarize, &summary);
	if (r < 0)
		return r;
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_SNAPS, 0755), summary.count);
	attr_set_time(&ret->attr, (uint64_t)summary.newest_ns);
	ret->attr_timeout = FS_BRIEFLY;
	return 0;
}

static int fill_snapshot(struct fs_request *request, const struct tree_snapshot *snapshot,
			 struct entry *ret)
{
	struct tree_attr attr;
	struct snap_handle *snap = NULL; /* gcc does not see that it is set */

	int r = assign_slots(request);
	if (r == 0)
		r = handle_open(request, snapshot, &snap);
	if (r < 0)
		return r;
	r = tree_attr(snap->tree, TREE_TOP, &attr);
	if (r == 0)
		fill(snap, &attr, ret);
	return handle_put(request, snap, r);
}

static int snaps_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct summary summary = {.name = name};

	int r = tree_snapshots(live_tree(request), summarize, &summary);
	if (r < 0)
		return r;
	return summary.found.number ? fill_snapshot(request, &summary.found, ret) : -ENOENT;
}

struct listing_snaps {
	struct fs_request *request;
	struct listing *listing;
	uint64_t after;
	int result;
};

static bool list_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct listing_snaps *listing = arg;
	struct entry entry = {0};

	if (snapshot->number <= listing->after)
		return true;
	int r = fill_snapshot(listing->request, snapshot, &entry);
	if (r == -ESTALE)
		return true; /* deleted concurrently */
	listing->result = r;
	return listing->result == 0 &&
	       listing_add(listing->listing, snapshot->name, &entry, snapshot->number);
}

static int snaps_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			 struct listing *listing)
{
	struct listing_snaps snaps = {.request = request, .listing = listing, .after = offset};
	(void)handle;
	if (offset == 0)
		free_deleted_handles(request);
	int r = tree_snapshots(live_tree(request), list_snapshot, &snaps);
	return r < 0 ? r : snaps.result;
}

/* The creation or deletion of a snapshot is durable when the system call returns. */
static int sync_snapshots(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	return tree_sync(live_tree(request), TREE_TOP, &caller, &request->err);
}

static int snaps_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret)
{
	struct tree_snapshot snapshot;

	(void)mode;
	request_block_unrepeatable(request);
	int r = mappings_write_back(request->fs);
	if (r == 0)
		r = tree_snapshot_make(live_tree(request), name, &snapshot);
	if (r == 0)
		r = sync_snapshots(request);
	return r < 0 ? r : fill_snapshot(request, &snapshot, ret);
}

static int snaps_rmdir(struct fs_request *request, const char *name)
{
	request_block_unrepeatable(request);
	int r = tree_snapshot_remove(live_tree(request), name);
	free_deleted_handles(request);
	return r < 0 ? r : sync_snapshots(request);
}

static const struct view view_snaps = {
	.name = "snap",
	.getattr = snaps_getattr,
	.lookup = snaps_lookup,
	.readdir = snaps_readdir,
	.mkdir = snaps_mkdir,
	.rmdir = snaps_rmdir,
};

/* ---- The module ----------------------------------------------------------------------------- */

static int module_snap_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	(void)err;
	fs_add_fixed(fs, NODE_SNAPS, &view_snaps);
	fs_set_view(fs, NODE_SNAP, &view_snapshot);
	if (*ret_state)
		return 0;
	struct snaps *snaps = calloc(1, sizeof(*snaps));
	if (!snaps)
		return -ENOMEM;
	(void)pthread_mutex_init(&snaps->lock, NULL);
	*ret_state = snaps;
	return 0;
}

/* Handles keep their slots, so that readers continue in the next role. */
static void module_snap_suspend(struct fs *fs, void *state)
{
	const struct snaps *snaps = state;

	(void)fs;
	for (struct snap_handle *snap = snaps->handles; snap; snap = snap->next) {
		(void)!tree_close(snap->tree, NULL);
		snap->tree = NULL;
	}
}

static void module_snap_stop(struct fs *fs, void *state)
{
	struct snaps *snaps = state;

	(void)fs;
	while (snaps->handles) {
		struct snap_handle *snap = snaps->handles;
		snaps->handles = snap->next;
		handle_free(snap);
	}
	(void)pthread_mutex_destroy(&snaps->lock);
	free(snaps);
}

const struct module module_snap = {
	.start = module_snap_start, .stop = module_snap_stop, .suspend = module_snap_suspend};
