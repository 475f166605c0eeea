/*
 * Auxiliary files: all names in space/ other than segments, roots and the lock. They are stored in
 * the tree's hidden directory TREE_SPACE, so requests are forwarded to the tree's view. NODE_AUXILIARY
 * in their node ids keeps them from being linked or renamed out of space/.
 */
#include <errno.h>
#include <stdlib.h>

#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"

/* Redirects REQUEST to TREE_SPACE until leave(). */
[[nodiscard]] static int enter(struct fs_request *request)
{
	int r = space_import_check(request);
	if (r == 0)
		request->id = node_of_tree(TREE_SPACE) | NODE_AUXILIARY;
	return r;
}

[[nodiscard]] static int enter_to_change(struct fs_request *request)
{
	int r = request_check_leader(request);
	return r < 0 ? r : enter(request);
}

/* Returns R. */
static int leave(struct fs_request *request, int r)
{
	request->id = NODE_SPACE;
	return r;
}

int space_file_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	int r = enter(request);
	if (r < 0)
		return r;
	r = leave(request, view_tree.lookup(request, name, ret));
	return r == 0 && ret->id == 0 ? -ENOENT : r;
}

int space_file_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		      struct entry *ret, struct opened *ret_opened)
{
	int r = enter_to_change(request);
	if (r < 0)
		return r;
	r = ret_opened ? view_tree.create(request, name, mode, flags, ret, ret_opened)
		       : view_tree.mknod(request, name, mode, 0, ret);
	return leave(request, r);
}

int space_file_unlink(struct fs_request *request, const char *name)
{
	int r = enter_to_change(request);
	return r < 0 ? r : leave(request, view_tree.unlink(request, name));
}

int space_file_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	int r = enter_to_change(request);
	return r < 0 ? r : leave(request, view_tree.move(request, from, request->id, to, flags));
}

int space_file_list(struct fs_request *request, uint64_t offset, struct listing *listing)
{
	int r = enter(request);
	if (r < 0)
		return r;
	return leave(request, view_tree_list(request, SPACE_FILES_BEGIN, offset, listing));
}

int space_file_read(struct fs_request *request, const char *name, void *data, size_t size,
		    size_t *ret)
{
	struct tree *tree = space_tree(space_of(request));
	struct tree_attr attr;

	int r = space_import_check(request);
	if (r == 0)
		r = tree_lookup(tree, TREE_SPACE, name, &attr);
	return r < 0 ? r : tree_read(tree, attr.inode, data, size, 0, ret);
}

[[nodiscard]] static int fill(struct tree *tree, uint64_t inode, space_read_fn *read, void *arg)
{
	constexpr int PIECE = 256 << 10;
	void *data = malloc(PIECE);
	int r = data ? 0 : -ENOMEM;

	for (size_t size = PIECE, done = 0; r == 0 && size == PIECE; done += size) {
		r = read(arg, data, PIECE, done, &size);
		if (r == 0)
			r = tree_write(tree, inode, data, size, done, 0);
	}
	free(data);
	return r;
}

int space_file_put(struct fs_request *request, const char *name, const struct tree_attr *attr,
		   space_read_fn *read, void *arg)
{
	struct tree *tree = space_tree(space_of(request));
	const bool is_known = request->uid != CALLER_UNKNOWN;
	const struct tree_new wanted = {.parent = TREE_SPACE,
					.mode = S_IFREG | (attr->mode & 0777),
					.uid = is_known ? request->uid : request->fs->uid,
					.gid = is_known ? request->gid : request->fs->gid};
	struct tree_attr made;

	int r = request_check_leader(request);
	if (r == 0)
		r = space_import_check(request);
	if (r < 0)
		return r;
	r = tree_make(tree, &wanted, &made);
	if (r == 0)
		r = tree_hold(tree, made.inode);
	if (r < 0)
		return r;
	const uint64_t inode = made.inode;
	r = fill(tree, inode, read, arg);
	if (r == 0)
		r = tree_set(tree, inode, TREE_SET_MTIME, attr, &made);
	if (r == 0)
		r = tree_link_over(tree, inode, TREE_SPACE, name);
	tree_release(tree, inode);
	space_note_change(request);
	return r;
}

void space_note_change(const struct fs_request *request)
{
	atomic_fetch_add(&space_of(request)->changes, 1);
}

bool space_is_committed(const struct fs_request *request)
{
	struct space *space = space_of(request);
	return atomic_load(&space->durable) >= atomic_load(&space->changes);
}

int space_commit_files(struct fs_request *request)
{
	struct space *space = space_of(request);
	unsigned long long changes = atomic_load(&space->changes);
	unsigned long long durable = atomic_load(&space->durable);

	if (durable >= changes)
		return 0;
	const struct remote_caller caller = request_caller(request);
	int r = tree_sync_files(space_tree(space_of(request)), TREE_SPACE, &caller, &request->err);
	while (r == 0 && durable < changes &&
	       !atomic_compare_exchange_weak(&space->durable, &durable, changes))
		;
	return r;
}
