/*
 * The uploader's threads. A planner runs the serial steps and reports events; each transfer thread
 * holds at most one block. There is no queue: an idle thread asks the plan (plan.h) for its next
 * step. The planner wakes one transfer thread, and each that finds a step wakes the next.
 * Threads are added when the limit on transfers (backend/concurrency.h) grows.
 *
 * One lock guards the plan. It is never held across I/O or a callback.
 */
#include "cloud/upload/uploader.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/cond.h"
#include "base/model/remedy.h"
#include "base/os/memory.h"
#include "base/thread/periodic.h"
#include "cloud/backend/pace.h"
#include "cloud/upload/hurry.h"
#include "cloud/upload/pressure.h"

constexpr int TRANSFERS_MIN = 8;
constexpr int TRANSFERS_MIN_ENCODED = 6; /* the codec holds a second buffer for each */
constexpr int INTERVAL_DEFAULT_MS = 5000;
constexpr int INTERVAL_PRESSED_MS = 250;
constexpr int KEEP_DEFAULT_MS = 86400000;
constexpr int DELETE_SIZE = 128; /* of the request that deletes an object */
constexpr int TRANSFER_NICE = 10;
constexpr int SCAN_PAUSE_MS = 10;     /* minimum pause between scans */
constexpr int SCAN_SHARE = 20;        /* the pause as a multiple of a scan's duration */
constexpr int FAKE_CLOCK_POLL_MS = 2; /* polling interval for a test's fake clock */

/* ---- Time ----------------------------------------------------------------------------------- */

uint64_t uploader_now_ms(const struct uploader *u)
{
	return u->clock->now_ms(u->clock);
}

void uploader_wait(struct uploader *u, pthread_cond_t *cond, uint64_t at_ms)
{
	mutex_assert_held(&u->lock);
	if (at_ms == UINT64_MAX) {
		cond_wait(cond, &u->lock);
		return;
	}
	uint64_t now_ms = uploader_now_ms(u);
	if (at_ms <= now_ms)
		return;
	uint64_t wait_ms = at_ms - now_ms;
	/* A fake clock advances without a signal, so poll. */
	if (u->clock != clock_system() && wait_ms > FAKE_CLOCK_POLL_MS)
		wait_ms = FAKE_CLOCK_POLL_MS;
	const struct timespec until = cond_deadline(wait_ms);
	(void)cond_timedwait(cond, &u->lock, &until);
}

/* ---- Threads -------------------------------------------------------------------------------- */

static void report(struct uploader *u, const struct reterr *event)
{
	mutex_unlock(&u->lock);
	if (u->report)
		u->report(u->report_arg, event);
	mutex_lock(&u->lock);
}

/* Reports each state change once. Temporarily releases the lock. */
static void report_news(struct uploader *u)
{
	struct upload_plan *plan = &u->plan;
	struct reterr event;
	/* Journal the fence first: a fenced source accepts no record. */
	if (plan->backoff.state == UPLOADER_FENCED && plan->journal.fence_noted &&
	    !u->fence_reported) {
		const bool superseded = plan->backoff.superseded;
		event = plan->backoff.error;
		mutex_unlock(&u->lock);
		if (plan->member.fence)
			plan->member.fence(plan->member.fence_arg, &event, superseded);
		else
			u->io.source->ops->fence(u->io.source, &event);
		mutex_lock(&u->lock);
		u->fence_reported = true;
		(void)pthread_cond_broadcast(&u->done);
	}
	if (upload_take_notice(&plan->backoff, &event))
		report(u, &event);
	if (upload_take_news(&plan->backoff, &event))
		report(u, &event);
}

/* A step that began at STORAGE_CHANGES may have failed on a setting that was corrected since. */
static void retry_if_corrected(struct uploader *u, uint64_t storage_changes)
{
	if (storage_changes != u->storage_changes)
		upload_retry_now(&u->plan.backoff, uploader_now_ms(u));
}

static void planner_step(struct uploader *u, struct upload_io *io, const struct upload_step *step)
{
	struct upload_result result;
	const uint64_t storage_changes = u->storage_changes;
	uint64_t began_ms = uploader_now_ms(u);
	if (step->kind == UPLOAD_SCAN && u->plan.source.scan.pin == PIN_OPEN)
		u->gather = (struct upload_gather){};
	if (step->kind == UPLOAD_SCAN)
		atomic_store(&u->changed, false); /* before the scan, so that no change is missed */
	mutex_unlock(&u->lock);
	upload_exec(io, &u->plan, step, &result);
	mutex_lock(&u->lock);
	uint64_t now_ms = uploader_now_ms(u);
	upload_plan_done_step(&u->plan, now_ms, step, &result);
	retry_if_corrected(u, storage_changes);
	upload_usage_follow(u, step, &result);
	if (step->kind == UPLOAD_MANIFEST && result.r == 0 && u->plan.carry.enabled)
		upload_gather_begin(&u->gather, u->waiting, now_ms, now_ms - began_ms);
	if (step->kind == UPLOAD_SCAN) {
		uint64_t pause_ms = SCAN_SHARE * (now_ms - began_ms);
		upload_scan_pause(&u->plan.source,
				  now_ms + (pause_ms > SCAN_PAUSE_MS ? pause_ms : SCAN_PAUSE_MS));
	}
	(void)pthread_cond_broadcast(&u->done);
}

/* Only between steps, which read the plan without the lock, and not within a carried round. */
static void take_policy(struct uploader *u)
{
	const struct cloud_policy *policy = &u->policy;
	struct upload_plan *plan = &u->plan;

	upload_removals_set_keep(plan, policy->keep_ms > 0 ? policy->keep_ms : KEEP_DEFAULT_MS);
	plan->interval_ms = policy->interval_ms > 0 ? policy->interval_ms : INTERVAL_DEFAULT_MS;
	if (plan->eviction.disk_max != u->disk_max) {
		plan->eviction.disk_max = u->disk_max;
		upload_eviction_hasten(&plan->eviction);
	}
	if (uploader_now_ms(u) < u->pressed_until_ms) {
		if (plan->interval_ms > INTERVAL_PRESSED_MS)
			plan->interval_ms = INTERVAL_PRESSED_MS;
		upload_eviction_hasten(&plan->eviction);
		upload_plan_claim(plan);
	}
	if (plan->round.carried)
		return;
	plan->policy = *policy;
	/* Manifests are not rate-limited. */
	plan->carry.enabled = policy->synchronous && u->bandwidth == 0;
}

static bool is_same_storage(const struct cloud_storage *a, const struct cloud_storage *b)
{
	return strcmp(a->sse, b->sse) == 0 && strcmp(a->kms_key, b->kms_key) == 0 &&
	       strcmp(a->class, b->class) == 0;
}

void uploader_set_policy(struct uploader *u, const struct cloud_policy *policy)
{
	mutex_lock(&u->lock);
	if (!is_same_storage(&u->policy.storage, &policy->storage)) {
		u->storage_changes++;
		upload_retry_now(&u->plan.backoff, uploader_now_ms(u));
	}
	u->policy = *policy;
	u->held = false;
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
}

void uploader_set_limits(struct uploader *u, uint64_t bandwidth, uint64_t disk_max)
{
	mutex_lock(&u->lock);
	if (bandwidth != u->bandwidth)
		u->free_us = u->owed_until_ms = 0;
	u->bandwidth = bandwidth;
	u->disk_max = disk_max;
	(void)pthread_cond_broadcast(&u->throttle);
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
}

void uploader_suspend(struct uploader *u, bool suspended)
{
	mutex_lock(&u->lock);
	if (u->plan.backoff.suspended && !suspended) {
		u->plan.verified_ms = 0; /* another store may have taken over meanwhile */
		upload_retry_now(&u->plan.backoff, uploader_now_ms(u));
	}
	u->plan.backoff.suspended = suspended;
	(void)pthread_cond_broadcast(&u->throttle);
	(void)pthread_cond_broadcast(&u->done);
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
}

static void *planner(void *arg)
{
	struct uploader *u = arg;
	struct upload_io io = u->io;
	struct upload_step step;
	mutex_lock(&u->lock);
	while (u->held && !u->stopping)
		uploader_wait(u, &u->planner_work, UINT64_MAX);
	while (!u->stopping) {
		report_news(u);
		if (u->stopping)
			break;
		take_policy(u);
		/*
		 * Read the clock once per iteration, so that each timer is either handled now or
		 * waited for.
		 */
		const uint64_t now_ms = uploader_now_ms(u);
		const uint64_t gather_ms = upload_gather_end_ms(&u->gather);
		if (now_ms < gather_ms && u->plan.journal.saving == SAVING_NOTHING) {
			uploader_wait(u, &u->planner_work, gather_ms);
			continue;
		}
		const uint64_t closed = u->plan.round.closed, ended = u->plan.round.ended;
		bool found = upload_plan_serial(&u->plan, now_ms, &step);
		/* The plan may have changed, or a timer of the transfer threads expired. */
		(void)pthread_cond_signal(&u->work);
		if (found)
			planner_step(u, &io, &step);
		const uint64_t wake_ms = upload_plan_wake_ms(&u->plan, now_ms);
		if (found)
			continue;
		if (closed != u->plan.round.closed || ended != u->plan.round.ended) {
			(void)pthread_cond_broadcast(&u->done);
			continue; /* a caller may be waiting for the next round */
		}
		if (u->plan.backoff.news || u->plan.backoff.notice.code != 0 ||
		    (u->plan.backoff.state == UPLOADER_FENCED && !u->fence_reported))
			continue;
		uploader_wait(u, &u->planner_work, upload_usage_wake_ms(u, now_ms, wake_ms));
	}
	mutex_unlock(&u->lock);
	upload_io_done(&io);
	return nullptr;
}

static uint64_t bandwidth_now_ms(struct uploader *u)
{
	return uploader_now_ms(u) + u->waived_ms;
}

/* Reserves bandwidth for SIZE bytes, and returns when they may be sent. */
static uint64_t take_bandwidth(struct uploader *u, uint64_t size)
{
	return pace_reserve(&u->free_us, 1000 * bandwidth_now_ms(u), size, u->bandwidth);
}

static bool may_begin(const struct uploader *u)
{
	return !u->stopping && !u->plan.backoff.suspended;
}

/* Sleeps until the reserved time. Temporarily releases the lock. */
static void wait_bandwidth(struct uploader *u, uint64_t size)
{
	uint64_t bandwidth, end_ms;

	do { /* a new limit cancels the reservation */
		const uint64_t at_ms = take_bandwidth(u, size) / 1000;
		end_ms = u->free_us / 1000;
		bandwidth = u->bandwidth;
		while (may_begin(u) && bandwidth == u->bandwidth && bandwidth_now_ms(u) < at_ms)
			uploader_wait(u, &u->throttle, at_ms - u->waived_ms);
	} while (bandwidth != u->bandwidth);
	if (end_ms > u->owed_until_ms)
		u->owed_until_ms = end_ms;
}

static bool pace(void *arg, uint64_t size)
{
	struct uploader *u = arg;

	mutex_lock(&u->lock);
	wait_bandwidth(u, size);
	const bool goes_on = may_begin(u) && u->plan.backoff.state != UPLOADER_FENCED &&
			     !u->plan.overtaken;
	mutex_unlock(&u->lock);
	return goes_on;
}

void uploader_waive_pause(struct uploader *uploader)
{
	mutex_lock(&uploader->lock);
	const uint64_t now_ms = bandwidth_now_ms(uploader);
	if (uploader->owed_until_ms > now_ms)
		uploader->waived_ms += uploader->owed_until_ms - now_ms;
	(void)pthread_cond_broadcast(&uploader->throttle);
	mutex_unlock(&uploader->lock);
}

uint64_t uploader_bandwidth(const struct uploader *uploader)
{
	return uploader->bandwidth;
}

static void *transferrer(void *arg);

/* Applies the current limit on transfers, and starts the threads that it needs. */
static int follow_concurrency(struct uploader *u)
{
	int r = 0;

	mutex_assert_held(&u->lock);
	u->transfers_max = concurrency_limit(&u->concurrency);
	upload_gate_resize(&u->sending, u->transfers_max);
	while (r == 0 && !u->stopping && u->thread_count <= u->transfers_max + UPLOADER_AHEAD) {
		r = pthread_create(&u->threads[u->thread_count], nullptr, transferrer, u);
		u->thread_count += r == 0;
	}
	return -r;
}

/* Times the upload of a full block. Temporarily releases the lock. */
static void exec_transfer(struct uploader *u, struct upload_io *io, const struct upload_step *step,
			  struct upload_result *result)
{
	const uint64_t size = step->kind == UPLOAD_BLOCK && !step->last ? io->block_size : 0;
	const struct window_flight flight =
		upload_window_send(&u->window, size, uploader_now_ms(u));

	mutex_unlock(&u->lock);
	upload_exec(io, &u->plan, step, result);
	mutex_lock(&u->lock);
	(void)follow_concurrency(u); /* without more threads, the upload is only slower */
	if (size > 0 && result->r == 0 && result->bytes > 0)
		upload_window_deliver(&u->window, &flight, uploader_now_ms(u));
	else
		upload_window_cancel(&u->window, &flight, uploader_now_ms(u));
}

static void transfer(struct uploader *u, struct upload_io *io, const struct upload_step *step)
{
	struct upload_result result = {.r = -ECANCELED};
	const uint64_t storage_changes = u->storage_changes;
	(void)pthread_cond_signal(&u->work);
	if (step->kind < UPLOAD_DELETE)
		wait_bandwidth(u, step->to - step->from);
	if (may_begin(u)) {
		exec_transfer(u, io, step, &result);
		/* Deletions are charged afterwards, and do not queue behind blocks. */
		(void)take_bandwidth(u, result.deleted * DELETE_SIZE);
	}
	upload_plan_done_step(&u->plan, uploader_now_ms(u), step, &result);
	retry_if_corrected(u, storage_changes);
	(void)pthread_cond_signal(&u->planner_work);
	if (step->kind == UPLOAD_REPAIR)
		(void)pthread_cond_broadcast(&u->done);
}

/* Frees the buffer of an idle thread, and waits. Temporarily releases the lock. */
static void await_work(struct uploader *u, struct upload_io *io)
{
	upload_io_done(io);
	uploader_wait(u, &u->work, UINT64_MAX);
}

static void *transferrer(void *arg)
{
	struct uploader *u = arg;
	struct upload_io io = u->io;
	struct upload_step step;
	/*
	 * Yield the CPU to commits. SCHED_IDLE would risk priority inversion on the engine's locks.
	 * On Linux the nice value is per thread, and raising it needs no privilege.
	 */
	(void)setpriority(PRIO_PROCESS, (id_t)gettid(), TRANSFER_NICE);
	mutex_lock(&u->lock);
	while (!u->stopping) {
		if (upload_usage_count(u) || indexer_run(u))
			continue;
		if (!u->held && u->plan.transfers_out < u->transfers_max + UPLOADER_AHEAD &&
		    upload_plan_transfer(&u->plan, uploader_now_ms(u), &step))
			transfer(u, &io, &step);
		else
			await_work(u, &io);
	}
	mutex_unlock(&u->lock);
	upload_io_done(&io);
	return nullptr;
}

static void source_changed(void *arg)
{
	struct uploader *u = arg;
	/* Called by every commit, so avoid contending for the lock. */
	if (atomic_exchange(&u->changed, true))
		return;
	mutex_lock(&u->lock);
	upload_plan_changed(&u->plan, uploader_now_ms(u));
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
}

/* ---- Starting and stopping ------------------------------------------------------------------- */

static int make_plan(struct uploader *u, const struct uploader_options *options)
{
	struct block_store_status status;
	struct uuid random;
	struct upload_plan_options plan = {
		.store = options->store,
		.host = options->host,
		.block_size = options->block_size,
		.disk_max = options->disk_max,
		.take_over = options->take_over,
		.take_back = options->take_back,
		.claim = options->claim,
		.restoring = options->restoring,
		.audit = options->audit,
		.member = options->member,
	};
	if (options->remote_name)
		plan.remote_id = hash_of(options->remote_name, strlen(options->remote_name));
	block_store_status(u->io.store, &status);
	plan.conditional = status.conditional;
	plan.anonymous = status.anonymous;
	int r = uuid_random(&random);
	if (r < 0)
		return r;
	memcpy(&plan.session, random.bytes, sizeof(plan.session));
	r = upload_plan_init(&u->plan, &plan);
	u->plan.eviction.shared = u->io.source->ops->cache_demand != nullptr;
	return r;
}

static void stop_threads(struct uploader *u)
{
	mutex_lock(&u->lock);
	u->stopping = true;
	(void)pthread_cond_broadcast(&u->work);
	(void)pthread_cond_broadcast(&u->throttle);
	(void)pthread_cond_broadcast(&u->planner_work);
	(void)pthread_cond_broadcast(&u->done);
	mutex_unlock(&u->lock);
	for (unsigned i = 0; i < u->thread_count; i++)
		(void)pthread_join(u->threads[i], nullptr);
	u->thread_count = 0;
	periodic_stop(&u->owner.worker);
	/* Wait for cancelled callers to return. */
	mutex_lock(&u->lock);
	while (u->waiting > 0)
		cond_wait(&u->left, &u->lock);
	mutex_unlock(&u->lock);
}

static int start_threads(struct uploader *u)
{
	mutex_lock(&u->lock);
	int r = -pthread_create(&u->threads[0], nullptr, planner, u);
	u->thread_count = r == 0;
	if (r == 0)
		r = follow_concurrency(u);
	mutex_unlock(&u->lock);
	return r;
}

static void init_gate(struct upload_gate *gate, unsigned width)
{
	mutex_init(&gate->lock, "cloud.upload_gate");
	(void)pthread_cond_init(&gate->left, nullptr);
	gate->width = width;
}

static void destroy_gate(struct upload_gate *gate)
{
	(void)pthread_cond_destroy(&gate->left);
	mutex_done(&gate->lock);
}

static void init_sync(struct uploader *u)
{
	mutex_init(&u->lock, "cloud.uploader");
	cond_init_monotonic(&u->work);
	cond_init_monotonic(&u->throttle);
	cond_init_monotonic(&u->planner_work);
	cond_init_monotonic(&u->done);
	cond_init_monotonic(&u->left);
	init_gate(&u->reading, 1);
	init_gate(&u->sending, concurrency_limit(&u->concurrency));
}

static void destroy(struct uploader *u)
{
	upload_plan_done(&u->plan);
	upload_usage_done(&u->usage);
	concurrency_done(&u->concurrency);
	destroy_gate(&u->sending);
	destroy_gate(&u->reading);
	(void)pthread_cond_destroy(&u->left);
	(void)pthread_cond_destroy(&u->done);
	(void)pthread_cond_destroy(&u->planner_work);
	(void)pthread_cond_destroy(&u->throttle);
	(void)pthread_cond_destroy(&u->work);
	mutex_done(&u->lock);
	free(u);
}

static bool possible(const struct uploader_options *options)
{
	return options->block_size > 0 && options->block_size % 65536 == 0 &&
	       options->block_size <= BLOCK_STORE_SIZE_MAX &&
	       options->transfers <= CLOUD_TRANSFERS_MAX;
}

static void init_concurrency(struct uploader *u, unsigned fixed)
{
	struct block_store_status status;

	block_store_status(u->io.store, &status);
	struct concurrency_options options = {
		.min = status.encoded ? TRANSFERS_MIN_ENCODED : TRANSFERS_MIN,
		.max = CLOUD_TRANSFERS_MAX,
		.transfer_size =
			upload_buffer_size(&u->io) + (status.encoded ? u->io.block_size : 0),
		.memory_available = memory_available,
	};
	if (fixed > 0)
		options.min = options.max = fixed;
	concurrency_init(&u->concurrency, &options);
}

int uploader_start(struct segment_source *source, struct block_store *store,
		   const struct uploader_options *options, struct reterr *err,
		   struct uploader **ret)
{
	if (!possible(options))
		return reterr_set(err, -EINVAL, "invalid uploader options");
	struct uploader *u = calloc(1, sizeof(*u));
	if (!u)
		return reterr_set(err, -ENOMEM, "out of memory for the uploader");
	u->clock = options->clock ? options->clock : clock_system();
	u->io = (struct upload_io){
		.source = source, .store = store, .block_size = options->block_size};
	u->io.directory = options->directory;
	u->io.reading = &u->reading;
	u->io.sending = &u->sending;
	u->io.concurrency = &u->concurrency;
	u->io.clock = u->clock;
	u->io.pace = pace;
	u->io.pace_arg = u;
	u->bandwidth = options->bandwidth;
	u->disk_max = options->disk_max;
	u->policy = options->policy;
	u->held = options->held;
	u->indexer.due_ms = UINT64_MAX;
	u->report = options->report;
	u->report_arg = options->report_arg;
	init_concurrency(u, options->transfers);
	init_sync(u);
	uploader_keeper_init(u);

	int r = make_plan(u, options);
	if (r == 0)
		r = upload_load_journal(source, &u->plan, err);
	if (r == -EBADMSG)
		remedy_set(err, REMEDY_REPAIR_STORE, REMEDY_OWNER);
	if (r == 0) {
		u->plan.mark = upload_draft_loaded_mark(&u->plan.draft);
		upload_usage_load(u);
		take_policy(u);
		source->ops->listen(source, source_changed, u);
		r = start_threads(u);
		if (r < 0) {
			source->ops->listen(source, nullptr, nullptr);
			stop_threads(u);
		}
	}
	if (r < 0) {
		destroy(u);
		if (err && err->code == 0)
			(void)reterr_set(err, r, "the uploader cannot start: %s", strerror(-r));
		return r;
	}
	*ret = u;
	return 0;
}

void uploader_free(struct uploader *u)
{
	if (!u)
		return;
	u->io.source->ops->listen(u->io.source, nullptr, nullptr);
	stop_threads(u);
	upload_usage_save(u);
	destroy(u);
}
