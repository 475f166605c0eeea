/*
 * The names and auxiliary files that a lease's captures show (captures.h).
 *
 * A tool that restores may have listed .protofs/data first, and so finds these nodes too. Its first
 * change switches it to the present, and goes to the present file.
 */
#include <errno.h>

#include "codec/text.h"
#include "fs/atoms/names.h"
#include "fs/copy/state.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/name_key.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"
#include "tree/hidden.h"

/* FOUND may be nullptr. */
[[nodiscard]] static int begin_read(struct fs_request *request, const struct capture *found)
{
	if (!found)
		return reterr_set(&request->err, -ESTALE,
				  "a copy of .protofs/data has lost its recovery point, because it "
				  "paused for too long or too many copies ran: repeat it");
	leases_renew(copy_state_of(request)->leases, found->lease);
	if (fs_options(request->fs)->cloud && tree_may_wait_for_cloud(found->tree))
		request_block(request);
	return 0;
}

static struct capture *capture_of(const struct fs_request *request)
{
	return captures_of_node(copy_state_of(request)->captures, request->id);
}

static void fill(const struct fs_request *request, const struct capture *capture,
		 const struct tree_attr *attr, struct entry *ret)
{
	view_tree_entry(attr, node_of_captured(capture->serial, attr->inode), ret);
	ret->generation = capture->serial;
	ret->entry_timeout = FS_NEVER; /* the next caller may have another lease */
	if (S_ISLNK(attr->mode))
		return;
	ret->attr.st_mode &= S_IFMT | 0777;
	ret->attr.st_uid = request->fs->uid;
	ret->attr.st_gid = request->fs->gid;
}

/* ---- Their directories ---------------------------------------------------------------------- */

int captured_directory(struct fs_request *request, uint64_t inode, struct entry *ret)
{
	const struct copy_state *copy = copy_state_of(request);
	const uint64_t lease = leases_own(copy->leases, request, LEASE_WALK_NONE);
	CLEANUP(capture_put)
	struct capture *capture = lease ? captures_find(copy->captures, lease, TREE_NAMES)
					: nullptr;
	struct tree_attr attr;

	int r = capture ? begin_read(request, capture) : -ESTALE;
	if (r == 0)
		r = tree_attr(capture->tree, inode, &attr);
	if (r == -ESTALE)
		r = tree_attr(tree_for_metadata(request), inode, &attr);
	if (r < 0)
		return r;
	view_tree_entry(&attr, node_of_names(NODE_COPY_NAMES, inode), ret);
	ret->attr_timeout = FS_NEVER;
	ret->entry_timeout = lease ? FS_BRIEFLY
				   : FS_NEVER; /* a copy walks this path for each name */
	return 0;
}

/* The inode of the request's directory, which is or lies in the captured DIRECTORY. */
static uint64_t inode_in(const struct fs_request *request, uint64_t directory)
{
	return directory == TREE_NAMES ? node_names_directory(request->id) : directory;
}

int captured_lookup(struct fs_request *request, uint64_t lease, uint64_t directory,
		    const char *name, struct entry *ret)
{
	CLEANUP(capture_put)
	struct capture *capture = captures_find(copy_state_of(request)->captures, lease, directory);
	struct tree_attr attr;

	int r = begin_read(request, capture);
	if (r == 0)
		r = tree_lookup(capture->tree, inode_in(request, directory), name_key_leaf(name),
				&attr);
	if (r != 0)
		return r;
	if (tree_is_nested(attr.inode))
		return captured_directory(request, attr.inode, ret);
	fill(request, capture, &attr, ret);
	copy_share_name(request, capture, name, attr.inode, ret);
	return 0;
}

struct filling {
	struct fs_request *request;
	const struct capture *capture;
	struct listing *listing;
	uint32_t type; /* omits the unreadable placeholders of an interrupted `tar -x` */
};

/* A name that the kernel may not cache needs no node id. */
static bool list_name(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	const struct filling *filling = arg;
	const uint64_t id = tree_is_nested(inode) ? node_of_names(NODE_COPY_NAMES, inode)
						  : node_of_tree(inode);
	struct entry entry = {.attr = {.st_ino = inode_number_of(id), .st_mode = mode}};
	char key[NAME_KEY_SIZE];

	if (tree_is_nested(inode))
		return listing_add(filling->listing, name, &entry, position);
	if (listing_wants_attr(filling->listing))
		copy_share_name(filling->request, filling->capture,
				name_key(node_names_directory(filling->request->id), name, key),
				inode, &entry);
	return mode != filling->type || listing_add(filling->listing, name, &entry, position);
}

int captured_list(struct fs_request *request, uint64_t lease, uint64_t directory, uint64_t offset,
		  struct listing *listing)
{
	CLEANUP(capture_put)
	struct capture *capture = captures_find(copy_state_of(request)->captures, lease, directory);
	struct filling filling = {request, capture, listing,
				  directory == TREE_NAMES ? S_IFLNK : S_IFREG};

	int r = begin_read(request, capture);
	return r < 0 ? r
		     : tree_list(capture->tree, inode_in(request, directory), offset, list_name,
				 &filling);
}

/* ---- Reading -------------------------------------------------------------------------------- */

static int captured_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	CLEANUP(capture_put) struct capture *capture = capture_of(request);
	struct tree_attr attr;

	int r = begin_read(request, capture);
	if (r == 0)
		r = tree_attr(capture->tree, inode_of(request->id), &attr);
	if (r == 0)
		fill(request, capture, &attr, ret);
	return r;
}

bool captured_lacks_atom(struct fs_request *request, uint64_t lease,
			 const struct engine_pointer *atom)
{
	struct engine_segment *segment = engine_segment_find(request->engine, &atom->segment);
	struct engine_segment_info info;

	if (!segment || engine_is_compacted(segment) /* it was durable before */ ||
	    atom->offset < leases_length(copy_state_of(request)->leases, lease, segment))
		return false;
	/* In other segments, names may precede the atoms that a restore is still to bring. */
	engine_segment_info(request->engine, segment, &info);
	return info.class == ENGINE_CLASS_LOG && atom->offset < info.length;
}

[[nodiscard]] static int check_atom(struct fs_request *request, uint64_t lease,
				    const struct buf *link)
{
	struct engine_pointer pointer;
	char target[NAMES_TARGET_SIZE] = "";

	(void)buf_read(link, target, sizeof(target) - 1, 0);
	if (text_parse_pointer(target, &pointer) < 0 ||
	    !captured_lacks_atom(request, lease, &pointer))
		return 0;
	return reterr_set(&request->err, -EIO,
			  "a copy of .protofs/data lacks the atom %s, which was not durable here "
			  "when the copy began: repeat it",
			  target);
}

static int captured_readlink(struct fs_request *request, struct buf *ret)
{
	CLEANUP(capture_put) struct capture *capture = capture_of(request);

	int r = begin_read(request, capture);
	if (r == 0)
		r = tree_readlink(capture->tree, inode_of(request->id), ret);
	return r < 0 ? r : check_atom(request, capture->lease, ret);
}

static int captured_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
			 uint64_t offset, struct slice *ret)
{
	CLEANUP(capture_put) struct capture *capture = capture_of(request);

	request_block(request);
	*ret = (struct slice){.data = data};
	int r = begin_read(request, capture);
	return r < 0 ? r
		     : tree_read(capture->tree, inode_of(request->id), data, size, offset,
				 &ret->size);
}

static int captured_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	CLEANUP(capture_put) struct capture *capture = capture_of(request);

	int r = begin_read(request, capture);
	return r < 0 ? r : tree_getxattr(capture->tree, inode_of(request->id), name, ret);
}

static int captured_listxattr(struct fs_request *request, struct buf *ret)
{
	CLEANUP(capture_put) struct capture *capture = capture_of(request);

	int r = begin_read(request, capture);
	return r < 0 ? r : tree_listxattr(capture->tree, inode_of(request->id), ret);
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

	int r = switch_to_present(request);
	if (r == -EPERM && !(setting->valid & SET_SIZE)) { /* ignored, for chown -R */
		request->err.code = 0;
		return captured_getattr(request, handle, ret);
	}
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
	.readlink = captured_readlink,
	.getxattr = captured_getxattr,
	.listxattr = captured_listxattr,
	.setxattr = captured_setxattr,
	.removexattr = captured_removexattr,
};
