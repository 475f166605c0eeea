/*
 * atoms/by-name/: the names of atoms/in as regular files. Each request goes to that directory, and
 * record.c converts the links that it finds. atoms/ does not list it, or a copy of the mount would
 * have each record twice.
 */
#include <errno.h>

#include "fs/atoms/record.h"

static int by_name_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	const int r = view_in.getattr(request, handle, ret);

	/* Otherwise a copy is world-writable, and fs.protected_regular limits even root. */
	if (ret->attr.st_mode & S_ISVTX && !fs_options(request->fs)->allow_other)
		ret->attr.st_mode &= S_IFMT | S_IRWXU;
	return r;
}

static int by_name_setattr(struct fs_request *request, const uint64_t *handle,
			   const struct setting *setting, struct entry *ret)
{
	const int r = view_in.setattr(request, handle, setting, ret);

	fs_invalidate_attr(request->fs, NODE_ATOMS_IN);
	return r < 0 ? r : by_name_getattr(request, handle, ret);
}

static int by_name_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	return view_in.lookup(request, name, ret);
}

static int by_name_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			   struct listing *listing)
{
	listing_show_links_as_files(listing, in_may_cache(request) ? record_list : nullptr,
				    request);
	return view_in.readdir(request, handle, offset, listing);
}

static int by_name_opendir(struct fs_request *request, struct opened *ret)
{
	return view_in.opendir(request, ret);
}

static void by_name_releasedir(struct fs_request *request, uint64_t handle)
{
	view_in.releasedir(request, handle);
}

static int by_name_fsyncdir(struct fs_request *request)
{
	return view_in.fsyncdir(request);
}

static int by_name_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			  struct entry *ret, struct opened *ret_opened)
{
	return view_in.create(request, name, mode, flags, ret, ret_opened);
}

static int by_name_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
			 struct entry *ret)
{
	return view_in.mknod(request, name, mode, device, ret);
}

static int by_name_mkdir(struct fs_request *request, const char *name, mode_t mode,
			 struct entry *ret)
{
	return view_in.mkdir(request, name, mode, ret);
}

static int by_name_unlink(struct fs_request *request, const char *name)
{
	return view_in.unlink(request, name);
}

static int by_name_move(struct fs_request *request, const char *from, uint64_t directory,
			const char *to, unsigned flags)
{
	/* After EXDEV, mv would remove TO first, which may be this very record. */
	if (node_top(directory) == NODE_ATOMS_IN || node_top(directory) == NODE_COPY_RECORDS)
		return reterr_set(
			&request->err, -EPERM,
			".protofs/atoms/in and .protofs/atoms/by-name have the same names: rename '%s' "
			"within one of them",
			name_key_leaf(from));
	if (node_top(directory) != NODE_BY_NAME)
		return -EXDEV;
	return in_rename(request, from, to, flags);
}

static const struct view view_directory = {
	.name = "a directory in .protofs/atoms/by-name",
	.getattr = names_directory_getattr,
	.setattr = names_directory_setattr,
	.lookup = by_name_lookup,
	.opendir = by_name_opendir,
	.readdir = by_name_readdir,
	.releasedir = by_name_releasedir,
	.resume = view_always_resumes,
	.fsyncdir = by_name_fsyncdir,
	.create = by_name_create,
	.mknod = by_name_mknod,
	.mkdir = by_name_mkdir,
	.unlink = by_name_unlink,
	.rmdir = names_rmdir,
	.move = by_name_move,
	.unnamed = true,
	.any_member = true,
};

const struct view view_by_name = {
	.name = "atoms/by-name",
	.nested = &view_directory,
	.mkdir = by_name_mkdir,
	.rmdir = names_rmdir,
	.getattr = by_name_getattr,
	.setattr = by_name_setattr,
	.lookup = by_name_lookup,
	.opendir = by_name_opendir,
	.readdir = by_name_readdir,
	.releasedir = by_name_releasedir,
	.resume = view_always_resumes,
	.fsyncdir = by_name_fsyncdir,
	.create = by_name_create,
	.mknod = by_name_mknod,
	.unlink = by_name_unlink,
	.move = by_name_move,
	.unnamed = true,
	.any_member = true,
};
