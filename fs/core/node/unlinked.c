/* Pins unlinked inodes until the kernel forgets them; see unlinked.h. */
#include "fs/core/node/unlinked.h"

#include <sys/stat.h>

#include "tree/tree.h"

/*
 * Keeping an inode costs a second transaction. An unlinked file or symlink does without: OPEN holds a file, and a path
 * walk that meets ESTALE is retried and finds ENOENT. After a rename, that single retry could lose the race again.
 */
static bool may_be_in_use(const struct tree_attr *attr, bool replaced)
{
	return S_ISDIR(attr->mode) ||
	       (attr->links == 1 && (replaced || (!S_ISREG(attr->mode) && !S_ISLNK(attr->mode))));
}

uint64_t unlinked_keep(struct unlinked *unlinked, struct tree *tree, uint64_t directory,
		       const char *name, bool replaced)
{
	struct tree_attr attr;

	if (tree_lookup(tree, directory, name, &attr) < 0 || !may_be_in_use(&attr, replaced) ||
	    tree_hold(tree, attr.inode) < 0)
		return 0;
	mutex_lock(&unlinked->lock);
	const bool fits = atomic_load(&unlinked->count) < UNLINKED_MAX;
	if (fits)
		unlinked->inodes[atomic_fetch_add(&unlinked->count, 1)] = attr.inode;
	mutex_unlock(&unlinked->lock);
	if (!fits)
		tree_release(tree, attr.inode);
	return fits ? attr.inode : 0;
}

void unlinked_drop(struct unlinked *unlinked, struct tree *tree, uint64_t inode)
{
	bool found = false;

	if (atomic_load(&unlinked->count) == 0)
		return;
	mutex_lock(&unlinked->lock);
	for (unsigned i = atomic_load(&unlinked->count); i-- > 0 && !found;) {
		found = unlinked->inodes[i] == inode;
		if (found)
			unlinked->inodes[i] =
				unlinked->inodes[atomic_fetch_sub(&unlinked->count, 1) - 1];
	}
	mutex_unlock(&unlinked->lock);
	if (found)
		tree_release(tree, inode);
}
