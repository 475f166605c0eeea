/* The retainer's thread touches the files in use, surveys the pinned ones, and downloads what they lack. */
#include "fs/cache/retainer.h"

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

constexpr int TICK_MS = 250;
constexpr int SURVEY_PAUSE_MS = 1000;
constexpr int SURVEY_AGE_MS = 60000; /* the budget may shrink */
constexpr int FETCH_MS = 2000;       /* of downloads between two surveys, at least */
constexpr int RETRY_MS = 10000;
/* A pause lasts this many times the CPU time of the work before it. */
constexpr int PAUSE_FACTOR = 50;
constexpr int PAUSE_FACTOR_EVICTING = 4;
constexpr int FILE_SHARE =
	4; /* a file above this share of the budget counts only where it is read */

static uint64_t cpu_ms(void)
{
	struct timespec now = {};

	(void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* ---- Files in use ---- */

static int touch(void *arg, const struct located *located)
{
	const struct retainer *retainer = arg;

	if (located->local)
		engine_touch(located->segment, located->bytes.from);
	else
		retainer->cloud->cache->touch(retainer->cloud->arg, &located->pages);
	return 0;
}

/* The kernel serves a busy file from its page cache, so the reads that arrive here say little. */
static void touch_in_use(struct retainer *retainer)
{
	struct tree *tree = retainer_tree(retainer);
	const uint64_t began_ms = cpu_ms();

	if (!engine_evicts(retainer->engine) || tree_may_wait_for_cloud(tree))
		return;
	const size_t count = tree_take_in_use(tree, retainer->in_use, RETAINER_IN_USE_MAX);
	if (count == 0)
		return;
	const uint64_t budget = retainer->cloud->cache->budget(retainer->cloud->arg);
	struct retainer_walk walk = {.retainer = retainer,
				     .file_max = budget / FILE_SHARE + 1,
				     .fn = touch,
				     .arg = retainer};
	for (size_t i = 0; i < count; i++)
		(void)retainer_walk(&walk, retainer->in_use[i]); /* its reader gets the error */
	retainer->touch_after_ms = clock_now_ms() + PAUSE_FACTOR * (cpu_ms() - began_ms);
}

/* ---- Pinned files ---- */

/* Under the lock. */
static bool survey_is_due(const struct retainer *retainer)
{
	const uint64_t age_ms = clock_now_ms() - retainer->surveyed_ms;

	if (tree_log_is_unreachable(retainer_tree(retainer)))
		return false;
	if (retainer->resurvey || retainer->pins.size == 0)
		return retainer->resurvey;
	if (engine_wants_survey(retainer->engine))
		return age_ms >= PAUSE_FACTOR_EVICTING * retainer->survey_ms;
	if (age_ms < MAX(SURVEY_PAUSE_MS, PAUSE_FACTOR * retainer->survey_ms))
		return false;
	return tree_generation(retainer_tree(retainer)) != retainer->generation ||
	       retainer->cloud->cache->losses(retainer->cloud->arg) != retainer->losses ||
	       age_ms >= (retainer->reported ? RETRY_MS : SURVEY_AGE_MS);
}

static void request_survey(struct retainer *retainer)
{
	mutex_lock(&retainer->lock);
	retainer->resurvey = true;
	mutex_unlock(&retainer->lock);
}

/* Verifies and downloads for a limited time. A block that fails does not hold up the others. */
static int fetch_missing(struct retainer *retainer, const struct footprint *footprint,
			 struct reterr *err)
{
	const struct fs_cloud *cloud = retainer->cloud;
	const uint64_t until_ms =
		clock_now_ms() + MAX(FETCH_MS, PAUSE_FACTOR_EVICTING * retainer->survey_ms);
	bool fetched = false;
	int result = 0;
	size_t i = 0;

	while (i < footprint->count && clock_now_ms() < until_ms &&
	       !atomic_load(&retainer->stopping)) {
		const struct cell *cell = footprint->cells[i++];
		cloud->cache->verify(cloud->arg, &cell->needed);
		if (cell->local || retainer_has_cached(retainer, cell))
			continue;
		const int r = retainer_cache(retainer, cell, result < 0 ? nullptr : err);
		fetched |= r == 0 && retainer_has_cached(retainer, cell);
		if (result == 0 &&
		    engine_segment_find_stored(retainer->engine, &cell->needed.segment))
			result = r;
	}
	if (result < 0 && !fetched)
		retainer->fetch_after_ms = clock_now_ms() + RETRY_MS;
	else if (fetched || i < footprint->count)
		request_survey(retainer); /* which flushes the blocks, and goes on */
	return result;
}

static void report(const struct retainer *retainer, const char *what, int r,
		   const struct reterr *why)
{
	struct reterr event;

	if (r == 0 || r == -ECANCELED)
		return;
	(void)reterr_set(&event, r, "%s: %s", what, why->code ? why->text : strerror(-r));
	fs_report(retainer->fs, &event);
}

static void report_once(struct retainer *retainer, int r, const struct reterr *why)
{
	if (r != retainer->reported)
		report(retainer, "not all pinned files are kept on this disk", r, why);
	retainer->reported = r;
}

/* Copies the chunks that a survey has chosen. Returns whether any part may be free now. */
static bool move_to_cache(struct retainer *retainer, const struct footprint *footprint)
{
	bool moved = false;

	for (size_t i = 0; i < footprint->count && !atomic_load(&retainer->stopping); i++) {
		const struct cell *cell = footprint->cells[i];
		struct reterr why = {};
		if (!cell->moves || retainer_has_cached(retainer, cell))
			continue;
		const int r = retainer_cache(retainer, cell, &why);
		if (r == -ENOENT) /* it was collected, or is not uploaded yet */
			continue;
		if (r != retainer->copy_error)
			report(retainer,
			       "cannot copy pinned data to the cache, so its neighbours cannot be evicted",
			       r, &why);
		retainer->copy_error = r;
		moved |= r == 0 && retainer_has_cached(retainer, cell);
		if (r < 0 && r != -EBADMSG) /* a full disk or an outage would fail the others too */
			break;
	}
	return moved;
}

/* Returns the pause before the next round. */
static uint64_t keep_pinned(struct retainer *retainer)
{
	CLEANUP(footprint_done) struct footprint footprint = {};
	struct reterr err = {};

	mutex_lock(&retainer->lock);
	if (!survey_is_due(retainer)) {
		mutex_unlock(&retainer->lock);
		return TICK_MS;
	}
	const uint64_t began_ms = cpu_ms();
	retainer->resurvey = false;
	retainer->generation = tree_generation(retainer_tree(retainer));
	retainer->losses = retainer->cloud->cache->losses(retainer->cloud->arg);
	int r = retainer_survey(retainer, nullptr, &footprint, &err);
	mutex_unlock(&retainer->lock);
	retainer->survey_ms = cpu_ms() - began_ms;
	retainer->surveyed_ms = clock_now_ms();

	if (move_to_cache(retainer, &footprint)) {
		request_survey(retainer); /* at once: a writer may be waiting for those parts */
		return 0;
	}
	if (retainer->surveyed_ms < retainer->fetch_after_ms && footprint.count > 0)
		return TICK_MS;
	/* Of files that do not fit, each survey may choose other blocks, so none is downloaded. */
	if (r == 0)
		r = fetch_missing(retainer, &footprint, &err);
	else if (r == -EBADMSG)
		(void)fetch_missing(retainer, &footprint, nullptr);
	report_once(retainer, r, &err);
	return TICK_MS;
}

/* ---- The module ---- */

bool retainer_pins_fail(struct fs *fs)
{
	const struct retainer *retainer = fs_state(fs, FS_MODULE_CACHE);

	return retainer && (retainer->list_lost ||
			    (retainer->reported != 0 && retainer->reported != -ECANCELED));
}

static uint64_t run(void *arg)
{
	struct retainer *retainer = arg;

	if (clock_now_ms() >= retainer->touch_after_ms)
		touch_in_use(retainer);
	return keep_pinned(retainer);
}

static int module_cache_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	const struct fs_options *options = fs_options(fs);
	struct engine_stats stats;

	if (!options->cloud || !options->cloud->cache)
		return 0;
	struct retainer *retainer = calloc(1, sizeof(*retainer));
	if (!retainer)
		return -ENOMEM;
	*ret_state = retainer;
	retainer->fs = fs;
	retainer->engine = fs_engine(fs);
	retainer->cloud = options->cloud;
	engine_stats(retainer->engine, &stats);
	retainer->block_size = stats.block_size;
	mutex_init(&retainer->lock, "fs.retainer");
	retainer->resurvey = true;

	int r = options->store[0] == '/' ? pin_list_load(options->store, &retainer->pins) : 0;
	if (r < 0 && r != -ENOENT) {
		struct reterr why;
		(void)reterr_set(&why, r, "cannot read their list: %s. Pin them again",
				 strerror(-r));
		report_once(retainer, r, &why);
		retainer->list_lost = true;
	}
	if (retainer->cloud->cache->budget(retainer->cloud->arg) == 0)
		return 0;
	r = periodic_start("retainer", run, retainer, 0, &retainer->thread);
	return r < 0 ? reterr_set(err, r, "cannot start a thread: %s", strerror(-r)) : 0;
}

/* The thread outlasts `finish`, since the last writeback may wait for eviction. */
static void module_cache_stop(struct fs *, void *state)
{
	struct retainer *retainer = state;

	atomic_store(&retainer->stopping, true);
	periodic_stop(&retainer->thread);
	buf_done(&retainer->pins);
	free(retainer->selection.items);
	mutex_done(&retainer->lock);
	free(retainer);
}

const struct module module_cache = {.start = module_cache_start, .stop = module_cache_stop};
