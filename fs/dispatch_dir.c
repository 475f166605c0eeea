/* Requests about directories and names in them. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "engine/barrier.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/name_key.h"
#include "fs/core/reply/database_file.h"
#include "fs/core/reply/listing.h"
#include "fs/core/reply/open_table.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/core/reply/reply.h"
#include "fs/database_guard.h"
#include "fs/dispatch.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_gitignore.h"
#include "fs/posix/view_snap.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/bucket_sync.h"
#include "fs/shared/directory_locks.h"
#include "fs/shared/grants.h"
#include "fs/shared/moves.h"
#include "tree/hidden.h"

/* What the view of PARENT gets for NAME. */
static const char *key_in(uint64_t parent, const char *name, char ret[static NAME_KEY_SIZE])
{
	return name_key(node_names_directory(parent), name, ret);
}

/* The parent of a directory that a view synthesizes, or 0 if no listing shows that directory. */
static uint64_t virtual_parent_of(const struct fs *fs, uint64_t id)
{
	static const uint64_t by_subtype[NODE_SUBTYPES] = {
		[NODE_SUBTYPE_ATOMS] = NODE_ATOMS,
		[NODE_SUBTYPE_COPY_LOG] = NODE_COPY_LOG,
		[NODE_SUBTYPE_COPY_ATOMS] = NODE_COPY_ATOMS,
	};

	if (node_kind(id) == NODE_SEGMENT)
		return node_offset(id) < NODE_SUBTYPES ? by_subtype[node_offset(id)] : 0;
	switch (id) {
	case NODE_COPY:
		return NODE_VIEWS;
	case NODE_COPY_LOG:
	case NODE_COPY_ATOMS:
	case NODE_COPY_RECORDS:
	case NODE_COPY_SPACE:
		return NODE_COPY;
	case NODE_ATOMS_IN:
	case NODE_BY_NAME:
		return NODE_ATOMS;
	case NODE_ROOTS_BY_TIME:
		return NODE_ROOTS;
	case NODE_TOP:
	case NODE_VIEWS:
		return NODE_TOP;
	default:
		return top_views_parent(fs);
	}
}

/* A copy of the mount may still list a directory of records that has been removed. */
[[nodiscard]] static int nested_parent_of(const struct fs_request *request, uint64_t *ret)
{
	uint64_t parent = TREE_NAMES;

	const int r = tree_parent(fs_state(request->fs, FS_MODULE_TREE),
				  node_names_directory(request->id), &parent);
	*ret = node_of_names(node_top(request->id), parent);
	return r == -ESTALE || r == -ENOENT ? 0 : r;
}

[[nodiscard]] static int parent_of(struct fs_request *request, uint64_t *ret)
{
	if (node_kind(request->id) == NODE_NESTED)
		return nested_parent_of(request, ret);
	if (node_kind(request->id) == NODE_TREE)
		return view_tree_parent(request, ret);
	if (node_kind(request->id) == NODE_SNAP)
		return view_snap_parent(request, ret);
	*ret = virtual_parent_of(request->fs, request->id);
	return 0;
}

/*
 * The kernel looks up "." and ".." to resolve a file handle, as for NFS, whose inode is not in its
 * cache.
 */
static int lookup_by_handle(struct fs_request *request, const char *name, struct entry *ret)
{
	uint64_t id = request->id;
	int r = strcmp(name, "..") == 0 ? parent_of(request, &id) : 0;
	if (r == 0)
		r = id ? fs_entry_of(request, id, ret) : -ESTALE;
	if (r == 0 && node_kind(id) == NODE_TREE && ret->id != id)
		r = -ESTALE; /* only a regular file has several ids */
	if (r == 0 && node_kind(id) == NODE_TREE && ret->attr.st_nlink == 0 &&
	    view_tree_is_shelved(request, id))
		r = -ESTALE;
	ret->id = id;
	ret->entry_timeout = FS_NEVER;
	return r == -ENOENT ? -ESTALE : r;
}

/* The gate of a directory may wait for a lock that this lookup holds. */
static int show_found(struct fs_request *request, const char *name, struct entry *entry)
{
	int r = S_ISREG(entry->attr.st_mode) ? grants_await_gate(request, entry->id) : 0;

	if (r == 0)
		r = moves_look_up(request, name, entry);
	if (r == 0)
		grants_give(request, name, entry);
	return r;
}

static int lookup_by_name(struct fs_request *request, const struct view *view, const char *name,
			  struct entry *ret)
{
	char key[NAME_KEY_SIZE];
	const int r = view->lookup(request, key_in(request->id, name, key), ret);

	if (r != -ENOENT && (r < 0 || ret->id != 0))
		return r < 0 ? r : show_found(request, name, ret);
	const int found = gitignore_lookup(request, name, ret);
	return found == 0 ? r : found < 0 ? found : 0;
}

void dispatch_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	struct entry entry = {};
	int r = -ENOTDIR;
	if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		r = lookup_by_handle(&request, name, &entry);
	else if (view->lookup)
		r = lookup_by_name(&request, view, name, &entry);
	if (r < 0)
		reply_error(&request, r);
	else
		(void)reply_entry(&request, &entry);
}

void dispatch_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	struct opened opened = {};
	int r = view->opendir ? view->opendir(&request, &opened) : 0;
	if (r < 0)
		reply_error(&request, r);
	else if (!reply_open(&request, &opened, info->flags | O_DIRECTORY) && view->releasedir)
		view->releasedir(&request, opened.handle);
}

[[nodiscard]] static int find_inode_number(struct fs_request *request, uint64_t id, uint64_t *ret)
{
	struct entry entry = {.attr.st_ino = inode_number_of(id)};
	int r = entry.attr.st_ino ? 0 : fs_entry_of(request, id, &entry);
	*ret = entry.attr.st_ino;
	return r;
}

/* Returns the inode numbers of "." and "..". */
[[nodiscard]] static int find_dots(struct fs_request *request, uint64_t *ret_self,
				   uint64_t *ret_parent)
{
	uint64_t parent = 0;
	int r = parent_of(request, &parent);
	if (r == 0)
		r = find_inode_number(request, parent ? parent : NODE_TOP, ret_parent);
	return r < 0 ? r : find_inode_number(request, request->id, ret_self);
}

/* Whether the names in directory ID come from the tree's present state. */
static bool lists_tree(uint64_t id)
{
	return node_kind(id) == NODE_TREE || node_kind(id) == NODE_NESTED || id == NODE_TOP ||
	       id == NODE_SNAPS || id == NODE_SPACE || id == NODE_ATOMS_IN || id == NODE_BY_NAME ||
	       id == NODE_COPY_RECORDS || id == NODE_COPY_SPACE;
}

static void dispatch_list(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
			  struct fuse_file_info *info, bool plus)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;

	const bool caching = (view == &view_tree || node_top(id) == NODE_ATOMS_IN ||
			      node_top(id) == NODE_BY_NAME) &&
			     info->fh == VIEW_TREE_CACHING;
	struct readdir_cache_read read = {.id = id, .offset = (uint64_t)offset, .plus = plus};
	if (caching)
		readdir_cache_begin(request.fs->readdir_cache, &read);

	struct listing listing = {.req = req, .fs = request.fs, .request = &request, .plus = plus};
	listing.size = size < FS_SCRATCH_SIZE ? size : FS_SCRATCH_SIZE;
	listing.data = workers_scratch(listing.size);
	uint64_t self = 0, parent = 0;
	int r = 0;
	if (!listing.data)
		r = -ENOMEM;
	else if (!view->readdir)
		r = -ENOTDIR;
	else if (offset < 0)
		r = -EINVAL;
	else if (offset < LISTING_DOTS)
		r = find_dots(&request, &self, &parent);
	if (r == 0) {
		uint64_t from = listing_begin(&listing, self, parent, (uint64_t)offset);
		r = view->readdir(&request, info->fh, from, &listing);
	}
	/* A listing that seemed complete would make `rsync --delete` remove the rest from a backup. */
	if (r == 0 && listing.used == 0 && lists_tree(id))
		r = view_tree_check_complete(request.fs, &request.err);
	/*
	 * Return the entries listed before an error. The next READDIR resumes there, and reports
	 * it.
	 */
	if (r < 0 && listing.used == 0) {
		reply_error(&request, r);
		return;
	}
	if (caching)
		readdir_cache_reply(request.fs->readdir_cache, &read,
				    (struct slice){.data = (const uint8_t *)listing.data,
						   .size = listing.used});
	if (!reply_data(&request, listing.data, listing.used))
		listing_undo(&listing);
}

void dispatch_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		      struct fuse_file_info *info)
{
	dispatch_list(req, id, size, offset, info, false);
}

void dispatch_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
			  struct fuse_file_info *info)
{
	dispatch_list(req, id, size, offset, info, true);
}

void dispatch_releasedir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	struct fs *fs = fuse_req_userdata(req);

	bulk_end(&fs->bulk, id, info->fh);
	const bool is_known = open_table_remove(fs, &info->fh);
	if (!dispatch_begin(&request, req, id, &view))
		return;
	if (is_known && view->releasedir)
		view->releasedir(&request, info->fh);
	reply_error(&request, 0);
}

void dispatch_fsyncdir(fuse_req_t req, fuse_ino_t id, int datasync, struct fuse_file_info *info)
{
	const bool is_syncfs = info->fh == PROTOCOL_SYNCFS_HANDLE;
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin_change(&request, req, id, is_syncfs ? nullptr : info, &view))
		return;
	request.datasync = datasync;
	const uint64_t start_us = clock_now_us();
	int r = is_syncfs        ? view_tree_syncfs(&request)
		: view->fsyncdir ? view->fsyncdir(&request)
				 : dispatch_sync(&request);
	/* On the leader, syncfs(2) has waited with a limit. */
	if (r == 0 && (!is_syncfs || fs_follows(request.fs)))
		r = bucket_sync_wait(&request);
	meter_fsync(&request, start_us);
	reply_error(&request, r);
}

/*
 * Returns 0 if VIEW may modify the directory, or else the error. WHAT is as for dispatch_refusal().
 */
static int change_begin(struct fs_request *request, const struct view *view, bool has_operation,
			const char *what)
{
	int r = dispatch_may_change(request, view);
	if (r == 0 && !view->lookup)
		r = -ENOTDIR;
	if (r == 0 && !has_operation)
		r = dispatch_refusal(request, view, what);
	if (r == 0 && view != &view_tree && request->id != NODE_SNAPS && request->id != NODE_KEPT)
		top_expect_views(request->fs);
	return r;
}

/* The kernel does not apply the umask, because a default ACL overrides it. */
static mode_t masked(const struct fs_request *request, const struct view *view, mode_t mode)
{
	return view->masks ? mode : mode & ~request->umask;
}

void dispatch_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		     struct fuse_file_info *info)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	struct entry entry = {};
	struct opened opened = {};
	char key[NAME_KEY_SIZE];
	int r = change_begin(&request, view, view->create != nullptr, "new files");
	bool unnamed = strcmp(name, PROTOCOL_NO_NAME) == 0;
	if (r == 0 && unnamed && !view->unnamed)
		r = -EOPNOTSUPP;
	if (r == 0)
		r = database_guard_create(&request, name, info->flags);
	if (r == 0)
		r = directory_locks_admit(&request, true);
	if (r == 0)
		r = view->create(&request, unnamed ? nullptr : key_in(parent, name, key),
				 masked(&request, view, mode), info->flags, &entry, &opened);
	if (r < 0) {
		reply_error(&request, r);
		return;
	}
	/* The new file may belong to another view. Hold its node, in case it has to be released. */
	struct fs *fs = request.fs;
	struct node *node = node_kind(entry.id) == NODE_ALLOCATED ? node_get(fs->nodes, entry.id)
								  : nullptr;
	r = dispatch_commit(&request, parent, r);
	if (r < 0)
		reply_error(&request, r);
	if (r < 0 ||
	    !reply_create(&request, unnamed ? nullptr : name, &entry, &opened, info->flags))
		dispatch_close(&request, entry.id, node, opened.handle, info->flags);
	if (node)
		node_unref(fs->nodes, node, 1);
	dispatch_refresh_name(&request, parent, name);
}

/* Replies with R to a request that creates NAME in PARENT. */
static void reply_made(struct fs_request *request, int r, uint64_t parent, const char *name,
		       struct entry *entry)
{
	r = dispatch_commit(request, parent, r);
	if (r == 0)
		grants_give(request, name, entry);
	if (r < 0)
		reply_error(request, r);
	else
		(void)reply_entry(request, entry);
	dispatch_refresh_name(request, parent, name);
}

void dispatch_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	struct entry entry = {};
	char key[NAME_KEY_SIZE];
	int r = change_begin(&request, view, view->mknod && (S_ISREG(mode) || view->special_files),
			     "pipes, sockets or devices");
	if (r == 0)
		r = view->mknod(&request, key_in(parent, name, key), masked(&request, view, mode),
				rdev, &entry);
	reply_made(&request, r, parent, name, &entry);
}

/*
 * The symlinks of views are relative, and would dangle in another directory. A name in atoms/in is
 * also what keeps its atom. After EXDEV, mv would copy the link and remove the original.
 */
static int refuse_moved_link(struct fs_request *request, const char *name)
{
	return reterr_set(
		&request->err, -EPERM,
		"'%s' is a link to an atom or has such links, which would dangle in another "
		"directory: copy its contents with cp -rL, and then remove it",
		name);
}

/* Python's shutil.move() copies the link or its directory after any error. This key recognizes that attempt. */
static uint64_t move_key(const struct fs_request *request, uint64_t parent, const char *name)
{
	const uint64_t parts[] = {(uint64_t)request->pid, parent, hash64_of(name, strlen(name))};

	return hash64_of(parts, sizeof(parts));
}

static bool follows_refused_move(const struct fs_request *request, const char *name)
{
	uint64_t key = move_key(request, request->id, name);

	return atomic_compare_exchange_strong(&request->fs->refused_moves[key % FS_REFUSED_MOVES],
					      &key, 0);
}

void dispatch_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	struct entry entry = {};
	char key[NAME_KEY_SIZE];
	int r = change_begin(&request, view, view->mkdir != nullptr, "directories");
	if (r == -EPERM)
		reterr_set(&request.err, r,
			   "directories can be created only among the ordinary files and the "
			   "records, not in the other views of .protofs");
	if (r == 0 && follows_refused_move(&request, name))
		r = refuse_moved_link(&request, name);
	if (r == 0)
		r = view->mkdir(&request, key_in(parent, name, key), masked(&request, view, mode),
				&entry);
	reply_made(&request, r, parent, name, &entry);
}

/*
 * SQLite commits by removing its journal. By default it does not sync that. With synchronous=EXTRA
 * it does, but also reports success if it cannot open the directory, as when the daemon has died.
 * At durability=local, a flush for each commit is left to the option dirsync.
 */
static bool must_commit_unlink(const struct fs_request *request, const char *name)
{
	uint64_t directory;

	if (request->id == NODE_TOP)
		directory = TREE_TOP;
	else if (request->id == NODE_SPACE)
		directory = TREE_SPACE;
	else if (node_kind(request->id) == NODE_TREE)
		directory = node_tree_inode(request->id);
	else
		return false;
	return (engine_has_barrier(request->engine) || bucket_sync_is_needed(request->fs)) &&
	       database_commits_by_unlink(fs_state(request->fs, FS_MODULE_TREE), directory, name);
}

[[nodiscard]] static int unlink_name(struct fs_request *request, const struct view *view,
				     const char *name)
{
	const uint64_t parent = request->id;
	const bool must_commit = must_commit_unlink(request, name);
	char key[NAME_KEY_SIZE];

	/* If the caller was killed during that read, NAME may be another file's by now. */
	int r = request_interrupted(request) ? -EINTR
					     : view->unlink(request, key_in(parent, name, key));
	return r == 0 && must_commit ? dispatch_commit_always(request, parent)
				     : dispatch_commit(request, parent, r);
}

void dispatch_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	moves_forget(&request, name);
	int r = change_begin(&request, view, view->unlink != nullptr, "removing");
	if (r == 0)
		r = database_guard_remove(&request, name);
	if (r == 0)
		r = unlink_name(&request, view, name);
	reply_error(&request, r);
	dispatch_refresh_name(&request, parent, name);
}

void dispatch_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	char key[NAME_KEY_SIZE];
	int r = change_begin(&request, view, view->rmdir != nullptr, "removing directories");
	if (r == 0)
		r = view->rmdir(&request, key_in(parent, name, key));
	reply_error(&request, dispatch_commit(&request, parent, r));
	dispatch_refresh_name(&request, parent, name);
}

/* The error for a rename out of a VIEW that cannot move its files. */
static int refuse_move(struct fs_request *request, const struct view *view, const char *from,
		       uint64_t to_parent, const char *to)
{
	const uint64_t key = move_key(request, to_parent, to);
	struct entry entry = {};

	const int r = view->lookup(request, from, &entry);
	if (r < 0 || (!S_ISLNK(entry.attr.st_mode) && node_kind(entry.id) != NODE_NESTED))
		return r < 0 ? r : -EXDEV;
	atomic_store(&request->fs->refused_moves[key % FS_REFUSED_MOVES], key);
	return refuse_moved_link(request, name_key_leaf(from));
}

void dispatch_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	struct entry entry = {};
	char key[NAME_KEY_SIZE];
	int r = change_begin(&request, view, view->symlink != nullptr, "symbolic links");
	if (r == 0 && follows_refused_move(&request, name))
		r = refuse_moved_link(&request, name);
	if (r == 0)
		r = view->symlink(&request, key_in(parent, name, key), target, &entry);
	reply_made(&request, r, parent, name, &entry);
}

void dispatch_rename(fuse_req_t req, fuse_ino_t from_parent, const char *from, fuse_ino_t to_parent,
		     const char *to, unsigned flags)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, from_parent, &view))
		return;

	char keys[2][NAME_KEY_SIZE];
	const char *old = key_in(from_parent, from, keys[0]), *new = key_in(to_parent, to, keys[1]);
	moves_forget(&request, from);
	int r = change_begin(&request, view, view->rename || view->move, "renaming");
	if (r == 0 && view->move)
		r = view->move(&request, old, to_parent, new, flags);
	else if (r == 0)
		r = node_top(from_parent) == node_top(to_parent)
			    ? view->rename(&request, old, new, flags)
			    : refuse_move(&request, view, old, to_parent, to);
	if (r == 0)
		grants_rename(&request, from, to_parent, to, flags & RENAME_EXCHANGE);
	reply_error(&request, dispatch_commit(&request, from_parent, r));
	dispatch_refresh_name(&request, from_parent, from);
	dispatch_refresh_name(&request, to_parent, to);
}

void dispatch_link(fuse_req_t req, fuse_ino_t id, fuse_ino_t parent, const char *name)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, parent, &view))
		return;

	struct entry entry = {};
	int r = change_begin(&request, view, view->link != nullptr, "hard links");
	if (r == 0)
		r = view->link(&request, id, name, &entry);
	if (grants_cover(request.fs,
			 id)) /* the kernel takes this reply even after an invalidation */
		entry.attr_timeout = FS_NEVER;
	reply_made(&request, r, parent, name, &entry);
}
