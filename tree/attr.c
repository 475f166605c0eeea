/* Gets and sets the attributes of an inode: times, owner, mode and size. */
#include <errno.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "tree/journal/note.h"

void attr_of(uint64_t number, const struct inode *inode, struct tree_attr *ret)
{
	*ret = (struct tree_attr){
		.inode = number,
		.mode = inode->mode,
		.links = inode->links,
		.uid = inode->uid,
		.gid = inode->gid,
		.device = inode->device,
		.size = inode->size,
		.stored = inode->stored,
		.atime_ns = inode->atime_ns,
		.mtime_ns = inode->mtime_ns,
		.ctime_ns = inode->ctime_ns,
		.birth_ns = inode->birth_ns,
		.shelved = inode->flags & INODE_SHELVED,
		.settled = true,
	};
}

int tree_attr(struct tree *tree, uint64_t number, struct tree_attr *ret)
{
	struct inode inode;
	int64_t atime_ns;
	bool settled, accessed = atimes_get(tree, number, &atime_ns);
	int r = file_attr(tree->files, number, &inode, &settled);
	if (r < 0)
		return r;
	attr_of(number, &inode, ret);
	if (accessed)
		ret->atime_ns = atime_ns;
	ret->settled = settled;
	return 0;
}

int64_t tree_now_ns(const struct tree *tree)
{
	return index_now_ns(tree->index);
}

constexpr int64_t DAY_NS = (int64_t)24 * 60 * 60 * SECOND_NS;

bool tree_access_counts(struct tree *tree, uint64_t inode, bool strict)
{
	struct tree_attr attr;

	if (tree->log->read_only || !atomic_load(&tree->log->owned) ||
	    tree_attr(tree, inode, &attr) < 0)
		return false;
	return strict || attr.atime_ns <= attr.mtime_ns || attr.atime_ns <= attr.ctime_ns ||
	       attr.atime_ns <= inode_now_ns() - DAY_NS;
}

int tree_parent(struct tree *tree, uint64_t directory, uint64_t *ret)
{
	struct inode inode;
	int r = index_inode(tree->index, directory, &inode);
	if (r == 0 && !S_ISDIR(inode.mode))
		r = -ENOTDIR;
	if (r == 0)
		*ret = directory == TREE_TOP ? TREE_TOP : inode.parent;
	return r;
}

int tree_last_directory(struct tree *tree, uint64_t number, uint64_t *ret)
{
	struct inode inode;

	const int r = index_inode(tree->index, number, &inode);
	if (r == 0)
		*ret = inode.parent;
	return r;
}

/* Clears the set-id bits as Linux does after an unprivileged modification. */
static uint32_t without_setid(uint32_t mode)
{
	if (S_ISDIR(mode))
		return mode;
	mode &= ~(uint32_t)S_ISUID;
	return mode & S_IXGRP ? mode & ~(uint32_t)S_ISGID : mode;
}

static void apply(unsigned set, const struct tree_attr *wanted, struct inode *inode)
{
	if (set & TREE_SET_MODE)
		inode->mode = (inode->mode & S_IFMT) | (wanted->mode & ~(uint32_t)S_IFMT);
	if (set & TREE_SET_UID)
		inode->uid = wanted->uid;
	if (set & TREE_SET_GID)
		inode->gid = wanted->gid;
	if (set & TREE_SET_ATIME)
		inode->atime_ns = wanted->atime_ns;
	if (set & TREE_SET_MTIME)
		inode->mtime_ns = wanted->mtime_ns;
	if (set & TREE_DROP_SETID)
		inode->mode = without_setid(inode->mode);
}

void pace_long_change(struct tree *tree)
{
	constexpr int MEMTABLE_SIZE_MAX = 48 << 20;

	/* A deletion must go on even if the disk is too full for a checkpoint. */
	if (atomic_load(&tree->index->memtable_size) > MEMTABLE_SIZE_MAX)
		(void)checkpoint_run(tree->gc, false);
}

int change_in_steps(struct tree *tree, struct file *file, file_step_fn *step, void *arg)
{
	struct fetches fetches;
	int r;

	for (bool is_first = true;; is_first = false) {
		fetches_begin(&fetches);
		do {
			waiting_wrlock(&file->lock);
			/* If the caller was killed, the kernel may have let later writes pass. */
			r = !is_first && waiting_is_abandoned() ? -EINTR : step(tree, file, arg);
			rwlock_unlock(&file->lock);
		} while (fetches_retry(&fetches, &r));
		if (r <= 0)
			return r;
		pace_long_change(tree);
	}
}

struct change {
	unsigned flags;
	const struct tree_attr *wanted;
	/* A step that is repeated after a fetch must not cut what was written meanwhile. */
	enum { NOT_RESIZED, SHRUNK, GROWN } resized;
	bool is_noted; /* the journal knows of the new size */
};

[[nodiscard]] static int resize(struct tree *tree, struct file *file, struct change *change)
{
	const uint64_t size = change->wanted->size;
	struct inode inode;

	if (change->resized == NOT_RESIZED) {
		int r = file_inode(tree->files, file, &inode);
		if (r == 0 && !change->is_noted)
			r = journal_note_write(file, &inode, JOURNAL_TRUNCATES,
					       &(struct range){size, 0});
		change->is_noted |= r == 0;
		if (r == 0)
			r = file_truncate(tree->files, file, size);
		if (r != 0)
			return r;
		change->resized = size <= inode.size ? SHRUNK : GROWN;
	}
	const struct range beyond = {size, FILE_SIZE_MAX - size};
	return change->resized == SHRUNK ? promise_release(tree->gc, file->inode, &beyond) : 0;
}

static int set(struct tree *tree, struct file *file, void *arg)
{
	struct change *change = arg;
	const struct tree_attr *wanted = change->wanted;
	const unsigned flags = change->flags;
	struct transaction txn;
	struct inode inode;

	int r = flags & TREE_SET_SIZE ? resize(tree, file, change) : 0;
	if (r != 0 || !(flags & ~(unsigned)TREE_SET_SIZE))
		return r;
	r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, file->inode, &inode);
	if (r == 0) {
		const struct inode before = inode;
		apply(flags, wanted, &inode);
		r = journal_note_attributes(&txn, file->inode, &before, &inode);
	}
	if (r == 0) {
		if (S_ISDIR(inode.mode) && flags & (TREE_SET_MODE | TREE_SET_GID))
			journal_note_directory(tree);
		files_touch(tree->files, file->inode, &inode);
		if (flags & TREE_SET_ATIME)
			atimes_forget(tree, file->inode);
		if (flags & TREE_SET_MODE)
			r = acl_follow_mode(&txn, file->inode, &inode);
	}
	if (r == 0 && flags & TREE_DROP_SETID)
		r = xattr_drop(&txn, file->inode, &inode, XATTR_CAPABILITY);
	if (r == 0)
		r = txn_put_inode(&txn, file->inode, &inode);
	txn.completes = true;
	r = txn_end(&txn, r);
	/* Writeback of an earlier write must not overwrite the new mtime. */
	if (r == 0 && flags & TREE_SET_MTIME)
		file->mtime_ns = wanted->mtime_ns;
	return r;
}

[[nodiscard]] static int drop_capabilities(struct tree *tree, struct file *file)
{
	int state = CAPABILITIES_UNKNOWN;

	/* Set before the lookup, so that it cannot hide a concurrent setxattr. */
	if (!atomic_compare_exchange_strong(&file->capabilities, &state, CAPABILITIES_DROPPING))
		return 0;
	int r = xattr_probe(tree->index, file->inode, XATTR_CAPABILITY);
	if (r == 0)
		r = tree_removexattr(tree, file->inode, XATTR_CAPABILITY);
	if (r < 0 && r != -ENODATA) {
		atomic_store(&file->capabilities, CAPABILITIES_UNKNOWN);
		return r;
	}
	state = CAPABILITIES_DROPPING;
	(void)atomic_compare_exchange_strong(&file->capabilities, &state, CAPABILITIES_NONE);
	return 0;
}

int drop_privileges(struct tree *tree, struct file *file, uint32_t mode)
{
	struct tree_attr attr = {};

	if (!(mode & (S_ISUID | S_ISGID)))
		return drop_capabilities(tree, file);
	return tree_set(tree, file->inode, TREE_DROP_SETID, &attr, &attr);
}

int tree_set(struct tree *tree, uint64_t number, unsigned flags, const struct tree_attr *wanted,
	     struct tree_attr *ret)
{
	struct file *file;
	int r = file_get(tree->files, number, &file);
	if (r < 0)
		return r;
	r = change_in_steps(tree, file, set, &(struct change){.flags = flags, .wanted = wanted});
	if (r == 0 && flags & TREE_SET_SIZE)
		r = drop_capabilities(tree, file);
	file_put(tree->files, file);
	return r < 0 ? r : tree_attr(tree, number, ret);
}
