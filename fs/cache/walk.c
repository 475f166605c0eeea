/* A cancellable walk over the data of a path, by part. */
#include <errno.h>
#include <sys/stat.h>

#include "fs/cache/retainer.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "tree/placement.h"

/* An unmount or a role change waits for both the thread and the workers. */
bool retainer_is_cancelled(const struct retainer *retainer, const struct fs_request *request)
{
	if (!request)
		return atomic_load(&retainer->stopping);
	return request_interrupted(request) || workers_are_stopping(retainer->fs->workers);
}

static int visit_inode(void *arg, const struct tree_attr *attr)
{
	struct retainer_walk *walk = arg;

	if (retainer_is_cancelled(walk->retainer, walk->request))
		return -ECANCELED;
	if (walk->file_max > 0 && (S_ISDIR(attr->mode) || attr->stored > walk->file_max))
		return TREE_WALK_SKIP;
	walk->files += S_ISREG(attr->mode);
	return walk->filter ? walk->filter(walk->arg, attr) : 0;
}

static int visit_extent(void *arg, const struct tree_extent *extent)
{
	struct retainer_walk *walk = arg;

	if (retainer_is_cancelled(walk->retainer, walk->request))
		return -ECANCELED;
	const uint64_t number = engine_segment_number(extent->segment);
	if (walk->within &&
	    footprint_seek(walk->within, number, 0) == footprint_seek(walk->within, number + 1, 0))
		return 0;
	const int r = locate_extent(extent, walk->fn, walk->arg);
	walk->corrupt |= r == -EBADMSG;
	return r == -EBADMSG ? 0 : r;
}

int retainer_walk(struct retainer_walk *walk, uint64_t inode)
{
	const struct tree_walk visitor = {
		.inode = visit_inode, .extent = visit_extent, .arg = walk};

	const int r = tree_walk(retainer_tree(walk->retainer), inode, &visitor);
	return r == 0 && walk->corrupt ? -EBADMSG : r;
}

int retainer_walk_path(struct retainer_walk *walk, const char *path)
{
	uint64_t inode;

	const int r = tree_resolve(retainer_tree(walk->retainer), path, &inode);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return retainer_walk(walk, inode);
}
