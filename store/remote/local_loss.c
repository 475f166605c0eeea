/*
 * Compares a store with its upload journal when it is opened, and restores what the disk has lost.
 */
#include "store/remote/local_loss.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "engine/engine.h"
#include "engine/history.h"
#include "process/log.h"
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

/* Adopts the bucket's roots up to NEWEST. Those of another writer may belong to a fork. */
static int adopt_uploaded(struct engine *engine, struct store_cloud *cloud,
			  const struct engine_root *newest, struct reterr *err)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	struct block_store *remote;
	struct engine_stats stats;
	struct engine_root root;

	if (!cloud)
		return reterr_set(err, -ENOENT, "none is configured");
	engine_stats(engine, &stats);
	int r = store_cloud_remote(cloud, err, &remote);
	if (r == 0)
		r = manifest_chain_read(remote, err, &chain);
	if (r == 0)
		r = store_segments_root(&chain.newest.root, &root, err);
	if (r < 0)
		return r;
	const bool is_own = root.seq == newest->seq
				    ? root.time_ns == newest->time_ns
				    : root.seq < newest->seq &&
					      uuid_equal(&chain.newest.owner, &stats.store);
	if (!is_own)
		return reterr_set(err, -ESTALE, "it holds another state");
	if (root.seq <= stats.roots_last)
		return 0;
	r = engine_history_adopt(engine, &chain.newest.history, &root, err);
	if (r == 0)
		log_warning("the roots up to %" PRIu64
			    ", which this disk had lost, were restored from the bucket",
			    root.seq);
	return r;
}

/*
 * The journal has only the newest root. Restoring that one alone would give up the roots before it for
 * good, which only a repair may do.
 */
static int restore_roots(struct engine *engine, struct store_cloud *cloud,
			 const struct source_root *root, struct reterr *err)
{
	struct engine_root newest;
	struct reterr reason, why = {0};
	uint64_t first, last;

	int r = store_segments_root(root, &newest, err);
	if (r < 0)
		return r;
	engine_root_range(engine, &first, &last);
	if (newest.seq > last + 1 && engine_history_check_root(engine, &newest, NULL) == 0)
		r = adopt_uploaded(engine, cloud, &newest, &why);
	if (r == 0)
		return engine_restore_root(engine, &newest, err);
	(void)reterr_set(
		&reason, r,
		"the roots up to %" PRIu64
		" are missing on this disk. Mount it again when the bucket can be read, or run "
		"`protofs fsck --repair STORE`. The bucket: %.360s",
		newest.seq, store_why(&why, r));
	engine_fence(engine, &reason);
	return 0;
}

int cloud_witness_restore(struct engine *engine, struct store_cloud *cloud, struct reterr *err)
{
	struct restoring restoring = {.engine = engine, .all = true};
	struct store_segments source;
	struct source_root root = {0};
	struct engine_stats stats;

	engine_stats(engine, &stats);
	store_segments_init(&source, engine);
	int r = upload_witness(&source.source, &stats.store, stats.block_size, restore, &restoring,
			       &root, err);
	if (r == 0 && root.seq && engine_check_writable(engine, NULL) == 0)
		r = restore_roots(engine, cloud, &root, err);
	if (engine_segment_find(engine, &root.segment))
		engine_history_expect(engine, root.seq);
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
