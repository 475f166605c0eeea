/*
 * Stores the permissions that chmod(2) has removed from a view, as one byte in the extended
 * attribute "protofs.denied.<fixed node id>" of TREE_SPACE. Clients cannot modify that inode, and as
 * part of the tree it reaches followers, clones and backups.
 */
#include "fs/posix/view_access.h"

#include <errno.h>
#include <stdio.h>

#include "tree/tree.h"

constexpr int NAME_SIZE = 32;
constexpr int DENIABLE = S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH;

static const char *attribute_name(uint64_t id, char name[static NAME_SIZE])
{
	(void)snprintf(name, NAME_SIZE, "protofs.denied.%u", (unsigned)id);
	return name;
}

/* Returns the removed permission bits, or -errno. */
static int read_denied(struct fs_request *request, uint64_t id)
{
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);
	CLEANUP(buf_done) struct buf value = {.max = TREE_XATTR_MAX};
	char name[NAME_SIZE];

	if (tree_is_damaged(tree))
		return -EIO; /* the chmod may be in the part of the log that is missing */
	if (fs_options(request->fs)->cloud && tree_may_wait_for_cloud(tree))
		request_block(request);
	int r = tree_getxattr(tree, TREE_SPACE, attribute_name(id, name), &value);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	return value.size == 1 ? value.data[0] & DENIABLE : -EBADMSG;
}

mode_t view_access_mode(struct fs_request *request, enum node_fixed id, mode_t mode)
{
	const struct fs_options *options = fs_options(request->fs);

	/* It has the data of all users, and its mode is what protects that in a copy. */
	if (id == NODE_COPY)
		return mode & ~(mode_t)DENIABLE;
	if (!options->allow_other)
		return mode;
	const int denied = options->private_views && id != NODE_VIEWS ? DENIABLE
								      : read_denied(request, id);
	return mode & ~(mode_t)(denied < 0 ? DENIABLE : denied);
}

bool view_access_is_chmod(const struct fs_request *request, const struct setting *setting)
{
	const uint64_t id = request->id;

	return (setting->valid & SET_MODE) && fs_options(request->fs)->allow_other &&
	       (id == NODE_SPACE || id == NODE_WAL || id == NODE_ATOMS || id == NODE_ROOTS ||
		id == NODE_SNAPS || id == NODE_VIEWS);
}

int view_access_chmod(struct fs_request *request, mode_t mode, struct entry *ret)
{
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);
	const struct remote_caller caller = request_caller(request);
	const uint8_t denied = (uint8_t)(~mode & DENIABLE);
	char name[NAME_SIZE];
	int r = 0;

	request_block(request);
	/* Copying tools set the mode that is there already, which must also work on a follower. */
	if (read_denied(request, request->id) != denied) {
		r = request_check_leader(request);
		if (r == 0)
			r = tree_setxattr(tree, TREE_SPACE, attribute_name(request->id, name),
					  &denied, sizeof(denied), 0);
		if (r == 0)
			r = tree_sync(tree, TREE_SPACE, &caller, &request->err);
	}
	return r < 0 ? r : fs_entry_of(request, request->id, ret);
}

int view_access_ignore(struct fs_request *request, enum node_fixed within,
		       const struct setting *setting, mode_t shown)
{
	if (!(setting->valid & SET_MODE) || !fs_options(request->fs)->allow_other)
		return 0;
	const mode_t removed = shown & ~setting->attr.st_mode;
	const mode_t search = (removed & S_IRWXG ? S_IXGRP : 0) | (removed & S_IRWXO ? S_IXOTH : 0);
	if (search == 0 || (within && view_access_mode(request, within, search) == 0))
		return 0;
	return reterr_set(
		&request->err, -EPERM,
		"segments, atoms and roots keep the mode %o, and private_views=no lets other users "
		"read them: close the views with chmod, or mount without that option",
		(unsigned)shown & 0777);
}
