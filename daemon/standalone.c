/*
 * A standalone store normally has one engine. If a full disk prevents recovery from finishing, the
 * store is served read-only, and its engine is reopened when the disk has gained free space.
 */
#include "daemon/serve.h"

#include <errno.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "daemon/state/notify.h"
#include "daemon/state/space_watch.h"
#include "daemon/stop/final_upload.h"
#include "engine/age.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "store/attach/acquire.h"
#include "store/attach/replica.h"
#include "store/config/options.h"
#include "store/lock_owner.h"
#include "store/remote/cloud.h"
#include "store/remote/downloader.h"
#include "store/remote/properties.h"
#include "store/remote/stop.h"
#include "store/store.h"

constexpr int SIGNAL_POLL_MS = 10;

struct standalone {
	struct serve *serve;
	struct store store;
	struct reterr *err;
};

static int open_replica(const struct serve *serve, struct store *store, struct reterr *err)
{
	struct engine_options options = serve_engine_options(serve);

	options.member = ENGINE_FOLLOWER;
	options.read_only = false; /* the mount is read-only, but the clone records its progress */
	int r = replica_check(store, err);
	if (r == 0)
		r = store_open_with_cloud(store, STORE_CLOUD_LOOK, &options, err);
	if (r < 0)
		return r;
	notify_queue_reports();
	return replica_start(store, notify_replicated, err);
}

/* After one signal the claim goes on, so that the stop can release the bucket. */
static bool sleep_until_second_signal(uint64_t ms)
{
	clock_sleep_ms(ms);
	return !notify_signalled_again();
}

static int prepare_upload(const void *arg, struct store *store, struct reterr *err)
{
	const struct serve *serve = arg;

	engine_shed_evicted(store->engine, store_cloud_verifies, store->cloud);
	notify_queue_reports(); /* the uploader may fail before there is a .ctl/errors */
	if (serve->options->read_only || store_is_memory(serve->store))
		return 0;
	return settings_remember(serve->store, &serve->options->settings, err);
}

static int open_engine(const struct serve *serve, struct store *store, struct reterr *err)
{
	const struct options *options = serve->options;
	const struct engine_options engine_options = serve_engine_options(serve);
	const struct acquire how = {
		.intent = options->claim             ? ATTACH_CLAIM
			  : engine_options.take_over ? ATTACH_TAKE_OVER
						     : ATTACH_WRITE,
		.take_back = options->take_back,
		.checked = options->new_store,
		.opened = prepare_upload,
		.wait = options->claim ? sleep_until_second_signal : notify_sleep,
		.arg = serve,
	};

	if (options->follow)
		return open_replica(serve, store, err);
	const int r = acquire_open(store, &how, &engine_options, err);
	return r < 0 || !store->cloud ? r : downloader_start(store->cloud, err);
}

static uint64_t exit_if_stopped(void *arg)
{
	const struct store *store = arg;

	if (notify_sleep(0))
		return SIGNAL_POLL_MS;
	log_error(
		"cannot mount '%s': the take-over was interrupted. `protofs owner` shows which machine holds the bucket",
		store->path);
	_exit(EXIT_CODE_FAILED);
}

/*
 * A take-over can wait for the bucket in many requests, and must not depose the owner after its user
 * has given up. Each of its steps survives a crash, so a stop signal ends the process at once.
 */
static int open_to_take_over(const struct serve *serve, struct store *store, struct reterr *err)
{
	struct periodic *watchdog = nullptr;
	const uint64_t first_ms = exit_if_stopped(store);

	if (periodic_start("take-over", exit_if_stopped, store, first_ms, &watchdog) < 0)
		return reterr_set(err, -EAGAIN, "cannot start a thread");
	const int r = open_engine(serve, store, err);
	periodic_stop(&watchdog);
	return r;
}

static int open_once(const struct serve *serve, struct store *ret, struct reterr *err)
{
	const uint64_t memory_size = serve->options->memory_size;

	const struct settings *settings = &serve->options->settings;

	int r = store_is_memory(serve->store)
			? store_begin_memory(memory_size ? memory_size : STORE_MEMORY_SIZE_DEFAULT,
					     settings, err, ret)
			: store_begin(serve->store, settings, STORE_FOR_DISK, err, ret);
	if (r < 0)
		return r;
	serve_renumber(serve, ret);
	r = serve_engine_options(serve).take_over ? open_to_take_over(serve, ret, err)
						  : open_engine(serve, ret, err);
	if (r < 0)
		store_abandon(ret);
	return r;
}

/* The store stays locked. If this fails, it has no engine. */
static int reopen_engine(const struct serve *serve, struct store *store, struct reterr *err)
{
	const uint32_t number_last = engine_number_last(store->engine);
	struct reterr cause = {};

	int r = store_shut(store, 0, &cause);
	if (r == 0)
		r = open_engine(serve, store, &cause);
	if (r < 0) {
		(void)store_shut(store, 0, nullptr);
		return reterr_set(err, r, "it cannot be reopened: %s", store_why(&cause, r));
	}
	engine_skip_numbers(store->engine, number_last);
	if (engine_check_writable(store->engine, nullptr) == 0)
		log_warning("'%s' has finished its recovery, and is no longer read-only",
			    serve->store);
	return 0;
}

/* Returns as serve_engine(). The first engine was opened together with the store. */
static int run_role(void *arg)
{
	struct standalone *self = arg;
	struct serve *serve = self->serve;
	struct space_watch watch = {};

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

/* The property may have changed since the mount began, or have arrived with a take-over. */
static bool should_release(const struct standalone *self)
{
	const enum option_answer given = self->serve->options->claim_given;

	if (given == OPTION_YES)
		return true;
	if (given == OPTION_NO || !store_cloud_uploader(self->store.cloud) ||
	    store_is_memory(self->serve->store))
		return false;
	return given == OPTION_ALWAYS || properties_policy(self->store.properties).claims;
}

/* With claim=always, being offline is normal, so stop_timeout is only a limit. */
static enum final_goal goal_of(const struct standalone *self)
{
	const struct options *options = self->serve->options;

	if (options->claim_given == OPTION_YES)
		return FINAL_GOAL_OUTLAST;
	return options_count(options, "stop_timeout") && !should_release(self) ? FINAL_GOAL_OUTLAST
									       : FINAL_GOAL_STOP;
}

/* Uploads, and closes the engine. CODE and the result are as those of serve_engine(). */
static int finish(struct standalone *self, int code)
{
	struct serve *serve = self->serve;
	const bool releases = code >= 0 && should_release(self);
	struct reterr obstacle = {};
	struct backlog backlog;

	if (code >= 0)
		serve->upload.goal = goal_of(self);
	if (releases)
		final_release_upload(&serve->upload, &obstacle);
	else if (serve->upload.state == FINAL_UPLOAD_RUNNING)
		final_upload_run(&serve->upload, nullptr, nullptr);
	final_upload_report(&serve->upload, &backlog);
	const int r = store_finish(&self->store, code < 0 ? nullptr : self->err);
	if (code < 0 || r < 0)
		return code < 0 ? code : r;
	if (releases)
		final_release(&serve->upload, &obstacle, serve->options->claim_given == OPTION_YES,
			      &backlog);
	if (!store_is_memory(serve->store))
		lock_owner_closed(serve->store, &backlog);
	return code == EXIT_CODE_DONE ? backlog_exit_code(&backlog) : code;
}

int standalone_run(struct serve *serve)
{
	struct reterr err = {};
	struct standalone self = {.serve = serve, .err = &err};

	int r = serve_begin(serve);
	if (r != EXIT_CODE_DONE)
		return r;
	r = serve_open(serve, open_once, &self.store, &err);
	if (r < 0) {
		notify_set_fs(nullptr);
		log_error("cannot mount '%s': %s", serve->store, store_why(&err, r));
		return exit_code_of(r);
	}
	serve->upload.goal = goal_of(&self);
	if (should_release(&self)) { /* it releases even if it never serves */
		final_upload_arm(&serve->upload, serve->store, &self.store,
				 serve->options->stop_timeout_ms);
		final_upload_disarm(&serve->upload, true);
	}
	const int code = finish(&self, serve_loop(serve, run_role, &self));
	const int closed = store_end(&self.store, 0, code < 0 ? nullptr : &err);
	r = code < 0 ? code : closed;
	if (r < 0) {
		log_error("'%s' was not closed cleanly: %s", serve->store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	log_info("'%s' is unmounted and closed", serve->store);
	return code;
}
