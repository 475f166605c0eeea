/*
 * A standalone store normally has one engine. If a full disk prevents recovery from finishing, the
 * store is served read-only, and its engine is reopened when the disk has gained free space.
 */
#include "daemon/standalone.h"

#include <errno.h>

#include "base/clock.h"
#include "cloud/upload/hurry.h"
#include "daemon/state/notify.h"
#include "daemon/state/space_watch.h"
#include "daemon/stop/final_release.h"
#include "engine/age.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/attach/replica.h"
#include "store/config/options.h"
#include "store/lock_owner.h"
#include "store/remote/cloud.h"
#include "store/remote/downloader.h"
#include "store/remote/stop.h"
#include "store/store.h"

struct standalone {
	struct serve *serve;
	struct store store;
	struct reterr *err;
};

static int open_replica(const struct serve *serve, struct store *store, struct reterr *err)
{
	const struct settings *settings = &serve->options->settings;
	struct engine_options options = serve_engine_options(serve);

	options.member = ENGINE_FOLLOWER;
	options.read_only = false; /* the mount is read-only, but the clone records its progress */
	int r = replica_check(store, settings, err);
	if (r == 0)
		r = store_open_with_cloud(store, serve->store, settings, STORE_CLOUD_LOOK, &options,
					  err);
	if (r < 0)
		return r;
	notify_queue_reports();
	return store_cloud_start_replica(store->cloud, notify_replicated, err);
}

static int refuse_ownership(const struct reterr *why, int r, struct reterr *err)
{
	return reterr_set(err, r == -EINVAL ? -EIO : r, "it cannot take over: %.420s%s",
			  store_why(why, r),
			  r == -ENOMEDIUM ? " on a mount without take_over and take_back" : "");
}

/* Opening binds a copy to its new place, and the next mount would then take it for the owner. */
static int check_reachable(const struct settings *settings, struct reterr *err)
{
	struct reterr why = {0};

	const int r = store_attach_reach(settings, &why);
	return r < 0 ? refuse_ownership(&why, r, err) : 0;
}

/* A clone warns when it fences. Other stores leave the fence to their uploader. */
static void warn_of_take_back(const struct store *store, const struct settings *settings)
{
	const struct attach_store former = {.role = ATTACH_WRITER};
	struct attach_bucket bucket;
	struct engine_stats stats;

	engine_stats(store->engine, &stats);
	store_attach_survey(settings, &former, &bucket);
	if (bucket.content == ATTACH_FILESYSTEM)
		store_attach_warn_of_loss(&bucket.newest, &stats.store);
}

/* A store that turns out to be fenced is mounted read-only, so that its files can be copied out. */
static int await_ownership(const struct store *store, bool is_copy, struct reterr *err)
{
	struct reterr why = {0};

	if (!is_copy && !store_cloud_must_claim(store->cloud))
		return 0;
	const int r = store_cloud_claim(store->cloud, notify_sleep, &why);
	return r == 0 || r == -EROFS ? 0 : refuse_ownership(&why, r, err);
}

/* After one signal the claim goes on, so that the stop can release the bucket. */
static bool sleep_until_second_signal(uint64_t ms)
{
	clock_sleep_ms(ms);
	return !notify_signalled_again();
}

/* Unlike a take-over, a claim never ends in a read-only mount. */
static int confirm_claim(const struct store *store, struct reterr *err)
{
	struct reterr why = {0};

	if (!store_cloud_uploader(store->cloud) && engine_check_writable(store->engine, &why) < 0)
		return reterr_set(err, -EROFS, "%.430s. Mount it without claim", why.text);
	const int r = store_cloud_claim(store->cloud, sleep_until_second_signal, err);
	if (r < 0)
		return r == -EROFS ? -EUSERS : r;
	return release_check_server(store, err);
}

static int start_upload(const struct options *options, struct store *store, struct reterr *err)
{
	if (options->take_back)
		warn_of_take_back(store, &options->settings);
	engine_shed_evicted(store->engine, store_cloud_verifies, store->cloud);
	notify_queue_reports(); /* the uploader may fail before there is a .ctl/errors */
	const int r = store_cloud_start(store->cloud, store->engine,
					options->take_over || options->take_back,
					options->take_back, err);
	struct uploader *uploader = store_cloud_uploader(store->cloud);
	if (uploader)
		uploader_resume(uploader);
	return r;
}

static int open_engine(const struct serve *serve, struct store *store, struct reterr *err)
{
	const struct options *options = serve->options;
	struct engine_options engine_options = serve_engine_options(serve);

	if (options->follow)
		return open_replica(serve, store, err);
	int r = engine_options.take_over
			? replica_fence_owner(store, serve->store, &options->settings,
					      options->cloned, err)
			: 0;
	const bool is_copy = engine_options.take_over && options->settings.cloud &&
			     engine_was_moved(store->disk) && store_is_in_cloud(serve->store);
	if (r == 0 && is_copy)
		r = check_reachable(&options->settings, err);
	/* The mount command has put the claim of such a clone, so its uploader deposes nobody. */
	engine_options.take_over |= options->claim && store_is_clone(serve->store);
	if (r == 0)
		r = store_open_with_cloud(store, serve->store, &options->settings, STORE_CLOUD_LOOK,
					  &engine_options, err);
	if (r == 0 && store->cloud && options->claim)
		r = store_cloud_expect_position(store->cloud, err);
	if (r == 0 && store->cloud)
		r = start_upload(options, store, err);
	if (r == 0 && store->cloud && !options->read_only && !store_is_memory(serve->store))
		r = settings_remember(serve->store, &options->settings, err);
	if (r < 0 || !store->cloud)
		return r;
	r = options->claim ? confirm_claim(store, err) : await_ownership(store, is_copy, err);
	return r < 0 ? r : downloader_start(store->cloud, err);
}

static int open_once(const struct serve *serve, struct store *ret, struct reterr *err)
{
	const uint64_t memory_size = serve->options->memory_size;

	int r = store_disk(serve->store, memory_size ? memory_size : STORE_MEMORY_SIZE_DEFAULT, err,
			   ret);
	if (r < 0)
		return r;
	serve_renumber(serve, ret);
	r = open_engine(serve, ret, err);
	if (r < 0)
		store_abandon(ret);
	return r;
}

/* The store stays locked. If this fails, it has no engine. */
static int reopen_engine(const struct serve *serve, struct store *store, struct reterr *err)
{
	const uint32_t number_last = engine_number_last(store->engine);
	struct reterr cause = {0};

	int r = store_shut(store, &cause);
	if (r == 0)
		r = open_engine(serve, store, &cause);
	if (r < 0) {
		(void)!store_shut(store, NULL);
		return reterr_set(err, r, "it cannot be reopened: %.400s", store_why(&cause, r));
	}
	engine_skip_numbers(store->engine, number_last);
	if (engine_check_writable(store->engine, NULL) == 0)
		log_warning("'%s' has finished its recovery, and is no longer read-only",
			    serve->store);
	return 0;
}

/* Returns as serve_engine(). The first engine was opened together with the store. */
static int run_role(void *arg)
{
	struct standalone *self = arg;
	struct serve *serve = self->serve;
	struct space_watch watch = {0};

	int r = serve->fs ? reopen_engine(serve, &self->store, self->err) : 0;
	if (r < 0)
		return r;
	serve->role = serve->options->follow                  ? FS_ROLE_REPLICA
		      : engine_needs_room(self->store.engine) ? FS_ROLE_DISK_FULL
							      : FS_ROLE_STANDALONE;
	if (serve->role == FS_ROLE_DISK_FULL)
		space_watch_start(&watch, serve->store);
	int code = serve_engine(serve, &self->store, self->err);
	space_watch_stop(&watch);
	return code;
}

static enum final_goal goal_of(const struct options *options)
{
	if (options->claim)
		return FINAL_GOAL_RELEASE;
	return options_count(options, "stop_timeout") ? FINAL_GOAL_OUTLAST : FINAL_GOAL_STOP;
}

/* Uploads, and closes the engine. CODE and the result are as those of serve_engine(). */
static int finish(struct standalone *self, int code)
{
	struct serve *serve = self->serve;
	const bool releases = serve->options->claim && code >= 0;
	struct reterr obstacle = {0};
	struct backlog backlog;

	if (releases)
		final_release_upload(&serve->upload, &obstacle);
	else if (serve->upload.state == FINAL_UPLOAD_RUNNING)
		final_upload_run(&serve->upload, NULL, NULL);
	final_upload_report(&serve->upload, &backlog);
	const int r = store_finish(&self->store, code < 0 ? NULL : self->err);
	if (code < 0 || r < 0)
		return code < 0 ? code : r;
	if (releases)
		final_release(&serve->upload, &serve->options->settings, &obstacle, &backlog);
	if (!store_is_memory(serve->store))
		lock_owner_closed(serve->store, &backlog, serve->dropped_names);
	return backlog.unreleased ? EXIT_CODE_FAILED : code;
}

int standalone_run(struct serve *serve)
{
	struct reterr err = {0};
	struct standalone self = {.serve = serve, .err = &err};

	int r = serve_begin(serve);
	if (r != EXIT_CODE_DONE)
		return r;
	r = serve_open(serve, open_once, &self.store, &err);
	if (r < 0) {
		notify_set_fs(NULL);
		log_error("cannot mount '%s': %s", serve->store, store_why(&err, r));
		return exit_code_of(r);
	}
	serve->upload.goal = goal_of(serve->options);
	if (serve->options->claim) { /* it releases even if it never serves */
		final_upload_arm(&serve->upload, serve->store, &self.store,
				 serve->options->stop_timeout_ms);
		final_upload_disarm(&serve->upload, true);
	}
	const int code = finish(&self, serve_loop(serve, run_role, &self));
	const int closed = store_close(&self.store, code < 0 ? NULL : &err);
	r = code < 0 ? code : closed;
	if (r < 0) {
		log_error("'%s' was not closed cleanly: %s", serve->store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	log_info("'%s' is unmounted and closed", serve->store);
	return code;
}
