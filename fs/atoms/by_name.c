/*
 * atoms/by-name/: the names of atoms/in as regular files. Each request goes to that directory, and
 * record.c converts the links that it finds. atoms/ does not list it, or a copy of the mount would
 * have each record twice.
 */
#include <errno.h>

#include "fs/atoms/in_internal.h"
#include "fs/atoms/views.h"

constexpr int LOOKUPS_MAX = 100;

/* Fixed nodes count no references. The request's id still tells the directories apart. */
static struct fs_request *as_in(struct fs_request *request)
{
	request->node = node_get(fs_nodes(request->fs), NODE_ATOMS_IN);
	return request;
}

static int by_name_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	const int r = view_in.getattr(as_in(request), handle, ret);

	/* Otherwise a copy is world-writable, and fs.protected_regular limits even root. */
	if (ret->attr.st_mode & S_ISVTX && !fs_options(request->fs)->allow_other)
		ret->attr.st_mode &= S_IFMT | S_IRWXU;
	return r;
}

static int by_name_setattr(struct fs_request *request, const uint64_t *handle,
			   const struct setting *setting, struct entry *ret)
{
	const int r = view_in.setattr(as_in(request), handle, setting, ret);

	fs_invalidate_attr(request->fs, NODE_ATOMS_IN);
	return r < 0 ? r : by_name_getattr(request, handle, ret);
}

static int by_name_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	aliases_enable(in_of(request->fs)->by_name_aliases);
	if (in_draft_lacks_name(request))
		record_recall(request, name);
	int r = in_draft_lookup(request, name, ret);
	if (r != 0)
		return r < 0 ? r : 0;
	/* A writer may replace the link between the two steps. */
	r = -ESTALE;
	for (unsigned n = 0; r == -ESTALE && n < LOOKUPS_MAX; n++) {
		r = in_find(request, name, ret);
		if (r == 0)
			r = record_show(request, name, ret);
	}
	return r;
}

static int by_name_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			   struct listing *listing)
{
	listing_show_links_as_files(listing, in_may_cache(request) ? record_list : nullptr,
				    request);
	return view_in.readdir(as_in(request), handle, offset, listing);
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
	in_draft_arrived(request, nullptr, true); /* if the record has just been removed */
	const int r = view_in.create(as_in(request), name, mode, flags, ret, ret_opened);
	struct node *node = r < 0 ? nullptr : node_get(fs_nodes(request->fs), ret->id);

	if (node) {
		in_file_make_regular(staging_file_of(node));
		node_unref(fs_nodes(request->fs), node, 1);
	}
	return r;
}

static int by_name_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t,
			 struct entry *ret)
{
	return by_name_create(request, name, mode, 0, ret, nullptr);
}

static int by_name_mkdir(struct fs_request *request, const char *name, mode_t mode,
			 struct entry *ret)
{
	aliases_enable(in_of(request->fs)->by_name_aliases);
	return view_in.mkdir(as_in(request), name, mode, ret);
}

static int by_name_unlink(struct fs_request *request, const char *name)
{
	in_reuse_remember(request, name);
	return view_in.unlink(as_in(request), name);
}

static int by_name_move(struct fs_request *request, const char *from, uint64_t directory,
			const char *to, unsigned flags)
{
	/* After EXDEV, mv would remove TO first, which may be this very record. */
	if (node_top(directory) == NODE_ATOMS_IN || node_top(directory) == NODE_COPY_NAMES)
		return reterr_set(
			&request->err, -EPERM,
			".protofs/atoms/in and .protofs/atoms/by-name have the same names: rename '%s' "
			"within one of them",
			name_key_leaf(from));
	if (node_top(directory) != NODE_BY_NAME)
		return -EXDEV;
	in_reuse_remember(request, from);
	return in_rename(as_in(request), from, to, flags);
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
	.any_member = true,
};
