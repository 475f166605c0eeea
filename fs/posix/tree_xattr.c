/* The extended attributes and ACLs of view_tree. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "fs/core/caller.h"
#include "fs/core/files/xattr.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/locks.h"
#include "tree/equality.h"

int view_tree_getxattr(struct fs_request *request, struct tree *tree, uint64_t inode,
		       const char *name, struct buf *ret)
{
	uint64_t contents;

	if (strcmp(name, EQUALITY_CONTENTS_XATTR) != 0)
		return tree_getxattr(tree, inode, name, ret);
	request_block(request);
	const int r = fingerprint_contents(tree, inode, &contents);
	return r < 0 ? r : buf_printf(ret, "%" PRIu64, contents);
}

int tree_node_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	int r = request->id == NODE_TOP ? xattr_top(request, name, ret) : -ENODATA;
	if (r != -ENODATA)
		return r;
	if (request->fs->locks && fs_is_shared(request->fs) && strcmp(name, XATTR_USED_BY) == 0) {
		uint32_t member = 0;
		r = locks_find_user(request, &member);
		return r < 0 ? r : buf_printf(ret, "%" PRIu32, member);
	}
	if (!xattr_is_supported(name))
		return -ENOTSUP;
	r = view_tree_getxattr(request, tree_of(request), inode_of(request->id), name, ret);
	/*
	 * `ls -l` queries the label of every file until it gets ENOTSUP. With SELinux the kernel
	 * answers instead.
	 */
	return r == -ENODATA && strcmp(name, "security.selinux") == 0 ? -ENOTSUP : r;
}

int tree_node_listxattr(struct fs_request *request, struct buf *ret)
{
	int r = request->id == NODE_TOP ? xattr_top_list(ret) : 0;
	return r < 0 ? r : tree_listxattr(tree_of(request), inode_of(request->id), ret);
}

/* Linux clears the set-gid bit when a caller outside the group sets an ACL. */
static bool may_keep_setgid(struct fs_request *request)
{
	struct tree_attr attr;
	return caller_keeps_setid(request) ||
	       (tree_node_attr_for_group(request, request->id, &attr) == 0 &&
		(!(attr.mode & S_ISGID) || caller_in_group(request, (gid_t)attr.gid)));
}

int tree_node_setxattr(struct fs_request *request, const char *name, const void *value, size_t size,
		       int flags)
{
	if (xattr_is_ours(name))
		return 0; /* copied from another mount, and meaningless here */
	if (!xattr_is_supported(name))
		return -ENOTSUP;
	if (strcmp(name, "system.posix_acl_access") == 0 && !may_keep_setgid(request))
		flags |= TREE_XATTR_DROP_SETGID;
	const struct update update = {.kind = UPDATE_SETXATTR,
				      .inode = inode_of(request->id),
				      .name = name,
				      .data = {value, size},
				      .flags = (uint32_t)flags};
	return update_submit(request, request->id, &update, nullptr);
}

int tree_node_removexattr(struct fs_request *request, const char *name)
{
	if (request->id == NODE_TOP && xattr_is_ours(name))
		return 0; /* rsync -X removes every listed attribute that its source lacks */
	if (!xattr_is_supported(name))
		return -ENOTSUP;
	const struct update update = {
		.kind = UPDATE_REMOVEXATTR, .inode = inode_of(request->id), .name = name};
	const int r = update_submit(request, request->id, &update, nullptr);
	/* A missing ACL is equivalent to the mode. */
	return r == -ENODATA && strncmp(name, "system.", strlen("system.")) == 0 ? 0 : r;
}
