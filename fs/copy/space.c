/*
 * .protofs/data/space: the auxiliary files of space/, without its segments, root and lock. A file
 * here can be replaced, but not removed (whiteouts.h).
 */
#include "fs/space/space.h"

#include <errno.h>
#include <stdio.h>

#include "fs/copy/state.h"
#include "fs/posix/view_tree.h"
#include "tree/capture.h"
#include "tree/hidden.h"

/* The functions of space/ leave their own directory in REQUEST. Returns R. */
static int leave(struct fs_request *request, int r)
{
	request->id = NODE_COPY_SPACE;
	return r;
}

/* The first use by LEASE, which may be 0, captures the files: they must be no older than its root. */
[[nodiscard]] static int begin_read(struct fs_request *request, uint64_t lease)
{
	struct captures *captures = copy_state_of(request)->captures;
	CLEANUP(capture_put) struct capture *capture = captures_find(captures, lease, TREE_SPACE);
	struct tree *tree = space_tree(space_of(request));

	int r = space_import_check(request);
	if (r < 0 || !lease || capture)
		return r;
	request_block(request);
	r = tree_has_entries(tree, TREE_SPACE);
	if (r > 0)
		r = view_tree_flush(request->fs);
	struct capture taken = {.lease = lease, .directory = TREE_SPACE};
	if (r == 0)
		r = tree_capture(tree, &taken.tree);
	if (r == 0)
		r = captures_add(captures, &taken);
	copy_check_lease(request->fs, lease);
	return r;
}

static int files_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t lease = leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE);

	int r = begin_read(request, lease);
	if (r == 0 && !lease)
		r = copy_is_open(request);
	if (r <= 0)
		return r < 0 ? r : captured_lookup(request, lease, name, ret);
	r = leave(request, space_file_lookup(request, name, ret));
	return r == 0 && copy_whiteout_hides(request, ret->id) ? -ENOENT : r;
}

/* The handle is the caller's lease, or 0. A walk of .protofs/data ends here. */
static int files_opendir(struct fs_request *request, struct opened *ret)
{
	ret->handle = leases_own(copy_state_of(request)->leases, request, LEASE_WALK_DONE);
	fs_invalidate_attr(request->fs, request->id);
	return begin_read(request, ret->handle);
}

static int files_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			 struct listing *listing)
{
	return handle ? captured_list(request, handle, offset, listing)
		      : leave(request, space_file_list(request, offset, listing));
}

static int files_fsyncdir(struct fs_request *request)
{
	request_block(request);
	return space_commit_files(request);
}

[[nodiscard]] static int begin_change(struct fs_request *request, const char *name)
{
	struct uuid uuid;

	if (space_name_of(space_of(request), name, &uuid) != SPACE_NAME_FILE)
		return reterr_set(&request->err, -EPERM,
				  ".protofs/data/space takes only auxiliary files: copy '%s' into "
				  "the mount's .protofs/space/",
				  name);
	return copy_begin_change(request);
}

static int end_change(struct fs_request *request, int r)
{
	if (r == 0)
		space_touch(space_of(request));
	return leave(request, r);
}

/* Whether NAME exists, but the caller has unlinked it. That whiteout then ends. */
static bool take_whiteout(struct fs_request *request, const char *name)
{
	struct entry entry = {};

	if (leave(request, space_file_lookup(request, name, &entry)) < 0 ||
	    !copy_whiteout_hides(request, entry.id))
		return false;
	copy_whiteout_end(request, entry.id);
	return true;
}

static int files_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			struct entry *ret, struct opened *ret_opened)
{
	int r = begin_change(request, name);
	if (r == 0 && take_whiteout(request, name))
		r = leave(request, space_file_unlink(request, name));
	if (r == 0)
		r = space_file_create(request, name, mode, flags, ret, ret_opened);
	/* The file is newer than the caller's capture. ESTALE makes the kernel look it up again. */
	return end_change(request, r == -EEXIST && !(flags & O_EXCL) ? -ESTALE : r);
}

static int files_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t,
		       struct entry *ret)
{
	return files_create(request, name, mode, O_EXCL, ret, nullptr);
}

static int files_unlink(struct fs_request *request, const char *name)
{
	struct entry entry = {};

	int r = begin_change(request, name);
	if (r == 0)
		r = leave(request, space_file_lookup(request, name, &entry));
	if (r == 0)
		copy_whiteout_add(request, entry.id);
	return r;
}

static int files_rename(struct fs_request *request, const char *from, const char *to,
			unsigned flags)
{
	int r = flags & ~(unsigned)RENAME_NOREPLACE ? -EINVAL : begin_change(request, to);
	if (r == 0 && take_whiteout(request, to))
		flags = 0;
	return r < 0 ? r : end_change(request, space_file_rename(request, from, to, flags));
}

const struct view view_copy_space = {
	.name = ".protofs/data/space",
	.within = NODE_COPY,
	.getattr = copy_directory_getattr,
	.lookup = files_lookup,
	.opendir = files_opendir,
	.readdir = files_readdir,
	.fsyncdir = files_fsyncdir,
	.create = files_create,
	.mknod = files_mknod,
	.unlink = files_unlink,
	.rename = files_rename,
};
