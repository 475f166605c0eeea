/* Whether a mount has the setting writers=any. */
#include <errno.h>

#include "fs/core/core.h"
#include "fs/core/node/name_key.h"
#include "fs/sharing.h"
#include "tree/hidden.h"

bool fs_is_shared(const struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	return cluster && fs_sharing_of(cluster)->is_shared(cluster->arg);
}

/* An auxiliary symlink is the name of an atom. */
static bool is_of_names(const struct fs *fs, uint64_t inode)
{
	struct tree_attr attr;

	return tree_holds_names(inode) ||
	       (tree_attr(fs_state(fs, FS_MODULE_TREE), inode, &attr) == 0 && S_ISLNK(attr.mode));
}

bool fs_sends_updates(const struct fs *fs, uint64_t id)
{
	if (!fs->client || node_kind(id) != NODE_TREE)
		return fs->client && id == NODE_TOP;
	return !(id & NODE_INCOMING) &&
	       (!(id & NODE_AUXILIARY) || is_of_names(fs, node_tree_inode(id)));
}

bool fs_sends_entries(const struct fs *fs, uint64_t id)
{
	return fs->client && (id == NODE_SNAPS || id == NODE_KEPT ||
			      node_top(id) == NODE_ATOMS_IN || node_top(id) == NODE_BY_NAME);
}

int request_check_sender(struct fs_request *request)
{
	struct fs *fs = request->fs;

	if (fs->options.role != FS_ROLE_FOLLOWER || !fs_is_shared(fs))
		return request_check_leader(request);
	if (!fs->client)
		return reterr_set(
			&request->err, -EROFS,
			"this follower was mounted before it had the setting writers=any: "
			"mount it again, so that it can change files");
	return programs_check_fence(&fs->programs, &request->err);
}
