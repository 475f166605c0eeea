/* The directory operations of view_tree: lookup, listing, creation, removal and renaming. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "fs/core/caller.h"
#include "fs/core/cluster/followed.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/name_key.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "tree/hidden.h"

/* Whether NAME is reserved for a view, and so cannot be created, removed or replaced. */
static bool is_reserved(struct fs_request *request, uint64_t directory, const char *name)
{
	return directory == NODE_TOP && name && top_find(request, name) > 0;
}

int view_tree_parent(struct fs_request *request, uint64_t *ret)
{
	uint64_t parent;
	int r = tree_parent(tree_for_metadata(request), inode_of(request->id), &parent);
	if (r == 0)
		*ret = tree_node_id(request, parent);
	return r;
}

bool view_tree_is_shelved(struct fs_request *request, uint64_t id)
{
	struct tree_attr attr;

	return tree_attr(tree_of(request), inode_of(id), &attr) == 0 && attr.shelved;
}

uint64_t view_tree_ctime(struct fs_request *request, uint64_t directory)
{
	struct tree_attr attr;

	return tree_attr(tree_for_metadata(request), directory, &attr) < 0
		       ? 0
		       : (uint64_t)attr.ctime_ns;
}

int tree_node_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_attr attr;

	const int reserved = request->id == NODE_TOP ? top_find(request, name) : 0;
	if (reserved != 0)
		return reserved < 0 ? reserved : top_lookup(request, reserved, ret);
	int r = tree_lookup(tree_for_metadata(request), inode_of(request->id), name, &attr);
	if (r == -ENOENT) {
		*ret = (struct entry){.entry_timeout = FS_FOREVER};
		return 0;
	}
	if (r == 0)
		r = tree_node_settle_attr(request, &attr);
	if (r < 0)
		return r;
	tree_node_entry(request, &attr, ret);
	if (S_ISREG(attr.mode))
		followed_note_name(request, inode_of(request->id), name, ret->id);
	return 0;
}

/*
 * Whether only the operations in this file change the listing. Views appear in the top directory by
 * themselves, and a leader can become a follower while a directory is open.
 */
static bool may_cache_listing(const struct fs_request *request)
{
	return request->fs->options.role == FS_ROLE_STANDALONE && request->id != NODE_TOP;
}

int tree_node_opendir(struct fs_request *request, struct opened *ret)
{
	int r = tree_node_hold(request, request->id, O_RDONLY);
	if (r < 0)
		return r;
	ret->keep_cache = true; /* also if the pages are another handle's */
	ret->cache_readdir =
		may_cache_listing(request) &&
		readdir_cache_acquire(request->fs->readdir_cache, request->id, clock_now_ms());
	ret->handle = ret->cache_readdir ? VIEW_TREE_CACHING : 0;
	/* Otherwise READDIR notes the access, and the kernel can keep the attributes and ACLs. */
	if (ret->cache_readdir &&
	    readdir_cache_is_complete(request->fs->readdir_cache, request->id))
		tree_node_note_access(request, O_DIRECTORY, true);
	return 0;
}

void tree_node_releasedir(struct fs_request *request, uint64_t handle)
{
	if (handle == VIEW_TREE_CACHING)
		readdir_cache_release(request->fs->readdir_cache, request->id);
	if (request->id != NODE_TOP)
		tree_release(tree_of(request), inode_of(request->id));
}

/* Names are read in batches, because attributes cannot be fetched from within tree_list(). */
constexpr int LIST_BATCH = 64;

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
		       view_tree_filter_fn *filter, uint64_t top, struct listing *listing)
{
	for (size_t i = 0; i < batch->count; i++) {
		const struct listed *listed = &batch->entries[i];
		char key[NAME_KEY_SIZE];
		const enum view_tree_verdict verdict =
			filter ? filter(request->fs,
					name_key(inode_of(request->id), listed->name, key),
					listed->inode, listed->mode)
			       : VIEW_TREE_LIST;
		if (verdict == VIEW_TREE_OMIT)
			continue;
		struct tree_attr attr;
		const bool is_nested = tree_is_nested(listed->inode);
		const uint64_t id = is_nested ? node_of_names(top, listed->inode)
					      : tree_node_id(request, listed->inode);
		struct entry entry = {
			.attr = {.st_ino = inode_number_of(id), .st_mode = listed->mode}};
		/* If the inode cannot be read, list the name without a node id. Its lookup then reports the error. */
		if (listing_wants_attr(listing) && !is_nested &&
		    tree_attr(tree_of(request), listed->inode, &attr) == 0 &&
		    tree_node_settle_attr(request, &attr) == 0)
			tree_node_entry(request, &attr, &entry);
		if (verdict == VIEW_TREE_LIST_UNCACHED)
			entry.entry_timeout = FS_NEVER;
		if (!listing_add(listing, listed->name, &entry, base + listed->position))
			return false;
	}
	return true;
}

int view_tree_list(struct fs_request *request, uint64_t base, uint64_t offset,
		   struct listing *listing)
{
	return view_tree_list_filtered(request, base, offset, nullptr, 0, listing);
}

int view_tree_list_filtered(struct fs_request *request, uint64_t base, uint64_t offset,
			    view_tree_filter_fn *filter, uint64_t top, struct listing *listing)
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
		full = !list_batch(request, &batch, base, filter, top, listing);
	}
	return r;
}

int tree_node_readdir(struct fs_request *request, uint64_t, uint64_t offset,
		      struct listing *listing)
{
	bool full = false;
	int r = 0;

	if (offset == 0)
		tree_node_note_access(request, O_DIRECTORY, false);
	if (request->id == NODE_TOP && offset < TOP_POSITIONS)
		r = top_list(request, offset, listing, &full);
	return r < 0 || full ? r : view_tree_list(request, TOP_POSITIONS, offset, listing);
}

/* ---- Creating and removing ------------------------------------------------------------------ */

/* Also follows an operation that has failed, which may have taken effect before its error. */
static void listing_changed(const struct fs_request *request, uint64_t directory)
{
	readdir_cache_changed(request->fs->readdir_cache, directory);
}

/* The kernel checks no permission after CREATE. An owner's access depends on the mode alone. */
static bool may_open(const struct fs_request *request, const struct tree_attr *attr, int flags)
{
	const uint32_t needed = ((flags & O_ACCMODE) != O_WRONLY ? S_IRUSR : 0) |
				(open_changes(flags) ? S_IWUSR : 0);

	return S_ISREG(attr->mode) && attr->uid == request->uid && (attr->mode & needed) == needed;
}

/*
 * Opens the file that another member has made before UPDATE. After ESTALE the kernel walks the path
 * again, but only once. So that is the last resort.
 */
[[nodiscard]] static int open_winner(struct fs_request *request, const struct update *update,
				     int flags, struct update_result *ret)
{
	constexpr int TRIES_MAX = 64;
	struct tree_attr *attr = &ret->attr;
	int r;

	for (unsigned tries = 1;; tries++) {
		r = tree_lookup(tree_of(request), update->inode, update->name, attr);
		if ((r != -ENOENT && r != -ESTALE) || tries == TRIES_MAX)
			break;
		r = update_submit(request, request->id, update, ret);
		if (r != -EEXIST)
			return r;
	}
	if (r < 0 || !may_open(request, attr, flags))
		return r < 0 && r != -ENOENT ? r : -ESTALE;
	if (!(flags & O_TRUNC) || attr->size == 0)
		return 0;
	const unsigned set = TREE_SET_SIZE | (caller_keeps_setid(request) ? 0 : TREE_DROP_SETID);
	attr->size = 0;
	return tree_node_set(request, tree_node_id(request, attr->inode), set, attr);
}

/* FLAGS are those of open(2), or O_EXCL for another call. */
[[nodiscard]] static int make(struct fs_request *request, const char *name, mode_t mode,
			      dev_t device, const char *target, int flags, struct entry *ret)
{
	const struct update update = {
		.kind = UPDATE_MAKE,
		.inode = inode_of(request->id),
		.name = name,
		.umask = request->umask,
		.attr = {.mode = mode,
			 .uid = request->uid,
			 .gid = request->gid,
			 .device = (uint32_t)device},
		.data = {(const uint8_t *)target, target ? strlen(target) + 1 : 0},
	};
	struct update_result made;

	if (is_reserved(request, request->id, name))
		return -EEXIST;
	if (tree_make_waits(tree_of(request)))
		workers_block();
	int r = update_submit(request, request->id, &update, &made);
	if (r == -EEXIST && !(flags & O_EXCL) && tree_node_is_shared(request))
		r = open_winner(request, &update, flags, &made);
	listing_changed(request, request->id);
	if (r == 0)
		tree_node_entry(request, &made.attr, ret);
	return r;
}

int tree_node_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		     struct entry *ret, struct opened *ret_opened)
{
	int r = make(request, name, S_IFREG | (mode & 07777), 0, nullptr, flags, ret);
	if (r < 0)
		return r;
	ret_opened->keep_cache = true;
	ret_opened->flushless = true;
	r = tree_node_hold(request, ret->id, flags);
	return r < 0 ? r : tree_node_open_shared(request, ret->id, flags, ret_opened);
}

int tree_node_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		    struct entry *ret)
{
	return make(request, name, mode, device, nullptr, O_EXCL, ret);
}

int tree_node_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret)
{
	return make(request, name, S_IFDIR | (mode & 07777), 0, nullptr, O_EXCL, ret);
}

int tree_node_symlink(struct fs_request *request, const char *name, const char *target,
		      struct entry *ret)
{
	const int reserved = request->id == NODE_TOP ? top_find(request, name) : 0;

	return reserved > 0 ? top_symlink(request, reserved, target, ret)
			    : make(request, name, S_IFLNK | 0777, 0, target, O_EXCL, ret);
}

int tree_node_link(struct fs_request *request, uint64_t id, const char *name, struct entry *ret)
{
	struct update_result linked;

	if (is_reserved(request, request->id, name))
		return -EEXIST;
	if (node_kind(id) != NODE_TREE || node_is_auxiliary(id))
		return -EXDEV;
	const struct update update = {.kind = UPDATE_LINK,
				      .inode = inode_of(request->id),
				      .name = name,
				      .other = inode_of(id)};
	const int r = update_submit(request, request->id, &update, &linked);
	listing_changed(request, request->id);
	if (r == 0)
		tree_node_entry(request, &linked.attr, ret);
	return r;
}

/*
 * Pins the inode of NAME in DIRECTORY before that name is removed or REPLACED (unlinked.h). Returns its
 * node id, or 0. The removal does not depend on the pin, and itself reports a name that cannot be found.
 */
static uint64_t keep(const struct fs_request *request, uint64_t directory, const char *name,
		     bool replaced)
{
	struct tree_attr attr;

	if (tree_lookup(tree_of(request), directory, name, &attr) < 0 ||
	    (!S_ISDIR(attr.mode) && attr.links > 1))
		return 0;
	const uint64_t id = tree_node_id(request, attr.inode);
	/* The daemon also removes names of atoms unknown to the kernel, so no FORGET need follow. */
	if (node_is_auxiliary(id) && S_ISLNK(attr.mode) && !replaced)
		return 0;
	/* A cached name that another leader has removed would delay the FORGET indefinitely. */
	if (request->fs->had_role[FS_ROLE_FOLLOWER])
		protocol_prune(request->fs->session, id);
	return unlinked_keep(&request->fs->unlinked, tree_of(request), id) == 0 ? id : 0;
}

/* Submits a removal from the directory of REQUEST, and unpins KEPT if it fails. */
[[nodiscard]] static int remove_name(struct fs_request *request, const struct update *update,
				     uint64_t kept)
{
	const int r = update_submit(request, request->id, update, nullptr);

	if (r < 0 && kept)
		unlinked_drop(&request->fs->unlinked, tree_of(request), kept);
	listing_changed(request, request->id);
	return r;
}

int tree_node_remove(struct fs_request *request, const struct update *update)
{
	return remove_name(request, update, keep(request, update->inode, update->name, false));
}

void view_tree_forget(struct fs *fs, uint64_t id)
{
	unlinked_drop(&fs->unlinked, fs_state(fs, FS_MODULE_TREE), id);
}

void view_tree_settle(struct fs *fs)
{
	unlinked_settle(&fs->unlinked, fs_state(fs, FS_MODULE_TREE), fs->session);
}

int tree_node_unlink(struct fs_request *request, const char *name)
{
	const struct update update = {
		.kind = UPDATE_UNLINK, .inode = inode_of(request->id), .name = name};
	const int reserved = request->id == NODE_TOP ? top_find(request, name) : 0;

	return reserved > 0 ? top_unlink(request, reserved) : tree_node_remove(request, &update);
}

int tree_node_rmdir(struct fs_request *request, const char *name)
{
	const struct update update = {
		.kind = UPDATE_RMDIR, .inode = inode_of(request->id), .name = name};

	return is_reserved(request, request->id, name) ? -EBUSY
						       : tree_node_remove(request, &update);
}

/* The node id of NAME in DIRECTORY if that is a directory, and otherwise 0. */
static uint64_t find_subdirectory(const struct fs_request *request, uint64_t directory,
				  const char *name)
{
	struct tree_attr attr;

	return tree_lookup(tree_of(request), directory, name, &attr) == 0 && S_ISDIR(attr.mode)
		       ? tree_node_id(request, attr.inode)
		       : 0;
}

int tree_node_move(struct fs_request *request, const char *from, uint64_t directory, const char *to,
		   unsigned flags)
{
	if (is_reserved(request, request->id, from) || is_reserved(request, directory, to))
		return reterr_set(&request->err, -EBUSY, "this name is reserved by protofs");
	if (directory != NODE_TOP && node_kind(directory) != NODE_TREE)
		return -EXDEV;
	request_block_unrepeatable(request);

	const struct update update = {.kind = UPDATE_RENAME,
				      .inode = inode_of(request->id),
				      .name = from,
				      .other = inode_of(directory),
				      .other_name = to,
				      .flags = flags};
	const bool exchanges = flags & RENAME_EXCHANGE;
	uint64_t moved[2] = {}; /* directories whose ".." changes */
	if (directory != request->id) {
		moved[0] = find_subdirectory(request, update.inode, from);
		moved[1] = exchanges ? find_subdirectory(request, update.other, to) : 0;
	}
	const int r = remove_name(request, &update,
				  exchanges ? 0 : keep(request, update.other, to, true));
	listing_changed(request, directory);
	for (size_t i = 0; i < ARRAY_SIZE(moved); i++)
		if (moved[i])
			listing_changed(request, moved[i]);
	return r;
}

int tree_node_return(struct fs_request *request, uint64_t inode, uint64_t directory,
		     const char *name, bool replaces)
{
	const struct update update = {.kind = UPDATE_LINK,
				      .inode = inode_of(directory),
				      .name = name,
				      .other = inode,
				      .flags = replaces};

	if (is_reserved(request, directory, name))
		return reterr_set(&request->err, -EBUSY, "this name is reserved by protofs");
	if (directory != NODE_TOP &&
	    (node_kind(directory) != NODE_TREE || node_is_auxiliary(directory)))
		return -EXDEV;
	const uint64_t kept = replaces ? keep(request, update.inode, name, true) : 0;
	const int r = update_submit(request, directory, &update, nullptr);
	if (r < 0 && kept)
		unlinked_drop(&request->fs->unlinked, tree_of(request), kept);
	listing_changed(request, directory);
	fs_invalidate_attr(request->fs, tree_node_id(request, inode));
	return r;
}

int tree_node_readlink(struct fs_request *request, struct buf *ret)
{
	tree_node_note_access(request, 0, false);
	return tree_readlink(tree_of(request), inode_of(request->id), ret);
}
