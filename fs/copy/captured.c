/*
 * The auxiliary files as a lease's capture shows them (captures.h), or outside a restore, the present.
 *
 * A tool that restores may have listed .protofs/data first, and so finds these nodes too. Its first
 * change switches it to the present, and goes to the present file.
 */
#include <errno.h>

#include "fs/copy/state.h"
#include "fs/core/node/inode_number.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"

static void fill(const struct fs_request *request, const struct shown *shown,
		 const struct tree_attr *attr, struct entry *ret)
{
	view_tree_entry(attr, node_of_captured(shown->serial, attr->inode), ret);
	ret->generation ^= shown->serial;
	ret->entry_timeout = FS_NEVER; /* the next caller may have another lease */
	if (!shown->lease)
		ret->attr_timeout = FS_NEVER;
	ret->attr.st_mode &= S_IFMT | 0777;
	ret->attr.st_uid = request->fs->uid;
	ret->attr.st_gid = request->fs->gid;
}

/* ---- Their directory ------------------------------------------------------------------------ */

int captured_lookup(struct fs_request *request, uint64_t lease, const char *name, struct entry *ret)
{
	CLEANUP(shown_done) struct shown shown = {};
	struct tree_attr attr;

	int r = shown_of_lease(request, lease, TREE_SPACE, &shown);
	if (r == 0)
		r = tree_lookup(shown.tree, TREE_SPACE, name, &attr);
	if (r == 0)
		fill(request, &shown, &attr, ret);
	return r;
}

/* A name that the kernel may not cache needs no node id. */
static bool list_name(void *listing, const char *name, uint64_t inode, uint32_t mode,
		      uint64_t position)
{
	const struct entry entry = {
		.attr = {.st_ino = inode_number_of(node_of_tree(inode)), .st_mode = mode}};

	return !S_ISREG(mode) || listing_add(listing, name, &entry, position);
}

int captured_list(struct fs_request *request, uint64_t lease, uint64_t offset,
		  struct listing *listing)
{
	CLEANUP(shown_done) struct shown shown = {};

	const int r = shown_of_lease(request, lease, TREE_SPACE, &shown);
	return r < 0 ? r : tree_list(shown.tree, TREE_SPACE, offset, list_name, listing);
}

/* ---- Reading -------------------------------------------------------------------------------- */

static int captured_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	CLEANUP(shown_done) struct shown shown = {};
	struct tree_attr attr;

	int r = shown_of_node(request, &shown);
	if (r == 0)
		r = tree_attr(shown.tree, inode_of(request->id), &attr);
	if (r == 0)
		fill(request, &shown, &attr, ret);
	return r;
}

static int captured_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
			 uint64_t offset, struct slice *ret)
{
	CLEANUP(shown_done) struct shown shown = {};

	request_block(request);
	*ret = (struct slice){.data = data};
	int r = shown_of_node(request, &shown);
	return r < 0 ? r
		     : tree_read(shown.tree, inode_of(request->id), data, size, offset, &ret->size);
}

static int captured_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	CLEANUP(shown_done) struct shown shown = {};

	int r = shown_of_node(request, &shown);
	return r < 0 ? r : tree_getxattr(shown.tree, inode_of(request->id), name, ret);
}

static int captured_listxattr(struct fs_request *request, struct buf *ret)
{
	CLEANUP(shown_done) struct shown shown = {};

	int r = shown_of_node(request, &shown);
	return r < 0 ? r : tree_listxattr(shown.tree, inode_of(request->id), ret);
}

/* ---- Changing ------------------------------------------------------------------------------- */

/* After the result, the kernel looks the path up again, and repeats the call. */
static int switch_to_present(struct fs_request *request)
{
	const int r = copy_begin_change(request);

	return r < 0 ? r : -ESTALE;
}

static int captured_open(struct fs_request *request, int flags, struct opened *ret)
{
	ret->flushless = true;
	return open_changes(flags) ? switch_to_present(request) : 0;
}

/* Forwarded, because lchmod(3) goes through a descriptor, for which there is no second lookup. */
static int captured_setattr(struct fs_request *request, const uint64_t *handle,
			    const struct setting *setting, struct entry *ret)
{
	const uint64_t id = request->id;

	/* Outside a restore it is ignored, as on the other files that chown -R meets. */
	int r = setting->valid & SET_SIZE ? 1 : copy_is_open(request);
	if (r <= 0)
		return r < 0 ? r : captured_getattr(request, handle, ret);
	r = switch_to_present(request);
	if (r != -ESTALE || setting->valid & SET_SIZE)
		return r;
	request->id = revoked_current_id(&request->fs->revoked,
					 node_of_tree(inode_of(id)) | NODE_AUXILIARY);
	r = view_tree.setattr(request, nullptr, setting, ret);
	fs_invalidate_attr(request->fs, request->id);
	request->id = id;
	return r < 0 ? r : captured_getattr(request, handle, ret);
}

static int captured_setxattr(struct fs_request *request, const char *, const void *, size_t, int)
{
	return switch_to_present(request);
}

static int captured_removexattr(struct fs_request *request, const char *)
{
	return switch_to_present(request);
}

const struct view view_copy_captured = {
	.name = "a file in .protofs/data",
	.within = NODE_COPY,
	.getattr = captured_getattr,
	.setattr = captured_setattr,
	.open = captured_open,
	.read = captured_read,
	.getxattr = captured_getxattr,
	.listxattr = captured_listxattr,
	.setxattr = captured_setxattr,
	.removexattr = captured_removexattr,
};
