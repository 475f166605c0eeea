/* Runs cloud_check() on an unmounted store or through a mount, and prints the summary. */
#include "admin/check/cloud.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include <protofs/block_store.h>

#include "admin/check/keys.h"
#include "admin/target/scrub.h"
#include "admin/target/segment_source.h"
#include "base/model/errors.h"
#include "base/text/json_writer.h"
#include "cloud/cloud.h"
#include "codec/text.h"
#include "engine/engine.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/adapters/segments.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/store.h"

static void on_finding(void *arg, const struct reterr *finding, bool fixed)
{
	const struct cloud_fsck *fsck = arg;
	if (!fsck->gone)
		log_error("'%s', cloud: %s%s", fsck->store, finding->text,
			  fixed ? " (repaired)" : "");
}

static void on_gone(void *arg, const struct segment_range *range)
{
	const struct cloud_fsck *fsck = arg;
	if (fsck->gone)
		fsck->gone(fsck->gone_arg, range);
}

static bool on_progress(void *, uint64_t done, uint64_t total)
{
	progress_total(total);
	progress_at(done);
	return true;
}

void cloud_fsck_print(const struct cloud_fsck *fsck)
{
	const struct cloud_check_result *result = &fsck->result;
	char bytes[TEXT_SIZE_LENGTH];

	if (fsck->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "objects", result->objects);
		json_name_uint(&w, "bytes", result->bytes);
		json_name_uint(&w, "problems", result->problems);
		json_name_uint(&w, "fixed", result->fixed);
		json_name_uint(&w, "orphans", result->orphans);
		json_name_uint(&w, "bytes_behind", result->behind);
		json_name_uint(&w, "bytes_gone", result->gone);
		json_name_uint(&w, "removed", result->removed);
		json_name_uint(&w, "outdated", result->outdated);
		json_name_bool(&w, "store_outdated", fsck->outdated);
		json_line_end(&w);
		return;
	}
	(void)printf("cloud: %" PRIu64 " objects, %s%s\n", result->objects,
		     text_size(result->bytes, bytes),
		     !fsck->deep ? ""
		     : result->removed || result->orphans
			     ? "; those of the current state were all read and compared"
			     : ", all read and compared");
	if (!fsck->deep)
		(void)puts(
			"cloud: their data was not read; `protofs fsck --cloud --deep` and `protofs scrub --cloud` verify it");
	if (result->orphans)
		(void)printf("cloud: %" PRIu64
			     " objects belong to no segment of this store: nothing "
			     "needs them\n",
			     result->orphans);
	if (result->outdated)
		(void)printf("cloud: %" PRIu64
			     " segments of this clone were removed there since it was made: "
			     "their bytes may be missing; `protofs clone` updates it\n",
			     result->outdated);
	else if (result->removed)
		(void)printf(
			"cloud: %" PRIu64
			" objects belong to removed segments, and will be deleted. They were not checked: "
			"`protofs fsck URL --at TIME` verifies an earlier state that needs them\n",
			result->removed);
	if (result->behind)
		(void)printf(
			"cloud: %s of %" PRIu64 " segments are not uploaded yet; %s\n",
			text_size(result->behind, bytes), result->segments_behind,
			result->fenced
				? "this store has stopped uploading: another store owns the bucket"
			: fsck->outdated ? "this store cannot upload them"
					 : "a mount uploads them");
	if (result->gone)
		(void)printf("cloud: %s are neither in the bucket nor on this disk\n",
			     text_size(result->gone, bytes));
	if (result->problems == 0)
		(void)puts(fsck->outdated || result->outdated
				   ? "cloud: intact, but this store is outdated"
				   : "cloud: clean");
	else
		(void)printf("cloud: %" PRIu64 " problems, %" PRIu64 " mended\n", result->problems,
			     result->fixed);
}

static int check_keys(struct cloud_fsck *fsck, struct block_store *remote, bool repair,
		      struct cloud_check_result *result, struct reterr *err)
{
	struct keys_fsck keys = {.store = fsck->store, .format = fsck->format, .repair = repair};

	const int r = keys_fsck(&keys, remote, err);
	if (keys.problem.code) {
		on_finding(fsck, &keys.problem, keys.fixed);
		result->problems++;
		result->fixed += keys.fixed;
	}
	return r;
}

/* Compares SOURCE with the remote. STATS describes its engine, or is nullptr for a mount. */
static int check(struct cloud_fsck *fsck, struct segment_source *source, struct block_store *remote,
		 uint64_t block_size, const struct engine_stats *stats, struct reterr *err)
{
	const struct cloud_check_options options = {
		.deep = fsck->deep && !fsck->verified,
		.repair = fsck->repair,
		.flushed = fsck->flushed,
		.owner = stats ? &stats->store : nullptr,
		.copied = stats && (stats->clone || stats->copied),
		.in_cloud = fsck->in_cloud,
		.clone = stats ? stats->clone : fsck->clone,
		.backup = fsck->backup,
		.found = on_finding,
		.progress = on_progress,
		.gone = on_gone,
		.arg = fsck,
	};
	struct cloud_check_result result = {};

	progress_begin("checking the bucket", 0);
	int r = cloud_check(source, remote, block_size, &options, &result, err);
	progress_end();
	if (r == 0 && !fsck->gone)
		r = check_keys(fsck, remote,
			       fsck->repair && !options.clone && !options.copied && !result.fenced,
			       &result, err);
	if (r < 0)
		return r;
	result.problems += fsck->renewed;
	result.fixed += fsck->renewed;
	fsck->result = result;
	return 0;
}

static int load_settings(struct store *store, struct reterr *err)
{
	const int r = store_load_settings(store, err);
	return r == 0 && !store->settings->cloud
		       ? reterr_set(err, -EINVAL, "it has no bucket to check: none is set in %s",
				    SETTINGS_FILE)
		       : r;
}

/* ---- A store that is not mounted ------------------------------------------------------------ */

/* An open store and its remote. */
struct opened {
	struct store *store;
	struct store_segments source;
	struct engine_stats stats;
	struct block_store *remote;
};

/* Runs the uploader until it is done. If this is interrupted, the next mount continues. */
static int upload(const struct cloud_fsck *fsck, struct opened *in, struct reterr *err)
{
	struct store_cloud *cloud = in->store->cloud;

	store_cloud_skip_audit(cloud); /* the check reports what it would repair silently */
	if (fsck->attach)
		store_cloud_allow_refill(cloud);
	int r = store_cloud_start(cloud, in->store->engine, false, false, err);
	if (r < 0)
		return r;
	progress_begin("uploading what the bucket lacks", 0);
	r = store_cloud_flush_all(cloud, err);
	progress_end();
	store_cloud_end_upload(cloud);
	return r;
}

/* Uploads a manifest with the store's new lost ranges or metadata. The check reports other failures. */
static int record_lost(struct cloud_fsck *fsck, struct opened *in, struct reterr *err)
{
	struct reterr why = {};

	int r = cloud_chain_lacks_lost(&in->source.source, in->remote, &in->stats.store, err);
	if (r < 0 || (r == 0 && !fsck->rewritten))
		return r;
	const int uploaded = upload(fsck, in, &why);
	fsck->flushed = uploaded == 0;
	if (fsck->flushed)
		return 0;
	r = cloud_chain_lacks_lost(&in->source.source, in->remote, &in->stats.store, err);
	return r <= 0 ? r
		      : reterr_set(err, uploaded, "cannot record the loss in the bucket: %s",
				   store_why(&why, uploaded));
}

/* A refill that was interrupted before its first manifest has already forgotten the old bucket. */
static int resume_refill(const struct cloud_fsck *fsck, struct opened *in, struct reterr *err)
{
	struct cloud_position position;

	const int r = store_attach_position(in->store, &position, err);
	return r < 0 || position.n > 0 ? r : upload(fsck, in, err);
}

/* Repairs the manifest chain. Comes first, because the objects are compared with the manifests. */
static int repair_chain(struct cloud_fsck *fsck, struct opened *in, struct reterr *err)
{
	struct reterr finding, why = {};

	if (!fsck->repair || in->stats.clone || in->stats.copied)
		return 0;
	int r = cloud_chain_check(&in->source.source, in->remote, &in->stats.store,
				  in->stats.block_size, &finding, err);
	if (r == 0 && fsck->attach)
		r = resume_refill(fsck, in, err);
	if (r == -ERR_BUCKET_EMPTY && fsck->attach)
		(void)reterr_set(&finding, r, "the bucket has no manifests");
	else if (r <= 0)
		return r < 0 ? r : record_lost(fsck, in, err);
	struct lineage lineage;
	r = acquire_clear_corrupt_end(in->store, in->remote,
				      fsck->attach ? ACQUIRE_EMPTY : ACQUIRE_DAMAGED, &why);
	if (r == 0)
		r = lineage_load_intact(fsck->store, &lineage, &why);
	if (r == 0)
		r = cloud_chain_renew(&in->source.source, in->remote, &in->stats.store, &lineage,
				      in->stats.block_size, &why);
	if (r == 0)
		r = lineage_record(fsck->store, &lineage, &why);
	if (r == 0)
		r = upload(fsck, in, &why);
	if (r < 0) { /* the check finds it again */
		log_error("'%s', cloud: no new manifest was written: %s", fsck->store,
			  store_why(&why, r));
		return 0;
	}
	on_finding(fsck, &finding, true);
	fsck->renewed = 1;
	return 0;
}

/*
 * Fails unless the bucket is the store's. A repair would upload into another history, or give up
 * what the right bucket has.
 */
static int check_identity(const struct cloud_fsck *fsck, const struct opened *in,
			  struct reterr *err)
{
	const bool changes = (fsck->repair || fsck->gives_up) && !fsck->attach;
	int r = store_attach_identify(in->store, in->remote, changes ? REFUSE_UNIDENTIFIED : 0,
				      err);
	if (r == 0 && in->stats.clone && (!fsck->gone || fsck->gives_up))
		r = store_attach_check_history(in->store, in->remote, err);
	return r;
}

/* The writable open of a repair makes the checks of a mount, and fences the engine if they fail. */
static bool is_outdated(const struct cloud_fsck *fsck, const struct opened *in, struct reterr *why)
{
	return store_attach_is_outdated(in->store, in->remote, why) ||
	       (fsck->repair && in->store->opened.role == STORE_OWNER &&
		engine_check_writable(in->store->engine, why) == -EROFS);
}

static int check_store(struct cloud_fsck *fsck, struct store *store, uint64_t *ret_left,
		       struct reterr *err)
{
	struct opened in = {.store = store};
	struct reterr why = {};

	fsck->format = &store->settings->format;
	engine_stats(store->engine, &in.stats);
	store_segments_init(&in.source, store->engine);
	int r = store_cloud_remote(store->cloud, err, &in.remote);
	if (r == 0)
		r = check_identity(fsck, &in, err);
	if (r == 0)
		r = repair_chain(fsck, &in, err);
	fsck->outdated = r == 0 && !fsck->gone && is_outdated(fsck, &in, &why);
	if (fsck->outdated)
		log_error("'%s' will be mounted read-only: %s", fsck->store, why.text);
	if (r == 0)
		r = check(fsck, &in.source.source, in.remote, in.stats.block_size, &in.stats, err);
	if (r == 0 && !fsck->gone)
		cloud_fsck_print(fsck);
	*ret_left = fsck->result.problems - fsck->result.fixed;
	return r;
}

int cloud_fsck(struct cloud_fsck *fsck, struct store *store, uint64_t *ret_left, struct reterr *err)
{
	const struct engine_options options = {.read_only = !fsck->repair,
					       .report = fsck->repair ? log_event : nullptr};

	int r = load_settings(store, err);
	if (r == 0 && fsck->repair)
		r = settings_check_uploads(store->settings, store->path, err);
	if (r == 0)
		r = store_open_with_cloud(store, STORE_CLOUD_LOOK, &options, err);
	if (r == 0)
		r = check_store(fsck, store, ret_left, err);
	return store_shut(store, r, err);
}

/* ---- Through a mount ------------------------------------------------------------------------ */

/* For a daemon that cannot check its bucket for us. Needs credentials, and reads through the mount. */
static int check_target(struct cloud_fsck *fsck, struct target *target, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct target_source source;
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_begin(fsck->store, nullptr, STORE_FOR_LOOK, err, &store);
	if (r == 0)
		r = load_settings(&store, err);
	if (r == 0)
		r = target_source_init(&source, target, err);
	if (r < 0)
		return r;
	enum store_cloud_open_mode how = store.opened.in_cloud ? STORE_CLOUD_AWAIT
							       : STORE_CLOUD_EXISTING;
	fsck->in_cloud = store.opened.in_cloud;
	fsck->clone = store_role_follows(store.opened.role);
	fsck->format = &store.settings->format;
	r = store_cloud_open_remote(store.settings, how, err, &remote);
	if (r == 0)
		r = check(fsck, &source.source, remote, store.opened.block_size, nullptr, err);
	target_source_done(&source);
	return r;
}

int cloud_fsck_target(struct cloud_fsck *fsck, struct target *target, struct reterr *err)
{
	progress_begin("checking the bucket", 0);
	int r = target_scrub_bucket(target, fsck->deep, on_finding, on_progress, fsck,
				    &fsck->result, err);
	progress_end();
	fsck->requeued = fsck->result.requeued;
	if (fsck->result.key_unverifiable)
		log_warning(KEYS_UNVERIFIABLE, fsck->store);
	if (r != -ENOTTY)
		return r;
	r = check_target(fsck, target, err);
	fsck->result.unread = true;
	return r;
}
