/* Collects a store's side of the facts, and opens its bucket briefly. */
#include "store/attach/attach.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/model/backend.h"
#include "base/model/errors.h"
#include "base/model/remedy.h"
#include "base/text/utc.h"
#include "base/thread/periodic.h"
#include "cloud/attach/checked.h"
#include "cloud/backend/probe.h"
#include "cloud/cloud.h"
#include "cloud/s3/resolved.h"
#include "cloud/upload/attach.h"
#include "engine/meta/journal.h"
#include "process/child.h"
#include "process/log.h"
#include "store/adapters/journal.h"
#include "store/adapters/segments.h"
#include "store/attach/bucket_keys.h"
#include "store/config/effective.h"
#include "store/config/settings.h"
#include "store/follow/dormant.h"
#include "store/follow/position.h"
#include "store/remote/cloud.h"
#include "store/store.h"

constexpr int TIMEOUT_S = 3;
constexpr int LOGIN_TIMEOUT_S = 15;
constexpr int RETRY_DEADLINE_MS = 500;
constexpr int PRECHECK_DEADLINE_MS = 5000;

/* See block_store_dir_await(). */
static bool looks_unmounted(const char *url)
{
	char path[PATH_MAX];

	if (!backend_url_directory(url))
		return false;
	(void)snprintf(path, sizeof(path), "%s/roots", backend_url_directory(url));
	return access(path, F_OK) < 0 && errno == ENOENT;
}

/*
 * Fails only if the settings are unusable. The first mount creates a missing directory. Unless
 * RET_DENIAL is nullptr, it is set if a readable bucket refuses writes.
 */
static int survey(const struct settings *settings, const struct attach_store *store, bool patient,
		  struct attach_bucket *ret, struct reterr *ret_denial)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	*ret = (struct attach_bucket){.content = ATTACH_UNREADABLE,
				      .detail = settings->format.unusable};
	if (ret->detail.code)
		return ret->detail.code;
	options.retry.deadline_ms = patient ? 0 : RETRY_DEADLINE_MS;
	options.await = store->role == ATTACH_CLONE || store->role == ATTACH_WRITER;
	int r = cloud_open(settings->cloud, &options, &ret->detail, &remote);
	if (r == -ENOENT && backend_is_directory(settings->cloud)) {
		ret->content = ATTACH_NOTHING;
		return 0;
	}
	if (r < 0)
		return ret->detail.code = r;
	attach_survey(remote, store, ret);
	if (store->role == ATTACH_CLONE && ret->detail.code == -EIO &&
	    looks_unmounted(settings->cloud))
		(void)attach_explain_unmounted(store, &ret->detail);
	if (ret_denial && ret->content != ATTACH_UNREADABLE) {
		struct reterr why = {};
		r = block_store_check_write(remote, &why);
		if (r == -EACCES || r == -ENOSPC)
			*ret_denial = why;
	}
	return 0;
}

/* A provider's CLI takes seconds to start. */
static unsigned timeout_s(const struct settings *settings)
{
	const struct s3_options route = settings_route(settings);

	return backend_uses_s3_client(settings->cloud) && s3_resolve_lifetime(&route).login[0]
		       ? LOGIN_TIMEOUT_S
		       : TIMEOUT_S;
}

static uint64_t warn_of_silence(void *url)
{
	log_warning("the bucket '%s' is slow or does not answer: still waiting", (const char *)url);
	return PERIODIC_IDLE;
}

/* A request on a dead link fails only after half a minute. A caller with a timeout gives up before the warning. */
void store_attach_survey(const struct settings *settings, const struct attach_store *store,
			 struct attach_bucket *ret)
{
	struct periodic *timer = nullptr;

	(void)periodic_start("survey", warn_of_silence, settings->cloud,
			     (timeout_s(settings) + 1) * UINT64_C(1000), &timer);
	(void)survey(settings, store, false, ret, nullptr);
	periodic_stop(&timer);
}

int store_attach_reach(const struct settings *settings, struct reterr *err)
{
	const struct attach_store writer = {.role = ATTACH_WRITER};
	struct attach_bucket bucket;

	(void)survey(settings, &writer, true, &bucket, nullptr);
	if (bucket.content != ATTACH_UNREADABLE)
		return 0;
	return reterr_set(err, bucket.detail.code, "%s",
			  store_why(&bucket.detail, bucket.detail.code));
}

int store_attach_new(const struct settings *settings, enum attach_intent intent, bool encrypts,
		     struct reterr *err)
{
	const struct attach_store none = {.role = ATTACH_NO_STORE, .encrypts = encrypts};
	struct attach_bucket bucket;

	store_attach_survey(settings, &none, &bucket);
	const struct attach_decision decision = attach_decide(&none, &bucket, intent);
	const int r = attach_explain(&none, &bucket, decision, err);
	return r < 0 ? r : (int)decision.verdict;
}

int store_attach_check_unused(const struct settings *settings, const struct uuid *cluster,
			      struct reterr *err)
{
	const struct attach_store none = {.role = ATTACH_NO_STORE,
					  .encrypts = settings->format.encrypted};
	struct attach_bucket bucket;
	struct reterr denial = {};

	(void)survey(settings, &none, false, &bucket, &denial);
	const struct reterr *why = bucket.content == ATTACH_UNREADABLE ? &bucket.detail : &denial;
	if (why->code)
		return reterr_set(err, why->code, "the bucket cannot be used: %s",
				  store_why(why, why->code));
	if (bucket.content == ATTACH_NOTHING ||
	    (bucket.content == ATTACH_FILESYSTEM && uuid_equal(&bucket.newest.cluster, cluster)))
		return 0;
	return reterr_set(err, -EEXIST,
			  "the bucket holds another filesystem: choose an empty prefix");
}

int store_attach_refuse_server(struct reterr *err)
{
	return reterr_set(err, -ENOTSUP,
			  "the server lacks conditional writes, so two machines could claim at "
			  "once. Mount this store without claim, and move it with take_over");
}

int store_attach_check_server(struct block_store *remote, struct reterr *err)
{
	const int r = probe_conditional_put(codec_stored(remote), err);

	if (r < 0)
		return r;
	return r > 0 ? 0 : store_attach_refuse_server(err);
}

int store_attach_precheck_server(const struct settings *settings, struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;
	struct reterr why = {};

	options.retry.deadline_ms = PRECHECK_DEADLINE_MS;
	if (cloud_open(settings->cloud, &options, &why, &remote) < 0)
		return 0;
	const int r = store_attach_check_server(remote, &why);
	return r == -ENOTSUP ? store_attach_refuse_server(err) : 0;
}

void store_attach_warn_of_outer(const struct settings *settings)
{
	struct settings outer = *settings; /* borrows the strings */
	char url[PATH_MAX], *slash;
	int kind = BUCKET_EMPTY;

	bucket_format_done(&outer.format);
	outer.cloud = url;
	(void)snprintf(url, sizeof(url), "%s", settings->cloud);
	/* An error ends the search, since credentials often cover only their own prefix. */
	while (kind == BUCKET_EMPTY && (slash = strrchr(url, '/')) && slash[-1] != '/') {
		*slash = '\0';
		kind = looks_unmounted(url) ? BUCKET_EMPTY : bucket_keys_kind(&outer, nullptr);
	}
	if (kind > BUCKET_EMPTY)
		log_warning(
			"'%s' is not a directory of the filesystem '%s': a URL names a whole filesystem. "
			"For a directory of that one, mount it, and use `mount --bind`",
			settings->cloud, url);
}

void store_attach_warn_of_foreign(const struct settings *settings)
{
	const struct cloud_options options = store_cloud_backend_options(settings);
	struct block_store *remote = nullptr;
	struct reterr why = {};

	store_attach_warn_of_outer(settings);
	int r = cloud_open(settings->cloud, &options, &why, &remote);
	if (r == 0)
		r = block_store_has_foreign(remote, &why);
	block_store_free(remote);
	if (r > 0)
		log_warning(
			"'%s' already has other objects. They are left alone, and will not appear as files. "
			"To import them, copy them into the mount with cp, `aws s3 sync` or rclone; "
			"that is easiest if the filesystem has an empty prefix of its own",
			settings->cloud);
	else if (r < 0 && r != -ENOENT) /* the first mount creates a missing directory */
		log_warning("cannot check whether '%s' has other objects: %s", settings->cloud,
			    why.text);
}

/* ---- A store that is not open ---------------------------------------------------------------- */

enum view {
	VIEW_JOURNAL, /* what its journal says, whatever its role is now */
	VIEW_WRITER,  /* for ATTACH_WRITE, which needs no position of a clone */
	VIEW_CLAIMANT,
};

struct attach_store store_attach_writer(const struct store_description *found)
{
	return (struct attach_store){
		.role = ATTACH_WRITER, .uuid = found->uuid, .block_size = found->block_size};
}

/* The only description of an existing store. RET_CLONED is the position of the clone that it was, if that matters. */
static int describe(const struct store *store, enum view view, struct attach_store *ret,
		    struct cloud_position *ret_cloned, struct reterr *err)
{
	struct store_description found = {};

	int r = store_describe(store, &found, err);
	const bool as_clone = view != VIEW_JOURNAL && store_role_follows(found.role);
	*ret = store_attach_writer(&found);
	ret->role = ATTACH_CLONE;
	*ret_cloned = (struct cloud_position){};
	if (r < 0)
		return r;
	r = as_clone ? 0 : store_journal_position(store->disk, ret, err);
	if (r < 0)
		return view == VIEW_JOURNAL
			       ? r
			       : reterr_set(
					 err, r,
					 "its upload journal cannot be read; see `protofs fsck`");
	if (view != VIEW_JOURNAL && !as_clone && found.in_cloud)
		ret->role = ATTACH_WRITER;
	ret->path = store->path;
	ret->released = found.role == STORE_RELEASED;
	if (view != VIEW_CLAIMANT ||
	    !found.fixed) /* no verdict may replace a clone of a chosen state */
		r = lineage_load_intact(store->path, &ret->lineage, err);
	if (view == VIEW_WRITER && position_load(store->path, ret_cloned, nullptr) == 0)
		ret->seen = ret_cloned->n;
	if (r < 0 || view != VIEW_CLAIMANT || ret->position.n > 0)
		return r;
	if (as_clone) {
		r = dormant_position(ret->released ? store->disk : nullptr, ret, err);
		if (found.moved) /* a manifest with its UUID may be the original's */
			ret->uuid = (struct uuid){{}};
		return r;
	}
	r = position_load(store->path, ret_cloned, err);
	ret->seen = ret_cloned->n;
	if (ret_cloned->n == 0) /* its first manifest is unconfirmed; the uploader decides again */
		ret->role = ATTACH_NEW_STORE;
	else if (journal_exists(store->disk) == 0)
		ret->position = *ret_cloned;
	return r;
}

int store_attach_journal(const struct store *store, struct attach_store *ret, struct reterr *err)
{
	return describe(store, VIEW_JOURNAL, ret, &(struct cloud_position){}, err);
}

struct probe {
	const char *path;
	const struct settings *settings;
	enum store_attach_purpose purpose;
	bool read_only;
	bool take_back;
};

/* Returns as attach_explain(). -ECANCELED there is no decision, and the mount will say why. */
static int run_probe(const struct probe *probe, struct attach_store *store,
		     struct attach_bucket *bucket, struct attach_decision *ret,
		     struct reterr *ret_denial, struct reterr *err)
{
	CLEANUP(store_abandon) struct store local = {};
	struct cloud_position cloned = {};

	*store = (struct attach_store){.role = ATTACH_NEW_STORE};
	if (!store_is_memory(probe->path) &&
	    (store_begin(probe->path, nullptr, STORE_FOR_DISK, nullptr, &local) < 0 ||
	     describe(&local, VIEW_WRITER, store, &cloned, nullptr) < 0))
		return -ECANCELED;
	const bool uploads = !probe->read_only && settings_uploads(probe->settings) &&
			     (probe->purpose == STORE_ATTACH_SHARED || store->role != ATTACH_CLONE);
	if (survey(probe->settings, store, false, bucket, uploads ? ret_denial : nullptr) < 0 &&
	    probe->purpose != STORE_ATTACH_INIT)
		return -ECANCELED;
	*ret = attach_decide(store, bucket, ATTACH_WRITE);
	/* Until its uploader has begun, a store that took over has only the clone's position. */
	if (ret->found == CASE_FOREIGN)
		store->position = cloned;
	if (ret->found == CASE_FOREIGN && cloned.n > 0 &&
	    survey(probe->settings, store, false, bucket, nullptr) == 0)
		*ret = attach_decide(store, bucket, ATTACH_WRITE);
	return attach_explain(store, bucket, *ret, err);
}

static void warn_of_bucket(const struct settings *settings, const char *what, const char *why)
{
	log_warning("%s '%s': %s. Nothing is uploaded%s until that is fixed", what, settings->cloud,
		    why,
		    effective_durability(settings, &settings->saved.values, false) ==
				    DURABILITY_CLOUD
			    ? ", and fsync blocks,"
			    : "");
}

/* The first upload of a new store makes the owner of those objects read-only. */
static void warn_of_remains(const struct settings *settings)
{
	if (store_attach_new(settings, ATTACH_WRITE, true, nullptr) == -ERR_BUCKET_EMPTY)
		log_warning(
			"'%s' holds objects of a filesystem, but no manifest (roots/). Once this store uploads "
			"there, the owner of that filesystem cannot repair it. Unless it is obsolete, choose an empty prefix",
			settings->cloud);
}

/* Returns 1 during an outage. */
static int warn(void *arg, struct reterr *err)
{
	const struct probe *probe = arg;
	const char *url = probe->settings->cloud;
	struct attach_decision decision = {};
	struct attach_store store;
	struct attach_bucket bucket;
	struct reterr denial = {};

	const int r = run_probe(probe, &store, &bucket, &decision, &denial, err);
	if (denial.code)
		warn_of_bucket(probe->settings, "cannot write to the bucket", denial.text);
	if (r == 0 && probe->purpose != STORE_ATTACH_SHARED && decision.verdict == VERDICT_CREATE)
		warn_of_remains(probe->settings);
	if (r == 0 && probe->purpose == STORE_ATTACH_INIT && decision.verdict == VERDICT_CREATE)
		store_attach_warn_of_foreign(probe->settings);
	if (r == 0 || r == -ECANCELED)
		return 0;
	if (decision.found == CASE_UNREADABLE) {
		warn_of_bucket(probe->settings, "cannot access the bucket", store_why(err, r));
		return store_attach_is_outage(r);
	}
	if (probe->purpose == STORE_ATTACH_SHARED)
		return 0;
	if (err->remedy == REMEDY_TAKE_BACK && property_set_claims(&probe->settings->saved.values))
		remedy_adapt(err, REMEDY_CLAIMANT);
	if (store.role == ATTACH_NEW_STORE)
		log_warning(
			"'%s' already holds another store, so this one cannot upload there. To use "
			"that store here, run `protofs clone %s STORE`; otherwise choose an empty prefix",
			url, url);
	else if (decision.found != CASE_EMPTIED || backend_uses_network(url))
		log_warning("'%s': %s", url, err->text); /* an emptied directory is filled again */
	return 0;
}

bool store_attach_warn(const char *path, const struct settings *settings,
		       enum store_attach_purpose purpose, bool read_only)
{
	struct probe probe = {
		.path = path, .settings = settings, .purpose = purpose, .read_only = read_only};
	struct reterr err = {};

	if (!settings->cloud || settings->format.unusable.code)
		return false;
	int r = child_call(warn, &probe, timeout_s(settings), &err);
	if (r == -ETIME)
		log_warning("the bucket '%s' did not answer within %u s: see `protofs status`",
			    settings->cloud, timeout_s(settings));
	else if (r < 0)
		log_warning("cannot check the bucket '%s': %s", settings->cloud, err.text);
	return r > 0 || r == -ETIME;
}

static int is_deposed(void *arg, struct reterr *err)
{
	const struct probe *probe = arg;
	struct attach_decision decision = {};
	struct attach_store store;
	struct attach_bucket bucket;

	if (run_probe(probe, &store, &bucket, &decision, nullptr, err) == -ECANCELED)
		return 0;
	if (decision.found != CASE_OURS && decision.found != CASE_FOREIGN)
		return decision.verdict == VERDICT_DEPOSED;
	return probe->take_back && store.position.n == 0 &&
	       attach_has_written(&store, &bucket.newest);
}

bool store_attach_is_deposed(const char *path, const struct settings *settings, bool take_back)
{
	struct probe probe = {.path = path,
			      .settings = settings,
			      .purpose = STORE_ATTACH_MOUNT,
			      .take_back = take_back};
	struct reterr err = {};

	return child_call(is_deposed, &probe, take_back ? 0 : timeout_s(settings), &err) > 0;
}

static int is_behind(void *arg, struct reterr *err)
{
	const struct store *store = arg;
	struct cloud_position cloned;
	struct attach_store self;
	struct attach_bucket bucket;

	if (describe(store, VIEW_CLAIMANT, &self, &cloned, err) < 0 || self.position.n == 0)
		return 0;
	store_attach_survey(store->settings, &self, &bucket);
	if (bucket.content != ATTACH_FILESYSTEM || bucket.newest.n <= self.position.n)
		return 0;
	return !uuid_equal(&bucket.newest.owner, &store->opened.uuid) ||
	       attach_decide(&self, &bucket, ATTACH_WRITE).verdict == VERDICT_DEPOSED;
}

bool store_attach_is_behind(const char *path, bool clones)
{
	CLEANUP(store_abandon) struct store store = {};
	struct reterr err = {};

	if (store_begin(path, nullptr, STORE_FOR_LOOK, nullptr, &store) != 0)
		return false;
	const enum store_role role = store.opened.role;
	return (role == STORE_OWNER || role == STORE_RELEASED ||
		(clones && store_role_follows(role))) &&
	       store_load_settings(&store, nullptr) == 0 && store.settings->cloud &&
	       child_call(is_behind, &store, timeout_s(store.settings), &err) > 0;
}

static int read_claims(void *settings, struct reterr *)
{
	const struct attach_store reader = {.role = ATTACH_CLONE};
	struct attach_bucket bucket;

	store_attach_survey(settings, &reader, &bucket);
	if (bucket.content != ATTACH_FILESYSTEM)
		return -ENODATA;
	return bucket.newest.policy.claims && uuid_is_zero(&bucket.newest.cluster);
}

bool store_attach_claims_always(struct settings *settings, bool waits)
{
	struct reterr err = {};

	const int r = child_call(read_claims, settings, waits ? 0 : timeout_s(settings), &err);
	return r < 0 ? property_set_claims(&settings->saved.values) : r > 0;
}

int store_attach_refuse_deposed(const char *path, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};
	struct attach_store self;

	if (store_begin(path, nullptr, STORE_FOR_LOOK, nullptr, &store) != 0 ||
	    store.opened.role != STORE_OWNER || store_load_settings(&store, nullptr) != 0 ||
	    !store.settings->cloud || store_attach_journal(&store, &self, nullptr) < 0)
		return 0;
	if (!self.fenced && !store_attach_is_deposed(path, store.settings, false))
		return 0;
	return reterr_set(
		err, -EROFS,
		"it is read-only, because it no longer owns its bucket. Use the store that `protofs owner` names, or mount this one with --take-back");
}

int store_attach_position(const struct store *store, struct cloud_position *ret, struct reterr *err)
{
	struct cloud_position cloned;
	struct attach_store self = {};

	const int r = describe(store, VIEW_CLAIMANT, &self, &cloned, err);
	if (r == 0)
		*ret = self.position;
	return r;
}

int store_attach_claim(const struct store *store, uint64_t claim_from,
		       struct attach_bucket *ret_bucket, struct attach_decision *ret,
		       struct reterr *err)
{
	struct cloud_position cloned = {};
	struct attach_store self = {};

	*ret = (struct attach_decision){CASE_UNREADABLE, VERDICT_REFUSE};
	const int r = describe(store, VIEW_CLAIMANT, &self, &cloned, err);
	if (r < 0)
		return r;
	self.claim_from = claim_from;
	store_attach_survey(store->settings, &self, ret_bucket);
	*ret = attach_decide(&self, ret_bucket, ATTACH_CLAIM);
	if (ret->found == CASE_FOREIGN && cloned.n > 0) { /* as in run_probe() */
		self.position = cloned;
		store_attach_survey(store->settings, &self, ret_bucket);
		*ret = attach_decide(&self, ret_bucket, ATTACH_CLAIM);
	}
	return attach_explain(&self, ret_bucket, *ret, err);
}

bool store_attach_is_outage(int r)
{
	return r == -EAGAIN || r == -ETIMEDOUT || r == -EIO;
}

void store_attach_warn_of_loss(const struct manifest *newest, const struct uuid *self)
{
	char time[UTC_TEXT_SIZE];

	if (newest->mark == MARK_RELEASED || uuid_equal(&newest->owner, self))
		return;
	if (newest->policy.is_previous)
		log_warning(
			"the last owner, on host %s, has the previous format, which this store keeps until its next mount. "
			"After that, an older protofs there no longer turns read-only: upgrade it before it is mounted again",
			newest->host);
	if (newest->mark != MARK_HELD)
		return;
	log_warning(
		"the last owner, on host %s, has not recorded a clean stop. What it wrote after "
		"%s%s stays only in its store",
		newest->host,
		newest->point_ns ? utc_format(newest->point_ns, time) : "its last upload",
		newest->policy.synchronous ? " without fsync" : ", even with fsync,");
}

/* ---- An open store --------------------------------------------------------------------------- */

int store_attach_check(const struct store *store, const struct store_attach_candidate *candidate,
		       struct reterr *err)
{
	char host[MANIFEST_HOST_MAX + 1] = "";
	struct store_segments segments;
	struct block_store *remote;
	struct engine_stats stats;

	int r = store_cloud_remote(store->cloud, err, &remote);
	if (r < 0)
		return r;
	engine_stats(store->engine, &stats);
	store_segments_init(&segments, store->engine);
	const struct upload_candidate whole = {
		.writer = {.store = stats.store,
			   .host = timeline_host(host),
			   .cluster = candidate->cluster,
			   .term = candidate->term},
		.block_size = stats.block_size,
		.intent = candidate->intent,
		.claim = candidate->claim,
		.needs_history = candidate->needs_history,
		.checked = candidate->checked,
	};
	return upload_check_candidate(&segments.source, remote, &whole, err);
}

/* ---- For fsck -------------------------------------------------------------------------------- */

int store_attach_identify(const struct store *store, struct block_store *remote, unsigned refusals,
			  struct reterr *err)
{
	struct store_description description;

	int r = store_describe(store, &description, err);
	if (r < 0)
		return r;
	struct attach_store self = store_attach_writer(&description);
	if (description.role == STORE_MEMBER || description.role == STORE_LOCAL)
		return attach_identify(remote, &self, refusals, err);
	/* A position can only prove a relation, so the check is stricter without it. */
	(void)store_attach_position(store, &self.position, nullptr);
	r = lineage_load_intact(store->path, &self.lineage, err);
	return r < 0 ? r : attach_identify(remote, &self, refusals, err);
}

int store_attach_check_history(const struct store *store, struct block_store *remote,
			       struct reterr *err)
{
	struct cloud_position cloned;
	struct attach_store self = {};
	struct attach_bucket bucket;

	const int r = describe(store, VIEW_CLAIMANT, &self, &cloned, err);
	if (r < 0)
		return r == -EBADMSG ? 0 : r;
	attach_survey(remote, &self, &bucket);
	const struct attach_decision decision = attach_decide(&self, &bucket, ATTACH_CLAIM);
	const bool failed = decision.found == CASE_UNREADABLE && bucket.detail.code != -EBADMSG;
	if (failed || decision.found == CASE_ROLLED_BACK || decision.found == CASE_DIVERGED)
		return attach_explain(&self, &bucket, decision, err);
	return 0;
}

bool store_attach_is_outdated(const struct store *store, struct block_store *remote,
			      struct reterr *why)
{
	const struct store_attach_candidate candidate = {.intent = ATTACH_WRITE,
							 .checked = store->found_current &&
								    checked_is_set(store->path)};
	struct cloud_position cloned;
	struct attach_bucket bucket;
	struct attach_store self;

	if (store->opened.role != STORE_OWNER ||
	    describe(store, VIEW_WRITER, &self, &cloned, nullptr) < 0)
		return false;
	attach_survey(remote, &self, &bucket);
	const struct attach_decision decision = attach_decide(&self, &bucket, ATTACH_WRITE);
	if (decision.verdict == VERDICT_DEPOSED || decision.verdict == VERDICT_FENCE)
		return attach_explain(&self, &bucket, decision, why) < 0;
	/* Only a writable open has restored the tails and roots that a mount would. */
	return self.position.n == 0 && engine_check_writable(store->engine, nullptr) == 0 &&
	       store_attach_check(store, &candidate, why) == -EROFS;
}

bool store_attach_is_own_state(const struct store *store, const struct restore_point *point)
{
	struct attach_store owner;
	struct cloud_position shown;

	(void)store_attach_journal(store, &owner, nullptr); /* a damaged one has no position */
	const uint64_t written = owner.position.n;
	if (point->manifest < written)
		return false;
	if (position_load(store->path, &shown, nullptr) == 0 &&
	    hash_equal(&shown.hash, &point->position.hash))
		return true;
	/* The journal may lack the confirmation of the last manifest. */
	return uuid_equal(&point->owner, &owner.uuid) &&
	       (written == 0 || point->manifest <= written + 1);
}
