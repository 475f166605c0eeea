/*
 * snap/: snapshots of all ordinary files. `mkdir` makes one, `rmdir` gives it up, and below it everything is as it was.
 *
 * A snapshot that somebody has looked into is a *past*, with a slot. A node id has the slot and the number of the inode. No slot
 * is used twice in a mount, so that an id never means something else.
 *
 * A snapshot can be given up at any time, also by another member of a cluster, and then a merge drops what it kept. So what was
 * read from it counts only if it is still there afterwards.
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
#include "fs/posix/view_tree.h"
#include "tree/tree.h"

enum { SLOTS = NODE_SNAP_SLOT_MAX + 1 };

struct past {
	struct past *next;
	uint32_t slot;
	unsigned users; /* operations that read it now */
	bool gone;      /* the last user frees it */
	struct tree_snapshot snapshot;
	struct tree *tree; /* NULL: a role has ended, and nobody has looked into it since */
};

struct snaps {
	atomic_bool assigned; /* assign_slots() has succeeded */
	pthread_mutex_t lock; /* of all below */
	struct past *pasts;
	uint64_t used[SLOTS / 64]; /* bitmap of the slots assigned in this mount */
};

static struct snaps *snaps_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_SNAP);
}

static struct tree *present_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_TREE);
}

/* ---- Pasts ---------------------------------------------------------------------------------- */

/* L: the past that has SLOT; NULL: none. */
static struct past *past_of_slot(const struct snaps *snaps, uint32_t slot)
{
	struct past *past = snaps->pasts;
	while (past && past->slot != slot)
		past = past->next;
	return past;
}

/* L: the same for SNAPSHOT. */
static struct past *past_of_snapshot(const struct snaps *snaps,
				     const struct tree_snapshot *snapshot)
{
	struct past *past = snaps->pasts;
	while (past && (past->snapshot.number != snapshot->number ||
			past->snapshot.time_ns != snapshot->time_ns))
		past = past->next;
	return past;
}

static void past_free(struct past *past)
{
	(void)!tree_close(past->tree, NULL); /* nothing was written to it */
	free(past);
}

/* L */
MUST_CHECK static int past_load(const struct fs_request *request, struct past *past)
{
	return past->tree ? 0
			  : tree_snapshot_open(present_of(request), &past->snapshot, &past->tree);
}

/* L: nobody finds PAST any more. */
static void past_forget(struct snaps *snaps, struct past *past)
{
	struct past **link = &snaps->pasts;
	while (*link != past)
		link = &(*link)->next;
	*link = past->next;
	past->gone = true;
}

/* Ends a use of PAST whose result is R. Returns that, or -ESTALE if the snapshot was given up. */
MUST_CHECK static int past_end(const struct fs_request *request, struct past *past, int r)
{
	struct snaps *snaps = snaps_of(request);
	int there = tree_snapshot_check(present_of(request), &past->snapshot);

	(void)pthread_mutex_lock(&snaps->lock);
	if (there == -ESTALE && !past->gone)
		past_forget(snaps, past);
	bool last = --past->users == 0 && past->gone;
	(void)pthread_mutex_unlock(&snaps->lock);
	if (last)
		past_free(past);
	return there < 0 ? there : r;
}

/* Frees the pasts of snapshots that were given up, and that nobody has looked into since. */
static void pasts_tidy(const struct fs_request *request)
{
	struct snaps *snaps = snaps_of(request);

	for (uint32_t below = UINT32_MAX;;) {
		(void)pthread_mutex_lock(&snaps->lock);
		struct past *past = snaps->pasts; /* the greatest slot is the first */
		while (past && past->slot >= below)
			past = past->next;
		if (past)
			past->users++;
		(void)pthread_mutex_unlock(&snaps->lock);
		if (!past)
			return;
		below = past->slot;
		(void)!past_end(request, past, 0);
	}
}

static uint32_t preferred_slot(const struct tree_snapshot *snapshot)
{
	return (uint32_t)(snapshot->number % SLOTS);
}

/* Lock held. Adds a handle for SNAPSHOT. -ENOSPC all slots are used up until the next mount. */
MUST_CHECK static int past_add(struct snaps *snaps, const struct tree_snapshot *snapshot,
			       struct past **ret)
{
	uint32_t slot = preferred_slot(snapshot);
	while (snaps->used[slot / 64] >> slot % 64 & 1) {
		slot = (slot + 1) % SLOTS;
		if (slot == preferred_slot(snapshot))
			return -ENOSPC;
	}
	struct past *past = malloc(sizeof(*past)), **link = &snaps->pasts;
	if (!past)
		return -ENOMEM;
	while (*link && (*link)->slot > slot)
		link = &(*link)->next;
	*past = (struct past){.next = *link, .slot = slot, .snapshot = *snapshot};
	snaps->used[slot / 64] |= (uint64_t)1 << slot % 64;
	*ret = *link = past;
	return 0;
}

/* Returns the handle of SNAPSHOT with a reference, which past_end() drops. */
MUST_CHECK static int past_open(const struct fs_request *request,
				const struct tree_snapshot *snapshot, struct past **ret)
{
	struct snaps *snaps = snaps_of(request);

	(void)pthread_mutex_lock(&snaps->lock);
	*ret = past_of_snapshot(snaps, snapshot);
	int r = *ret ? 0 : past_add(snaps, snapshot, ret);
	if (r == 0)
		r = past_load(request, *ret);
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
	struct past *past = past_of_snapshot(assignment->snaps, snapshot);
	assignment->result = past ? 0 : past_add(assignment->snaps, snapshot, &past);
	(void)pthread_mutex_unlock(&assignment->snaps->lock);
	return assignment->result == 0;
}

/* At the first access, assigns the slots of all snapshots, oldest first, so that each mount resolves collisions alike. */
MUST_CHECK static int assign_slots(const struct fs_request *request)
{
	struct assignment assignment = {.snaps = snaps_of(request)};

	if (atomic_load(&assignment.snaps->assigned))
		return 0;
	int r = tree_snapshots(present_of(request), assign_slot, &assignment);
	if (r == 0 && assignment.result != -ENOSPC)
		r = assignment.result;
	if (r == 0)
		atomic_store(&assignment.snaps->assigned, true);
	return r;
}

/* The past of the node that REQUEST is about; then past_end(). -ESTALE it was given up. */
MUST_CHECK static int past_get(const struct fs_request *request, struct past **ret)
{
	struct snaps *snaps = snaps_of(request);

	int r = assign_slots(request);
	if (r < 0)
		return r;
	(void)pthread_mutex_lock(&snaps->lock);
	*ret = past_of_slot(snaps, node_snap_slot(request->id));
	r = *ret ? past_load(request, *ret) : -ESTALE;
	if (r == 0)
		(*ret)->users++;
	(void)pthread_mutex_unlock(&snaps->lock);
	return r;
}

/* ---- What is in a snapshot ------------------------------------------------------------------ */

static void fill(const struct past *past, const struct tree_attr *attr, struct entry *ret)
{
	struct tree_attr of = *attr;

	if (of.inode == TREE_TOP) /* `ls -l snap` says when each was made */
		of.mtime_ns = of.ctime_ns = past->snapshot.time_ns;
	view_tree_entry(&of, node_of_snap(past->slot, of.inode), ret);
	ret->attr.st_ino = inode_number_in_snapshot(past->snapshot.name, of.inode);
	ret->generation =
		(uint32_t)hash64_of(&past->snapshot.time_ns, sizeof(past->snapshot.time_ns));
}

int view_snap_parent(struct fs_request *request, uint64_t *ret)
{
	const uint64_t inode = node_snap_inode(request->id);
	struct past *past;
	uint64_t parent;

	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_parent(past->tree, inode, &parent);
	if (r == 0)
		*ret = inode == TREE_TOP ? NODE_SNAPS : node_of_snap(past->slot, parent);
	return past_end(request, past, r);
}

static int snap_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct tree_attr attr;
	struct past *past;

	(void)handle;
	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_attr(past->tree, node_snap_inode(request->id), &attr);
	if (r == 0)
		fill(past, &attr, ret);
	return past_end(request, past, r);
}

static int snap_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_attr attr;
	struct past *past;

	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_lookup(past->tree, node_snap_inode(request->id), name, &attr);
	if (r == 0)
		fill(past, &attr, ret);
	return past_end(request, past, r);
}

struct filling {
	const struct past *past;
	struct listing *listing;
	int result;
};

static bool list_name(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	struct filling *filling = arg;
	const struct past *past = filling->past;
	struct entry entry = {
		.id = node_of_snap(past->slot, inode),
		.attr = {.st_ino = inode_number_in_snapshot(past->snapshot.name, inode),
			 .st_mode = mode}};
	struct tree_attr attr;

	if (listing_wants_attr(filling->listing)) {
		filling->result = tree_attr(past->tree, inode, &attr);
		if (filling->result < 0)
			return false;
		fill(past, &attr, &entry);
	}
	return listing_add(filling->listing, name, &entry, position);
}

static int snap_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			struct listing *listing)
{
	struct filling filling = {.listing = listing};
	struct past *past;

	(void)handle;
	int r = past_get(request, &past);
	if (r < 0)
		return r;
	filling.past = past;
	r = tree_list(past->tree, node_snap_inode(request->id), offset, list_name, &filling);
	return past_end(request, past, r < 0 ? r : filling.result);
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
	struct past *past;
	size_t count = 0;

	(void)handle;
	(void)flags;
	request_block(request);
	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_read(past->tree, node_snap_inode(request->id), data, size, offset, &count);
	*ret = (struct slice){.data = data, .size = count};
	return past_end(request, past, r);
}

static int snap_readlink(struct fs_request *request, struct buf *ret)
{
	struct past *past;
	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_readlink(past->tree, node_snap_inode(request->id), ret);
	return past_end(request, past, r);
}

static int snap_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	struct past *past;
	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_getxattr(past->tree, node_snap_inode(request->id), name, ret);
	return past_end(request, past, r);
}

static int snap_listxattr(struct fs_request *request, struct buf *ret)
{
	struct past *past;
	int r = past_get(request, &past);
	if (r < 0)
		return r;
	r = tree_listxattr(past->tree, node_snap_inode(request->id), ret);
	return past_end(request, past, r);
}

static const struct view view_past = {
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
	const char *name; /* that is looked for; NULL: none */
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
	int r = tree_snapshots(present_of(request), summarize, &summary);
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
	struct past *past = NULL; /* gcc does not see that it is set */

	int r = assign_slots(request);
	if (r == 0)
		r = past_open(request, snapshot, &past);
	if (r < 0)
		return r;
	r = tree_attr(past->tree, TREE_TOP, &attr);
	if (r == 0)
		fill(past, &attr, ret);
	return past_end(request, past, r);
}

static int snaps_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct summary summary = {.name = name};

	int r = tree_snapshots(present_of(request), summarize, &summary);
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
		return true; /* it was given up meanwhile */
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
		pasts_tidy(request);
	int r = tree_snapshots(present_of(request), list_snapshot, &snaps);
	return r < 0 ? r : snaps.result;
}

/* Who has made a snapshot, or given one up, relies on it. */
static int sync_snapshots(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	return tree_sync(present_of(request), TREE_TOP, &caller, &request->err);
}

static int snaps_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret)
{
	struct tree_snapshot snapshot;

	(void)mode;
	request_leave(request);
	int r = mappings_write_back(request->fs);
	if (r == 0)
		r = tree_snapshot_make(present_of(request), name, &snapshot);
	if (r == 0)
		r = sync_snapshots(request);
	return r < 0 ? r : fill_snapshot(request, &snapshot, ret);
}

static int snaps_rmdir(struct fs_request *request, const char *name)
{
	request_leave(request);
	int r = tree_snapshot_remove(present_of(request), name);
	pasts_tidy(request);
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
	fs_set_view(fs, NODE_SNAP, &view_past);
	if (*ret_state)
		return 0;
	struct snaps *snaps = calloc(1, sizeof(*snaps));
	if (!snaps)
		return -ENOMEM;
	(void)pthread_mutex_init(&snaps->lock, NULL);
	*ret_state = snaps;
	return 0;
}

/* The slots stay, so that whoever reads a snapshot goes on. */
static void module_snap_suspend(struct fs *fs, void *state)
{
	const struct snaps *snaps = state;

	(void)fs;
	for (struct past *past = snaps->pasts; past; past = past->next) {
		(void)!tree_close(past->tree, NULL);
		past->tree = NULL;
	}
}

static void module_snap_stop(struct fs *fs, void *state)
{
	struct snaps *snaps = state;

	(void)fs;
	while (snaps->pasts) {
		struct past *past = snaps->pasts;
		snaps->pasts = past->next;
		past_free(past);
	}
	(void)pthread_mutex_destroy(&snaps->lock);
	free(snaps);
}

const struct module module_snap = {
	.start = module_snap_start, .stop = module_snap_stop, .suspend = module_snap_suspend};
