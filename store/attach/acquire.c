/* Performs the verdicts of attach_decide() for a store that wants to write. acquire.h has the steps. */
#include "store/attach/acquire.h"

#include <errno.h>
#include <inttypes.h>

#include "base/model/errors.h"
#include "cloud/upload/hurry.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/attach/replica.h"
#include "store/config/settings.h"
#include "store/follow/position.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/remote/stop.h"
#include "store/store.h"

/* ---- Before a claim ---- */

int acquire_refuse_creation(struct reterr *err)
{
	return reterr_set(
		err, -ENOENT,
		"the bucket has no filesystem, and no_create forbids creating one. Are the URL and the endpoint right?");
}

int acquire_can_continue(const struct store *store, struct reterr *err)
{
	struct cloud_position cloned;

	const int r = position_load(store->path, &cloned, err);
	return r < 0 ? r : store->opened.role != STORE_MEMBER && cloned.n > 0;
}

static bool is_refilled(struct attach_decision decision)
{
	return decision.found == CASE_REFILLED || decision.found == CASE_REFILLED_AVAILABLE;
}

int acquire_replace_refilled(const struct acquire *how, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct attach_decision decision;
	struct attach_bucket bucket;

	const int r = store_begin(how->path, how->settings, STORE_FOR_DISK, err, &store);
	if (r < 0)
		return r;
	(void)store_attach_claim(&store, 0, &bucket, &decision, nullptr);
	return is_refilled(decision) ? acquire_replace(how, ACQUIRE_REFILLED, err) : 0;
}

/* As acquire_decide(), for a store that would resume its own claim SESSION. */
static int check_holder(const struct acquire *how, uint64_t session, struct reterr *err)
{
	struct store_description description;

	if (how->damaged)
		return reterr_set(
			err, -EBADMSG,
			"its store is damaged: see `protofs fsck`. To give up the writes that it has not uploaded, add claim_from=%016" PRIx64,
			session);
	if (!how->repair || how->claim_from == 0 || how->claim_from != session)
		return 0;
	/* Only the bucket shows that a store has lost its segments along with its journal. */
	int r = acquire_replace(how, ACQUIRE_OUTDATED, err);
	if (r == 0)
		r = store_describe_at(how->path, &description, err);
	return r != 0 ? r : store_role_follows(description.role);
}

int acquire_decide(const struct acquire *how, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct attach_decision decision;
	struct attach_bucket bucket;

	int r = settings_check_uploads(how->settings, how->path, err);
	if (r == 0)
		r = store_begin(how->path, how->settings, STORE_FOR_LOOK, err, &store);
	if (r != 0)
		return r;
	r = store_attach_claim(&store, how->claim_from, &bucket, &decision, err);
	if (decision.verdict == VERDICT_CREATE && how->no_create)
		return acquire_refuse_creation(err);
	/* Copies of a clone share its UUID, and could mistake each other's claim for their own. */
	const bool is_copy = decision.found == CASE_AVAILABLE && store.opened.moved;
	const bool replaces = decision.verdict == VERDICT_DEPOSED || is_copy;
	if (!replaces && (r < 0 || store_role_follows(store.opened.role)))
		return r < 0 ? r : 1; /* replica_fence() checks the server */
	r = store_attach_precheck_server(how->settings, err);
	if (r < 0)
		return r;
	if (!replaces)
		return check_holder(how, bucket.newest.session, err);
	const enum acquire_cause cause = is_refilled(decision) ? ACQUIRE_REFILLED : ACQUIRE_DEPOSED;
	r = acquire_replace(how, is_copy ? ACQUIRE_COPIED : cause, err);
	return r < 0 ? r : 1;
}

static int fence_at_path(const struct acquire *how, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};

	const int r = store_begin(how->path, how->settings, STORE_FOR_DISK, err, &store);
	return r < 0 ? r : replica_fence(&store, how, err);
}

int acquire_put_claim(const struct acquire *how, struct reterr *err)
{
	int r = fence_at_path(how, err);
	if (r != -ENOTEMPTY)
		return r;
	r = acquire_replace(how, ACQUIRE_LAST_COPY, err);
	return r < 0 ? r : fence_at_path(how, err);
}

/* ---- Opening as the owner ---- */

static int refuse_take_over(const struct reterr *why, int r, struct reterr *err)
{
	return reterr_set(
		err, r == -EINVAL ? -EIO : r, "it cannot take over: %s%s", store_why(why, r),
		r == -ERR_BUCKET_EMPTY ? " on a mount without take_over and take_back" : "");
}

static int prepare_take_over(struct store *store, const struct acquire *how,
			     const struct store_description *description, struct reterr *err)
{
	struct reterr why = {};

	int r = store_role_follows(description->role) ? replica_fence(store, how, &why) : 0;
	if (r < 0)
		return reterr_set(err, r, "%s%s",
				  r == -EINVAL ? "" : "it cannot take over: ", store_why(&why, r));
	/* Opening binds a copy to its new place, and the next mount would then take it for the owner. */
	if (description->moved && description->in_cloud)
		r = store_attach_reach(store->settings, &why);
	return r < 0 ? refuse_take_over(&why, r, err) : 0;
}

/* A clone warns when it fences. Other stores leave the fence to their uploader. */
static void warn_of_take_back(const struct store *store)
{
	const struct attach_store former = {.role = ATTACH_WRITER};
	struct attach_bucket bucket;

	store_attach_survey(store->settings, &former, &bucket);
	if (bucket.content == ATTACH_FILESYSTEM)
		store_attach_warn_of_loss(&bucket.newest, &store->opened.uuid);
}

static bool may_repair(const struct store *store)
{
	struct attach_store self;

	return store_attach_journal(store, &self, nullptr) == 0 && !self.fenced;
}

/*
 * A take-back drops the store's position, without which no repair can continue a bucket that was rolled
 * back. So there it begins only if it can succeed.
 */
static int check_take_back(const struct store *store, struct reterr *err)
{
	const struct store_attach_candidate candidate = {.intent = ATTACH_TAKE_OVER};
	struct attach_decision decision;
	struct attach_bucket bucket;
	struct reterr why = {};

	const int r = store_attach_claim(store, 0, &bucket, &decision, &why);
	if (decision.found == CASE_ROLLED_BACK && may_repair(store) &&
	    store_attach_check(store, &candidate, nullptr) < 0)
		return refuse_take_over(&why, r, err);
	warn_of_take_back(store);
	return 0;
}

static int start_upload(struct store *store, const struct acquire *how, struct reterr *err)
{
	int r = how->take_back ? check_take_back(store, err) : 0;
	if (r == 0 && how->opened)
		r = how->opened(how->arg, store, err);
	if (r == 0)
		r = store_cloud_start(store->cloud, store->engine, how->intent == ATTACH_TAKE_OVER,
				      how->take_back, err);
	struct uploader *uploader = store_cloud_uploader(store->cloud);
	if (uploader)
		uploader_resume(uploader);
	return r;
}

/* A store that turns out to be fenced stays open, so that its files can be copied out. */
static int confirm_take_over(const struct store *store, const struct acquire *how,
			     struct reterr *err)
{
	const bool is_copy = store->opened.moved && store->opened.in_cloud;
	struct reterr why = {};

	if (!is_copy && store->opened.role != STORE_RELEASED &&
	    !store_cloud_must_claim(store->cloud))
		return 0;
	const int r = store_cloud_claim(store->cloud, how->wait, &why);
	return r == 0 || r == -EROFS ? 0 : refuse_take_over(&why, r, err);
}

static int refuse_read_only(struct engine *engine, const struct reterr *why, struct reterr *err)
{
	struct engine_stats stats;

	engine_stats(engine, &stats);
	return reterr_set(err, -EROFS, "%s. %s", why->text,
			  stats.damaged ? "Run `protofs fsck --cloud --repair STORE`"
					: "Mount it without claim");
}

/* Unlike a take-over, a claim never ends in a read-only mount. */
static int confirm_claim(const struct store *store, const struct acquire *how, struct reterr *err)
{
	struct reterr why = {};

	if (!store_cloud_uploader(store->cloud) && engine_check_writable(store->engine, &why) < 0)
		return refuse_read_only(store->engine, &why, err);
	int r = store_cloud_claim(store->cloud, how->wait, err);
	if (r < 0)
		return r == -EROFS ? -ERR_BUCKET_HELD : r;
	r = release_check_server(store, err);
	/* If the journal were lost, this old position would make the store look deposed. */
	return r < 0 ? r : position_remove(store->path, err);
}

int acquire_open(struct store *store, const struct acquire *how,
		 const struct engine_options *options, struct reterr *err)
{
	struct store_description description = {};
	struct cloud_position expected = {};
	struct engine_options with = *options;

	int r = options->read_only ? 0 : acquire_after_repair(store, how, err);
	if (r == 0 && how->intent != ATTACH_WRITE)
		r = store_describe(store, &description, err);
	/* An owner may have take_over in its fstab, where it has no effect. */
	if (r == 0 && (how->intent == ATTACH_CLAIM || how->take_back || description.moved ||
		       store_role_follows(description.role)))
		r = settings_check_uploads(store->settings, store->path, err);
	if (r == 0 && how->intent == ATTACH_TAKE_OVER && store->settings->cloud)
		r = prepare_take_over(store, how, &description, err);
	/* The uploader may continue only the claim that the store has put, and so deposes nobody. */
	if (r == 0 && how->intent == ATTACH_CLAIM)
		r = store_attach_position(store, &expected, err);
	/* An owner of the previous release is fenced only by a manifest that it can read. */
	store->keeps_format = store_role_follows(description.role) &&
			      (how->intent == ATTACH_TAKE_OVER || how->claim_from != 0);
	with.take_over = how->intent == ATTACH_TAKE_OVER || store_role_follows(description.role);
	if (r == 0)
		r = store_open_with_cloud(store, STORE_CLOUD_LOOK, &with, err);
	if (r < 0 || !store->cloud)
		return r;
	store_cloud_expect(store->cloud, &expected);
	r = start_upload(store, how, err);
	if (r < 0 || how->intent == ATTACH_WRITE)
		return r;
	return how->intent == ATTACH_CLAIM ? confirm_claim(store, how, err)
					   : confirm_take_over(store, how, err);
}

int acquire_for_leader(const struct store *store, bool (*wait)(uint64_t ms), struct reterr *err)
{
	if (!store_cloud_must_claim(store->cloud))
		return 0;
	const int r = store_cloud_claim(store->cloud, wait, err);
	return r < 0 ? r : 1;
}

/* ---- Without a mount ---- */

static int check_claim(const struct store *store, struct reterr *err)
{
	struct attach_decision decision;
	struct attach_bucket bucket;
	struct reterr why = {};

	const int r = store_attach_claim(store, 0, &bucket, &decision, &why);
	if (decision.verdict == VERDICT_WAIT)
		return reterr_set(
			err, -ERR_BUCKET_HELD,
			"host %s holds the bucket. Unmount it there, or run `protofs release STORE` there",
			bucket.newest.host);
	if (decision.verdict == VERDICT_CREATE || decision.verdict == VERDICT_DEPOSED ||
	    (r == 0 && store->opened.moved))
		return reterr_set(
			err, -ESTALE,
			"the store is new, deposed or a copy: first mount it with -o claim, and unmount it");
	return r < 0 ? reterr_set(err, r, "%s", store_why(&why, r)) : 0;
}

int acquire_locked(struct store *store, struct reterr *err)
{
	const struct acquire how = {.intent = ATTACH_CLAIM};

	int r = settings_check_uploads(store->settings, store->path, err);
	if (r == 0)
		r = check_claim(store, err);
	if (r == 0 && store_role_follows(store->opened.role))
		r = replica_fence(store, &how, err);
	if (r == 0)
		r = acquire_open(store, &how, &(struct engine_options){.report = log_event}, err);
	return r < 0 ? r : store_shut(store, 0, err);
}

int acquire_new_bucket(const char *path, struct reterr *err)
{
	struct store store;

	int r = store_begin(path, nullptr, STORE_FOR_CREATE, err, &store);
	if (r == 0) /* a flush would wait for ever if another creator has won, with another key */
		r = store_cloud_claim(store.cloud, nullptr, err);
	/* No manifest has the layout, and another machine may be the first to mount. */
	if (r == 0 && store.settings->saved.values.of[PROPERTY_LAYOUT].stamp) {
		r = properties_publish(store.properties, store.engine, err);
		r = r < 0 ? r : engine_sync_here(store.engine, err);
	}
	if (r == 0)
		r = store_cloud_flush_all(store.cloud, err);
	return store_end(&store, r, err);
}
