/*
 * Compares a store with its upload journal when it is opened, and restores what the disk has lost.
 */
#include "store/remote/local_loss.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/cloud.h"
#include "engine/engine.h"
#include "store/adapters/segments.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct restoring {
	struct engine *engine;
	bool all;
};

/* The engine reports a failure. Continue, so that every short segment is restored or marked. */
static int restore(void *arg, const struct uuid *segment, uint64_t length)
{
	struct restoring *restoring = arg;
	if (engine_restore_tail(restoring->engine, segment, length, NULL) < 0)
		restoring->all = false;
	return 0;
}

static int restore_root(struct engine *engine, const struct source_root *root, struct reterr *err)
{
	struct engine_root copy;

	int r = store_segments_root(root, &copy, err);
	return r < 0 ? r : engine_restore_root(engine, &copy, err);
}

int cloud_witness_restore(struct engine *engine, struct reterr *err)
{
	struct restoring restoring = {.engine = engine, .all = true};
	struct store_segments source;
	struct source_root root;
	struct engine_stats stats;

	engine_stats(engine, &stats);
	store_segments_init(&source, engine);
	int r = upload_witness(&source.source, &stats.store, stats.block_size, restore, &restoring,
			       &root, err);
	if (r == 0 && root.seq && engine_check_writable(engine, NULL) == 0)
		r = restore_root(engine, &root, err);
	/* A corrupt journal proves nothing. The uploader reports it. */
	if (r == -EBADMSG || engine_check_writable(engine, NULL) < 0)
		return 0;
	return r == 0 && restoring.all ? engine_tails_restored(engine, err) : r;
}

static int remote_of(void *arg, struct reterr *err, struct block_store **ret)
{
	return store_cloud_remote(arg, err, ret);
}

int cloud_witness_learn(struct engine *engine, struct store_cloud *cloud, struct reterr *err)
{
	struct store_segments source;
	struct engine_stats stats;
	struct reterr reason, why = {0};

	engine_stats(engine, &stats);
	if (stats.read_only)
		return 0;
	store_segments_init(&source, engine);
	int r = upload_witness_learn(&source.source, &stats.store, stats.block_size, remote_of,
				     cloud, &why);
	/* Corrupt records prove nothing. The uploader reports them. */
	if (r == 0 || r == -EBADMSG || r == -E2BIG)
		return 0;
	if (r == -ENOMEM)
		return reterr_set(err, r, "out of memory for the bucket's manifests");
	(void)reterr_set(&reason, r,
			 "its journal was repaired, and the bucket cannot be checked for other "
			 "lost data: %.250s; mount it again when that is fixed",
			 why.code ? why.text : strerror(-r));
	engine_fence(engine, &reason);
	return 0;
}
