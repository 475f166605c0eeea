/* Refuses the changes that would bring an ACL into the NFS export; see acl_guard.h. */
#include "fs/update/acl_guard.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "fs/core/core.h"
#include "tree/acl.h"
#include "tree/tree.h"
#include "tree/update/update.h"

static constexpr size_t SEARCHED_MAX = 100000;

struct inodes {
	uint64_t *items;
	size_t count, capacity;
	int error;
};

static bool add_inode(void *arg, const char *, uint64_t inode, uint32_t, uint64_t)
{
	struct inodes *inodes = arg;

	inodes->error = inodes->count < SEARCHED_MAX ? ARRAY_APPEND(inodes, items, inode) : -EXDEV;
	return inodes->error == 0;
}

[[nodiscard]] static int check_acl(struct tree *tree, uint64_t inode, const char *name)
{
	CLEANUP(buf_done) struct buf acl = {.max = TREE_XATTR_MAX};

	const int r = tree_getxattr(tree, inode, name, &acl);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	return acl.size > ACL_MINIMAL_SIZE ? -ENOTSUP : 0;
}

/* -ENOTSUP: INODE, or a file below it, has an ACL. */
[[nodiscard]] static int search(struct tree *tree, uint64_t inode)
{
	struct inodes found = {};
	struct tree_attr attr;

	int r = ARRAY_APPEND(&found, items, inode);
	for (size_t i = 0; r == 0 && i < found.count; i++) {
		r = tree_attr(tree, found.items[i], &attr);
		if (r == 0)
			r = check_acl(tree, attr.inode, ACL_ACCESS);
		if (r == 0 && S_ISDIR(attr.mode))
			r = check_acl(tree, attr.inode, ACL_DEFAULT);
		if (r == 0 && S_ISDIR(attr.mode))
			r = tree_list(tree, attr.inode, 0, add_inode, &found);
		if (r == 0 || r == -ESTALE) /* it was removed meanwhile */
			r = found.error;
	}
	free(found.items);
	return r;
}

/* Returns 1 if DIRECTORY is the one at the export's PATH, or lies below it. */
[[nodiscard]] static int is_exported(struct tree *tree, const char *path, uint64_t directory)
{
	struct tree_attr exported = {.inode = TREE_TOP};
	char names[EXPORT_PATH_SIZE], *rest = names;
	int r = 0;

	(void)snprintf(names, sizeof(names), "%s", path + 1);
	while (r == 0 && rest)
		r = tree_lookup(tree, exported.inode, strsep(&rest, "/"), &exported);
	while (r == 0 && directory != exported.inode && directory != TREE_TOP)
		r = tree_parent(tree, directory, &directory);
	if (r < 0)
		return r == -ENOENT || r == -ENOTDIR ? 0 : r;
	return directory == exported.inode;
}

[[nodiscard]] static int check_move(struct tree *tree, const char *path, uint64_t from,
				    const char *name, uint64_t to)
{
	struct tree_attr moved;

	int r = is_exported(tree, path, from);
	if (r != 0)
		return r < 0 ? r : 0;
	r = is_exported(tree, path, to);
	if (r <= 0)
		return r;
	r = tree_lookup(tree, from, name, &moved);
	return r < 0 ? r : search(tree, moved.inode);
}

/* A file does not know its directories, so no file of the filesystem gets a new ACL. */
[[nodiscard]] static int check(struct tree *tree, const char *path, const struct update *update)
{
	if (update->kind == UPDATE_SETXATTR)
		return acl_is_name(update->name) && update->data.size > ACL_MINIMAL_SIZE ? -ENOTSUP
											 : 0;
	if (update->kind == UPDATE_LINK) {
		const int r = is_exported(tree, path, update->inode);
		return r <= 0 ? r : search(tree, update->other);
	}
	const int r = check_move(tree, path, update->inode, update->name, update->other);
	return r == 0 && update->flags & RENAME_EXCHANGE
		       ? check_move(tree, path, update->other, update->other_name, update->inode)
		       : r;
}

int acl_guard_admit(struct fs *fs, const struct update *update, struct reterr *err)
{
	struct export_status export;

	if (update->kind != UPDATE_SETXATTR && update->kind != UPDATE_LINK &&
	    (update->kind != UPDATE_RENAME || update->inode == update->other))
		return 0;
	programs_export(&fs->programs, &export);
	const int r = export.ignores_acls ? check(fs_state(fs, FS_MODULE_TREE), export.path, update)
					  : 0;
	if (r != -ENOTSUP)
		return r;
	return reterr_set(err, r,
			  "the NFS server of '%.100s' would ignore this ACL: use modes, or "
			  "run `protofs nfs` with Ganesha 6 or later",
			  export.path);
}
