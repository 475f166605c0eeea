/* A cancellable walk over the data of a path, by part. */
#include <errno.h>
#include <sys/stat.h>

#include "fs/cache/keeper.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "tree/placement.h"

/* An unmount or a role change waits for both the thread and the workers. */
bool keeper_is_cancelled(const struct keeper *keeper, const struct fs_request *request)
{
	if (!request)
		return atomic_load(&keeper->stopping);
	return request_interrupted(request) || workers_are_stopping(keeper->fs->workers);
}

static int visit_inode(void *arg, const struct tree_attr *attr)
{
	struct keeper_walk *walk = arg;

	if (keeper_is_cancelled(walk->keeper, walk->request))
		return -ECANCELED;
	if (walk->file_max > 0 && (S_ISDIR(attr->mode) || attr->stored > walk->file_max))
		return TREE_WALK_SKIP;
	walk->files += S_ISREG(attr->mode);
	return walk->filter ? walk->filter(walk->arg, attr) : 0;
}

static int visit_extent(void *arg, const struct tree_extent *extent)
{
	struct keeper_walk *walk = arg;

	if (keeper_is_cancelled(walk->keeper, walk->request))
		return -ECANCELED;
	const uint64_t number = engine_segment_number(extent->segment);
	if (walk->within &&
	    footprint_seek(walk->within, number, 0) == footprint_seek(walk->within, number + 1, 0))
		return 0;
	const int r = locate_extent(extent, walk->fn, walk->arg);
	walk->corrupt |= r == -EBADMSG;
	return r == -EBADMSG ? 0 : r;
}

int keeper_walk(struct keeper_walk *walk, uint64_t inode)
{
	const struct tree_walk visitor = {
		.inode = visit_inode, .extent = visit_extent, .arg = walk};

	const int r = tree_walk(keeper_tree(walk->keeper), inode, &visitor);
	return r == 0 && walk->corrupt ? -EBADMSG : r;
}

int keeper_walk_path(struct keeper_walk *walk, const char *path)
{
	uint64_t inode;

	const int r = tree_resolve(keeper_tree(walk->keeper), path, &inode);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return keeper_walk(walk, inode);
}
