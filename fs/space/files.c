/*
 * The small files of space/: all names there that are no segment, root or lock. They are files of the tree, in a directory
 * that has no name there, so view_tree.c does the rest. A call that has the id of that directory, or of a file with
 * NODE_SMALL in its id, stays in space/.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/mutation.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"

/* CALL is about that directory until leave(). */
MUST_CHECK static int enter(struct call *call)
{
	int r = space_import_check(call);
	if (r == 0)
		call->id = node_of_tree(TREE_SPACE) | NODE_SMALL;
	return r;
}

MUST_CHECK static int enter_to_change(struct call *call)
{
	int r = call_check_writer(call);
	return r < 0 ? r : enter(call);
}

/* Passes R on. */
static int leave(struct call *call, int r)
{
	call->id = NODE_SPACE;
	return r;
}

int space_file_lookup(struct call *call, const char *name, struct entry *ret)
{
	int r = enter(call);
	if (r < 0)
		return r;
	r = leave(call, view_tree.lookup(call, name, ret));
	return r == 0 && ret->id == 0 ? -ENOENT : r;
}

int space_file_create(struct call *call, const char *name, mode_t mode, int flags,
		      struct entry *ret, struct opened *ret_opened)
{
	int r = enter_to_change(call);
	if (r < 0)
		return r;
	r = ret_opened ? view_tree.create(call, name, mode, flags, ret, ret_opened)
		       : view_tree.mknod(call, name, mode, 0, ret);
	return leave(call, r);
}

int space_file_unlink(struct call *call, const char *name)
{
	int r = enter_to_change(call);
	return r < 0 ? r : leave(call, view_tree.unlink(call, name));
}

int space_file_rename(struct call *call, const char *from, const char *to, unsigned flags)
{
	int r = enter_to_change(call);
	return r < 0 ? r : leave(call, view_tree.move(call, from, call->id, to, flags));
}

int space_file_list(struct call *call, uint64_t offset, struct listing *listing)
{
	int r = enter(call);
	/* Damage lasts, and ProtoBase must list its segments all the same. What is only away must not look deleted. */
	if (r < 0)
		return space_is_away(space_of(call)) ? r : 0;
	return leave(call, view_tree.readdir(call, 0, offset, listing));
}

int space_file_read(struct call *call, const char *name, void *data, size_t size, size_t *ret)
{
	struct tree *tree = space_tree(space_of(call));
	struct tree_attr attr;

	int r = space_import_check(call);
	if (r == 0)
		r = tree_lookup(tree, TREE_SPACE, name, &attr);
	return r < 0 ? r : tree_read(tree, attr.inode, data, size, 0, ret);
}

MUST_CHECK static int fill(struct tree *tree, uint64_t inode, space_read_fn *read, void *arg)
{
	enum { PIECE = 256 << 10 };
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

int space_file_put(struct call *call, const char *name, const struct tree_attr *attr,
		   space_read_fn *read, void *arg)
{
	struct tree *tree = space_tree(space_of(call));
	const struct tree_new wanted = {.parent = TREE_SPACE,
					.mode = S_IFREG | (attr->mode & 0777),
					.uid = call->uid,
					.gid = call->gid};
	struct tree_attr made;

	int r = call_check_writer(call);
	if (r == 0)
		r = space_import_check(call);
	if (r == 0)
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
	space_note_change(call);
	return r;
}

void space_note_change(const struct call *call)
{
	atomic_fetch_add(&space_of(call)->changes, 1);
}

bool space_is_committed(const struct call *call)
{
	struct space *space = space_of(call);
	return atomic_load(&space->durable) >= atomic_load(&space->changes);
}

int space_commit_files(struct call *call)
{
	struct space *space = space_of(call);
	unsigned long long changes = atomic_load(&space->changes);
	unsigned long long durable = atomic_load(&space->durable);

	if (durable >= changes || mutated(MUTATE_ROOT_LEAVES_FILES))
		return 0;
	const struct remote_caller caller = call_caller(call);
	int r = tree_sync_files(space_tree(space_of(call)), TREE_SPACE, &caller, &call->err);
	while (r == 0 && durable < changes &&
	       !atomic_compare_exchange_weak(&space->durable, &durable, changes))
		;
	return r;
}
