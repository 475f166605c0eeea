/* Sets, gets and lists extended attributes, and applies ACLs. tree/log/xattr_item.c stores them. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "base/model/errors.h"
#include "tree/acl.h"
#include "tree/journal/note.h"

constexpr int READ_TRIES_MAX = 8; /* garbage collection may relocate a value during a read */

/* ---- Setting and removing -------------------------------------------------------------------- */

/* An access ACL also sets the mode, and is not stored if the mode expresses all of it. */
[[nodiscard]] static int set(struct transaction *txn, uint64_t number, struct inode *inode,
			     const char *name, struct slice value, int flags)
{
	if (strcmp(name, ACL_DEFAULT) == 0 && !S_ISDIR(inode->mode))
		return -EACCES;
	if (strcmp(name, ACL_ACCESS) == 0) {
		int r = acl_to_mode(value, &inode->mode);
		if (flags & TREE_XATTR_DROP_SETGID)
			inode->mode &= ~(uint32_t)S_ISGID;
		if (r <= 0)
			return r < 0 ? r : xattr_drop(txn, number, inode, name);
	}
	return xattr_put(txn, number, inode, name, value);
}

/* Tells the journal the value that is about to go. One that cannot be read must not fail the change. */
[[nodiscard]] static int note_change(struct tree *tree, struct transaction *txn, uint64_t number,
				     const struct inode *inode, const char *name)
{
	CLEANUP(buf_done) struct buf value = {.max = TREE_XATTR_MAX};
	int r = 0;

	if (journal_has_author()) {
		struct xattr_found old = xattr_find(tree->index, number, name, &value);
		r = old.in_pages ? xattr_read_pages(tree->index, number, old.hash, &value)
				 : old.result;
		const struct slice bytes = buf_slice(&value);
		if (r == 0)
			r = journal_note_xattr(txn, number, inode, name,
					       old.found ? &bytes : nullptr);
	}
	if (S_ISDIR(inode->mode))
		journal_note_directory(tree);
	return r == FETCH_NEEDED ? r : 0;
}

[[nodiscard]] static int set_once(struct tree *tree, uint64_t number, const char *name,
				  const void *value, size_t size, int flags)
{
	struct transaction txn;
	struct inode inode;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, number, &inode);
	if (r < 0)
		return txn_end(&txn, r);
	const uint64_t allocated = inode_allocated(inode.stored);
	if (flags & (XATTR_CREATE | XATTR_REPLACE)) {
		r = xattr_probe(tree->index, number, name);
		if (r == 0 && flags & XATTR_CREATE)
			r = -EEXIST;
		else if (r == -ENODATA && !(flags & XATTR_REPLACE))
			r = 0;
	}
	if (r == 0)
		r = note_change(tree, &txn, number, &inode, name);
	if (r == 0)
		r = set(&txn, number, &inode, name, (struct slice){.data = value, .size = size},
			flags);
	if (r == 0) {
		files_touch(tree->files, number, &inode);
		r = txn_put_inode(&txn, number, &inode);
	}
	txn.completes = true;
	r = quota_end_txn(tree->gc, &txn, size_minus(inode_allocated(inode.stored), allocated), r);
	struct file *file = file_find(tree->files, number);
	if (file)
		atomic_store(&file->capabilities, CAPABILITIES_UNKNOWN);
	file_put(tree->files, file);
	return r;
}

int tree_setxattr(struct tree *tree, uint64_t number, const char *name, const void *value,
		  size_t size, int flags)
{
	size_t name_size = strlen(name);
	struct fetches fetches;
	enum quota_remedy tried = QUOTA_UNTRIED;

	if (name_size > TREE_NAME_MAX || name_size == 0)
		return -ERANGE;
	if (size > TREE_XATTR_MAX)
		return -E2BIG;
	int r = free_space_take(tree->gc, size);
	if (r < 0)
		return r;
	do {
		fetches_begin(&fetches);
		do
			r = set_once(tree, number, name, value, size, flags);
		while (fetches_retry(&fetches, &r));
	} while (quota_retry(tree->gc, &tried, &r));
	return r;
}

[[nodiscard]] static int remove_once(struct tree *tree, uint64_t number, const char *name)
{
	struct transaction txn;
	struct inode inode;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, number, &inode);
	if (r == 0)
		r = xattr_probe(tree->index, number, name);
	if (r == 0)
		r = note_change(tree, &txn, number, &inode, name);
	if (r == 0)
		r = xattr_drop(&txn, number, &inode, name);
	if (r == 0) {
		files_touch(tree->files, number, &inode);
		r = txn_put_inode(&txn, number, &inode);
	}
	txn.completes = true;
	return txn_end(&txn, r);
}

int tree_removexattr(struct tree *tree, uint64_t number, const char *name)
{
	struct fetches fetches;
	int r;

	fetches_begin(&fetches);
	do
		r = remove_once(tree, number, name);
	while (fetches_retry(&fetches, &r));
	return r;
}

[[nodiscard]] static int set_space_once(struct tree *tree, const char *name, struct slice value,
					bool deferred)
{
	struct inode unchanged = {};
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	txn.adopts = deferred;
	return txn_end(&txn, xattr_put(&txn, TREE_SPACE, &unchanged, name, value));
}

static int set_space(struct tree *tree, const char *name, struct slice value, bool deferred)
{
	struct fetches fetches;
	int r;

	if (value.size > XATTR_INLINE_MAX)
		return -E2BIG;
	fetches_begin(&fetches);
	do
		r = set_space_once(tree, name, value, deferred);
	while (fetches_retry(&fetches, &r));
	return r;
}

int tree_set_space_xattr(struct tree *tree, const char *name, struct slice value)
{
	return set_space(tree, name, value, false);
}

int tree_defer_space_xattr(struct tree *tree, const char *name, struct slice value)
{
	return set_space(tree, name, value, true);
}

/* ---- Getting and listing --------------------------------------------------------------------- */

/* -ENOENT: retry. */
[[nodiscard]] static int get(struct tree_index *index, uint64_t inode, const char *name,
			     struct buf *ret)
{
	struct xattr_found attribute = xattr_find(index, inode, name, ret);
	if (!attribute.found)
		return attribute.result < 0 ? attribute.result : -ENODATA;
	return attribute.in_pages ? xattr_read_pages(index, inode, attribute.hash, ret)
				  : attribute.result;
}

/* On a follower, pauses replay during the read, and catches up if the value was relocated. */
[[nodiscard]] static int get_followed(struct tree_log *log, uint64_t inode, const char *name,
				      struct buf *ret)
{
	rwlock_rdlock(&log->present->apply_lock);
	int r = get(log->index, inode, name, ret);
	rwlock_unlock(&log->present->apply_lock);
	if (r != -ENOENT && r != -ERR_RUN_REPLACED)
		return r;
	r = log_follow(log->present, nullptr);
	return r == 0 || r == -EAGAIN ? -ENOENT : r;
}

[[nodiscard]] static int xattr_get(struct tree_log *log, uint64_t inode, const char *name,
				   struct buf *ret)
{
	for (int tries = 0; tries < READ_TRIES_MAX; tries++) {
		int r = log->options->follows ? get_followed(log, inode, name, ret)
					      : get(log->index, inode, name, ret);
		if (r != -ENOENT)
			return r;
	}
	return -EIO;
}

/* The kernel asks before the first write after each stat(2), so a database asks all the time. */
static bool lacks_capabilities(struct tree *tree, uint64_t inode)
{
	struct file *file = file_find(tree->files, inode);
	const bool lacks = file && atomic_load(&file->capabilities) == CAPABILITIES_NONE;

	file_put(tree->files, file);
	return lacks;
}

int tree_getxattr(struct tree *tree, uint64_t inode, const char *name, struct buf *ret)
{
	if (strcmp(name, XATTR_CAPABILITY) == 0 && lacks_capabilities(tree, inode))
		return -ENODATA;
	return xattr_get(tree->log, inode, name, ret);
}

struct names {
	struct buf *out;
	int result;
};

static bool list_name(void *arg, const struct item *item)
{
	struct names *names = arg;
	struct slice name = xattr_item_of(item->value).name;
	names->result = name.size ? buf_append(names->out, name.data, name.size) : -EBADMSG;
	if (names->result == 0)
		names->result = buf_append(names->out, "", 1);
	return names->result == 0;
}

int tree_listxattr(struct tree *tree, uint64_t inode, struct buf *ret)
{
	struct names names = {.out = ret};
	int r = index_each(tree->index, key_of(ITEM_XATTR, inode, 0), list_name, &names);
	return r < 0 ? r : names.result;
}

/* ---- ACLs ----------------------------------------------------------------------------------- */

int acl_follow_mode(struct transaction *txn, uint64_t number, struct inode *inode)
{
	CLEANUP(buf_done) struct buf acl = {.max = TREE_XATTR_MAX};

	int r = xattr_get(txn->log, number, ACL_ACCESS, &acl);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	r = acl_from_mode(&acl, inode->mode);
	return r < 0 ? r : xattr_put(txn, number, inode, ACL_ACCESS, buf_slice(&acl));
}

int acl_inherit(struct transaction *txn, uint64_t parent, uint32_t umask, uint64_t number,
		struct inode *inode)
{
	CLEANUP(buf_done) struct buf acl = {.max = TREE_XATTR_MAX};

	if (S_ISLNK(inode->mode))
		return 0;
	int r = xattr_get(txn->log, parent, ACL_DEFAULT, &acl);
	if (r == -ENODATA)
		inode->mode &= ~(umask & ACCESSPERMS);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	const struct slice value = buf_slice(&acl);
	if (S_ISDIR(inode->mode))
		r = xattr_put(txn, number, inode, ACL_DEFAULT, value);
	uint32_t granted = inode->mode;
	if (r == 0)
		r = acl_to_mode(value, &granted);
	if (r < 0)
		return r;
	inode->mode &= granted; /* never more than the creator asked for */
	r = acl_from_mode(&acl, inode->mode);
	return r <= 0 ? r : xattr_put(txn, number, inode, ACL_ACCESS, value);
}
