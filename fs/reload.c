/*
 * Loads the metadata into a running filesystem, if the remote was unreachable when the role began.
 *
 * Until then the tree is a placeholder: an empty top directory, which no request pins. The real
 * tree can therefore replace it while requests are served. The placeholder is freed when the role
 * ends, because requests in progress may still use it.
 */

#include "fs/copy/copy.h"
#include "fs/core/core.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/role/invalidator.h"
#include "fs/space/space.h"
#include "tree/tree.h"

static bool reload_tree(struct fs *fs)
{
	struct tree *tree;

	if (!tree_log_is_unreachable(fs_state(fs, FS_MODULE_TREE)))
		return true;
	if (view_tree_open(fs, nullptr, &tree) < 0)
		return false;
	/* A partly restored bucket looks corrupt. Do not serve an older state as the newest. */
	if (tree_is_damaged(tree)) {
		(void)tree_close(tree, nullptr); /* never modified */
		return false;
	}
	view_tree_reconcile(fs, tree);
	copy_resume(fs, tree);
	invalidator_watch(fs, tree);
	atomic_store(&fs->states[FS_MODULE_TREE], tree);
	/* Makes the next root wait until this tree's auxiliary files are durable. */
	struct space *space = fs_state(fs, FS_MODULE_SPACE);
	atomic_fetch_add(&space->changes, 1);
	return true;
}

/* The lock excludes a concurrent restore, whose segments the new tree might miss. */
bool fs_reload_metadata(struct fs *fs)
{
	struct space *space = fs_state(fs, FS_MODULE_SPACE);

	mutex_lock(&space->importing);
	const bool done = reload_tree(fs) && space_import(space, nullptr) == 0 &&
			  !space_is_unreachable(space);
	mutex_unlock(&space->importing);
	if (done && atomic_load(&fs->lacks_properties))
		view_tree_reconcile(fs, fs_state(fs, FS_MODULE_TREE));
	return done && !atomic_load(&fs->lacks_properties);
}

bool fs_lacks_metadata(const struct fs *fs)
{
	/* The auxiliary files of space/ are unreachable whenever the tree is. */
	return fs->options.cloud && (space_is_unreachable(fs_state(fs, FS_MODULE_SPACE)) ||
				     atomic_load(&fs->lacks_properties));
}
