/* The keeper's thread touches the files in use, surveys the pinned ones, and downloads what they lack. */
#include "fs/cache/keeper.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "engine/resident.h"
#include "engine/retention.h"
#include "fs/cache/pin_list.h"
#include "tree/placement.h"

enum {
	TICK_MS = 250,
	SURVEY_PAUSE_MS = 1000,
	SURVEY_AGE_MS = 60000, /* the budget may shrink */
	FETCH_MS = 2000,       /* of downloads between two surveys, at least */
	RETRY_MS = 10000,
	/* A pause lasts this many times the CPU time of the work before it. */
	PAUSE_FACTOR = 50,
	PAUSE_FACTOR_EVICTING = 4,
	FILE_SHARE = 4, /* a file above this share of the budget counts only where it is read */
};

static uint64_t cpu_ms(void)
{
	struct timespec now = {0};

	(void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* ---- Files in use ---- */

static int touch(void *arg, const struct located *located)
{
	const struct keeper *keeper = arg;

	if (located->local)
		engine_touch(located->segment, located->bytes.from);
	else
		keeper->cloud->cache->touch(keeper->cloud->arg, &located->pages);
	return 0;
}

/* The kernel serves a busy file from its page cache, so the reads that arrive here say little. */
static void touch_in_use(struct keeper *keeper)
{
	struct tree *tree = keeper_tree(keeper);
	const uint64_t began_ms = cpu_ms();

	if (!engine_evicts(keeper->engine) || tree_may_wait_for_cloud(tree))
		return;
	const size_t count = tree_take_in_use(tree, keeper->in_use, KEEPER_IN_USE_MAX);
	if (count == 0)
		return;
	const uint64_t budget = keeper->cloud->cache->budget(keeper->cloud->arg);
	struct keeper_walk walk = {
		.keeper = keeper, .file_max = budget / FILE_SHARE + 1, .fn = touch, .arg = keeper};
	for (size_t i = 0; i < count; i++)
		(void)!keeper_walk(&walk, keeper->in_use[i]); /* its reader gets the error */
	keeper->touch_after_ms = clock_now_ms() + PAUSE_FACTOR * (cpu_ms() - began_ms);
}

/* ---- Pinned files ---- */

/* Under the lock. */
static bool survey_is_due(const struct keeper *keeper)
{
	const uint64_t age_ms = clock_now_ms() - keeper->surveyed_ms;

	if (tree_log_is_unreachable(keeper_tree(keeper)))
		return false;
	if (keeper->resurvey || keeper->pins.size == 0)
		return keeper->resurvey;
	if (engine_wants_survey(keeper->engine))
		return age_ms >= PAUSE_FACTOR_EVICTING * keeper->survey_ms;
	if (age_ms < MAX(SURVEY_PAUSE_MS, PAUSE_FACTOR * keeper->survey_ms))
		return false;
	return tree_generation(keeper_tree(keeper)) != keeper->generation ||
	       keeper->cloud->cache->losses(keeper->cloud->arg) != keeper->losses ||
	       age_ms >= (keeper->reported ? RETRY_MS : SURVEY_AGE_MS);
}

static void request_survey(struct keeper *keeper)
{
	mutex_lock(&keeper->lock);
	keeper->resurvey = true;
	mutex_unlock(&keeper->lock);
}

/* Verifies and downloads for a limited time. A block that fails does not hold up the others. */
static int fetch_missing(struct keeper *keeper, const struct footprint *footprint,
			 struct reterr *err)
{
	const struct fs_cloud *cloud = keeper->cloud;
	const uint64_t until_ms =
		clock_now_ms() + MAX(FETCH_MS, PAUSE_FACTOR_EVICTING * keeper->survey_ms);
	bool fetched = false;
	int result = 0;
	size_t i = 0;

	while (i < footprint->count && clock_now_ms() < until_ms &&
	       !atomic_load(&keeper->stopping)) {
		const struct cell *cell = footprint->cells[i++];
		cloud->cache->verify(cloud->arg, &cell->needed);
		if (cell->local || keeper_has_cached(keeper, cell))
			continue;
		const int r = keeper_cache(keeper, cell, result < 0 ? NULL : err);
		fetched |= r == 0 && keeper_has_cached(keeper, cell);
		if (result == 0 &&
		    engine_segment_find_stored(keeper->engine, &cell->needed.segment))
			result = r;
	}
	if (result < 0 && !fetched)
		keeper->fetch_after_ms = clock_now_ms() + RETRY_MS;
	else if (fetched || i < footprint->count)
		request_survey(keeper); /* which flushes the blocks, and goes on */
	return result;
}

static void report(const struct keeper *keeper, const char *what, int r, const struct reterr *why)
{
	struct reterr event;

	if (r == 0 || r == -ECANCELED)
		return;
	(void)reterr_set(&event, r, "%s: %s", what, why->code ? why->text : strerror(-r));
	fs_report(keeper->fs, &event);
}

static void report_once(struct keeper *keeper, int r, const struct reterr *why)
{
	if (r != keeper->reported)
		report(keeper, "not all pinned files are kept on this disk", r, why);
	keeper->reported = r;
}

/* Copies the chunks that a survey has chosen. Returns whether any part may be free now. */
static bool move_to_cache(struct keeper *keeper, const struct footprint *footprint)
{
	bool moved = false;

	for (size_t i = 0; i < footprint->count && !atomic_load(&keeper->stopping); i++) {
		const struct cell *cell = footprint->cells[i];
		struct reterr why = {0};
		if (!cell->moves || keeper_has_cached(keeper, cell))
			continue;
		const int r = keeper_cache(keeper, cell, &why);
		if (r == -ENOENT) /* it was collected, or is not uploaded yet */
			continue;
		if (r != keeper->copy_error)
			report(keeper,
			       "cannot copy pinned data to the cache, so its neighbours cannot be evicted",
			       r, &why);
		keeper->copy_error = r;
		moved |= r == 0 && keeper_has_cached(keeper, cell);
		if (r < 0 && r != -EBADMSG) /* a full disk or an outage would fail the others too */
			break;
	}
	return moved;
}

/* Returns the pause before the next round. */
static uint64_t keep_pinned(struct keeper *keeper)
{
	CLEANUP(footprint_done) struct footprint footprint = {0};
	struct reterr err = {0};

	mutex_lock(&keeper->lock);
	if (!survey_is_due(keeper)) {
		mutex_unlock(&keeper->lock);
		return TICK_MS;
	}
	const uint64_t began_ms = cpu_ms();
	keeper->resurvey = false;
	keeper->generation = tree_generation(keeper_tree(keeper));
	keeper->losses = keeper->cloud->cache->losses(keeper->cloud->arg);
	int r = keeper_survey(keeper, NULL, &footprint, &err);
	mutex_unlock(&keeper->lock);
	keeper->survey_ms = cpu_ms() - began_ms;
	keeper->surveyed_ms = clock_now_ms();

	if (move_to_cache(keeper, &footprint)) {
		request_survey(keeper); /* at once: a writer may be waiting for those parts */
		return 0;
	}
	if (keeper->surveyed_ms < keeper->fetch_after_ms && footprint.count > 0)
		return TICK_MS;
	/* Of files that do not fit, each survey may choose other blocks, so none is downloaded. */
	if (r == 0)
		r = fetch_missing(keeper, &footprint, &err);
	else if (r == -EBADMSG)
		(void)fetch_missing(keeper, &footprint, NULL);
	report_once(keeper, r, &err);
	return TICK_MS;
}

/* ---- The module ---- */

bool keeper_pins_fail(struct fs *fs)
{
	const struct keeper *keeper = fs_state(fs, FS_MODULE_CACHE);

	return keeper &&
	       (keeper->list_lost || (keeper->reported != 0 && keeper->reported != -ECANCELED));
}

static uint64_t run(void *arg)
{
	struct keeper *keeper = arg;

	if (clock_now_ms() >= keeper->touch_after_ms)
		touch_in_use(keeper);
	return keep_pinned(keeper);
}

static int module_cache_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	const struct fs_options *options = fs_options(fs);
	struct engine_stats stats;

	if (!options->cloud || !options->cloud->cache)
		return 0;
	struct keeper *keeper = calloc(1, sizeof(*keeper));
	if (!keeper)
		return -ENOMEM;
	*ret_state = keeper;
	keeper->fs = fs;
	keeper->engine = fs_engine(fs);
	keeper->cloud = options->cloud;
	engine_stats(keeper->engine, &stats);
	keeper->block_size = stats.block_size;
	mutex_init(&keeper->lock, "fs.keeper");
	keeper->resurvey = true;

	int r = options->store[0] == '/' ? pin_list_load(options->store, &keeper->pins) : 0;
	if (r < 0 && r != -ENOENT) {
		struct reterr why;
		(void)reterr_set(&why, r, "cannot read their list: %s. Pin them again",
				 strerror(-r));
		report_once(keeper, r, &why);
		keeper->list_lost = true;
	}
	if (keeper->cloud->cache->budget(keeper->cloud->arg) == 0)
		return 0;
	r = periodic_start("keeper", run, keeper, 0, &keeper->thread);
	return r < 0 ? reterr_set(err, r, "cannot start a thread: %s", strerror(-r)) : 0;
}

/* The thread outlasts `finish`, since the last writeback may wait for eviction. */
static void module_cache_stop(struct fs *fs, void *state)
{
	struct keeper *keeper = state;

	(void)fs;
	atomic_store(&keeper->stopping, true);
	periodic_stop(&keeper->thread);
	buf_done(&keeper->pins);
	free(keeper->selection.items);
	mutex_done(&keeper->lock);
	free(keeper);
}

const struct module module_cache = {.start = module_cache_start, .stop = module_cache_stop};
