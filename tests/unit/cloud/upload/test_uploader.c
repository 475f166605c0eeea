/* The uploader with its threads, on the real clock with short intervals. */
#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/model/errors.h"
#include "cloud/upload/evict_pass.h"
#include "cloud/upload/uploader.h"
#include "tests/lib/wait.h"
#include "tests/unit/cloud/upload/upload_driver.h"

static struct source_model source;
static struct block_store *below, *net;
static struct uploader *uploader;
static uint32_t log_number;
static atomic_uint reports;
static struct reterr last_report, why_kept;
static pthread_mutex_t report_lock = PTHREAD_MUTEX_INITIALIZER;

static void on_report(void *, const struct reterr *event)
{
	pthread_mutex_lock(&report_lock);
	last_report = *event;
	if (strstr(event->text, "the model keeps it"))
		why_kept = *event;
	pthread_mutex_unlock(&report_lock);
	atomic_fetch_add(&reports, 1);
}

static void setup(void)
{
	const struct faulty_options none = {.seed = 1};
	source_model_init(&source, 2 * BLOCK);
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &below), 0);
	ck_assert_int_eq(faulty_store_new(below, &none, &net), 0);
	struct uuid uuid = source_model_uuid(1);
	log_number = source_model_add(&source, &uuid, 1, false);
}

static void start_with(struct uploader_options options)
{
	struct reterr err = {};
	options.block_size = BLOCK;
	options.host = "here";
	options.report = on_report;
	if (uuid_is_zero(&options.store))
		options.store = source_model_uuid(9);
	if (options.policy.interval_ms == 0)
		options.policy.interval_ms = 20;
	int r = uploader_start(&source.source, net, &options, &err, &uploader);
	ck_assert_msg(r == 0, "%s", err.text);
}

static void start(void)
{
	start_with((struct uploader_options){.transfers = 4});
}

static void stop(void)
{
	block_store_stop(net);
	uploader_free(uploader);
	uploader = nullptr;
}

/* stop() has stopped the way to the remote for good. */
static void restart_net(void)
{
	const struct faulty_options none = {.seed = 1};
	block_store_free(net);
	ck_assert_int_eq(faulty_store_new(below, &none, &net), 0);
}

static void teardown(void)
{
	if (uploader)
		stop();
	block_store_free(net);
	block_store_free(below);
	source_model_done(&source);
}

static void flush(void)
{
	struct reterr err = {};
	int r = uploader_flush(uploader, 100000, nullptr, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

static uint64_t real_ms(void)
{
	return clock_system()->now_ms(clock_system());
}

/* Until the uploader is in STATE. */
static struct uploader_status wait_state(enum uploader_state state)
{
	struct uploader_status status;
	uint64_t until_ms = real_ms() + 100000;
	do {
		uploader_status(uploader, &status);
		if (status.state == state)
			return status;
		poll_pause();
	} while (real_ms() < until_ms);
	ck_abort_msg("state %d: %s", (int)status.state, status.error.text);
	return status;
}

START_TEST(test_flush)
{
	struct uploader_status status;
	source_model_append(&source, log_number, 20 * BLOCK + 7);
	source_model_publish(&source, log_number);
	start();
	flush();
	uploader_status(uploader, &status);
	ck_assert_uint_eq(status.bytes_behind, 0);
	ck_assert_uint_eq(status.ms_behind, 0);
	ck_assert_uint_eq(status.root_seq, 1);
	ck_assert_uint_eq(status.blocks_uploaded, 20);
	ck_assert_uint_ge(status.deltas_uploaded, 1);
	ck_assert(status.conditional);
	check_bytes(below, &source, &source.segments[0].info.uuid, 20 * BLOCK + 7);
	/* An idle uploader puts nothing for a flush. */
	uint64_t manifests = status.manifests;
	flush();
	uploader_status(uploader, &status);
	ck_assert_uint_eq(status.manifests, manifests);
}
END_TEST

/*
 * A clock that advances by 1 ms at every read, so that a deadline soon falls between any two reads.
 */
static uint64_t ticking_now_ms(const struct clock *)
{
	static _Atomic uint64_t ms = 1000;
	return atomic_fetch_add(&ms, 1);
}

static uint64_t ticking_wall_ns(const struct clock *)
{
	return 0;
}

/* Commits are uploaded without a flush, whenever they arrive. */
START_TEST(test_no_wake_up_is_lost)
{
	static const struct clock ticking = {.now_ms = ticking_now_ms, .wall_ns = ticking_wall_ns};
	start_with((struct uploader_options){.transfers = 1, .clock = &ticking});
	struct remote_keeper *keeper = uploader_keeper(uploader);
	for (unsigned i = 1; i <= 300; i++) {
		uint64_t until_ms = real_ms() + 100000;
		source_model_append(&source, log_number, 1);
		while (keeper->ops->safe_length(keeper, &source.segments[0].info.uuid) < i) {
			ck_assert_msg(real_ms() < until_ms, "commit %u stays here", i);
			let_time_pass_us(100, "the next commit races with the end of this round");
		}
	}
}
END_TEST

/* How often the other threads have gone to sleep. */
static long sleeps_of_others(void)
{
	struct rusage all, own;
	ck_assert_int_eq(getrusage(RUSAGE_SELF, &all), 0);
	ck_assert_int_eq(getrusage(RUSAGE_THREAD, &own), 0);
	return all.ru_nvcsw - own.ru_nvcsw;
}

START_TEST(test_commits_leave_idle_threads_asleep)
{
	constexpr int SCANS = 40;
	start_with((struct uploader_options){.transfers = CLOUD_TRANSFERS_MAX,
					     .policy.interval_ms = 3600000});
	flush();
	const long before = sleeps_of_others();
	for (unsigned i = 0; i < SCANS; i++) {
		source_model_append(&source, log_number, 1);
		while (atomic_load(&uploader->changed))
			poll_pause();
	}
	ck_assert_int_lt(sleeps_of_others() - before, (long)SCANS * CLOUD_TRANSFERS_MAX * 3 / 4);
}
END_TEST

/* A flush of a store that never wrote returns. */
START_TEST(test_flush_empty)
{
	start();
	flush();
	wait_state(UPLOADER_IDLE);
}
END_TEST

START_TEST(test_behind)
{
	struct uploader_status status;
	start();
	flush();
	faulty_store_set_down(net, -EAGAIN);
	source_model_append(&source, log_number, 12345);
	(void)wait_state(UPLOADER_WAITING);
	/* Bytes that were not scanned yet count too. */
	source_model_append(&source, log_number, 5);
	uploader_status(uploader, &status);
	ck_assert_uint_eq(status.bytes_behind, 12350);
	/* The lag counts from the first scan, which a busy machine delays. */
	while (status.ms_behind < 25) {
		poll_pause();
		uploader_status(uploader, &status);
	}
	status = wait_state(UPLOADER_WAITING);
	ck_assert(status.held_up);
	ck_assert_uint_le(status.retry_ms, 60000);
	ck_assert_int_eq(status.error.code, -EAGAIN);
	ck_assert_int_eq(uploader_flush(uploader, 10, nullptr, nullptr), -ETIMEDOUT);
	faulty_store_set_down(net, 0);
	flush();
	uploader_status(uploader, &status);
	ck_assert_uint_eq(status.bytes_behind, 0);
	/* The outage is reported when it begins and when it ends. */
	ck_assert_uint_ge(atomic_load(&reports), 2);
	ck_assert_int_eq(last_report.code, 0);
}
END_TEST

static const struct segment_source_ops *model_ops;
static thread_local bool adds_a_segment;

/* Before this thread gets its answer, the log gets bytes, and the planner finds them. */
static bool next_after_the_planner(struct segment_source *from, uint32_t after,
				   struct source_segment *ret)
{
	if (adds_a_segment) {
		const struct uuid uuid = source_model_uuid(1);
		adds_a_segment = false;
		source_model_append(&source, log_number, 12345);
		while (!uploader_knows(uploader, &uuid))
			poll_pause();
	}
	return model_ops->next(from, after, ret);
}

START_TEST(test_behind_while_a_segment_is_found)
{
	static struct segment_source_ops ops;
	struct uploader_status status;
	model_ops = source.source.ops;
	ops = *model_ops;
	ops.next = next_after_the_planner;
	source.source.ops = &ops;
	start();
	flush();
	faulty_store_set_down(net, -EAGAIN);
	adds_a_segment = true;
	uploader_status(uploader, &status);
	ck_assert(!adds_a_segment);
	ck_assert_uint_eq(status.bytes_behind, 12345);
	ck_assert_int_ne(status.state, UPLOADER_IDLE);
}
END_TEST

struct waiter {
	pthread_t thread;
	struct remote_length length;
	uint64_t root;
	const struct remote_caller *caller; /* may be nullptr */
	atomic_int result;
};

static void *wait_thread(void *arg)
{
	struct waiter *w = arg;
	struct remote_keeper *keeper = uploader_keeper(uploader);
	struct reterr err = {};
	int r = w->root > 0 ? keeper->ops->wait_root(keeper, w->root, w->caller, &err)
			    : keeper->ops->wait_bytes(keeper, &w->length, 1, w->caller, &err);
	atomic_store(&w->result, r);
	return nullptr;
}

static void wait_begin_for(struct waiter *w, uint64_t length, uint64_t root,
			   const struct remote_caller *caller)
{
	w->caller = caller;
	w->length = (struct remote_length){source.segments[0].info.uuid, length};
	w->root = root;
	atomic_store(&w->result, 1);
	ck_assert_int_eq(pthread_create(&w->thread, nullptr, wait_thread, w), 0);
}

static void wait_begin(struct waiter *w, uint64_t length, uint64_t root)
{
	wait_begin_for(w, length, root, nullptr);
}

static int wait_end(struct waiter *w)
{
	(void)pthread_join(w->thread, nullptr);
	return atomic_load(&w->result);
}

/* With an interval of an hour: a waiter does not wait for it. */
START_TEST(test_barrier_wait)
{
	struct waiter bytes, root;
	start_with((struct uploader_options){.policy.interval_ms = 3600000});
	source_model_append(&source, log_number, 100);
	flush();
	for (unsigned i = 0; i < 20; i++) {
		source_model_append(&source, log_number, 1000);
		source_model_publish(&source, log_number);
		wait_begin(&bytes, source.segments[0].info.durable, 0);
		wait_begin(&root, 0, source.root.seq);
		ck_assert_int_eq(wait_end(&bytes), 0);
		ck_assert_int_eq(wait_end(&root), 0);
		struct restore_point point;
		ck_assert_int_eq(restore_point_find(below, true, nullptr, &point), 0);
		ck_assert_uint_eq(point.root.seq, source.root.seq);
		ck_assert_uint_ge(point.segments[0].length_manifest,
				  source.segments[0].info.durable);
		restore_point_done(&point);
	}
	struct remote_keeper *keeper = uploader_keeper(uploader);
	ck_assert_uint_eq(keeper->ops->safe_length(keeper, &source.segments[0].info.uuid), 20100);
	ck_assert_uint_eq(keeper->ops->safe_root(keeper), 20);
}
END_TEST

START_TEST(test_barrier_stop)
{
	struct waiter waiter;
	start();
	flush();
	faulty_store_set_down(net, -EAGAIN);
	source_model_append(&source, log_number, 100);
	wait_begin(&waiter, 100, 0);
	wait_until_others_block();
	ck_assert_int_eq(atomic_load(&waiter.result), 1);
	uploader_keeper(uploader)->ops->stop(uploader_keeper(uploader));
	ck_assert_int_eq(wait_end(&waiter), -ECANCELED);
}
END_TEST

static bool is_gone(void *arg)
{
	return atomic_load((atomic_bool *)arg);
}

/* The wait of a caller that has left ends; the other caller keeps waiting. */
START_TEST(test_barrier_caller_left)
{
	atomic_bool gone[2] = {false, false};
	const struct remote_caller callers[2] = {{is_gone, &gone[0]}, {is_gone, &gone[1]}};
	struct waiter bytes, root, other;
	start();
	flush();
	faulty_store_set_down(net, -EAGAIN);
	source_model_append(&source, log_number, 100);
	source_model_publish(&source, log_number);
	wait_begin_for(&bytes, 100, 0, &callers[0]);
	wait_begin_for(&root, 0, source.root.seq, &callers[0]);
	wait_begin_for(&other, 100, 0, &callers[1]);
	wait_until_others_block();
	struct remote_keeper *keeper = uploader_keeper(uploader);
	keeper->ops->caller_left(keeper);
	wait_until_others_block();
	ck_assert_int_eq(atomic_load(&bytes.result), 1);
	atomic_store(&gone[0], true);
	keeper->ops->caller_left(keeper);
	ck_assert_int_eq(wait_end(&bytes), -EINTR);
	ck_assert_int_eq(wait_end(&root), -EINTR);
	ck_assert_int_eq(atomic_load(&other.result), 1);
	faulty_store_set_down(net, 0);
	ck_assert_int_eq(wait_end(&other), 0);
}
END_TEST

static atomic_bool held, holding;

static void hold_puts(void *, enum block_request kind, const char *key, bool before)
{
	if (kind != BLOCK_REQUEST_PUT || strncmp(key, "wal/", 4) != 0 || !before)
		return;
	atomic_store(&holding, true);
	while (atomic_load(&held))
		poll_pause();
}

/*
 * A segment that a round could not upload is removed before the round ends: the next round omits
 * it.
 */
START_TEST(test_removed_while_waited_for)
{
	const struct faulty_options holds = {.seed = 1, .step = hold_puts};
	struct uuid uuid = source_model_uuid(2);
	struct waiter waiter;
	source_model_append(&source, source_model_add(&source, &uuid, 2, false), 10);
	source.segments[1].unreadable = true;
	start_with((struct uploader_options){.policy.interval_ms = 3600000});
	ck_assert_int_eq(uploader_flush(uploader, 100000, nullptr, nullptr), -EROFS);
	atomic_store(&held, true);
	faulty_store_set(net, &holds);
	source_model_append(&source, log_number, 100);
	waiter.caller = nullptr;
	waiter.root = 0;
	waiter.length = (struct remote_length){uuid, 10};
	atomic_store(&waiter.result, 1);
	ck_assert_int_eq(pthread_create(&waiter.thread, nullptr, wait_thread, &waiter), 0);
	while (!atomic_load(&holding))
		poll_pause();
	(void)pthread_mutex_lock(&source.lock);
	source.segments[1].removed = true;
	(void)pthread_mutex_unlock(&source.lock);
	source_model_append(&source, log_number, 1);
	wait_state(UPLOADER_BUSY);
	atomic_store(&held, false);
	ck_assert_int_eq(wait_end(&waiter), 0);
}
END_TEST

START_TEST(test_fenced)
{
	struct waiter waiter;
	start();
	source_model_append(&source, log_number, 100);
	flush();
	/* Another one, of the same store, puts the next manifest. */
	struct uploader_status status;
	uploader_status(uploader, &status);
	struct manifest other = {.n = status.manifest + 1,
				 .since = status.manifest,
				 .owner = source_model_uuid(9),
				 .host = "there",
				 .block_size = BLOCK};
	struct buf text = {.max = 65536};
	char key[64];
	ck_assert_int_eq(manifest_print(&other, &text), 0);
	(void)snprintf(key, sizeof(key), "roots/%020llu", (unsigned long long)other.n);
	ck_assert_int_eq(block_store_put(below, key, text.data, text.size, BLOCK_NO_FRAME, nullptr),
			 0);
	buf_done(&text);
	source_model_append(&source, log_number, 100);
	wait_begin(&waiter, 200, 0);
	ck_assert_int_eq(wait_end(&waiter), -EROFS);
	status = wait_state(UPLOADER_FENCED);
	ck_assert_ptr_nonnull(strstr(status.error.text, "there"));
	ck_assert_int_eq(uploader_flush(uploader, 1000, nullptr, nullptr), -EROFS);
	while (source.fences == 0)
		poll_pause();
	ck_assert_uint_eq(source.fences, 1);
	stop();

	/* The next start knows it without asking. */
	faulty_store_set_down(net, -EAGAIN);
	struct uploader_options options = {.transfers = 1};
	start_with(options);
	(void)wait_state(UPLOADER_FENCED);
}
END_TEST

static atomic_int in_puts, in_puts_max;

static void count_puts(void *, enum block_request kind, const char *key, bool before)
{
	if (kind != BLOCK_REQUEST_PUT || strncmp(key, "wal/", 4) != 0)
		return;
	int now = atomic_fetch_add(&in_puts, before ? 1 : -1) + 1;
	int max = atomic_load(&in_puts_max);
	while (before && now > max && !atomic_compare_exchange_weak(&in_puts_max, &max, now))
		;
}

/* While the remote is stalled nothing is queued: each thread has one block, and stop is prompt. */
START_TEST(test_stalled)
{
	struct uploader_status status;
	source_model_append(&source, log_number, BLOCK); /* or the first manifest would hang */
	start();
	flush();
	const struct faulty_options stalled = {.seed = 1, .hang = 1000};
	faulty_store_set(net, &stalled);
	source_model_append(&source, log_number, 200 * BLOCK);
	while (faulty_store_faults(net) < 4)
		poll_pause();
	wait_until_others_block();
	uploader_status(uploader, &status);
	ck_assert_uint_eq(status.in_flight, 4); /* without the threads that read ahead */
	ck_assert_uint_eq(status.bytes_behind, 200 * BLOCK);
	uint64_t began_ms = real_ms();
	stop();
	ck_assert_uint_lt(real_ms() - began_ms, 5000);
}
END_TEST

START_TEST(test_transfers)
{
	const struct faulty_options counted = {.seed = 1, .step = count_puts};
	faulty_store_set(net, &counted);
	source_model_append(&source, log_number, 100 * BLOCK);
	start_with((struct uploader_options){.transfers = 3});
	flush();
	ck_assert_int_le(atomic_load(&in_puts_max), 3);
	ck_assert_int_ge(atomic_load(&in_puts_max), 1);
	check_bytes(below, &source, &source.segments[0].info.uuid, 100 * BLOCK);
}
END_TEST

START_TEST(test_bandwidth)
{
	uint64_t began_ms = real_ms();
	source_model_append(&source, log_number, 10 * BLOCK);
	start_with((struct uploader_options){.bandwidth = 20 * BLOCK});
	flush();
	/* The first one is sent at once. */
	ck_assert_uint_ge(real_ms() - began_ms, 400);
}
END_TEST

START_TEST(test_evict)
{
	struct uuid uuid = source_model_uuid(2);
	source_model_append(&source, log_number, 7 * BLOCK + 10);
	uint32_t other = source_model_add(&source, &uuid, 2, true);
	source_model_append(&source, other, 3 * BLOCK);
	start_with((struct uploader_options){.disk_max = BLOCK});
	flush();
	while (source.evictions < 4)
		poll_pause();
	/* Sealed parts whose blocks are all whole: three of the log, one of the other. */
	pthread_mutex_lock(&source.lock);
	ck_assert_uint_eq(source.segments[0].evicted, 6 * BLOCK);
	ck_assert_uint_eq(source.segments[1].evicted, 2 * BLOCK);
	pthread_mutex_unlock(&source.lock);
	/* The data still does not fit, which is reported. */
	while (atomic_load(&reports) == 0)
		poll_pause();
	pthread_mutex_lock(&report_lock);
	ck_assert_int_eq(last_report.code, -ENOSPC);
	pthread_mutex_unlock(&report_lock);
}
END_TEST

static bool told_why_kept(void)
{
	pthread_mutex_lock(&report_lock);
	bool told = why_kept.code != 0;
	pthread_mutex_unlock(&report_lock);
	return told;
}

static uint64_t evicted_of(size_t segment)
{
	pthread_mutex_lock(&source.lock);
	uint64_t evicted = source.segments[segment].evicted;
	pthread_mutex_unlock(&source.lock);
	return evicted;
}

/*
 * A part that cannot be evicted is reported, and others are evicted instead. Disk usage is queried
 * only a few times a round.
 */
START_TEST(test_evict_fails)
{
	struct uuid uuid = source_model_uuid(2);
	source_model_append(&source, log_number, 8 * BLOCK);
	source.evict_error = -EIO;
	start_with((struct uploader_options){.disk_max = 30 * BLOCK});
	flush(); /* so that it is the first candidate for eviction */
	uint32_t other = source_model_add(&source, &uuid, 2, true);
	source_model_append(&source, other, 101 * BLOCK);
	flush();
	while (evicted_of(1) < 83 * BLOCK || !told_why_kept()) /* 26 of 109 stay */
		poll_pause();
	ck_assert_uint_eq(evicted_of(0), 0);
	ck_assert_uint_lt(evicted_of(1), 87 * BLOCK);
	ck_assert_uint_lt(source.disk_used_calls, source.evictions);
	pthread_mutex_lock(&report_lock);
	/*
	 * The cause is reported once: alone, or with the message that too much is not uploaded yet.
	 */
	ck_assert_int_eq(why_kept.code, strstr(why_kept.text, "disk_max") ? -ENOSPC : -EIO);
	ck_assert_ptr_nonnull(strstr(why_kept.text, "cannot be evicted"));
	pthread_mutex_unlock(&report_lock);
}
END_TEST

/* As a restart of the program does it. */
static void start_again_with(struct uploader_options options)
{
	stop();
	restart_net();
	start_with(options);
	/* Nothing is evicted before the remote is known to be ours. */
	struct uuid uuid = source_model_uuid(2);
	source_model_append(&source, source_model_add(&source, &uuid, 2, false), 1);
}

static void delete_block(const struct uuid *segment, uint64_t position)
{
	char text[BLOCK_KEY_MAX + 1];
	const struct block_key key = {
		.kind = BLOCK_KEY_BLOCK, .segment = *segment, .position = position};
	ck_assert_int_eq(block_store_delete(below, block_key_format(&key, text), nullptr), 0);
}

/* An object that the journal records as uploaded may have been deleted from the remote since. */
START_TEST(test_evict_asks_first)
{
	const struct uuid uuid = source_model_uuid(1);
	source_model_append(&source, log_number, 7 * BLOCK + 10);
	source_model_finish(&source, log_number);
	start();
	flush();
	delete_block(&uuid, BLOCK);
	delete_block(&uuid, 7 * BLOCK);
	start_again_with((struct uploader_options){.disk_max = BLOCK});
	while (source.evictions < 4)
		poll_pause();
	ck_assert_uint_eq(source.evictions, 4);
	check_bytes(below, &source, &uuid, 7 * BLOCK + 10);
}
END_TEST

/* A block of which only a part is still here cannot be put again: that part is the last of it. */
START_TEST(test_evict_keeps_the_last_copy)
{
	const struct uuid uuid = source_model_uuid(1);
	source_model_append(&source, log_number, 8 * BLOCK);
	start();
	flush();
	delete_block(&uuid, BLOCK);
	source.segments[0].evicted = BLOCK + 5;
	source.segments[0].uncached = true;
	start_again_with((struct uploader_options){.disk_max = BLOCK});
	const struct uploader_status failed = wait_state(UPLOADER_FAILED);
	ck_assert_msg(strstr(failed.error.text, "does not have either"), "%s", failed.error.text);
	ck_assert_uint_eq(source.evictions, 0);
}
END_TEST

START_TEST(test_evict_reports_the_remote_error)
{
	struct evict_pass pass = {
		.source = &source.source, .store = net, .block_size = BLOCK, .role = EVICT_OWNER};
	struct source_part part;

	source_model_append(&source, log_number, 8 * BLOCK);
	start();
	flush();
	ck_assert_uint_eq(source.source.ops->parts(&source.source, &part, 1), 1);
	faulty_store_set_down(net, -EAGAIN);
	ck_assert_int_eq(evict_pass_run(&pass, &part, 1), -EAGAIN);
	ck_assert_uint_eq(source.evictions, 0);
	ck_assert_msg(strstr(pass.why.text, "the remote is unreachable"), "%s", pass.why.text);
}
END_TEST

/* ---- Older copies ---------------------------------------------------------------------------- */

static char *manifest_key(uint64_t n, char text[static BLOCK_KEY_MAX + 1])
{
	return block_key_format(&(struct block_key){.kind = BLOCK_KEY_ROOT, .position = n}, text);
}

/* No manifest is put if its predecessor is missing, because no restore could use it. */
START_TEST(test_remote_rolled_back)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	struct uploader_status status;
	for (unsigned i = 0; i < 3; i++) {
		source_model_append(&source, log_number, BLOCK);
		if (i == 0)
			start();
		flush();
	}
	uploader_status(uploader, &status);
	ck_assert_uint_ge(status.manifest, 3);
	ck_assert_int_eq(block_store_delete(below, manifest_key(status.manifest, key), nullptr), 0);
	source_model_append(&source, log_number, BLOCK);
	struct uploader_status failed = wait_state(UPLOADER_FAILED);
	ck_assert_msg(strstr(failed.error.text, "rolled back"), "%s", failed.error.text);
	ck_assert_ptr_nonnull(strstr(failed.error.text, "cloud.conf"));
	ck_assert_int_eq(
		block_store_head(below, manifest_key(status.manifest + 1, key), &head, nullptr),
		-ENOENT);

	/* The way out that it names. */
	stop();
	block_store_free(net);
	block_store_free(below);
	const struct faulty_options none = {.seed = 1};
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &below), 0);
	ck_assert_int_eq(faulty_store_new(below, &none, &net), 0);
	start();
	flush();
	check_bytes(below, &source, &source.segments[0].info.uuid, 4 * BLOCK);
}
END_TEST

START_TEST(test_directory_rolled_back)
{
	source_model_append(&source, log_number, BLOCK);
	start();
	flush();
	stop(); /* The uploader may write to its journal after a flush, too. */
	size_t records = source.journal_count;
	restart_net();
	start();
	for (unsigned i = 0; i < 3; i++) {
		source_model_append(&source, log_number, BLOCK);
		flush();
	}
	stop();
	ck_assert_uint_gt(source.journal_count, records);
	while (source.journal_count > records)
		free(source.journal[--source.journal_count].data);
	restart_net();
	start();
	struct uploader_status status = wait_state(UPLOADER_FENCED);
	ck_assert_msg(strstr(status.error.text, "rolled back"), "%s", status.error.text);
}
END_TEST

static int count_key(void *arg, const char *, uint64_t)
{
	++*(unsigned *)arg;
	return 0;
}

/*
 * Another server may have an empty bucket of the same name: nothing is uploaded until the operator
 * accepts it.
 */
START_TEST(test_another_bucket)
{
	const struct faulty_options bucket = {.seed = 1, .anonymous = true};
	const bool repaired = _i == 1;
	struct reterr err = {};
	unsigned objects = 0;
	source_model_append(&source, log_number, 2 * BLOCK + 5);
	faulty_store_set(net, &bucket);
	start();
	ck_assert_int_eq(uploader_accept_empty(uploader, &err), -ENOENT);
	flush();
	stop();
	if (repaired) /* fsck has cut the journal */
		ck_assert_int_eq(source.source.ops->journal_append(&source.source, "", 0, &err), 0);

	block_store_free(net);
	block_store_free(below);
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &below), 0);
	ck_assert_int_eq(faulty_store_new(below, &bucket, &net), 0);
	source_model_append(&source, log_number, BLOCK);
	start();
	struct uploader_status status = wait_state(UPLOADER_PAUSED);
	ck_assert_int_eq(status.error.code, -ERR_BUCKET_EMPTY);
	ck_assert_ptr_nonnull(strstr(status.error.text, ".ctl/attach-bucket"));
	ck_assert_int_eq(block_store_list(below, "", "", count_key, &objects, nullptr), 0);
	ck_assert_uint_eq(objects, 0);

	ck_assert_int_eq(uploader_accept_empty(uploader, &err), 0);
	flush();
	check_bytes(below, &source, &source.segments[0].info.uuid, 3 * BLOCK + 5);
	ck_assert_int_eq(uploader_accept_empty(uploader, &err), -ENOENT);
}
END_TEST

static atomic_uint requests;

static void count_requests(void *, enum block_request, const char *, bool before)
{
	atomic_fetch_add(&requests, before);
}

START_TEST(test_idle)
{
	const struct faulty_options counted = {.seed = 1, .step = count_requests};
	source_model_append(&source, log_number, 3 * BLOCK + 1);
	source_model_publish(&source, log_number);
	faulty_store_set(net, &counted);
	start_with((struct uploader_options){.policy.interval_ms = 5});
	flush();
	(void)wait_state(UPLOADER_IDLE);
	unsigned before = atomic_load(&requests);
	let_time_pass_us(300000, "60 idle intervals");
	ck_assert_uint_eq(atomic_load(&requests), before);
	ck_assert_uint_gt(before, 0);
}
END_TEST

/* A remote that cannot refuse a second put: the owner object, and a warning. */
START_TEST(test_unconditional)
{
	const struct faulty_options weak = {.seed = 1, .unconditional = true};
	block_store_free(net);
	ck_assert_int_eq(faulty_store_new(below, &weak, &net), 0);
	source_model_append(&source, log_number, BLOCK + 1);
	start();
	flush();
	struct uploader_status status;
	uploader_status(uploader, &status);
	ck_assert(!status.conditional);
	ck_assert_uint_ge(atomic_load(&reports), 1);
	struct block_head head;
	ck_assert_int_eq(block_store_head(below, "owner", &head, nullptr), 0);
	stop();

	/* A stranger stops before it puts anything. */
	source_model_append(&source, log_number, 1);
	for (size_t i = 0; i < source.journal_count; i++)
		free(source.journal[i].data);
	source.journal_count = 0;
	block_store_free(net);
	ck_assert_int_eq(faulty_store_new(below, &weak, &net), 0);
	start_with((struct uploader_options){.store = source_model_uuid(10)});
	(void)wait_state(UPLOADER_FENCED);
}
END_TEST

START_TEST(test_bad_journal)
{
	const struct uploader_options options = {.block_size = BLOCK,
						 .store = source_model_uuid(9)};
	struct reterr err = {};
	start();
	source_model_append(&source, log_number, 100);
	flush();
	stop();
	restart_net();
	source.journal[source.journal_count - 1].data[9] ^= 1;
	ck_assert_int_eq(uploader_start(&source.source, net, &options, &err, &uploader), -EBADMSG);
	ck_assert_int_eq(err.code, -EBADMSG);
	source.journal[source.journal_count - 1].data[9] ^= 1;
	struct uploader_options other = options;
	other.block_size = 2 * BLOCK;
	ck_assert_int_eq(uploader_start(&source.source, net, &other, &err, &uploader), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "block size of"));
	uploader = nullptr;
}
END_TEST

/* ---- What is there -------------------------------------------------------------------------- */

static unsigned findings, fixes;
static struct reterr last_finding;

static void on_found(void *, const struct reterr *finding, bool fixed)
{
	findings++;
	fixes += fixed;
	last_finding = *finding;
}

static struct cloud_check_result check_as(bool deep, bool repair, const struct uuid *as)
{
	const struct cloud_check_options options = {
		.deep = deep, .repair = repair, .owner = as, .found = on_found};
	struct cloud_check_result result;
	struct reterr err = {};
	findings = fixes = 0;
	int r = cloud_check(&source.source, below, BLOCK, &options, &result, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(result.problems, findings);
	return result;
}

static struct cloud_check_result check(bool deep, bool repair)
{
	return check_as(deep, repair, nullptr);
}

START_TEST(test_check)
{
	char uuid[UUID_TEXT_LENGTH + 1], key[BLOCK_KEY_MAX + 1];
	source_model_append(&source, log_number, 5 * BLOCK + 100);
	source_model_publish(&source, log_number);
	start();
	flush();
	source_model_append(&source, log_number, 50);
	flush();
	stop();
	(void)uuid_format(&source.segments[0].info.uuid, uuid);
	for (unsigned deep = 0; deep < 2; deep++) {
		struct cloud_check_result result = check(deep, false);
		ck_assert_uint_eq(result.problems, 0);
		ck_assert_uint_eq(result.orphans, 0);
		ck_assert_uint_eq(result.bytes, 5 * BLOCK + 150);
	}
	/* Gone: found, named, put again. */
	(void)snprintf(key, sizeof(key), "wal/%s/%020d", uuid, 2 * BLOCK);
	ck_assert_int_eq(block_store_delete(below, key, nullptr), 0);
	(void)check(false, false);
	ck_assert_uint_eq(findings, 1);
	ck_assert_ptr_nonnull(strstr(last_finding.text, key));
	struct restore_point point;
	struct reterr err = {};
	ck_assert_int_eq(restore_point_find(below, false, &err, &point), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, key));
	(void)check(false, true);
	ck_assert_uint_eq(fixes, 1);
	ck_assert_uint_eq(check(true, false).problems, 0);
	/* A delta of the tail. */
	(void)snprintf(key, sizeof(key), "wal/%s/%020d+%010d-%010d", uuid, 5 * BLOCK, 100, 150);
	ck_assert_int_eq(block_store_delete(below, key, nullptr), 0);
	(void)check(false, true);
	ck_assert_uint_eq(fixes, 1);
	ck_assert_uint_eq(check(true, false).problems, 0);
	/* An object with other bytes is reported, not overwritten. */
	ck_assert_int_eq(block_store_delete(below, key, nullptr), 0);
	ck_assert_int_eq(block_store_put(below, key,
					 "12345678901234567890123456789012345678901234567890", 50,
					 BLOCK_NO_FRAME, nullptr),
			 0);
	(void)check(false, true);
	ck_assert_uint_eq(findings, 1);
	ck_assert_uint_eq(fixes, 0);
	ck_assert_ptr_nonnull(strstr(last_finding.text, "owns the bucket"));
	/* An orphaned object. */
	ck_assert_int_eq(block_store_put(below,
					 "wal/00000000-0000-0000-0000-000000000001/"
					 "00000000000000000000",
					 "x", 1, BLOCK_NO_FRAME, nullptr),
			 0);
	ck_assert_uint_eq(check(false, false).orphans, 1);
}
END_TEST

/* A check has found gaps: the uploader fills them, and says until then that not all is there. */
START_TEST(test_gaps)
{
	const struct uuid mine = source_model_uuid(1), strange = source_model_uuid(7);
	const uint64_t length = 5 * BLOCK + 150;
	char uuid[UUID_TEXT_LENGTH + 1], key[BLOCK_KEY_MAX + 1];
	struct reterr err = {};
	source_model_append(&source, log_number, 5 * BLOCK + 100);
	start();
	flush();
	source_model_append(&source, log_number, 50);
	flush();
	delete_block(&mine, 0);
	delete_block(&mine, 2 * BLOCK);
	delete_block(&mine, 3 * BLOCK);
	(void)snprintf(key, sizeof(key), "wal/%s/%020d+%010d-%010d", uuid_format(&mine, uuid),
		       5 * BLOCK, 100, 150);
	ck_assert_int_eq(block_store_delete(below, key, nullptr), 0);
	ck_assert_int_eq(uploader_note_gaps(uploader, &strange, &err), -ENOENT);
	ck_assert_int_eq(uploader_note_gaps(uploader, &mine, &err), 0);
	flush();
	check_bytes(below, &source, &mine, length);
	ck_assert_uint_eq(check(true, false).problems, 0);
	(void)wait_state(UPLOADER_IDLE);

	/* While the remote does not take them, not all is there. */
	struct uploader_status status;
	delete_block(&mine, BLOCK);
	faulty_store_set_down(net, -EAGAIN);
	ck_assert_int_eq(uploader_note_gaps(uploader, &mine, &err), 0);
	ck_assert_int_eq(uploader_flush(uploader, 200, nullptr, &err), -ETIMEDOUT);
	uploader_status(uploader, &status);
	ck_assert_int_ne(status.state, UPLOADER_IDLE);
	faulty_store_set_down(net, 0);
	flush();
	check_bytes(below, &source, &mine, length);
}
END_TEST

static void put_wrong(const char *key, size_t size)
{
	static const uint8_t wrong[BLOCK];
	ck_assert_int_eq(block_store_delete(below, key, nullptr), 0);
	ck_assert_int_eq(block_store_put(below, key, wrong, size, BLOCK_NO_FRAME, nullptr), 0);
}

/* The owner replaces any wrong object. Another store replaces only the two truncated ones. */
START_TEST(test_check_replaces)
{
	const struct uuid me = source_model_uuid(9), stranger = source_model_uuid(1);
	char uuid[UUID_TEXT_LENGTH + 1], keys[4][BLOCK_KEY_MAX + 1];
	const size_t sizes[4] = {BLOCK, 1000, 50, 1};
	source_model_append(&source, log_number, 5 * BLOCK + 100);
	source_model_publish(&source, log_number);
	start();
	flush();
	source_model_append(&source, log_number, 50);
	flush();
	stop();
	(void)uuid_format(&source.segments[0].info.uuid, uuid);
	(void)snprintf(keys[0], sizeof(keys[0]), "wal/%s/%020d", uuid, BLOCK);
	(void)snprintf(keys[1], sizeof(keys[1]), "wal/%s/%020d", uuid, 2 * BLOCK);
	(void)snprintf(keys[2], sizeof(keys[2]), "wal/%s/%020d+%010d-%010d", uuid, 5 * BLOCK, 100,
		       150);
	(void)snprintf(keys[3], sizeof(keys[3]), "wal/%s/%020d+%010d-%010d", uuid, 5 * BLOCK, 0,
		       100);
	for (unsigned deep = 0; deep < 2; deep++) {
		for (unsigned i = 0; i < 4; i++)
			put_wrong(keys[i], sizes[i]);
		(void)check_as(deep, false, &me);
		ck_assert_uint_ge(findings, 4);
		ck_assert_ptr_nonnull(strstr(last_finding.text, "fsck --cloud --repair"));
		(void)check_as(deep, true, nullptr);
		ck_assert_uint_eq(fixes, 0);
		source.segments[0].info.durable--; /* the manifest's checksum cannot confirm it */
		(void)check_as(deep, true, &stranger);
		ck_assert_uint_eq(fixes, 0);
		source.segments[0].info.durable++;
		(void)check_as(deep, true, &stranger);
		ck_assert_uint_eq(fixes, 2);
		for (unsigned i = 0; i < 4; i++)
			put_wrong(keys[i], sizes[i]);
		(void)check_as(deep, true, &me);
		ck_assert_uint_eq(findings, 4);
		ck_assert_uint_eq(fixes, 4);
		ck_assert_uint_eq(check(true, false).problems, 0);
		check_bytes(below, &source, &source.segments[0].info.uuid, 5 * BLOCK + 150);
	}
	/* Bytes that are not here stay as they are there. */
	put_wrong(keys[0], BLOCK);
	source.segments[0].info.durable = BLOCK;
	(void)check_as(true, true, &me);
	ck_assert_uint_eq(fixes, 0);
	source.segments[0].info.durable = 5 * BLOCK + 150;
	/*
	 * Nor is it uploaded from an evicted part: the bytes are readable, but their origin is
	 * unknown.
	 */
	source.segments[0].evicted = 5 * BLOCK + 150;
	(void)check_as(true, true, &me);
	ck_assert_uint_eq(findings, 1);
	ck_assert_uint_eq(fixes, 0);
	ck_assert_ptr_nonnull(strstr(last_finding.text, "only copy"));
	/* Without DEEP they are not even read. */
	source.segments[0].unreadable = true;
	(void)check_as(false, true, &me);
	ck_assert_uint_eq(findings, 0);
	source.segments[0].unreadable = false;
	source.segments[0].evicted = 0;
	/* Another store has put a manifest, so this store no longer owns the remote. */
	struct uploader_status status = {};
	start();
	uploader_status(uploader, &status);
	stop();
	struct manifest_chain chain = {.count = 0};
	ck_assert_int_eq(manifest_chain_read(below, nullptr, &chain), 0);
	struct manifest other = {.n = chain.newest.n + 1,
				 .since = chain.newest.n,
				 .previous = chain.hash,
				 .owner = stranger,
				 .host = "there",
				 .block_size = BLOCK};
	struct buf text = {.max = MANIFEST_SIZE_MAX};
	ck_assert_int_eq(manifest_print(&other, &text), 0);
	(void)snprintf(keys[3], sizeof(keys[3]), "roots/%020llu", (unsigned long long)other.n);
	ck_assert_int_eq(
		block_store_put(below, keys[3], text.data, text.size, BLOCK_NO_FRAME, nullptr), 0);
	buf_done(&text);
	manifest_chain_done(&chain);
	(void)check_as(true, true, &me);
	ck_assert_uint_ge(findings, 1);
	ck_assert_uint_eq(fixes, 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader");
	TCase *tcase = tcase_create("uploader");
	tcase_set_timeout(tcase, 30);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, test_flush);
	tcase_add_test(tcase, test_flush_empty);
	tcase_add_test(tcase, test_no_wake_up_is_lost);
	tcase_add_test(tcase, test_commits_leave_idle_threads_asleep);
	tcase_add_test(tcase, test_behind);
	tcase_add_test(tcase, test_behind_while_a_segment_is_found);
	tcase_add_test(tcase, test_barrier_wait);
	tcase_add_test(tcase, test_barrier_stop);
	tcase_add_test(tcase, test_barrier_caller_left);
	tcase_add_test(tcase, test_removed_while_waited_for);
	tcase_add_test(tcase, test_fenced);
	tcase_add_test(tcase, test_stalled);
	tcase_add_test(tcase, test_transfers);
	tcase_add_test(tcase, test_bandwidth);
	tcase_add_test(tcase, test_evict);
	tcase_add_test(tcase, test_evict_fails);
	tcase_add_test(tcase, test_evict_asks_first);
	tcase_add_test(tcase, test_evict_keeps_the_last_copy);
	tcase_add_test(tcase, test_evict_reports_the_remote_error);
	tcase_add_test(tcase, test_remote_rolled_back);
	tcase_add_test(tcase, test_directory_rolled_back);
	tcase_add_loop_test(tcase, test_another_bucket, 0, 2);
	tcase_add_test(tcase, test_idle);
	tcase_add_test(tcase, test_unconditional);
	tcase_add_test(tcase, test_bad_journal);
	tcase_add_test(tcase, test_check);
	tcase_add_test(tcase, test_gaps);
	tcase_add_test(tcase, test_check_replaces);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
