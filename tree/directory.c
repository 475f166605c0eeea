/* Namespace operations: lookup, create, link, unlink and rename. Each change is one transaction. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/gc/victims.h"
#include "tree/journal/note.h"

constexpr int LINKS_MAX = 65000;

int tree_lookup(struct tree *tree, uint64_t directory, const char *name, struct tree_attr *ret)
{
	struct dir_entry entry;
	int r = tree_check_names(tree, directory);
	if (r == 0)
		r = dirent_find(tree->index, nullptr, directory, name, &entry);
	return r < 0 ? r : tree_attr(tree, entry.inode, ret);
}

/* Reads a directory that is about to be modified, and updates the times in RET. */
[[nodiscard]] static int parent_get(struct transaction *txn, uint64_t number, struct inode *ret)
{
	int r = txn_inode(txn, number, ret);
	if (r < 0)
		return r;
	if (!S_ISDIR(ret->mode))
		return -ENOTDIR;
	if (ret->links == 0)
		return -ENOENT; /* removed, but still open */
	index_set_modified(txn->log->index, ret);
	return tree_is_nested(number) ? nested_touch_top(txn) : 0;
}

/* ---- Removing ------------------------------------------------------------------------------- */

static void prepare_removal(struct tree *tree, uint64_t directory, const char *name)
{
	struct dir_entry entry;

	if (journal_has_author() && files_dirty(tree->files) > 0 &&
	    dirent_find(tree->index, nullptr, directory, name, &entry) == 0 && S_ISREG(entry.mode))
		journal_prepare_removal(entry.inode);
}

int drop_link(struct tree *tree, struct transaction *txn, uint64_t number, uint64_t directory,
	      const char *name)
{
	struct inode inode;
	int r = txn_inode(txn, number, &inode);
	if (r == 0 && name)
		r = journal_note_removed(txn,
					 &(struct journal_name){directory, name, number, &inode});
	if (r < 0)
		return r;
	const bool is_victim = r > 0;
	inode.links = S_ISDIR(inode.mode) ? 0 : inode.links - 1;
	files_touch(tree->files, number, &inode);
	if (inode.links == 0 && !atomic_load(&tree->keeps_orphans) &&
	    !file_is_held(tree->files, number))
		return is_victim ? victim_shelve(txn, number, &inode)
				 : txn_delete(txn, key_of(ITEM_INODE, number, 0));
	r = txn_put_inode(txn, number, &inode);
	if (r == 0 && inode.links == 0)
		r = txn_put(txn, key_of(ITEM_ORPHAN, 0, number), "", 0);
	return r;
}

/* Checks that ENTRY may be removed as, or replaced by, a file of type MODE. */
[[nodiscard]] static int check_removable(struct tree_index *index, const struct dir_entry *entry,
					 uint32_t mode)
{
	if (S_ISDIR(entry->mode) && !S_ISDIR(mode))
		return -EISDIR;
	if (!S_ISDIR(entry->mode) && S_ISDIR(mode))
		return -ENOTDIR;
	int empty = S_ISDIR(mode) ? directory_is_empty(index, entry->inode) : 1;
	return empty == 0 ? -ENOTEMPTY : empty < 0 ? empty : 0;
}

int remove_in(struct tree *tree, struct transaction *txn, uint64_t directory, const char *name,
	      uint32_t mode)
{
	struct dir_entry entry;
	struct inode parent;

	int r = parent_get(txn, directory, &parent);
	if (r == 0)
		r = dirent_find(tree->index, txn, directory, name, &entry);
	if (r == 0)
		r = check_removable(tree->index, &entry, mode);
	if (r == 0)
		r = dirent_remove(txn, directory, &entry);
	if (r == 0)
		r = drop_link(tree, txn, entry.inode, directory, name);
	if (r < 0)
		return r;
	parent.links -= S_ISDIR(mode) ? 1 : 0;
	return txn_put_inode(txn, directory, &parent);
}

static int remove_once(struct tree *tree, uint64_t directory, const char *name, uint32_t mode)
{
	struct transaction txn;

	if (!S_ISDIR(mode))
		prepare_removal(tree, directory, name);
	const int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	txn.completes = true;
	return txn_end(&txn, remove_in(tree, &txn, directory, name, mode));
}

static int remove_name(struct tree *tree, uint64_t directory, const char *name, uint32_t mode)
{
	struct fetches fetches;
	int r;

	fetches_begin(&fetches);
	do
		r = remove_once(tree, directory, name, mode);
	while (fetches_retry(&fetches, &r));
	return r;
}

int tree_unlink(struct tree *tree, uint64_t parent, const char *name)
{
	return remove_name(tree, parent, name, S_IFREG);
}

int tree_rmdir(struct tree *tree, uint64_t parent, const char *name)
{
	return remove_name(tree, parent, name, S_IFDIR);
}

/* Makes NAME available. An existing entry is unlinked if REPLACES, and is -EEXIST otherwise. */
[[nodiscard]] static int free_name(struct tree *tree, struct transaction *txn, uint64_t directory,
				   const char *name, bool replaces)
{
	struct dir_entry entry;

	int r = dirent_find(txn->log->index, txn, directory, name, &entry);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = replaces ? check_removable(txn->log->index, &entry, S_IFREG) : -EEXIST;
	if (r == 0)
		r = dirent_remove(txn, directory, &entry);
	return r < 0 ? r : drop_link(tree, txn, entry.inode, directory, name);
}

/* ---- Creating -------------------------------------------------------------------------------- */

struct inode inode_new(const struct transaction *txn, const struct tree_new *wanted,
		       const struct inode *parent)
{
	int64_t now = index_now_ns(txn->log->index);
	struct inode inode = {
		.mode = wanted->mode,
		.links = S_ISDIR(wanted->mode) ? 2 : 1,
		.uid = wanted->uid,
		.gid = wanted->gid,
		.device = wanted->device,
		.size = wanted->target ? strlen(wanted->target) : 0,
		.atime_ns = now,
		.mtime_ns = wanted->mtime_ns ? *wanted->mtime_ns : now,
		.ctime_ns = now,
		.birth_ns = now - txn->log->index->jitter_ns, /* file handles depend on it */
		.parent = wanted->parent,
	};
	if (parent->mode & S_ISGID) {
		inode.gid = parent->gid;
		if (S_ISDIR(inode.mode))
			inode.mode |= S_ISGID;
	}
	return inode;
}

/* An O_TMPFILE file starts as an orphan, like an open file after its last unlink. */
[[nodiscard]] static int add_orphan(struct transaction *txn, uint64_t number, struct inode *inode)
{
	inode->links = 0;
	return txn_put(txn, key_of(ITEM_ORPHAN, 0, number), "", 0);
}

[[nodiscard]] static int add_name(struct tree *tree, struct transaction *txn,
				  const struct tree_new *wanted, uint64_t number,
				  struct inode *inode, struct inode *parent)
{
	int r = free_name(tree, txn, wanted->parent, wanted->name, wanted->replaces);
	if (r < 0)
		return r;
	parent->links += S_ISDIR(wanted->mode) ? 1 : 0;
	r = dirent_add(txn, wanted->parent, wanted->name, number, inode);
	return r < 0 ? r : txn_put_inode(txn, wanted->parent, parent);
}

int make_in(struct tree *tree, struct transaction *txn, const struct tree_new *wanted,
	    struct inode *ret)
{
	struct inode parent;

	int r = parent_get(txn, wanted->parent, &parent);
	if (r == 0)
		r = txn_take_inode(txn, S_ISDIR(wanted->mode) && tree_holds_names(wanted->parent));
	if (r < 0)
		return r;
	const uint64_t number = txn->created;
	*ret = inode_new(txn, wanted, &parent);
	r = wanted->name ? add_name(tree, txn, wanted, number, ret, &parent)
			 : add_orphan(txn, number, ret);
	if (r == 0)
		r = acl_inherit(txn, wanted->parent, wanted->umask, number, ret);
	if (r == 0)
		r = txn_put_inode(txn, number, ret);
	if (r == 0 && wanted->target)
		r = txn_put(txn, key_of(ITEM_TARGET, number, 0), wanted->target,
			    strlen(wanted->target));
	if (r == 0 && tree_is_nested(number))
		r = nested_put_path(txn, number, wanted->parent, wanted->name);
	if (r < 0 || !wanted->name)
		return r;
	return journal_note_added(
		txn, &(struct journal_name){wanted->parent, wanted->name, number, ret}, false);
}

[[nodiscard]] static int make_once(struct tree *tree, const struct tree_new *wanted,
				   struct tree_attr *ret)
{
	struct transaction txn;
	struct inode inode;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = make_in(tree, &txn, wanted, &inode);
	const uint64_t number = txn.created;
	txn.completes = true;
	r = txn_end(&txn, r);
	if (r == 0)
		attr_of(number, &inode, ret);
	return r;
}

int tree_make(struct tree *tree, const struct tree_new *wanted, struct tree_attr *ret)
{
	struct fetches fetches;

	if (wanted->target && strlen(wanted->target) >= ITEM_VALUE_MAX)
		return -ENAMETOOLONG;
	int r = free_space_take(tree->gc, ITEM_VALUE_MAX);
	if (r < 0)
		return r;
	fetches_begin(&fetches);
	do
		r = make_once(tree, wanted, ret);
	while (fetches_retry(&fetches, &r));
	return r;
}

int tree_readlink(struct tree *tree, uint64_t inode, struct buf *ret)
{
	struct item_copy target;
	int r = index_get(tree->index, key_of(ITEM_TARGET, inode, 0), &target);
	if (r < 0)
		return r == -ENOENT ? -EINVAL : r;
	return buf_append(ret, target.value.data, target.value.size);
}

/* ---- Linking -------------------------------------------------------------------------------- */

/* An O_TMPFILE file gets its first name, or a victim returns. */
[[nodiscard]] static int end_orphan(struct transaction *txn, uint64_t number, struct inode *inode)
{
	const int r = txn_delete(txn, key_of(ITEM_ORPHAN, 0, number));

	inode->flags &= ~INODE_SHELVED;
	return r < 0 ? r : txn_delete(txn, victim_key(number));
}

/* What the quota must grant if the shelved INODE takes NAME. A file that it replaces makes room. */
[[nodiscard]] static int growth_of_return(struct transaction *txn, const struct inode *inode,
					  uint64_t directory, const char *name, uint64_t *ret)
{
	struct dir_entry entry;
	struct inode replaced = {};

	int r = dirent_find(txn->log->index, txn, directory, name, &entry);
	if (r == 0)
		r = txn_inode(txn, entry.inode, &replaced);
	if (r < 0 && r != -ENOENT)
		return r;
	*ret = size_minus(inode_allocated(inode->stored),
			  replaced.links == 1 ? inode_allocated(replaced.stored) : 0);
	return 0;
}

[[nodiscard]] static int link_once(struct tree *tree, uint64_t number, uint64_t directory,
				   const char *name, bool replaces)
{
	struct transaction txn;
	struct inode parent, inode;
	uint64_t growth = 0;

	int r = writeback_inode(tree->files, number);
	if (r == 0)
		r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, number, &inode);
	if (r == 0 && S_ISDIR(inode.mode))
		r = -EPERM;
	if (r == 0 && inode.links >= LINKS_MAX)
		r = -EMLINK;
	if (r == 0 && inode.flags & INODE_SHELVED)
		r = growth_of_return(&txn, &inode, directory, name, &growth);
	if (r == 0 && inode.links == 0)
		r = end_orphan(&txn, number, &inode);
	if (r == 0)
		r = parent_get(&txn, directory, &parent);
	if (r == 0)
		r = free_name(tree, &txn, directory, name, replaces);
	if (r == 0) {
		inode.links++;
		files_touch(tree->files, number, &inode);
		r = dirent_add(&txn, directory, name, number, &inode);
	}
	if (r == 0)
		r = journal_note_added(
			&txn, &(struct journal_name){directory, name, number, &inode}, true);
	if (r == 0)
		r = txn_put_inode(&txn, directory, &parent);
	if (r == 0)
		r = txn_put_inode(&txn, number, &inode);
	txn.completes = true;
	return quota_end_txn(tree->gc, &txn, growth, r);
}

[[nodiscard]] static int add_link(struct tree *tree, uint64_t number, uint64_t directory,
				  const char *name, bool replaces)
{
	struct fetches fetches;
	enum quota_remedy tried = QUOTA_UNTRIED;
	int r;

	do {
		fetches_begin(&fetches);
		do
			r = link_once(tree, number, directory, name, replaces);
		while (fetches_retry(&fetches, &r));
	} while (quota_retry(tree->gc, &tried, &r));
	return r;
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
[[nodiscard]] static int check_loop(struct transaction *txn, uint64_t directory,
				    const struct dir_entry *entry)
{
	struct inode inode;

	if (!S_ISDIR(entry->mode))
		return 0;
	while (!tree_is_root(directory) && directory != entry->inode) {
		int r = txn_inode(txn, directory, &inode);
		if (r < 0)
			return r == -ESTALE ? -ENOENT : r; /* an ancestor was removed */
		directory = inode.parent;
	}
	return directory == entry->inode ? -EINVAL : 0;
}

/* The source or the destination of a rename. */
struct side {
	uint64_t directory;
	const char *name;
	struct dir_entry entry;
	bool there;
};

/* Enters the inode of OLD under the name NEW_, and updates its ctime and parent. */
[[nodiscard]] static int moved(struct tree *tree, struct transaction *txn, const struct side *old,
			       const struct side *new_)
{
	struct inode inode;
	int r = txn_inode(txn, old->entry.inode, &inode);
	if (r < 0)
		return r;
	files_touch(tree->files, old->entry.inode, &inode);
	if (S_ISDIR(inode.mode))
		journal_note_directory(tree);
	if (S_ISLNK(inode.mode) && tree_holds_names(new_->directory) &&
	    new_->directory != old->directory)
		r = nested_move_link(txn, old->entry.inode, &inode, new_->directory);
	if (r == 0)
		r = dirent_add(txn, new_->directory, new_->name, old->entry.inode, &inode);
	return r < 0 ? r : txn_put_inode(txn, old->entry.inode, &inode);
}

/* Tells the journal that the inode of MOVING leaves or takes the name of SIDE. */
[[nodiscard]] static int note_move(struct transaction *txn, enum journal_kind kind,
				   const struct side *moving, const struct side *side)
{
	struct inode inode;
	const struct journal_name name = {side->directory, side->name, moving->entry.inode, &inode};

	const int r = txn_inode(txn, name.number, &inode);
	return r < 0 ? r : journal_note_moved(txn, kind, &name);
}

[[nodiscard]] static int note_rename(struct transaction *txn, const struct side *from,
				     const struct side *to, bool exchange)
{
	int r = note_move(txn, JOURNAL_MOVED_FROM, from, from);
	if (r == 0 && exchange)
		r = note_move(txn, JOURNAL_MOVED_FROM, to, to);
	if (r == 0)
		r = note_move(txn, JOURNAL_MOVED_TO, from, to);
	return r == 0 && exchange ? note_move(txn, JOURNAL_MOVED_TO, to, from) : r;
}

/* Creates an overlayfs whiteout: a character device with number 0. */
[[nodiscard]] static int leave_whiteout(struct transaction *txn, const struct side *from)
{
	const struct tree_new wanted = {.mode = S_IFCHR};
	struct inode inode = inode_new(txn, &wanted, &(struct inode){});
	uint64_t number = ++txn->log->inode_last;

	int r = dirent_add(txn, from->directory, from->name, number, &inode);
	if (r == 0)
		r = journal_note_added(
			txn, &(struct journal_name){from->directory, from->name, number, &inode},
			false);
	return r < 0 ? r : txn_put_inode(txn, number, &inode);
}

/* Updates the times of DIRECTORY, and adds SUBDIRECTORIES to its link count. */
[[nodiscard]] static int touch_directory(struct transaction *txn, uint64_t directory,
					 int subdirectories)
{
	struct inode inode;
	int r = parent_get(txn, directory, &inode);
	if (r < 0)
		return r;
	inode.links = (uint32_t)((int)inode.links + subdirectories);
	return txn_put_inode(txn, directory, &inode);
}

[[nodiscard]] static int check_rename(struct transaction *txn, const struct side *from,
				      const struct side *to, unsigned flags)
{
	if (flags & RENAME_NOREPLACE && to->there)
		return -EEXIST;
	if (flags & RENAME_EXCHANGE && !to->there)
		return -ENOENT;
	if (tree_is_nested(from->entry.inode) ||
	    (flags & RENAME_EXCHANGE && tree_is_nested(to->entry.inode)))
		return -EXDEV;
	int r = check_loop(txn, to->directory, &from->entry);
	if (r < 0)
		return r;
	if (flags & RENAME_EXCHANGE)
		return check_loop(txn, from->directory, &to->entry);
	return to->there ? check_removable(txn->log->index, &to->entry, from->entry.mode) : 0;
}

[[nodiscard]] static int do_rename(struct tree *tree, struct transaction *txn, struct side *from,
				   struct side *to, unsigned flags)
{
	bool exchange = flags & RENAME_EXCHANGE;
	int came = S_ISDIR(from->entry.mode) ? 1 : 0,
	    went = to->there && S_ISDIR(to->entry.mode) ? 1 : 0;

	int r = check_rename(txn, from, to, flags);
	if (r == 0)
		r = dirent_remove(txn, from->directory, &from->entry);
	/* Both names may be in one probe sequence, so look the destination up again. */
	if (r == 0 && to->there)
		r = dirent_find(txn->log->index, txn, to->directory, to->name, &to->entry);
	if (r == 0 && to->there)
		r = dirent_remove(txn, to->directory, &to->entry);
	if (r == 0 && to->there && !exchange)
		r = drop_link(tree, txn, to->entry.inode, to->directory, to->name);
	if (r == 0 && journal_has_author())
		r = note_rename(txn, from, to, exchange);
	if (r == 0)
		r = moved(tree, txn, from, to);
	if (r == 0 && exchange)
		r = moved(tree, txn, to, from);
	if (r == 0 && flags & RENAME_WHITEOUT)
		r = leave_whiteout(txn, from);
	if (r == 0)
		r = touch_directory(txn, from->directory, (exchange ? went : 0) - came);
	if (r == 0)
		r = touch_directory(txn, to->directory, came - went);
	return r;
}

[[nodiscard]] static int rename_once(struct tree *tree, uint64_t from_parent, const char *from_name,
				     uint64_t to_parent, const char *to_name, unsigned flags)
{
	struct side from = {.directory = from_parent, .name = from_name};
	struct side to = {.directory = to_parent, .name = to_name};
	struct transaction txn;

	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE | RENAME_WHITEOUT))
		return -EINVAL;
	if (!(flags & (RENAME_NOREPLACE | RENAME_EXCHANGE)))
		prepare_removal(tree, to_parent, to_name);
	/*
	 * Log the contents first, so that a crash leaves the old or the new file complete. Files do
	 * not know their directories, so a directory needs all of them.
	 */
	int r = dirent_find(tree->index, nullptr, from_parent, from_name, &from.entry);
	if (r == 0 && S_ISREG(from.entry.mode))
		r = writeback_inode(tree->files, from.entry.inode);
	if (r == 0 && S_ISDIR(from.entry.mode))
		r = writeback_all(tree->files, false);
	if (r == 0)
		r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = dirent_find(tree->index, &txn, from_parent, from_name, &from.entry);
	if (r == 0) {
		r = dirent_find(tree->index, &txn, to_parent, to_name, &to.entry);
		to.there = r == 0;
		r = r == -ENOENT ? 0 : r;
	}
	/* Renaming one hard link of a file onto another does nothing. */
	if (r == 0 && !(to.there && to.entry.inode == from.entry.inode))
		r = do_rename(tree, &txn, &from, &to, flags);
	txn.completes = true;
	return txn_end(&txn, r);
}

int tree_rename(struct tree *tree, uint64_t from_parent, const char *from_name, uint64_t to_parent,
		const char *to_name, unsigned flags)
{
	struct fetches fetches;
	int r;

	fetches_begin(&fetches);
	do
		r = rename_once(tree, from_parent, from_name, to_parent, to_name, flags);
	while (fetches_retry(&fetches, &r));
	return r;
}
