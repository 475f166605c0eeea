/* What changes names: making, linking, removing and renaming. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/acl.h"
#include "tree/file.h"

enum { LINKS_MAX = 65000 };

int tree_lookup(struct tree *tree, uint64_t directory, const char *name, struct tree_attr *ret)
{
	struct name_entry entry;
	int r = tree_check_names(tree, directory);
	if (r == 0)
		r = name_find(tree, NULL, directory, name, &entry);
	return r < 0 ? r : tree_attr(tree, entry.inode, ret);
}

/* The directory NUMBER, to which something is done now. */
MUST_CHECK static int parent_get(struct change *change, uint64_t number, struct inode *ret)
{
	int r = change_inode(change, number, ret);
	if (r < 0)
		return r;
	if (!S_ISDIR(ret->mode))
		return -ENOTDIR;
	if (ret->links == 0)
		return -ENOENT; /* it was removed, and somebody is still in it */
	ret->mtime_ns = ret->ctime_ns = tree_now_ns();
	return 0;
}

/* ---- Making --------------------------------------------------------------------------------- */

static struct inode inode_new(const struct tree_new *wanted, const struct inode *parent)
{
	int64_t now = tree_now_ns();
	struct inode inode = {
		.mode = wanted->mode,
		.links = S_ISDIR(wanted->mode) ? 2 : 1,
		.uid = wanted->uid,
		.gid = wanted->gid,
		.device = wanted->device,
		.size = wanted->target ? strlen(wanted->target) : 0,
		.atime_ns = now,
		.mtime_ns = now,
		.ctime_ns = now,
		.birth_ns = now,
		.parent = S_ISDIR(wanted->mode) ? wanted->parent : 0,
	};
	if (parent->mode & S_ISGID) {
		inode.gid = parent->gid;
		if (S_ISDIR(inode.mode))
			inode.mode |= S_ISGID;
	}
	return inode;
}

/* A file without a name is one that has lost its last one. */
MUST_CHECK static int add_orphan(struct change *change, uint64_t number, struct inode *inode)
{
	inode->links = 0;
	return change_put(change, key_of(ITEM_ORPHAN, 0, number), "", 0);
}

MUST_CHECK static int add_name(struct change *change, const struct tree_new *wanted,
			       uint64_t number, struct inode *parent)
{
	struct name_entry entry;

	int r = name_find(change->tree, change, wanted->parent, wanted->name, &entry);
	if (r == 0)
		return -EEXIST;
	if (r != -ENOENT)
		return r;
	parent->links += S_ISDIR(wanted->mode) ? 1 : 0;
	r = name_add(change, wanted->parent, wanted->name, number, wanted->mode);
	return r < 0 ? r : change_put_inode(change, wanted->parent, parent);
}

MUST_CHECK static int make(struct change *change, const struct tree_new *wanted, uint64_t number,
			   struct inode *ret)
{
	struct inode parent;

	int r = parent_get(change, wanted->parent, &parent);
	if (r < 0)
		return r;
	*ret = inode_new(wanted, &parent);
	r = wanted->name ? add_name(change, wanted, number, &parent)
			 : add_orphan(change, number, ret);
	if (r == 0)
		r = acl_inherit(change, wanted->parent, wanted->umask, number, ret);
	if (r == 0)
		r = change_put_inode(change, number, ret);
	if (r == 0 && wanted->target)
		r = change_put(change, key_of(ITEM_TARGET, number, 0), wanted->target,
			       strlen(wanted->target));
	return r;
}

int tree_make(struct tree *tree, const struct tree_new *wanted, struct tree_attr *ret)
{
	struct change change;
	struct inode inode;

	if (wanted->target && strlen(wanted->target) >= ITEM_VALUE_MAX)
		return -ENAMETOOLONG;
	int r = room_take(tree, ITEM_VALUE_MAX);
	if (r == 0)
		r = change_begin(tree, &change);
	if (r < 0)
		return r;
	uint64_t number = tree->inode_last + 1;
	r = number < TREE_SPACE ? make(&change, wanted, number, &inode) : -ENOSPC;
	if (r == 0)
		tree->inode_last =
			number; /* a number is not used again, even if the change fails */
	r = change_end(&change, r);
	if (r == 0)
		attr_of(number, &inode, ret);
	return r;
}

int tree_readlink(struct tree *tree, uint64_t inode, struct buf *ret)
{
	struct item_copy target;
	int r = items_get(tree, key_of(ITEM_TARGET, inode, 0), &target);
	if (r < 0)
		return r == -ENOENT ? -EINVAL : r;
	return buf_append(ret, target.value.data, target.value.size);
}

/* ---- Removing ------------------------------------------------------------------------------- */

/* The inode NUMBER has one name less. Without any it goes, as soon as nobody holds it. */
MUST_CHECK static int drop_link(struct change *change, uint64_t number)
{
	struct inode inode;
	int r = change_inode(change, number, &inode);
	if (r < 0)
		return r;
	inode.links = S_ISDIR(inode.mode) ? 0 : inode.links - 1;
	inode.ctime_ns = tree_now_ns();
	if (inode.links == 0 && !file_is_held(change->tree, number))
		return change_drop(change, key_of(ITEM_INODE, number, 0));
	r = change_put_inode(change, number, &inode);
	if (r == 0 && inode.links == 0)
		r = change_put(change, key_of(ITEM_ORPHAN, 0, number), "", 0);
	return r;
}

/* What NAME may be, if it is to be removed, or replaced by something of MODE. */
MUST_CHECK static int may_go(struct tree *tree, const struct name_entry *entry, uint32_t mode)
{
	if (S_ISDIR(entry->mode) && !S_ISDIR(mode))
		return -EISDIR;
	if (!S_ISDIR(entry->mode) && S_ISDIR(mode))
		return -ENOTDIR;
	int empty = S_ISDIR(mode) ? directory_is_empty(tree, entry->inode) : 1;
	return empty == 0 ? -ENOTEMPTY : empty < 0 ? empty : 0;
}

static int remove_name(struct tree *tree, uint64_t directory, const char *name, uint32_t mode)
{
	struct name_entry entry;
	struct change change;
	struct inode parent;

	int r = change_begin(tree, &change);
	if (r < 0)
		return r;
	r = parent_get(&change, directory, &parent);
	if (r == 0)
		r = name_find(tree, &change, directory, name, &entry);
	if (r == 0)
		r = may_go(tree, &entry, mode);
	if (r == 0)
		r = name_remove(&change, directory, &entry);
	if (r == 0)
		r = drop_link(&change, entry.inode);
	if (r == 0) {
		parent.links -= S_ISDIR(mode) ? 1 : 0;
		r = change_put_inode(&change, directory, &parent);
	}
	return change_end(&change, r);
}

int tree_unlink(struct tree *tree, uint64_t parent, const char *name)
{
	return remove_name(tree, parent, name, S_IFREG);
}

int tree_rmdir(struct tree *tree, uint64_t parent, const char *name)
{
	return remove_name(tree, parent, name, S_IFDIR);
}

/* ---- Linking -------------------------------------------------------------------------------- */

/* NAME is free afterwards. If it is taken: -EEXIST, unless the link REPLACES what is there. */
MUST_CHECK static int free_name(struct change *change, uint64_t directory, const char *name,
				bool replaces)
{
	struct name_entry entry;

	int r = name_find(change->tree, change, directory, name, &entry);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = replaces ? may_go(change->tree, &entry, S_IFREG) : -EEXIST;
	if (r == 0)
		r = name_remove(change, directory, &entry);
	return r < 0 ? r : drop_link(change, entry.inode);
}

MUST_CHECK static int add_link(struct tree *tree, uint64_t number, uint64_t directory,
			       const char *name, bool replaces)
{
	struct change change;
	struct inode parent, inode;

	int r = data_flush_inode(tree, number);
	if (r == 0)
		r = change_begin(tree, &change);
	if (r < 0)
		return r;
	r = change_inode(&change, number, &inode);
	if (r == 0 && S_ISDIR(inode.mode))
		r = -EPERM;
	if (r == 0 && inode.links >= LINKS_MAX)
		r = -EMLINK;
	/* It was made without a name, and somebody holds it. */
	if (r == 0 && inode.links == 0)
		r = change_drop(&change, key_of(ITEM_ORPHAN, 0, number));
	if (r == 0)
		r = parent_get(&change, directory, &parent);
	if (r == 0)
		r = free_name(&change, directory, name, replaces);
	if (r == 0) {
		inode.links++;
		inode.ctime_ns = tree_now_ns();
		r = name_add(&change, directory, name, number, inode.mode);
	}
	if (r == 0)
		r = change_put_inode(&change, directory, &parent);
	if (r == 0)
		r = change_put_inode(&change, number, &inode);
	return change_end(&change, r);
}

int tree_link(struct tree *tree, uint64_t number, uint64_t directory, const char *name,
	      struct tree_attr *ret)
{
	int r = add_link(tree, number, directory, name, false);
	return r < 0 ? r : tree_attr(tree, number, ret);
}

int tree_link_over(struct tree *tree, uint64_t number, uint64_t directory, const char *name)
{
	return add_link(tree, number, directory, name, true);
}

/* ---- Renaming ------------------------------------------------------------------------------- */

/* Returns -EINVAL if moving ENTRY into DIRECTORY would make a directory its own ancestor. */
MUST_CHECK static int check_loop(struct change *change, uint64_t directory,
				 const struct name_entry *entry)
{
	struct inode inode;

	if (!S_ISDIR(entry->mode))
		return 0;
	while (directory != TREE_TOP && directory != TREE_SPACE && directory != entry->inode) {
		int r = change_inode(change, directory, &inode);
		if (r < 0)
			return r == -ESTALE ? -ENOENT : r; /* an ancestor was removed */
		directory = inode.parent;
	}
	return directory == entry->inode ? -EINVAL : 0;
}

/* One of the two names of a rename. */
struct side {
	uint64_t directory;
	const char *name;
	struct name_entry entry;
	bool there;
};

/* What was at OLD is at NEW_ from now on. */
MUST_CHECK static int moved(struct change *change, const struct side *old, const struct side *new_)
{
	struct inode inode;
	int r = change_inode(change, old->entry.inode, &inode);
	if (r < 0)
		return r;
	inode.ctime_ns = tree_now_ns();
	if (S_ISDIR(inode.mode))
		inode.parent = new_->directory;
	r = change_put_inode(change, old->entry.inode, &inode);
	return r < 0 ? r
		     : name_add(change, new_->directory, new_->name, old->entry.inode, inode.mode);
}

/* What overlayfs takes for a name that was removed: a character device with the number 0. */
MUST_CHECK static int leave_whiteout(struct change *change, const struct side *from)
{
	const struct tree_new wanted = {.mode = S_IFCHR};
	const struct inode inode = inode_new(&wanted, &(struct inode){0});
	uint64_t number = ++change->tree->inode_last;

	int r = name_add(change, from->directory, from->name, number, inode.mode);
	return r < 0 ? r : change_put_inode(change, number, &inode);
}

/* Directories have times, and a link for each directory in them. */
MUST_CHECK static int touch_directory(struct change *change, uint64_t directory, int subdirectories)
{
	struct inode inode;
	int r = parent_get(change, directory, &inode);
	if (r < 0)
		return r;
	inode.links = (uint32_t)((int)inode.links + subdirectories);
	return change_put_inode(change, directory, &inode);
}

MUST_CHECK static int check_rename(struct change *change, const struct side *from,
				   const struct side *to, unsigned flags)
{
	if (flags & RENAME_NOREPLACE && to->there)
		return -EEXIST;
	if (flags & RENAME_EXCHANGE && !to->there)
		return -ENOENT;
	int r = check_loop(change, to->directory, &from->entry);
	if (r < 0)
		return r;
	if (flags & RENAME_EXCHANGE)
		return check_loop(change, from->directory, &to->entry);
	return to->there ? may_go(change->tree, &to->entry, from->entry.mode) : 0;
}

MUST_CHECK static int do_rename(struct change *change, struct side *from, struct side *to,
				unsigned flags)
{
	bool exchange = flags & RENAME_EXCHANGE;
	int came = S_ISDIR(from->entry.mode) ? 1 : 0,
	    went = to->there && S_ISDIR(to->entry.mode) ? 1 : 0;

	int r = check_rename(change, from, to, flags);
	if (r == 0)
		r = name_remove(change, from->directory, &from->entry);
	/* The names may share a place in the table: what is found now counts. */
	if (r == 0 && to->there)
		r = name_find(change->tree, change, to->directory, to->name, &to->entry);
	if (r == 0 && to->there)
		r = name_remove(change, to->directory, &to->entry);
	if (r == 0 && to->there && !exchange)
		r = drop_link(change, to->entry.inode);
	if (r == 0)
		r = moved(change, from, to);
	if (r == 0 && exchange)
		r = moved(change, to, from);
	if (r == 0 && flags & RENAME_WHITEOUT)
		r = leave_whiteout(change, from);
	if (r == 0)
		r = touch_directory(change, from->directory, (exchange ? went : 0) - came);
	if (r == 0)
		r = touch_directory(change, to->directory, came - went);
	return r;
}

int tree_rename(struct tree *tree, uint64_t from_parent, const char *from_name, uint64_t to_parent,
		const char *to_name, unsigned flags)
{
	struct side from = {.directory = from_parent, .name = from_name};
	struct side to = {.directory = to_parent, .name = to_name};
	struct change change;

	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE | RENAME_WHITEOUT))
		return -EINVAL;
	/* Its bytes are in the log before its new name: after a crash the old contents are there, or the new ones. */
	int r = name_find(tree, NULL, from_parent, from_name, &from.entry);
	if (r == 0 && S_ISREG(from.entry.mode))
		r = data_flush_inode(tree, from.entry.inode);
	if (r == 0)
		r = change_begin(tree, &change);
	if (r < 0)
		return r;
	r = name_find(tree, &change, from_parent, from_name, &from.entry);
	if (r == 0) {
		r = name_find(tree, &change, to_parent, to_name, &to.entry);
		to.there = r == 0;
		r = r == -ENOENT ? 0 : r;
	}
	/* Two names of one file: nothing is to be done. */
	if (r == 0 && !(to.there && to.entry.inode == from.entry.inode))
		r = do_rename(&change, &from, &to, flags);
	return change_end(&change, r);
}
