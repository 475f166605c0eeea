/* Uploads the backlog of a daemon that stops; final_upload.h has the states. */
#include "daemon/stop/final_upload.h"

#include <errno.h>
#include <stdio.h>

#include "base/clock.h"
#include "cloud/cloud.h"
#include "cloud/upload/hurry.h"
#include "daemon/state/lifecycle.h"
#include "daemon/state/notify.h"
#include "engine/engine.h"
#include "engine/history.h"
#include "fs/fs.h"
#include "process/log.h"
#include "status/cloud.h"
#include "store/config/settings.h"
#include "store/lock_owner.h"
#include "store/remote/cloud.h"
#include "store/remote/stop.h"
#include "store/store.h"

constexpr int POLL_MS = 10;
constexpr int SHOW_MS = 200;
constexpr int LOG_FIRST_MS = 2000;
constexpr int LOG_MS = 10000;
constexpr int RETRY_MS = 2000;
constexpr int BRIEF_MS = 1000; /* for a round that has no data to upload, or will get none */

static void read_status(struct store *store, struct cloud_status *status,
			struct engine_stats *stats)
{
	const struct fs_cloud *cloud = store_cloud_fs(store->cloud);

	engine_stats(store->engine, stats); /* first: a commit moves bytes from here to STATUS */
	cloud->status(cloud->arg, status);
}

uint64_t final_upload_backlog(struct store *store)
{
	struct cloud_status status;
	struct engine_stats stats;

	read_status(store, &status, &stats);
	const uint64_t bytes = status.bytes_behind + stats.bytes_pending;
	return bytes > 0 ? bytes : status.root_seq < stats.roots_last;
}

static void abandon(struct final_upload *upload, const char *why)
{
	upload->state = FINAL_UPLOAD_ABANDONED;
	(void)reterr_set(&upload->why, -ECANCELED, "%s", why);
	/* Pending requests of the mount must end, too. */
	if (upload->store->cloud)
		store_cloud_cancel(upload->store->cloud);
}

static void show_progress(struct final_upload *upload, uint64_t bytes, uint64_t now_ms)
{
	struct stop_progress progress = {.bytes = bytes,
					 .bandwidth = upload->bandwidth,
					 .durable = upload->local == LOCAL_DURABLE};
	const bool signalled = notify_signalled();
	char text[STOP_PROGRESS_TEXT_SIZE];

	if (now_ms < upload->shown_ms + SHOW_MS)
		return;
	upload->shown_ms = now_ms;
	progress.left_s = (upload->timeout_ms - (now_ms - upload->began_ms)) / 1000 + 1;
	if (upload->failure.code)
		(void)snprintf(progress.cause, sizeof(progress.cause), "%s", upload->failure.text);
	if (!store_is_memory(upload->path))
		lock_owner_stopping(upload->path, &progress);
	if (bytes == 0 || now_ms < upload->began_ms + LOG_FIRST_MS ||
	    (now_ms < upload->logged_ms + LOG_MS && signalled == upload->signalled))
		return;
	upload->logged_ms = now_ms;
	upload->signalled = signalled;
	log_warning(
		"'%s' is stopping, and waits for the upload of %s; to leave that to the next mount, send SIGTERM or SIGINT %s",
		upload->path, lock_owner_progress_text(&progress, text),
		signalled ? "once more"
			  : "twice, a second apart (systemd sends one after an unmount)");
}

bool final_upload_goes_on(struct final_upload *upload, uint64_t bytes)
{
	const uint64_t now_ms = clock_now_ms();

	if (upload->timeout_ms == 0 || upload->state == FINAL_UPLOAD_ABANDONED)
		return false;
	if (upload->state == FINAL_UPLOAD_UNUSED) {
		upload->state = FINAL_UPLOAD_RUNNING;
		upload->began_ms = now_ms;
	}
	if (notify_signalled_again())
		abandon(upload, "a second signal has ended the upload");
	else if (now_ms - upload->began_ms >= upload->timeout_ms)
		abandon(upload, "stop_timeout has expired");
	else
		show_progress(upload, bytes, now_ms);
	return upload->state == FINAL_UPLOAD_RUNNING;
}

/* Until the filesystem is closed, requests of the mount may be waiting for the bucket. */
static bool outlasts(struct final_upload *upload, const struct uploader_status *uploader)
{
	const uint64_t now_ms = clock_now_ms();

	if (upload->goal < FINAL_GOAL_OUTLAST || uploader->state == UPLOADER_PAUSED ||
	    uploader->state == UPLOADER_FAILED ||
	    (upload->local == LOCAL_DIRTY && now_ms >= upload->began_ms + STALL_MS))
		return false;
	if (now_ms >= upload->retried_ms + RETRY_MS) {
		upload->retried_ms = now_ms;
		(void)uploader_hurry(store_cloud_uploader(upload->store->cloud), true);
	}
	return true;
}

/* Takes one sample. True if this uploader is given up. */
static bool watch(struct final_upload *upload)
{
	struct uploader_status uploader;
	struct cloud_status status;
	struct engine_stats stats;

	read_status(upload->store, &status, &stats);
	if (!final_upload_goes_on(upload, status.bytes_behind + stats.bytes_pending))
		return true;
	uploader_status(store_cloud_uploader(upload->store->cloud), &uploader);
	if (uploader.state ==
	    UPLOADER_FENCED) { /* a deposed leader may still be needed as a follower */
		store_cloud_cancel(upload->store->cloud);
		return true;
	}
	const bool stalls = stall_sample(&upload->stall, &uploader, &status.remote, clock_now_ms());
	upload->failure = stalls && !uploader.error.code ? status.remote.last_error
							 : uploader.error;
	if (stalls && !upload->failure.code)
		(void)reterr_set(&upload->failure, -ETIMEDOUT, "the bucket does not answer");
	if (!stalls || outlasts(upload, &uploader))
		return false;
	abandon(upload, upload->failure.text);
	return true;
}

static uint64_t watchdog(void *upload)
{
	return watch(upload) ? PERIODIC_IDLE : SHOW_MS;
}

/* The mount has stopped serving. A change of role must not wait for the bucket. */
static bool start_watchdog(void *arg)
{
	struct final_upload *upload = arg;
	struct uploader *uploader = store_cloud_uploader(upload->store->cloud);

	if (upload->watchdog)
		return true;
	if (!uploader || lifecycle_state() == LIFECYCLE_DRAINING)
		return false;
	notify_block_signals();
	if (!final_upload_goes_on(upload, 0))
		return false;
	(void)uploader_hurry(uploader, true);
	stall_init(&upload->stall, clock_now_ms());
	if (periodic_start("final-upload", watchdog, upload, SHOW_MS, &upload->watchdog) < 0)
		abandon(upload, "cannot start a thread");
	return upload->watchdog != nullptr;
}

void final_upload_arm(struct final_upload *upload, const char *path, struct store *store,
		      uint64_t timeout_ms)
{
	*upload = (struct final_upload){.goal = upload->goal,
					.path = path,
					.store = store,
					.timeout_ms = store->cloud ? timeout_ms : 0};
	if (store->cloud)
		store_cloud_on_stop(store->cloud, start_watchdog, upload);
}

void final_upload_disarm(struct final_upload *upload, bool written_back)
{
	periodic_stop(&upload->watchdog);
	upload->local = written_back ? LOCAL_WRITTEN_BACK : LOCAL_DIRTY;
	if (upload->store->cloud)
		store_cloud_on_stop(upload->store->cloud, nullptr, nullptr);
}

/* The next mount uploads what is left of the atom index. */
static void await_index(const struct final_upload *upload, struct uploader *uploader)
{
	const uint64_t until_ms = clock_now_ms() + UPLOADER_INDEX_WAIT_MS;

	while (upload->state == FINAL_UPLOAD_RUNNING && !notify_signalled_again() &&
	       clock_now_ms() < until_ms &&
	       clock_now_ms() - upload->began_ms < upload->timeout_ms &&
	       uploader_hurry_index(uploader))
		clock_sleep_ms(POLL_MS);
}

void final_upload_run(struct final_upload *upload, bool (*is_stranded)(void *arg), void *arg)
{
	struct store *store = upload->store;
	struct uploader *uploader = store ? store_cloud_uploader(store->cloud) : nullptr;

	if (!uploader || !final_upload_goes_on(upload, 0))
		return;
	/* Closing the store reports errors. */
	engine_history_sync(store->engine);
	if (engine_sync_here(store->engine, nullptr) == 0 && upload->local == LOCAL_WRITTEN_BACK)
		upload->local = LOCAL_DURABLE;
	/* Not in the watchdog: the writeback may still need to read the bucket. */
	if (settings_check_uploads(store->settings, store->path, &upload->failure) < 0) {
		abandon(upload, upload->failure.text);
		return;
	}
	upload->bandwidth = uploader_bandwidth(uploader);
	upload->shown_ms = 0;
	uploader_waive_pause(uploader);
	const bool is_last = upload->goal != FINAL_GOAL_MEMBER && upload->local == LOCAL_DURABLE;
	const uint64_t ticket = is_last ? uploader_finish(uploader)
					: uploader_hurry(uploader, false);
	const uint64_t began_ms = clock_now_ms();
	const bool releases = upload->releases;
	const bool has_data = releases || final_upload_backlog(store) > 0;
	/* A whole cluster seldom stops, so its last leader can afford to wait for the record. */
	const bool patient = upload->goal == FINAL_GOAL_OUTLAST || (is_stranded && is_last);
	const uint64_t mark_ms = patient ? STALL_MS : BRIEF_MS;

	stall_init(&upload->stall, began_ms);
	while ((!uploader_round_ended(uploader, ticket) ||
		(releases && uploader_repairs(uploader))) &&
	       !watch(upload)) {
		const uint64_t now_ms = clock_now_ms(), idle_ms = now_ms - upload->stall.busy_ms;
		if (!has_data && now_ms >= began_ms + mark_ms)
			return;
		if (is_stranded && idle_ms >= (is_stranded(arg) ? BRIEF_MS : STALL_MS)) {
			(void)reterr_set(&upload->why, -EAGAIN,
					 "only data replicated to a majority of the cluster can be "
					 "uploaded");
			return;
		}
		clock_sleep_ms(POLL_MS);
	}
	if (is_last)
		await_index(upload, uploader);
}

void final_upload_report(const struct final_upload *upload, struct backlog *ret)
{
	struct cloud_status status;
	struct engine_stats stats;

	*ret = (struct backlog){.waived = upload->timeout_ms == 0};
	if (!upload->store || !upload->store->cloud)
		return;
	read_status(upload->store, &status, &stats);
	if (cloud_status_only_reads(&status))
		return;
	if (status.bytes_behind + stats.bytes_pending > 0)
		(void)text_size(status.bytes_behind + stats.bytes_pending, ret->size);
	else if (status.root_seq < stats.roots_last)
		(void)snprintf(ret->size, sizeof(ret->size), "the newest root");
	else
		return;
	ret->fenced = status.state == CLOUD_FENCED;
	(void)snprintf(ret->cause, sizeof(ret->cause), "%s", upload->why.text);
	if (ret->fenced)
		log_warning("'%s' is stopping, and %s of it stays only in this store, which may "
			    "no longer write to its bucket",
			    upload->path, ret->size);
	else
		log_warning("'%s' is stopping, and %s of it is not in its bucket yet: the next "
			    "mount uploads it (`protofs umount --flush` waits for it)%s%s",
			    upload->path, ret->size, upload->why.code ? ". The cause: " : "",
			    upload->why.text);
}
