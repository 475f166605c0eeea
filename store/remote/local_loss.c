/*
 * Compares a store with its upload journal when it is opened, and restores what the disk has lost.
 */
#include "store/remote/local_loss.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "engine/engine.h"
#include "engine/history.h"
#include "store/adapters/segments.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/remote/lost_roots.h"
#include "store/store.h"

struct restoring {
	struct engine *engine;
	bool all;
	bool complete;       /* the store was compared with the bucket, and lacks only garbage */
	uint64_t bucket_seq; /* the bucket's newest root */
};

/* The engine reports a failure. Continue, so that every short segment is restored or marked. */
static void restore(struct restoring *restoring, const struct uuid *segment, uint64_t length)
{
	if (engine_restore_tail(restoring->engine, segment, length, nullptr) < 0)
		restoring->all = false;
}

static int restore_witnessed(void *arg, const struct upload_witnessed *segment)
{
	restore(arg, &segment->uuid, segment->length);
	return 0;
}

/* ---- The roots ------------------------------------------------------------------------------- */

static int read_bucket(struct store_cloud *cloud, struct manifest_chain *ret,
		       struct engine_root *ret_root, struct reterr *err)
{
	struct block_store *remote;

	int r = store_cloud_remote(cloud, err, &remote);
	if (r == 0)
		r = manifest_chain_read(remote, err, ret);
	return r < 0 ? r : store_segments_root(&ret->newest.root, ret_root, err);
}

static bool has_written(struct engine *engine, const struct manifest *manifest)
{
	struct engine_stats stats;

	engine_stats(engine, &stats);
	return uuid_equal(&manifest->owner, &stats.store);
}

/* Lets COPIES borrow the roots of CHAIN, the bucket's state. Those of another writer may belong to a fork. */
static int read_uploaded(struct engine *engine, struct store_cloud *cloud,
			 struct manifest_chain *chain, struct root_copies *copies,
			 struct reterr *err)
{
	const struct engine_root *newest = &copies->journal;
	struct engine_root *root = &copies->own.newest;

	const int r = cloud ? read_bucket(cloud, chain, root, err)
			    : reterr_set(err, -ENOENT, "none is configured");
	if (r < 0)
		return r;
	copies->own.history = chain->newest.history;
	const bool is_own = root->seq == newest->seq ? root->time_ns == newest->time_ns
						     : root->seq < newest->seq &&
							       has_written(engine, &chain->newest);
	return is_own ? 0 : reterr_set(err, -ESTALE, "it holds another state");
}

/*
 * The journal has only the newest root. Restoring that one alone would give up the roots before it for
 * good, which only a repair may do.
 */
static int restore_roots(struct engine *engine, struct store_cloud *cloud,
			 const struct source_root *root, struct reterr *err)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	struct root_copies copies = {};
	struct reterr reason, why = {};
	uint64_t first, last;

	int r = store_segments_root(root, &copies.journal, err);
	if (r < 0)
		return r;
	engine_root_range(engine, &first, &last);
	if (root->seq > last + 1 &&
	    engine_history_check_root(engine, &copies.journal, nullptr) == 0)
		r = read_uploaded(engine, cloud, &chain, &copies, &why);
	if (r == 0)
		r = lost_roots_restore(engine, &copies, nullptr, &why);
	if (r == 0 || engine_check_writable(engine, nullptr) < 0)
		return 0;
	(void)reterr_set(
		&reason, r,
		"the roots up to %" PRIu64
		" are missing on this disk. Mount it again when the bucket can be read, or run "
		"`protofs fsck --repair STORE`. The bucket: %s",
		root->seq, store_why(&why, r));
	engine_fence(engine, &reason);
	return 0;
}

/* ---- Without a complete journal --------------------------------------------------------------- */

/* Such errors prove nothing, and do not pass. The uploader reports them. */
static bool is_damage(int r)
{
	return r == -EBADMSG || r == -E2BIG;
}

static void refuse_unchecked(struct engine *engine, const char *journal_state, int r,
			     const struct reterr *why)
{
	struct reterr reason;

	(void)reterr_set(&reason, r,
			 "its journal %s, and the bucket cannot be checked for other "
			 "lost data; mount it again when this is fixed: %s",
			 journal_state, store_why(why, r));
	engine_fence(engine, &reason);
}

static int remote_of(void *arg, struct reterr *err, struct block_store **ret)
{
	return store_cloud_remote(arg, err, ret);
}

/* Returns 1 if a repair has truncated the journal, which then has the bucket's lengths again. */
static int learn_lengths(struct engine *engine, struct segment_source *source,
			 struct store_cloud *cloud, struct reterr *err)
{
	struct engine_stats stats;
	struct reterr why = {};

	engine_stats(engine, &stats);
	if (stats.read_only)
		return 0;
	const int r = upload_witness_learn(source, &stats.store, stats.block_size, remote_of, cloud,
					   &why);
	if (r == -ENOMEM)
		return reterr_set(err, r, "out of memory for the bucket's manifests");
	if (r < 0 && !is_damage(r))
		refuse_unchecked(engine, "was repaired", r, &why);
	return r > 0;
}

/* What the store lacks of the segments that its bucket lists. */
enum lack {
	LACKS_GARBAGE, /* at most: segments of the tree, of which it has later ones */
	LACKS_ATOMS, /* removed, or added since; the uploader fences a store whose journal cannot tell */
	LACKS_LATER_FILES,
};

/* The segments of the tree sort by age. */
static struct uuid newest_of_tree(struct engine *engine)
{
	struct engine_segment *segment;
	struct engine_segment_info info = {};
	struct uuid newest = {{}};

	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		if (engine_class_is_tree(info.class) &&
		    memcmp(&info.uuid, &newest, sizeof(newest)) > 0)
			newest = info.uuid;
	}
	return newest;
}

static enum lack compare_segments(struct engine *engine, const struct manifest_chain *chain)
{
	const struct uuid newest = newest_of_tree(engine);
	enum lack lack = LACKS_GARBAGE;

	for (size_t i = 0; i < chain->count; i++) {
		const struct manifest_segment *entry = &chain->segments[i].segment;
		if (engine_segment_find_stored(engine, &entry->uuid))
			continue;
		if (!engine_class_is_tree((enum engine_class)entry->class))
			lack = LACKS_ATOMS;
		else if (memcmp(&entry->uuid, &newest, sizeof(newest)) > 0)
			return LACKS_LATER_FILES;
	}
	return lack;
}

/* The uploader could not tell, since the tree may have begun a later segment by then. */
static void refuse_outdated(struct engine *engine)
{
	struct reterr reason;

	(void)reterr_set(
		&reason, -EROFS,
		"the bucket has later changes to files: this directory is an older copy of the store. Clone the bucket");
	engine_fence(engine, &reason);
}

/* The store's last manifest stands in for the journal's root, and with TAILS for its lengths too. */
static int restore_manifest(struct restoring *restoring, const struct manifest_chain *chain,
			    const struct engine_root *root, bool tails, struct reterr *err)
{
	struct engine *engine = restoring->engine;
	const enum lack lack = compare_segments(engine, chain);

	restoring->complete = lack == LACKS_GARBAGE;
	restoring->bucket_seq = root->seq;
	if (lack == LACKS_LATER_FILES)
		refuse_outdated(engine);
	if (lack != LACKS_GARBAGE)
		return 0;
	for (size_t i = 0; tails && i < chain->count; i++)
		restore(restoring, &chain->segments[i].segment.uuid,
			chain->segments[i].segment.length);
	const struct root_copies copies = {.own = {*root, chain->newest.history}};
	return engine_history_check_root(engine, root, nullptr) < 0
		       ? 0
		       : lost_roots_restore(engine, &copies, nullptr, err);
}

static void ask_bucket(struct restoring *restoring, struct store_cloud *cloud, bool tails)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	struct engine *engine = restoring->engine;
	struct engine_root root = {};
	struct reterr why = {};

	if (engine_check_writable(engine, nullptr) < 0)
		return;
	int r = read_bucket(cloud, &chain, &root, &why);
	if (r == 0 && has_written(engine, &chain.newest))
		r = restore_manifest(restoring, &chain, &root, tails, &why);
	if (r < 0 && r != -ENOENT && !is_damage(r))
		refuse_unchecked(engine, "is missing or damaged", r, &why);
}

static bool is_current(const struct restoring *restoring)
{
	uint64_t first, last;

	engine_root_range(restoring->engine, &first, &last);
	return restoring->complete && last >= restoring->bucket_seq;
}

int cloud_witness_restore(struct engine *engine, struct store_cloud *cloud,
			  enum witness_journal journal, struct reterr *err)
{
	struct restoring restoring = {.engine = engine, .all = true};
	struct store_segments source;
	struct source_root root = {};
	struct engine_stats stats;

	engine_stats(engine, &stats);
	store_segments_init(&source, engine);
	const int truncated = cloud ? learn_lengths(engine, &source.source, cloud, err) : 0;
	if (truncated < 0)
		return truncated;
	int r = upload_witness(&source.source, &stats.store, stats.block_size, restore_witnessed,
			       &restoring, &root, err);
	if (cloud && (journal != WITNESS_JOURNAL_KEPT || truncated || r == -EBADMSG))
		ask_bucket(&restoring, cloud, journal == WITNESS_JOURNAL_LOST_IN_FSCK);
	if (r == 0 && root.seq && engine_check_writable(engine, nullptr) == 0)
		r = restore_roots(engine, cloud, &root, err);
	if (engine_segment_find(engine, &root.segment))
		engine_history_expect(engine, root.seq);
	if (r == -EBADMSG || engine_check_writable(engine, nullptr) < 0)
		return is_current(&restoring);
	if (r == 0 && restoring.all)
		r = engine_tails_restored(engine, err);
	return r < 0 ? r : is_current(&restoring);
}
