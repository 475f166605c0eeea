/* Brings the tree up to date before a request reads it; see read_lease.h. */
#include "fs/shared/role/read_lease.h"

#include "fs/core/node/name_key.h"
#include "fs/core/reply/reply.h"
#include "fs/dispatch.h"
#include "fs/posix/view_top.h"
#include "fs/shared/refresh.h"

/* ---- Which requests wait --------------------------------------------------------------------- */

/* The path to .ctl and to the snapshots must answer without a lease. */
enum need { NEED_NOTHING, NEED_REPLAY, NEED_LEASE };

/* Each path walk checks the permissions of the top directory. */
static enum need need_of_node(uint64_t id)
{
	if (id == NODE_TOP)
		return NEED_REPLAY;
	if (node_kind(id) == NODE_NESTED)
		return node_top(id) == NODE_COPY_RECORDS ? NEED_NOTHING : NEED_LEASE;
	return node_kind(id) == NODE_TREE ? NEED_LEASE : NEED_NOTHING;
}

static enum need need_of_names(uint64_t id)
{
	if (id == NODE_TOP || id == NODE_ATOMS_IN || id == NODE_BY_NAME)
		return NEED_LEASE;
	return id == NODE_SNAPS ? NEED_REPLAY : need_of_node(id);
}

static int refresh(struct fs_request *request, enum need need)
{
	if (need == NEED_LEASE)
		return refresh_tree(request);
	/* The follower thread reports a replay that fails. */
	if (refresh_has_lease(request->fs) && refresh_replay(request) < 0)
		request->err.code = 0;
	return 0;
}

/* NAME is that of a lookup, or nullptr. Returns false if the request has been answered. */
static bool admit(fuse_req_t req, fuse_ino_t id, const char *name, enum need need)
{
	struct fs_request request;
	const struct view *view;

	if (need == NEED_NOTHING || !fs_is_shared(fuse_req_userdata(req)))
		return true;
	if (!dispatch_begin(&request, req, id, &view))
		return false;
	const bool is_view = id == NODE_TOP && name && top_find(&request, name) != 0;
	const int r = is_view ? 0 : refresh(&request, need);
	if (r == 0)
		return reply_pass_on(&request);
	reply_error(&request, r);
	return false;
}

/* ---- The operations -------------------------------------------------------------------------- */

static void leased_lookup(fuse_req_t req, fuse_ino_t id, const char *name)
{
	if (admit(req, id, name, need_of_names(id)))
		dispatch_ops.lookup(req, id, name);
}

static void leased_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
			   struct fuse_file_info *info)
{
	if (admit(req, id, nullptr, need_of_names(id)))
		dispatch_ops.readdir(req, id, size, offset, info);
}

static void leased_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
			       struct fuse_file_info *info)
{
	if (admit(req, id, nullptr, need_of_names(id)))
		dispatch_ops.readdirplus(req, id, size, offset, info);
}

static void leased_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	if (admit(req, id, nullptr, need_of_node(id)))
		dispatch_ops.getattr(req, id, info);
}

static void leased_readlink(fuse_req_t req, fuse_ino_t id)
{
	if (admit(req, id, nullptr, need_of_node(id)))
		dispatch_ops.readlink(req, id);
}

static void leased_getxattr(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
	if (admit(req, id, nullptr, need_of_node(id)))
		dispatch_ops.getxattr(req, id, name, size);
}

static void leased_listxattr(fuse_req_t req, fuse_ino_t id, size_t size)
{
	if (admit(req, id, nullptr, need_of_node(id)))
		dispatch_ops.listxattr(req, id, size);
}

static void leased_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
			struct fuse_file_info *info)
{
	if (admit(req, id, nullptr, need_of_node(id)))
		dispatch_ops.read(req, id, size, offset, info);
}

static void leased_lseek(fuse_req_t req, fuse_ino_t id, off_t offset, int whence,
			 struct fuse_file_info *info)
{
	if (admit(req, id, nullptr, need_of_node(id)))
		dispatch_ops.lseek(req, id, offset, whence, info);
}

void read_lease_operations(struct fuse_lowlevel_ops *ret)
{
	*ret = dispatch_ops;
	ret->lookup = leased_lookup;
	ret->readdir = leased_readdir;
	ret->readdirplus = leased_readdirplus;
	ret->getattr = leased_getattr;
	ret->readlink = leased_readlink;
	ret->getxattr = leased_getxattr;
	ret->listxattr = leased_listxattr;
	ret->read = leased_read;
	ret->lseek = leased_lseek;
}
