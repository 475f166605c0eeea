/* Hides the roots that the cluster has not committed. */
#include "fs/core/cluster/visible_roots.h"

#include <errno.h>

#include "fs/core/core.h"

void visible_root_range(const struct fs_request *request, uint64_t *ret_first, uint64_t *ret_last)
{
	const struct fs_cluster *cluster = request->fs->options.cluster;
	uint64_t limit = cluster ? cluster->visible_root(cluster->arg) : UINT64_MAX;

	engine_root_range(request->engine, ret_first, ret_last);
	/* Pruning keeps a visible root, so the oldest root that it has left is committed. */
	if (*ret_first > 1 && limit < *ret_first)
		limit = *ret_first;
	if (*ret_last > limit)
		*ret_last = limit;
	if (*ret_last == 0)
		*ret_first = 0;
}

int visible_root_get(const struct fs_request *request, uint64_t seq, struct engine_root *ret)
{
	uint64_t first, last = UINT64_MAX;

	if (request->fs->options.cluster)
		visible_root_range(request, &first, &last);
	return seq > last ? -ENOENT : engine_root_get(request->engine, seq, ret);
}

int visible_root_current(const struct fs_request *request, struct engine_root *ret)
{
	struct engine_root newest;
	uint64_t first, last;

	if (!request->fs->options.cluster)
		return engine_root_current(request->engine, ret);
	for (uint64_t tried = 0;; tried = last) {
		visible_root_range(request, &first, &last);
		int r = engine_root_current(request->engine, &newest);
		if (r < 0)
			return r;
		if (last == 0)
			return -ENOENT;
		r = engine_root_get(request->engine, last, ret);
		if (r != -ENOENT)
			return r;
		if (last == tried)
			return -EIO; /* otherwise it was pruned meanwhile */
	}
}
