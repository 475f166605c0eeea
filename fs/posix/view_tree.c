/*
 * The view of regular files and directories, backed by tree/tree.h. A node id contains the inode,
 * so this view keeps no per-node state. The top directory is NODE_TOP.
 *
 * All modifications pass through the kernel, which may therefore cache names, attributes and data
 * indefinitely.
 */
#include "fs/posix/view_tree.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "engine/engine.h"
#include "fs/core/atime.h"
#include "fs/core/core.h"
#include "fs/core/files/xattr.h"
#include "fs/core/node/inode_number.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_top.h"
#include "status/members.h"
#include "tree/tree.h"

enum { STAT_UNIT = 512 };

static struct tree *tree_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_TREE);
}

/* Returns the tree for a metadata read. In a clone, that read may block on the remote. */
static struct tree *tree_for_metadata(struct fs_request *request)
{
	struct tree *tree = tree_of(request);
	if (request->fs->options.cloud && tree_may_wait_for_cloud(tree))
		request_block(request);
	return tree;
}

/* The node id of INODE. It inherits NODE_AUXILIARY from the node of REQUEST. */
static uint64_t id_of(const struct fs_request *request, uint64_t inode)
{
	if (inode == TREE_TOP)
		return NODE_TOP;
	const uint64_t id = node_of_tree(inode) |
			    (node_is_auxiliary(request->id) ? NODE_AUXILIARY : 0);
	return revoked_current_id(&request->fs->revoked, id);
}

static uint64_t inode_of(uint64_t id)
{
	return id == NODE_TOP ? (uint64_t)TREE_TOP : node_tree_inode(id);
}

/* Whether NAME is reserved for a view, and so cannot be created, removed or replaced. */
static bool is_reserved(struct fs_request *request, uint64_t directory, const char *name)
{
	return directory == NODE_TOP && name && top_find(request, name) > 0;
}

/*
 * Until the tree is first modified, a restore through wal/in/ can replace it unknown to the kernel.
 */
static bool may_be_replaced(const struct fs_request *request)
{
	return !request->fs->options.read_only && !tree_has_own_log(tree_of(request));
}

/* Whether the kernel's page cache is still valid. */
static bool keeps_cache(const struct fs_request *request)
{
	return !atomic_load(&request->fs->tree_replaced);
}

/* ---- Attributes ----------------------------------------------------------------------------- */

static struct timespec timespec_of(int64_t ns)
{
	struct timespec time = {.tv_sec = ns / 1000000000, .tv_nsec = ns % 1000000000};
	if (time.tv_nsec < 0) { /* before 1970 */
		time.tv_sec--;
		time.tv_nsec += 1000000000;
	}
	return time;
}

/* Clamps TIME to the range that an inode can store: the years 1677 to 2262. */
static int64_t ns_of(const struct timespec *time)
{
	int64_t ns;

	if (__builtin_mul_overflow(time->tv_sec, 1000000000, &ns) ||
	    __builtin_add_overflow(ns, time->tv_nsec, &ns))
		return time->tv_sec < 0 ? INT64_MIN : INT64_MAX;
	return ns;
}

void view_tree_entry(const struct tree_attr *attr, uint64_t id, struct entry *ret)
{
	ret->id = id;
	ret->entry_timeout = FS_FOREVER;
	ret->attr_timeout = attr->settled ? FS_FOREVER : FS_BRIEFLY;
	ret->birth = timespec_of(attr->birth_ns);
	/* The inode of a file that was lost in a crash is allocated again. */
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
		.st_atim = timespec_of(attr->atime_ns),
		.st_mtim = timespec_of(attr->mtime_ns),
		.st_ctim = timespec_of(attr->ctime_ns),
	};
}

static void entry_fill(const struct fs_request *request, const struct tree_attr *attr,
		       struct entry *ret)
{
	view_tree_entry(attr, id_of(request, attr->inode), ret);
	if (attr->inode == TREE_TOP)
		ret->attr.st_nlink += top_count(request->fs);
	if (attr->inode == TREE_TOP && request->fs->placeholder)
		ret->attr_timeout = FS_BRIEFLY;
	if (may_be_replaced(request)) {
		ret->entry_timeout = FS_NEVER;
		ret->attr_timeout = FS_BRIEFLY;
	}
	if (!node_is_auxiliary(ret->id))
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

/* If R is 0, calls the `changed` hook of each module. Returns R. */
static int notify_changed(const struct fs_request *request, int r)
{
	for (size_t i = 0; r == 0 && i < FS_MODULES; i++)
		if (request->fs->modules[i]->changed)
			request->fs->modules[i]->changed(request);
	return r;
}

static int tree_node_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct tree_attr attr;
	(void)handle;
	int r = tree_attr(tree_for_metadata(request), inode_of(request->id), &attr);
	if (r == 0)
		entry_fill(request, &attr, ret);
	return r;
}

static int tree_node_setattr(struct fs_request *request, const uint64_t *handle,
			     const struct setting *setting, struct entry *ret)
{
	static const struct {
		unsigned ours, trees;
	} pairs[] = {
		{SET_MODE, TREE_SET_MODE}, {SET_UID, TREE_SET_UID},     {SET_GID, TREE_SET_GID},
		{SET_SIZE, TREE_SET_SIZE}, {SET_ATIME, TREE_SET_ATIME}, {SET_MTIME, TREE_SET_MTIME},
	};
	struct tree_attr attr = {
		.mode = setting->attr.st_mode,
		.uid = setting->attr.st_uid,
		.gid = setting->attr.st_gid,
		.size = (uint64_t)setting->attr.st_size,
		.atime_ns = ns_of(&setting->attr.st_atim),
		.mtime_ns = ns_of(&setting->attr.st_mtim),
	};
	unsigned set = 0;

	(void)handle;
	for (size_t i = 0; i < ARRAY_SIZE(pairs); i++)
		set |= setting->valid & pairs[i].ours ? pairs[i].trees : 0;
	/* Linux clears the set-id bits on chown, and on truncation by an unprivileged caller. */
	if (setting->valid & (SET_UID | SET_GID) ||
	    (setting->valid & SET_SIZE && request->uid != 0))
		set |= TREE_DROP_SETID;
	if (setting->valid & SET_SIZE) {
		request_block_unrepeatable(request);
	} else if (setting->valid & SET_MTIME &&
		   mappings_is_tracked(&request->fs->mappings, request->id)) {
		/* A later writeback of mapped pages would overwrite the time. (A truncation blocks writeback.) */
		request_block_unrepeatable(request);
		fs_invalidate_data(request->fs, request->id);
	}
	int r = notify_changed(
		request, tree_set(tree_of(request), inode_of(request->id), set, &attr, &attr));
	if (r == 0)
		entry_fill(request, &attr, ret);
	return r;
}

/*
 * Updates the access time. CACHED means that reads may have hit the page cache: the open or close
 * then counts as the access, and the kernel's attributes are invalidated.
 */
static void note_access(struct fs_request *request, int flags, bool cached)
{
	uint64_t inode = inode_of(request->id);

	/* A backup that reads auxiliary files must not make the log grow. */
	if (node_is_auxiliary(request->id))
		return;
	if (flags & O_NOATIME || !tree_access_counts(tree_of(request), inode) ||
	    !atime_is_kept(request->fs->atime_mode, request->fs->device))
		return;
	tree_accessed(tree_of(request), inode);
	if (cached)
		fs_invalidate_attr(request->fs, request->id);
}

/* ---- Directories ---------------------------------------------------------------------------- */

static int tree_node_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_attr attr;

	const int reserved = request->id == NODE_TOP ? top_find(request, name) : 0;
	if (reserved != 0)
		return reserved < 0 ? reserved : fs_entry_of(request, (uint64_t)reserved, ret);
	int r = tree_lookup(tree_for_metadata(request), inode_of(request->id), name, &attr);
	if (r == -ENOENT) {
		*ret = (struct entry){.entry_timeout = may_be_replaced(request) ? FS_NEVER
										: FS_FOREVER};
		return 0;
	}
	if (r == 0)
		entry_fill(request, &attr, ret);
	return r;
}

/* Pins an open inode, except the top directory, so that reload.c can replace the tree while it is open. */
MUST_CHECK static int hold(const struct fs_request *request, uint64_t id, int flags)
{
	if (id == NODE_TOP)
		return 0;
	int r = tree_hold(tree_of(request), inode_of(id));
	if (r < 0)
		return r;
	r = mappings_track(&request->fs->mappings, id, flags);
	if (r < 0)
		tree_release(tree_of(request), inode_of(id));
	return r;
}

static int tree_node_opendir(struct fs_request *request, struct opened *ret)
{
	/*
	 * The kernel's readdir cache is shared by all readers. One that started before a name was created can complete the
	 * cache, and a later reader then misses that name. So the cache is safe for immutable directories only.
	 */
	ret->cache_readdir = false;
	note_access(request, 0, true);
	return hold(request, request->id, O_RDONLY);
}

static void tree_node_releasedir(struct fs_request *request, uint64_t handle)
{
	(void)handle;
	if (request->id != NODE_TOP)
		tree_release(tree_of(request), inode_of(request->id));
}

/* Names are read in batches, because attributes cannot be fetched from within tree_list(). */
enum { LIST_BATCH = 64 };

struct batch {
	struct listed {
		char name[TREE_NAME_MAX + 1];
		uint64_t inode, position;
		uint32_t mode;
	} entries[LIST_BATCH];
	size_t count;
};

static bool note_entry(void *arg, const char *name, uint64_t inode, uint32_t mode,
		       uint64_t position)
{
	struct batch *batch = arg;
	struct listed *listed = &batch->entries[batch->count++];
	listed->inode = inode;
	listed->mode = mode;
	listed->position = position;
	(void)memccpy(listed->name, name, '\0', sizeof(listed->name));
	return batch->count < LIST_BATCH;
}

static bool list_batch(struct fs_request *request, const struct batch *batch, uint64_t base,
		       struct listing *listing)
{
	for (size_t i = 0; i < batch->count; i++) {
		const struct listed *listed = &batch->entries[i];
		struct tree_attr attr;
		struct entry entry = {
			.attr = {.st_ino = inode_number_of(id_of(request, listed->inode)),
				 .st_mode = listed->mode}};
		/* If the inode cannot be read, list the name without a node id. Its lookup then reports the error. */
		if (listing_wants_attr(listing) &&
		    tree_attr(tree_of(request), listed->inode, &attr) == 0)
			entry_fill(request, &attr, &entry);
		if (!listing_add(listing, listed->name, &entry, base + listed->position))
			return false;
	}
	return true;
}

int view_tree_list(struct fs_request *request, uint64_t base, uint64_t offset,
		   struct listing *listing)
{
	uint64_t after = offset > base ? offset - base : 0;
	struct batch batch;
	bool full = false;
	int r = 0;

	while (r == 0 && !full) {
		batch.count = 0;
		r = tree_list(tree_for_metadata(request), inode_of(request->id), after, note_entry,
			      &batch);
		if (batch.count == 0)
			break;
		after = batch.entries[batch.count - 1].position;
		full = !list_batch(request, &batch, base, listing);
	}
	return r;
}

static int tree_node_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			     struct listing *listing)
{
	bool full = false;
	int r = 0;

	(void)handle;
	if (request->id == NODE_TOP && offset < TOP_POSITIONS)
		r = top_list(request, offset, listing, &full);
	return r < 0 || full ? r : view_tree_list(request, TOP_POSITIONS, offset, listing);
}

static int tree_node_fsyncdir(struct fs_request *request)
{
	/*
	 * The caller may be syncing changes that this member accepted as leader, and those may be
	 * lost.
	 */
	if (request->fs->had_role[FS_ROLE_LEADER] && request->fs->options.role == FS_ROLE_FOLLOWER)
		return request_check_leader(request);
	request_block(request);
	const struct remote_caller caller = request_caller(request);
	int r = tree_sync(tree_of(request), inode_of(request->id), &caller, &request->err);
	/* An fsync of the mountpoint also covers the other views. */
	for (size_t i = 0; r == 0 && request->id == NODE_TOP && i < FS_MODULES; i++)
		if (request->fs->modules[i]->sync)
			r = request->fs->modules[i]->sync(request);
	if (r == 0 && request->id == NODE_TOP)
		r = engine_sync_for(request->engine, &caller, &request->err);
	return r;
}

/* ---- Creating and removing ------------------------------------------------------------------ */

MUST_CHECK static int make(struct fs_request *request, const char *name, mode_t mode, dev_t device,
			   const char *target, struct entry *ret)
{
	struct tree_attr attr;
	struct tree_new wanted = {
		.parent = inode_of(request->id),
		.name = name,
		.mode = mode,
		.uid = request->uid,
		.gid = request->gid,
		.device = (uint32_t)device,
		.umask = request->umask,
		.target = target,
	};

	if (is_reserved(request, request->id, name))
		return -EEXIST;
	if (tree_make_waits(tree_of(request)))
		workers_block();
	int r = notify_changed(request, tree_make(tree_of(request), &wanted, &attr));
	if (r == 0)
		entry_fill(request, &attr, ret);
	return r;
}

static int tree_node_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			    struct entry *ret, struct opened *ret_opened)
{
	int r = make(request, name, S_IFREG | (mode & 07777), 0, NULL, ret);
	if (r < 0)
		return r;
	ret_opened->keep_cache = true;
	ret_opened->flushless = true;
	return hold(request, ret->id, flags);
}

static int tree_node_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
			   struct entry *ret)
{
	return make(request, name, mode, device, NULL, ret);
}

static int tree_node_mkdir(struct fs_request *request, const char *name, mode_t mode,
			   struct entry *ret)
{
	return make(request, name, S_IFDIR | (mode & 07777), 0, NULL, ret);
}

static int tree_node_symlink(struct fs_request *request, const char *name, const char *target,
			     struct entry *ret)
{
	return make(request, name, S_IFLNK | 0777, 0, target, ret);
}

static int tree_node_link(struct fs_request *request, uint64_t id, const char *name,
			  struct entry *ret)
{
	struct tree_attr attr;

	if (is_reserved(request, request->id, name))
		return -EEXIST;
	if (node_kind(id) != NODE_TREE || node_is_auxiliary(id))
		return -EXDEV;
	int r = tree_link(tree_of(request), inode_of(id), inode_of(request->id), name, &attr);
	if (r == 0)
		entry_fill(request, &attr, ret);
	return r;
}

/*
 * Pins the inode of NAME before it is removed or REPLACED (unlinked.h). Pass the result to
 * removed().
 */
static uint64_t keep(const struct fs_request *request, uint64_t directory, const char *name,
		     bool replaced)
{
	return unlinked_keep(&request->fs->unlinked, tree_of(request), inode_of(directory), name,
			     replaced);
}

/* Unpins KEPT if the removal has failed. Returns R. */
static int removed(const struct fs_request *request, uint64_t kept, int r)
{
	if (r < 0)
		unlinked_drop(&request->fs->unlinked, tree_of(request), kept);
	return notify_changed(request, r);
}

void view_tree_forget(struct fs *fs, uint64_t id)
{
	unlinked_drop(&fs->unlinked, fs_state(fs, FS_MODULE_TREE), inode_of(id));
}

static int tree_node_unlink(struct fs_request *request, const char *name)
{
	if (is_reserved(request, request->id, name))
		return -EISDIR;
	const uint64_t kept = keep(request, request->id, name, false);
	return removed(request, kept, tree_unlink(tree_of(request), inode_of(request->id), name));
}

static int tree_node_rmdir(struct fs_request *request, const char *name)
{
	if (is_reserved(request, request->id, name))
		return -EBUSY;
	const uint64_t kept = keep(request, request->id, name, false);
	return removed(request, kept, tree_rmdir(tree_of(request), inode_of(request->id), name));
}

static int tree_node_move(struct fs_request *request, const char *from, uint64_t directory,
			  const char *to, unsigned flags)
{
	if (is_reserved(request, request->id, from) || is_reserved(request, directory, to))
		return reterr_set(&request->err, -EBUSY, "this name is protofs's own");
	if (directory != NODE_TOP && node_kind(directory) != NODE_TREE)
		return -EXDEV;
	request_block_unrepeatable(request);
	const uint64_t kept = flags & RENAME_EXCHANGE ? 0 : keep(request, directory, to, true);
	return removed(request, kept,
		       tree_rename(tree_of(request), inode_of(request->id), from,
				   inode_of(directory), to, flags));
}

static int tree_node_readlink(struct fs_request *request, struct buf *ret)
{
	note_access(request, 0, false);
	return tree_readlink(tree_of(request), inode_of(request->id), ret);
}

/* ---- Files ---------------------------------------------------------------------------------- */

static int tree_node_open(struct fs_request *request, int flags, struct opened *ret)
{
	uint64_t inode = inode_of(request->id);
	struct tree_attr attr = {.size = 0};
	unsigned set = TREE_SET_SIZE | (request->uid != 0 ? TREE_DROP_SETID : 0);

	int r = hold(request, request->id, flags);
	if (r == 0 && flags & O_TRUNC) {
		request_block_unrepeatable(request);
		r = notify_changed(request, tree_set(tree_of(request), inode, set, &attr, &attr));
		if (r < 0) {
			mappings_untrack(&request->fs->mappings, request->id, flags);
			tree_release(tree_of(request), inode);
		}
	}
	ret->keep_cache = !(flags & O_TRUNC) && keeps_cache(request);
	ret->flushless = true;
	return r;
}

static void tree_node_release(struct fs_request *request, uint64_t handle, int flags)
{
	(void)handle;
	mappings_untrack(&request->fs->mappings, request->id, flags);
	/* Usually a READ has already recorded the access. */
	if ((flags & O_ACCMODE) == O_RDONLY)
		note_access(request, flags, true);
	else if (tree_write_waits(tree_of(request), 0, 0))
		request_block(request); /* a rewritten file is written back at close */
	tree_release(tree_of(request), inode_of(request->id));
}

/*
 * Files open for writing resume too, because a failed read would kill a program that has mapped
 * one.
 */
static bool tree_node_resume(struct fs_request *request, int flags)
{
	return hold(request, request->id, flags) == 0;
}

/* A read of at least this size takes long enough to count as blocking. */
enum { LONG_READ = 64 << 10 };

/* Names the unreadable file in .ctl/errors. */
static void report_unreadable(struct fs_request *request, int r, uint64_t offset)
{
	CLEANUP(buf_done) struct buf path = {.max = 4096};

	if (tree_path(tree_of(request), inode_of(request->id), &path) == 0)
		reterr_set(&request->err, r,
			   "'%.*s', from byte %" PRIu64
			   " on: the stored data cannot be read: %s. Other files are not "
			   "affected",
			   (int)path.size, (const char *)path.data, offset,
			   r == -EBADMSG ? "it does not match its checksum" : strerror(-r));
}

static int tree_node_read(struct fs_request *request, uint64_t handle, int flags, void *data,
			  size_t size, uint64_t offset, struct slice *ret)
{
	size_t count = 0;
	(void)handle;
	note_access(request, flags, false);
	if (size >= LONG_READ)
		request_block(request);
	int r = tree_read(tree_of(request), inode_of(request->id), data, size, offset, &count);
	*ret = (struct slice){.data = data, .size = count};
	if (r == -EBADMSG || r == -EIO)
		report_unreadable(request, r, offset);
	return r;
}

int view_tree_parent(struct fs_request *request, uint64_t *ret)
{
	uint64_t parent;
	int r = tree_parent(tree_for_metadata(request), inode_of(request->id), &parent);
	if (r == 0)
		*ret = id_of(request, parent);
	return r;
}

/* Only the read itself finds out where the data is, and even the extent map may be remote. */
static bool tree_node_is_remote(struct fs_request *request)
{
	return fs_options(request->fs)->cloud != NULL;
}

/*
 * Reads attributes for a later request_in_group(). That needs the FUSE request, which an interrupt
 * would free, so a wait in here cannot be interrupted.
 */
MUST_CHECK static int attr_for_group(struct fs_request *request, uint64_t id, struct tree_attr *ret)
{
	workers_observe_waits();
	int r = tree_attr(tree_of(request), inode_of(id), ret);
	request_observe_waits(request);
	return r;
}

/* Clears the set-id bits of node ID before a kind of write for which the kernel does not. */
MUST_CHECK static int drop_setid(struct fs_request *request, uint64_t id)
{
	struct tree_attr attr;

	if (request->uid == 0)
		return 0;
	int r = attr_for_group(request, id, &attr);
	if (r < 0 || !(attr.mode & (S_ISUID | S_ISGID)))
		return r;
	if (!request_in_group(request, (gid_t)attr.gid))
		attr.mode &= ~(uint32_t)S_ISGID;
	r = tree_set(tree_of(request), inode_of(id), TREE_SET_MODE | TREE_DROP_SETID, &attr, &attr);
	fs_invalidate_attr(request->fs, id);
	return r;
}

/*
 * Returns the offset for O_APPEND. The kernel uses its cached size, which is stale if an open(2)
 * overlapped this member's promotion. Appending there would overwrite the previous leader's last
 * bytes.
 */
static int end_of(struct fs_request *request, uint64_t *ret)
{
	struct tree_attr attr;

	int r = tree_attr(tree_of(request), inode_of(request->id), &attr);
	if (r == 0)
		*ret = attr.size;
	return r;
}

static int tree_node_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
			   size_t size, uint64_t offset)
{
	struct tree *tree = tree_of(request);
	(void)handle;
	int r = flags & O_DIRECT ? drop_setid(request, request->id) : 0;
	if (r == 0 && (flags & O_APPEND) && request->fs->had_role[FS_ROLE_FOLLOWER])
		r = end_of(request, &offset);
	if (r < 0)
		return r;
	if (tree_write_waits(tree, size, offset))
		request_block_unrepeatable(request);
	return notify_changed(request, tree_write(tree, inode_of(request->id), data, size, offset,
						  request->uid == 0 ? TREE_KEEP_SETID : 0));
}

static int tree_node_fsync(struct fs_request *request, uint64_t handle)
{
	(void)handle;
	return tree_node_fsyncdir(request);
}

static int tree_node_allocate(struct fs_request *request, int mode, uint64_t offset, uint64_t size)
{
	int r = drop_setid(request, request->id);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	return notify_changed(request, tree_allocate(tree_of(request), inode_of(request->id), mode,
						     offset, size));
}

int view_tree_copy(struct fs_request *request, struct tree *source, uint64_t from, uint64_t offset,
		   uint64_t to, uint64_t to_offset, uint64_t size, uint64_t *ret)
{
	int r = drop_setid(request, to);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	return tree_copy_from(tree_of(request), source, from, offset, inode_of(to), to_offset, size,
			      request->uid == 0 ? TREE_KEEP_SETID : 0, ret);
}

static int tree_node_copy(struct fs_request *request, uint64_t offset, uint64_t to,
			  uint64_t to_offset, uint64_t size, uint64_t *ret)
{
	return view_tree_copy(request, tree_of(request), inode_of(request->id), offset, to,
			      to_offset, size, ret);
}

static int tree_node_extents(struct fs_request *request, uint64_t offset, struct tree_extents *ret)
{
	return tree_extents(tree_of(request), inode_of(request->id), offset, ret);
}

static int tree_node_seek(struct fs_request *request, uint64_t offset, int whence, uint64_t *ret)
{
	request_block(request);
	return tree_seek(tree_of(request), inode_of(request->id), offset, whence, ret);
}

/* ---- Extended attributes -------------------------------------------------------------------- */

/* Whether NAME is in a namespace that Linux defines. */
static bool is_supported_xattr(const char *name)
{
	static const char *const spaces[] = {"user.", "trusted.", "security.", "system.posix_acl_"};

	for (size_t i = 0; i < ARRAY_SIZE(spaces); i++)
		if (strncmp(name, spaces[i], strlen(spaces[i])) == 0)
			return name[strlen(spaces[i])];
	return false;
}

static int tree_node_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	int r = request->id == NODE_TOP ? xattr_top(request, name, ret) : -ENODATA;
	if (r != -ENODATA)
		return r;
	if (!is_supported_xattr(name))
		return -ENOTSUP;
	r = tree_getxattr(tree_of(request), inode_of(request->id), name, ret);
	/*
	 * `ls -l` queries the label of every file until it gets ENOTSUP. With SELinux the kernel
	 * answers instead.
	 */
	return r == -ENODATA && strcmp(name, "security.selinux") == 0 ? -ENOTSUP : r;
}

static int tree_node_listxattr(struct fs_request *request, struct buf *ret)
{
	int r = request->id == NODE_TOP ? xattr_top_list(ret) : 0;
	return r < 0 ? r : tree_listxattr(tree_of(request), inode_of(request->id), ret);
}

/* Linux clears the set-gid bit when a caller outside the group sets an ACL. */
static bool may_keep_setgid(struct fs_request *request)
{
	struct tree_attr attr;
	return request->uid == 0 ||
	       (attr_for_group(request, request->id, &attr) == 0 &&
		(!(attr.mode & S_ISGID) || request_in_group(request, (gid_t)attr.gid)));
}

static int tree_node_setxattr(struct fs_request *request, const char *name, const void *value,
			      size_t size, int flags)
{
	if (xattr_is_ours(name))
		return 0; /* copied from another mount, and meaningless here */
	if (!is_supported_xattr(name))
		return -ENOTSUP;
	if (strcmp(name, "system.posix_acl_access") == 0 && !may_keep_setgid(request))
		flags |= TREE_XATTR_DROP_SETGID;
	return notify_changed(request, tree_setxattr(tree_of(request), inode_of(request->id), name,
						     value, size, flags));
}

static int tree_node_removexattr(struct fs_request *request, const char *name)
{
	if (!is_supported_xattr(name))
		return -ENOTSUP;
	int r = notify_changed(request,
			       tree_removexattr(tree_of(request), inode_of(request->id), name));
	/* A missing ACL is equivalent to the mode. */
	return r == -ENODATA && strncmp(name, "system.", strlen("system.")) == 0 ? 0 : r;
}

const struct view view_tree = {
	.name = "files",
	.getattr = tree_node_getattr,
	.setattr = tree_node_setattr,
	.lookup = tree_node_lookup,
	.opendir = tree_node_opendir,
	.readdir = tree_node_readdir,
	.releasedir = tree_node_releasedir,
	.fsyncdir = tree_node_fsyncdir,
	.create = tree_node_create,
	.mknod = tree_node_mknod,
	.mkdir = tree_node_mkdir,
	.unlink = tree_node_unlink,
	.rmdir = tree_node_rmdir,
	.symlink = tree_node_symlink,
	.link = tree_node_link,
	.move = tree_node_move,
	.open = tree_node_open,
	.read = tree_node_read,
	.is_remote = tree_node_is_remote,
	.write = tree_node_write,
	.fsync = tree_node_fsync,
	.release = tree_node_release,
	.resume = tree_node_resume,
	.allocate = tree_node_allocate,
	.seek = tree_node_seek,
	.extents = tree_node_extents,
	.copy = tree_node_copy,
	.readlink = tree_node_readlink,
	.getxattr = tree_node_getxattr,
	.listxattr = tree_node_listxattr,
	.setxattr = tree_node_setxattr,
	.removexattr = tree_node_removexattr,
	.special_files = true,
	.masks = true,
	.unnamed = true,
};

/* ---- The module ----------------------------------------------------------------------------- */

static void report(void *arg, const struct reterr *event)
{
	fs_report(arg, event);
}

static uint64_t term_of(const struct fs_cluster *cluster)
{
	struct members_status status = {0};

	if (cluster)
		cluster->status(cluster->arg, &status);
	return status.term;
}

static enum tree_replica replica_state(void *arg)
{
	const struct fs_cluster *cluster = ((struct fs *)arg)->options.cluster;
	struct members_status status = {0};

	if (cluster)
		cluster->status(cluster->arg, &status);
	if (status.joining)
		return TREE_REPLICA_NEW;
	return status.lagging ? TREE_REPLICA_BEHIND : TREE_REPLICA_IN_SYNC;
}

int view_tree_open(struct fs *fs, struct reterr *err, struct tree **ret)
{
	const struct tree_options options = {.uid = fs->uid,
					     .gid = fs->gid,
					     .follows = fs_follows(fs),
					     .member = fs->options.cluster || fs_follows(fs),
					     .only_copy = !fs->options.cluster &&
							  !fs->options.cloud,
					     .term = term_of(fs->options.cluster),
					     .replica = replica_state,
					     .report = report,
					     .arg = fs};
	return tree_open(fs->engine, &options, err, ret);
}

void view_tree_reconcile(struct fs *fs, struct tree *tree)
{
	const struct fs_properties *properties = fs->options.properties;
	const bool writes = !fs->options.read_only && engine_check_writable(fs->engine, NULL) == 0;

	/* A read-only mount outside a cluster has nothing to apply. */
	if (properties && (writes || fs->options.cluster))
		atomic_store(&fs->lacks_properties,
			     properties->reconcile(properties->arg, tree, writes, NULL) < 0);
}

static int module_tree_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct tree *tree;
	int r = view_tree_open(fs, err, &tree);
	if (r < 0)
		return r;
	fs->placeholder = tree_log_is_unreachable(tree) ? tree : NULL;
	view_tree_reconcile(fs, tree);
	fs_add_fixed(fs, NODE_TOP, &view_tree);
	fs_set_view(fs, NODE_TREE, &view_tree);
	*ret_state = tree;
	return 0;
}

int view_tree_flush(struct fs *fs)
{
	int mapped = mappings_write_back(fs);
	int r = tree_flush(fs_state(fs, FS_MODULE_TREE));
	return r < 0 ? r : mapped;
}

int view_tree_collect(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);

	int r = tree_flush(tree);
	/*
	 * Without a log, a restore may be in progress, or the store is in the format of 0.1.0 and
	 * must stay so.
	 */
	return r < 0 || !tree_has_own_log(tree) ? r : tree_collect(tree, true);
}

void view_tree_await_collection(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	tree_await_collection(fs_state(request->fs, FS_MODULE_TREE), &caller);
}

bool view_tree_is_damaged(const struct fs *fs)
{
	const struct tree *tree = fs->states[FS_MODULE_TREE];

	/* If the engine is read-only as well, its reason is the more useful one. */
	return engine_check_writable(fs->engine, NULL) == 0 && tree_is_damaged(tree) &&
	       !tree_log_is_unreachable(tree);
}

int view_tree_check_readable(const struct fs *fs, struct reterr *err)
{
	if (!tree_log_is_unreachable(fs->states[FS_MODULE_TREE]))
		return 0;
	return reterr_set(
		err, -EIO,
		"no file can be read, since the metadata has not been fetched from the cloud. %s.ctl/errors has the cause",
		fs->options.cloud ? "The mount retries automatically; " : "");
}

int view_tree_follow(struct fs *fs, struct reterr *err)
{
	int r = tree_follow(fs_state(fs, FS_MODULE_TREE), err);
	if (r == 0)
		view_tree_reconcile(fs, fs_state(fs, FS_MODULE_TREE));
	return r == -EAGAIN ? 0 : r; /* no complete transaction has arrived */
}

int view_tree_lost(struct fs_request *request, struct buf *ret)
{
	request_block(request);
	return tree_lost(fs_state(request->fs, FS_MODULE_TREE), ret);
}

static int module_tree_finish(struct fs *fs, void *state, struct reterr *err)
{
	int r = tree_flush(state);
	if (r == 0)
		r = fs->drain_error;
	fs->drain_error = 0;
	return r < 0 ? reterr_set(err, r, "cannot write back modified files: %s", strerror(-r)) : 0;
}

static void module_tree_stop(struct fs *fs, void *state)
{
	mappings_reset(&fs->mappings);
	(void)!tree_close(state, NULL); /* module_tree_finish() has reported any error */
}

const struct module module_tree = {
	.start = module_tree_start, .finish = module_tree_finish, .stop = module_tree_stop};
