/* Background threads: for writeback, for checkpoints and garbage collection, and for downloads. */
#include <errno.h>
#include <malloc.h>
#include <protofs/remote.h>
#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/lock.h"
#include "engine/resident.h"
#include "tree/core.h"

constexpr int PAUSE_S = 60;
constexpr int ROUND_MS = 1000;
constexpr int IDLE_ROUNDS = 3;
constexpr int PROMISE_ROUNDS = 10;
constexpr int PROMISE_SHARE = 50;

enum run_download { RUNS_LOCAL, RUNS_DOWNLOADING, RUNS_AWAITING_RETRY };

struct flusher {
	struct tree *tree;
	pthread_t threads[3];
	unsigned thread_count;
	struct mutex lock;
	pthread_cond_t wake;
	bool stop;           /* protected by LOCK */
	atomic_bool compact; /* a purge of tombstones was requested; set under LOCK */
	atomic_bool woken;   /* the next round was requested; set under LOCK */
	/* State of the writeback thread: */
	bool failed;  /* the last round failed, and reported it */
	uint64_t seq; /* log.seq at the end of the last round */
	uint64_t trimmed_seq, trim_next_ms;
	/* State of the download thread: */
	_Atomic enum run_download download;
	bool download_failed;
	uint64_t download_retry_ms;
	/* State of the collector thread: */
	bool checkpoint_failed, localize_failed, repair_failed;
	unsigned repair_pause;     /* rounds until the next attempt */
	unsigned localize_pause;   /* rounds until the next attempt */
	uint64_t changes;          /* index.changes at the last round */
	unsigned idle;             /* rounds since then */
	uint64_t resume_ms;        /* until then, the work that a stop has interrupted rests */
	uint64_t promises_next_ms; /* no recount of a large tree before this time */
	int pause;                 /* rounds to skip after a failure */
	atomic_bool collecting;    /* a round is running */
	atomic_uint rounds;        /* completed rounds */
};

int tree_checkpoint(struct tree *tree, bool always)
{
	return checkpoint_run(tree->gc, always);
}

bool tree_is_full(struct tree *tree)
{
	const uint64_t reclaimable = atomic_load(&tree->gc->reclaimable);
	return free_space_for(tree->gc, USE_GROWTH) < FULL_SIZE - (int64_t)reclaimable;
}

void tree_explain_full(struct tree *tree, struct reterr *ret)
{
	(void)majority_explain(tree->gc, USE_GROWTH, FULL_SIZE, ret);
}

int tree_usage(struct tree *tree, struct tree_usage *ret)
{
	return tree->log->state == TREE_UNREACHABLE ? -EREMOTE : usage_get(tree->gc, ret);
}

uint64_t tree_other_segments_size(struct tree *tree)
{
	return census_others(tree->gc);
}

bool tree_names_segment(struct tree *tree, struct engine_segment *segment)
{
	const struct uuid *uuid = engine_segment_uuid(segment);
	uint32_t at = 0;

	rwlock_rdlock(&tree->index->lock);
	const bool is_run = run_set_has(tree->index->run_set, uuid);
	rwlock_unlock(&tree->index->lock);
	return is_run || segment_by_uuid(tree->index, uuid, &at);
}

void tree_set_quota(struct tree *tree, uint64_t limit)
{
	quota_set(tree->gc, limit);
}

int tree_quota(struct tree *tree, struct tree_quota *ret)
{
	return quota_get(tree->gc, ret);
}

int tree_check_quota(struct tree *tree, uint64_t size)
{
	return quota_check(tree->gc, size);
}

int tree_check_margin(struct tree *tree, uint64_t size)
{
	return free_space_check_margin(tree->gc, size);
}

int tree_estimate(struct tree *tree, bool all, struct tree_estimate *ret)
{
	return plan_estimate(tree->gc, all ? LIVE_PERCENT_ALL : LIVE_PERCENT_IDLE, ret);
}

void tree_progress(struct tree *tree, struct tree_progress *ret)
{
	struct collector *gc = tree->gc;

	*ret = (struct tree_progress){.running = atomic_load(&gc->running),
				      .copied = atomic_load(&gc->copied),
				      .collections = atomic_load(&gc->collections),
				      .freed = atomic_load(&gc->freed)};
	ret->total = max_u64(ret->copied, atomic_load(&gc->to_copy));
}

int tree_collect(struct tree *tree, bool always)
{
	return gc_run(tree->gc, always);
}

int tree_collect_all(struct tree *tree)
{
	return gc_run_all(tree->gc);
}

enum tree_residence tree_residence(struct tree *tree)
{
	const uint64_t disk_max = engine_disk_max(tree->engine);

	if (atomic_load(&tree->gc->locality) == METADATA_REMOTE ||
	    (tree->flusher && atomic_load(&tree->flusher->download) != RUNS_LOCAL))
		return TREE_LOCALIZING;
	return disk_max > 0 && atomic_load(&tree->gc->runs_size) > disk_max / 2 ? TREE_OVERSIZED
										: TREE_LOCAL;
}

static bool is_requested(const struct flusher *flusher)
{
	return atomic_load(&flusher->compact) || atomic_load(&flusher->tree->gc->stop_wanted) ||
	       (atomic_load(&flusher->woken) && !flusher->checkpoint_failed);
}

/* Under flusher.lock: sleeps until the next round. Returns false if the thread must exit. */
static bool wait_for_round(struct flusher *flusher, uint64_t period_ms, bool compacts)
{
	const struct timespec until = cond_deadline(period_ms);
	int r = 0;
	while (!flusher->stop && !(compacts && is_requested(flusher)) && r != ETIMEDOUT)
		r = cond_timedwait(&flusher->wake, &flusher->lock, &until);
	return !flusher->stop;
}

/* Logs pending access times if the log has grown anyway. */
static void write_atimes(struct flusher *flusher)
{
	if (log_last_seq(flusher->tree->log) == flusher->seq)
		return;
	atimes_flush(flusher->tree);
	flusher->seq = log_last_seq(flusher->tree->log);
}

/* Reports only the first of consecutive failures. */
static void report_once(struct flusher *flusher, int r, bool *reported, const char *what,
			const char *then)
{
	if (!*reported)
		report_failure(flusher->tree->log, r, what, then);
	*reported = r < 0;
}

/*
 * A burst of dirty pages comes from the malloc arena of whichever worker serves it, and stays resident
 * there when it is freed. Without this, the daemon grows until every arena has seen the largest burst.
 */
static void trim_heap(struct flusher *flusher)
{
	constexpr int TRIM_PAUSE_MS = 5000; /* a steady writer faults its pages in again */

	if (flusher->seq == flusher->trimmed_seq || clock_now_ms() < flusher->trim_next_ms)
		return;
	(void)malloc_trim(0);
	flusher->trimmed_seq = flusher->seq;
	flusher->trim_next_ms = clock_now_ms() + TRIM_PAUSE_MS;
}

static void flush_round(struct flusher *flusher)
{
	int r = writeback_all(flusher->tree->files, true);
	report_once(flusher, r, &flusher->failed, "writeback failed",
		    "The dirty pages stay in memory, and writeback is retried");
	write_atimes(flusher);
	trim_heap(flusher);
}

void flusher_request_compaction(struct flusher *flusher)
{
	mutex_lock(&flusher->lock);
	atomic_store(&flusher->compact, true);
	(void)pthread_cond_broadcast(&flusher->wake);
	mutex_unlock(&flusher->lock);
}

static void flusher_wake(struct flusher *flusher)
{
	if (atomic_load(&flusher->woken))
		return;
	mutex_lock(&flusher->lock);
	atomic_store(&flusher->woken, true);
	(void)pthread_cond_broadcast(&flusher->wake);
	mutex_unlock(&flusher->lock);
}

void flusher_note_use(struct flusher *flusher)
{
	if (flusher &&
	    (localize_note_use(flusher->tree->gc) || checkpoint_makes_room(flusher->tree->gc)))
		flusher_wake(flusher);
}

static bool is_downloading(const struct flusher *flusher)
{
	return atomic_load(&flusher->download) == RUNS_DOWNLOADING;
}

/* The threads do the work, because it may wait for the remote without a limit. */
void flusher_localize(struct flusher *flusher)
{
	constexpr int AWAITED_SIZE_MAX = 32 << 20;
	constexpr int WAIT_MS = 10000;
	constexpr int POLL_MS = 2;
	const uint64_t until_ms = clock_now_ms() + WAIT_MS;
	struct collector *gc = flusher->tree->gc;

	if (atomic_load(&gc->locality) != METADATA_LOCAL)
		flusher_wake(flusher);
	/* A failover must not wait. */
	if (flusher->tree->options.member || atomic_load(&gc->runs_size) > AWAITED_SIZE_MAX)
		return;
	while (atomic_load(&gc->locality) == METADATA_REMOTE &&
	       atomic_load(&flusher->rounds) == 0 && clock_now_ms() < until_ms)
		clock_sleep_ms(POLL_MS);
	while (is_downloading(flusher) && clock_now_ms() < until_ms)
		clock_sleep_ms(POLL_MS);
}

/* Without a log of its own, the tree has no change to lose, and a restore may be in progress. */
static bool may_localize(const struct tree *tree)
{
	return !tree->options.only_copy && atomic_load(&tree->log->owned) &&
	       engine_check_writable(tree->engine, nullptr) == 0;
}

static void report_localize(struct flusher *flusher, int r, bool *reported)
{
	report_once(flusher, r, reported, "cannot copy the metadata from the bucket to this disk",
		    "Until a retry succeeds, changes that are not uploaded depend on the bucket");
}

static void download_round(struct flusher *flusher)
{
	constexpr int RETRY_MS = 10000;
	struct collector *gc = flusher->tree->gc;

	if (!may_localize(flusher->tree) || !localize_lacks_runs(gc)) {
		atomic_store(&flusher->download, RUNS_LOCAL);
		return;
	}
	if (clock_now_ms() < flusher->download_retry_ms)
		return;
	atomic_store(&flusher->download, RUNS_DOWNLOADING);
	const int r = localize_runs(gc);
	if (r != -ECANCELED && !atomic_load(&gc->stopping))
		report_localize(flusher, r, &flusher->download_failed);
	if (r < 0)
		flusher->download_retry_ms = clock_now_ms() + RETRY_MS;
	atomic_store(&flusher->download, r < 0 ? RUNS_AWAITING_RETRY : RUNS_LOCAL);
}

constexpr int RETRY_ROUNDS = 10;

/* Looks again now and then: a restored log may have been evicted before it was marked resident. */
static void localize_if_due(struct flusher *flusher)
{
	struct collector *gc = flusher->tree->gc;

	if (!may_localize(flusher->tree) || flusher->localize_pause-- > 0)
		return;
	report_localize(flusher, localize_log(gc), &flusher->localize_failed);
	flusher->localize_pause = flusher->localize_failed ? RETRY_ROUNDS : 0;
	if (atomic_load(&gc->locality) == METADATA_LOCAL)
		flusher->localize_pause = PAUSE_S;
}

/* A new owner writes nothing by itself, because any upload would rule out take_back. */
[[nodiscard]] static int protect(struct flusher *flusher)
{
	struct collector *gc = flusher->tree->gc;

	if (log_is_untouched(gc->log) || engine_check_writable(gc->engine, nullptr) < 0)
		return 0;
	mutex_lock(&gc->lock);
	if (flusher->repair_pause-- == 0) {
		int repaired = checkpoint_if_damaged(gc);
		if (repaired == -ECANCELED) /* by an unmount */
			repaired = 0;
		report_once(flusher, repaired, &flusher->repair_failed,
			    "cannot rewrite damaged metadata",
			    "Retrying every minute; `protofs scrub` finds all corruption");
		flusher->repair_pause = repaired != 0 ? PAUSE_S : 0;
	}
	int r = checkpoint_if_old(gc, clock_now_ms());
	mutex_unlock(&gc->lock);
	return r;
}

static void gc_if_due(struct flusher *flusher)
{
	struct collector *gc = flusher->tree->gc;
	const bool compact = atomic_exchange(&flusher->compact, false) &&
			     engine_check_writable(gc->engine, nullptr) == 0 &&
			     !free_space_is_exhausted(gc);

	if (flusher->tree->options.room) /* another program may be filling a follower's disk */
		(void)free_space_for(gc, USE_GROWTH);
	if (!atomic_load(&flusher->tree->log->owned) || flusher->pause-- > 0)
		return;
	int r = compact ? checkpoint_purge(gc) : checkpoint_run(gc, false);
	if (r == 0)
		r = protect(flusher);
	if (gc_is_interrupted(gc))
		return;
	report_once(flusher, r, &flusher->checkpoint_failed, "cannot write a metadata checkpoint",
		    "Nothing is lost, but memory use and mount time grow. Retrying every minute");
	flusher->pause = r < 0 ? PAUSE_S : 0;
	if (r < 0 || engine_check_writable(gc->engine, nullptr) < 0 ||
	    clock_now_ms() < flusher->resume_ms)
		return;
	if (flusher->idle == 0 && !free_space_is_exhausted(gc))
		(void)log_rotate_early(gc->log); /* after a failure, a transaction rotates it */
	if (gc_is_due(gc))
		(void)gc_run(gc, false); /* after a failure, the last case retries */
	/* On a full disk, deleted files must free their space even if no further write arrives. */
	else if (atomic_load(&gc->log->garbage) >= max_u64(FULL_SIZE, gc_rewrite_cost(gc)) &&
		 tree_is_full(flusher->tree))
		(void)gc_run_short(gc);
	else if (flusher->idle % PAUSE_S == IDLE_ROUNDS)
		(void)gc_run_idle(gc);
	(void)gc_run_deleted(gc); /* after a failure, the other cases remain */
	(void)gc_run_damaged(gc); /* after a failure, the damage stays on record */
}

/* Keeps the reserve and the promises in step with the files. */
static void update_accounts(struct flusher *flusher)
{
	struct collector *gc = flusher->tree->gc;
	const uint64_t changes = atomic_load(&gc->index->changes);

	flusher->idle = changes == flusher->changes ? flusher->idle + 1 : 0;
	flusher->changes = changes;
	if (quota_is_set(gc)) /* for imported segments */
		quota_recount_atoms(gc);
	if (flusher->idle > IDLE_ROUNDS + 1 && flusher->idle % PAUSE_S != 0)
		return;
	free_space_size_reserve(gc);
	if (atomic_load(&gc->promised) > 0 && clock_now_ms() >= flusher->promises_next_ms &&
	    (flusher->idle == 1 || flusher->idle == PAUSE_S ||
	     atomic_load(&flusher->rounds) % PROMISE_ROUNDS == 0 ||
	     atomic_load(&gc->promised_zeros) || quota_is_set(gc) || free_space_is_exhausted(gc))) {
		mutex_lock(&gc->lock);
		const uint64_t start_ms = clock_now_ms();
		promises_recount(gc, true);
		if (gc_is_large(gc)) /* it reads every extent map of the promised ranges */
			flusher->promises_next_ms =
				start_ms + PROMISE_SHARE * (clock_now_ms() - start_ms);
		mutex_unlock(&gc->lock);
	}
}

void last_checkpoint(struct tree *tree)
{
	/* A cluster's next leader collects instead. Copies that a closing tree makes are not uploaded. */
	const bool collects = !tree->options.no_flusher && !tree->options.member &&
			      (tree->options.only_copy || !atomic_load(&tree->gc->stopping));

	mutex_lock(&tree->gc->lock);
	const int r = checkpoint_for_stop(tree->gc, collects);
	mutex_unlock(&tree->gc->lock);
	if (r != -ECANCELED &&
	    r != -EROFS) /* the stop has not waited for the bucket or a majority */
		report_failure(tree->log, r, "cannot write a metadata checkpoint",
			       "The next mount replays the log");
}

void tree_prepare_stop(struct tree *tree, const struct remote_caller *caller)
{
	struct flusher *flusher = tree->flusher;

	if (!flusher)
		return;
	mutex_lock(&flusher->lock);
	atomic_store(&tree->gc->stop_wanted, true);
	(void)pthread_cond_broadcast(&flusher->wake);
	mutex_unlock(&flusher->lock);
	while (atomic_load(&tree->gc->stop_wanted) && !caller->gone(caller->arg))
		clock_sleep_ms(1);
}

static void gc_round(struct flusher *flusher)
{
	if (atomic_load(&flusher->tree->gc->stop_wanted)) {
		if (tree_flush(flusher->tree) == 0) /* the close reports a failure */
			last_checkpoint(flusher->tree);
		if (gc_is_large(flusher->tree->gc)) /* the unmount may yet be refused */
			flusher->resume_ms = clock_now_ms() + (uint64_t)PAUSE_S * ROUND_MS;
		atomic_store(&flusher->tree->gc->stop_wanted, false);
		return;
	}
	atomic_store(&flusher->woken, false);
	update_accounts(flusher);
	atomic_store(&flusher->collecting, true);
	localize_if_due(flusher);
	gc_if_due(flusher);
	atomic_store(&flusher->collecting, false);
	atomic_fetch_add(&flusher->rounds, 1);
	/* No flush waits for this. After a failure, the estimates remain. */
	if (clock_now_ms() >= flusher->resume_ms && gc_run_census(flusher->tree->gc) == 1 &&
	    flusher->idle >= IDLE_ROUNDS)
		flusher->idle = IDLE_ROUNDS - 1; /* the next round acts on the result */
}

/* The order of the tests matters: work stops being due only while a round is running. */
static bool has_work(struct flusher *flusher)
{
	struct tree *tree = flusher->tree;

	return (atomic_load(&tree->log->owned) &&
		(checkpoint_is_due(tree->gc) || gc_is_due(tree->gc))) ||
	       atomic_load(&tree->gc->locality) == METADATA_REMOTE ||
	       atomic_load(&flusher->collecting);
}

void tree_await_collection(struct tree *tree, const struct remote_caller *caller)
{
	const struct timespec pause = {.tv_nsec = 10000000};
	struct flusher *flusher = tree->flusher;

	if (!flusher)
		return;
	if (!log_is_untouched(tree->log))
		flusher_note_use(flusher);
	while (is_downloading(flusher) && !caller->gone(caller->arg))
		(void)nanosleep(&pause, nullptr);
	/* Wait for the current round and one more. Work left after that is failing or new. */
	const unsigned first = atomic_load(&flusher->rounds);
	while (has_work(flusher) && atomic_load(&flusher->rounds) - first < 2 &&
	       !caller->gone(caller->arg))
		(void)nanosleep(&pause, nullptr);
}

static void *run(struct flusher *flusher, uint64_t period_ms,
		 void (*round)(struct flusher *flusher))
{
	mutex_lock(&flusher->lock);
	while (wait_for_round(flusher, period_ms, round == gc_round)) {
		mutex_unlock(&flusher->lock);
		round(flusher);
		mutex_lock(&flusher->lock);
	}
	mutex_unlock(&flusher->lock);
	return nullptr;
}

/* The engine commits within half of the flush interval. Writeback gets the other half. */
static void *run_flushes(void *arg)
{
	struct flusher *flusher = arg;
	const uint64_t half_ms = engine_flush_interval_ms(flusher->tree->engine) / 2 + 1;

	return run(flusher, half_ms < ROUND_MS ? half_ms : ROUND_MS, flush_round);
}

static void *run_gc(void *arg)
{
	return run(arg, ROUND_MS, gc_round);
}

static void *run_downloads(void *arg)
{
	download_round(arg);
	return run(arg, ROUND_MS, download_round);
}

int flusher_start(struct tree *tree, struct flusher **ret)
{
	void *(*const mains[])(void *) = {run_flushes, run_gc, run_downloads};
	struct flusher *flusher = calloc(1, sizeof(*flusher));
	if (!flusher)
		return -ENOMEM;
	flusher->tree = tree;
	flusher->seq = flusher->trimmed_seq = tree->log->seq;
	if (may_localize(tree))
		(void)localize_is_due(tree->gc);
	if (may_localize(tree) && localize_lacks_runs(tree->gc))
		atomic_store(&flusher->download, RUNS_DOWNLOADING);
	mutex_init(&flusher->lock, "tree.background");
	cond_init_monotonic(&flusher->wake);
	for (; flusher->thread_count < ARRAY_SIZE(mains); flusher->thread_count++) {
		unsigned i = flusher->thread_count;
		int r = -pthread_create(&flusher->threads[i], nullptr, mains[i], flusher);
		if (r < 0) {
			flusher_stop(flusher);
			return r;
		}
	}
	*ret = flusher;
	return 0;
}

void flusher_stop(struct flusher *flusher)
{
	if (!flusher)
		return;
	mutex_lock(&flusher->lock);
	flusher->stop = true;
	(void)pthread_cond_broadcast(&flusher->wake);
	mutex_unlock(&flusher->lock);
	for (unsigned i = 0; i < flusher->thread_count; i++)
		(void)pthread_join(flusher->threads[i], nullptr);
	(void)pthread_cond_destroy(&flusher->wake);
	mutex_done(&flusher->lock);
	free(flusher);
}
