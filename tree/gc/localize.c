/*
 * Rewrites metadata that only the remote has: inherited at a take-over, or evicted by an earlier
 * version. The next owner may delete it there, and changes that were never uploaded depend on it.
 */
#include <errno.h>

#include "tree/gc/collector.h"

bool localize_is_due(struct collector *gc)
{
	const bool remote = index_is_remote(gc->index) || log_is_remote(gc->log);

	atomic_store(&gc->remote, remote);
	return remote;
}

MUST_CHECK static int rewrite(struct collector *gc)
{
	if (!free_space_fits_checkpoint(gc))
		return -ENOSPC;
	int r = checkpoint(gc, index_is_remote(gc->index) ? COMPACT_ALL : COMPACT_NEWEST, NULL);
	(void)localize_is_due(gc);
	return r;
}

int localize_run(struct collector *gc)
{
	(void)pthread_mutex_lock(&gc->lock);
	int r = localize_is_due(gc) ? rewrite(gc) : 0;
	(void)pthread_mutex_unlock(&gc->lock);
	return r;
}
