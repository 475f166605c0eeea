/* Whether the auxiliary files can be served. Those of an earlier format have to enter the tree first. */
#include <errno.h>
#include <string.h>

#include "fs/core/core.h"
#include "fs/space/space.h"

static void report(void *fs, const struct reterr *event)
{
	fs_report(fs, event);
}

[[nodiscard]] static int upgrade(struct space *space, bool accepts_loss, struct reterr *err)
{
	const struct fs_options *options = fs_options(space->fs);
	const struct fs_upgrade how = {.engine = space->engine,
				       .tree = space_tree(space),
				       .uid = space->fs->uid,
				       .gid = space->fs->gid,
				       .has_bucket = options->cloud,
				       .accepts_loss = accepts_loss,
				       .report = report,
				       .arg = space->fs};

	const int r = options->upgrade ? options->upgrade(&how) : 0;
	if (r < 0 && r != -EBADMSG && r != -EREMOTE)
		return reterr_set(err, r,
				  "the auxiliary files of .protofs/space/ cannot be read: %s",
				  strerror(-r));
	atomic_store(&space->import, r == 0          ? SPACE_COMPLETE
				     : r == -EBADMSG ? SPACE_DAMAGED
						     : SPACE_UNREACHABLE);
	return 0;
}

int space_import(struct space *space, struct reterr *err)
{
	struct tree *tree = space_tree(space);

	/* Stale contents must not be served as current. The tree has reported the cause. */
	if (tree_log_is_unreachable(tree))
		atomic_store(&space->import, SPACE_UNREACHABLE);
	else if (tree_is_damaged(tree) && !fs_follows(space->fs))
		atomic_store(&space->import, SPACE_DAMAGED);
	else if (tree_has_space(tree)) /* always on a follower: the leader imports */
		atomic_store(&space->import, SPACE_COMPLETE);
	else
		return upgrade(space, false, err);
	return 0;
}

bool space_is_unreachable(const struct space *space)
{
	return atomic_load(&space->import) == SPACE_UNREACHABLE;
}

int space_import_check(struct fs_request *request)
{
	enum space_import import = atomic_load(&space_of(request)->import);

	if (import == SPACE_COMPLETE)
		return 0;
	if (import == SPACE_UNREACHABLE)
		return reterr_set(
			&request->err, -EIO,
			"the auxiliary files of .protofs/space/ have not been fetched from the "
			"bucket yet; the mount retries automatically");
	return reterr_set(
		&request->err, -EIO,
		"the log of the auxiliary files in .protofs/space/ is corrupt, and any of them"
		" may be affected; repair the store, or keep what is readable: `echo "
		"space > MNT/.protofs/.ctl/allow-data-loss`");
}

int space_accept_loss(struct fs_request *request)
{
	struct space *space = space_of(request);
	int r = 0;

	request_block_unrepeatable(request);
	mutex_lock(&space->importing);
	enum space_import import = atomic_load(&space->import);
	if (import == SPACE_COMPLETE)
		r = reterr_set(&request->err, -EINVAL,
			       "no auxiliary file of .protofs/space/ has lost data");
	else if (import == SPACE_UNREACHABLE)
		r = reterr_set(&request->err, -ETIMEDOUT,
			       "the auxiliary files of .protofs/space/ are not lost: the bucket is "
			       "unreachable, and the mount retries automatically");
	if (r == 0 && tree_has_space(space_tree(space)))
		atomic_store(&space->import, SPACE_COMPLETE);
	else if (r == 0)
		r = upgrade(space, true, &request->err);
	if (r == 0)
		r = tree_log_adopted(space_tree(space));
	mutex_unlock(&space->importing);
	if (r < 0)
		return r;
	space_note_change(request);
	return space_commit_files(request);
}
