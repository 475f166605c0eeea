/* Sets and enforces the limit on disk usage; see limit.h. */
#include "engine/space/limit.h"

#include <errno.h>

#include "base/compare.h"
#include "base/text/text_size.h"
#include "engine/core.h"
#include "engine/resident.h"

static uint64_t clamp(uint64_t value, uint64_t low, uint64_t high)
{
	return value < low ? low : value > high ? high : value;
}

/* ---- The cache's share ----------------------------------------------------------------------- */

constexpr int FREE_SHARE = 5; /* the cache and downloads leave this fraction to other programs */

void engine_set_cache(struct engine *e, const struct engine_cache *cache)
{
	atomic_store(&e->limit.cache, cache);
}

static uint64_t free_min(const struct engine *e)
{
	const struct engine_cache *cache = atomic_load(&e->limit.cache);

	return cache ? cache->free_min : 0;
}

static struct engine_cache_usage cache_usage(struct engine *e)
{
	const struct engine_cache *cache = atomic_load(&e->limit.cache);
	const struct engine_cache_usage usage = cache ? cache->usage(e->options.room_arg)
						      : (struct engine_cache_usage){};

	if (e->options.disk_max > 0)
		atomic_store(&e->limit.pinned, usage.pinned);
	return usage;
}

uint64_t engine_cache_borrowed(struct engine *e)
{
	return cache_usage(e).borrowed;
}

/* The free space, if the cache gave back what it has borrowed. */
static uint64_t obtainable(struct engine *e, uint64_t *ret_total)
{
	return engine_cache_borrowed(e) + engine_disk_unreserved(e, ret_total);
}

/* The part of SPACE that need not stay free. */
static uint64_t usable_of(const struct engine *e, uint64_t space)
{
	return size_minus(size_minus(space, atomic_load(&e->limit.floor)), free_min(e));
}

static uint64_t slack(uint64_t limit)
{
	constexpr int SHARE = 32;
	constexpr int SLACK_MIN = 4 << 20;
	constexpr int SLACK_MAX = 128 << 20;

	return clamp(limit / SHARE, SLACK_MIN, SLACK_MAX);
}

bool engine_cache_room(struct engine *e, uint64_t wanted, struct engine_cache_room *ret)
{
	uint64_t total;
	const uint64_t available = obtainable(e, &total), limit = engine_disk_max(e);
	const uint64_t data = engine_evicts(e) ? engine_disk_evictable(e) : 0;
	const uint64_t spare = size_minus(usable_of(e, available), wanted);
	const bool fixed = e->options.disk_max > 0;

	*ret = (struct engine_cache_room){
		.disk = spare - clamp(total / FREE_SHARE, 0, spare / 2),
		.limit = fixed ? size_minus(limit, engine_disk_used(e) + slack(limit)) : UINT64_MAX,
		.shared = usable_of(e, available + cache_usage(e).pinned + data),
	};
	return total > 0;
}

bool engine_cache_shrink(struct engine *e, uint64_t wanted)
{
	const uint64_t before = engine_cache_borrowed(e);

	if (before == 0)
		return false;
	atomic_load(&e->limit.cache)->fit(e->options.room_arg, wanted);
	return engine_cache_borrowed(e) < before;
}

static uint64_t cache_hot_since(struct engine *e, uint64_t time_ns)
{
	const struct engine_cache *cache = atomic_load(&e->limit.cache);

	return cache ? cache->hot_since(e->options.room_arg, time_ns) : 0;
}

uint64_t engine_cache_demand(struct engine *e, uint64_t time_ns)
{
	/* Other evictors start from engine_disk_max(), which leaves out the pinned bytes. */
	const bool pins = e->options.disk_max > 0 && e->options.member == ENGINE_ALONE &&
			  free_min(e) == 0;

	return cache_hot_since(e, time_ns) + (pins ? cache_usage(e).pinned : 0);
}

/* ---- The limit ------------------------------------------------------------------------------- */

void engine_set_eviction(struct engine *e, const struct engine_eviction *eviction)
{
	atomic_store(&e->limit.eviction, eviction);
}

bool engine_limit_is_auto(const struct engine *e)
{
	const struct engine_eviction *eviction = atomic_load(&e->limit.eviction);

	return eviction && eviction->automatic;
}

bool engine_evicts(const struct engine *e)
{
	return e->options.disk_max > 0 || engine_limit_is_auto(e);
}

uint64_t engine_free_min_unevicted(const struct engine *e)
{
	return engine_evicts(e) ? 0 : free_min(e);
}

/* Whether the limit depends on the free space. */
static bool follows_disk(const struct engine *e)
{
	return engine_limit_is_auto(e) || (e->options.disk_max > 0 && free_min(e) > 0);
}

uint64_t engine_disk_max(const struct engine *e)
{
	const uint64_t limit = atomic_load(&e->limit.bytes),
		       fitting = atomic_load(&e->limit.fitting);

	return clamp(limit - clamp(atomic_load(&e->limit.pinned), 0, limit / 2), 0,
		     fitting ? fitting : UINT64_MAX);
}

void engine_limit_resize(struct engine *e, uint64_t size)
{
	atomic_store(&e->limit.bytes, size);
}

void engine_limit_leave(struct engine *e, uint64_t size)
{
	atomic_store(&e->limit.floor, size);
}

static uint64_t unevictable(const struct usage_bytes *usage)
{
	return usage->of[USAGE_LOG] + usage->of[USAGE_METADATA];
}

static uint64_t charged_of(const struct usage_bytes *usage, uint64_t limit)
{
	return usage->of[USAGE_DATA] + clamp(unevictable(usage), 0, limit ? limit / 2 : UINT64_MAX);
}

/* The limit under which data fills most of the space that it has or could get. */
static uint64_t fitting_limit(struct engine *e, const struct usage_bytes *usage, uint64_t available)
{
	/* Below the minimum, the tails of open segments would leave no room. */
	constexpr int SPARE_SHARE = 16;
	constexpr int LIMIT_MIN = 64 << 20;
	constexpr int BLOCKS_MIN = 12;
	const uint64_t usable = usable_of(e, usage->of[USAGE_DATA] + available);
	const uint64_t data = usable - usable / SPARE_SHARE;
	const uint64_t least = clamp(BLOCKS_MIN * e->superblock.block_size, LIMIT_MIN, UINT64_MAX);

	return clamp(data + clamp(unevictable(usage), 0, data), least, UINT64_MAX);
}

uint64_t engine_limit_update(struct engine *e)
{
	uint64_t total = 0;
	const uint64_t available = follows_disk(e) ? obtainable(e, &total) : 0;

	if (total == 0)
		return engine_disk_max(e);
	const struct usage_bytes usage = disk_usage_totals(e);
	const uint64_t limit = fitting_limit(e, &usage, available);
	if (!engine_limit_is_auto(e)) {
		atomic_store(&e->limit.fitting, limit);
		return engine_disk_max(e);
	}
	const uint64_t yielded = usage.of[USAGE_DATA] > 0 ? cache_hot_since(e, 0) : 0;
	if (engine_disk_max(e) == 0 && charged_of(&usage, limit) + yielded <= limit - limit / 4)
		return 0;
	if (atomic_exchange(&e->limit.bytes, limit) == 0)
		atomic_load(&e->limit.eviction)->begins(e->options.room_arg);
	return limit;
}

uint64_t engine_disk_charged(struct engine *e)
{
	const struct usage_bytes usage = disk_usage_totals(e);

	return charged_of(&usage, engine_disk_max(e));
}

uint64_t engine_disk_evictable(struct engine *e)
{
	return disk_usage_totals(e).of[USAGE_DATA];
}

uint64_t limit_part_size(const struct engine *e)
{
	constexpr int SHARE = 16;
	constexpr int PART_MIN = 16 << 20;
	const uint64_t limit = engine_disk_max(e);

	return limit ? clamp(limit / SHARE, PART_MIN, UINT64_MAX) : UINT64_MAX;
}

/*
 * A download stops at 5/8 of the limit, well before eviction begins at 3/4. It also leaves a fifth of
 * the disk free for other stores and programs, unless this store is tiny beside the free space.
 */
uint64_t limit_download_room(struct engine *e, uint64_t *ret_total)
{
	constexpr int TINY_SHARE = 100;

	(void)engine_cache_shrink(e, 0);
	const uint64_t available = obtainable(e, ret_total);
	const uint64_t usable = usable_of(e, available);
	const struct usage_bytes usage = disk_usage_totals(e);
	const uint64_t limit = engine_limit_is_auto(e) ? fitting_limit(e, &usage, available)
						       : engine_disk_max(e);
	const uint64_t charged = charged_of(&usage, limit);

	const uint64_t room = clamp(size_minus(usable, *ret_total / FREE_SHARE),
				    size_minus(usable / TINY_SHARE, charged), UINT64_MAX);
	return limit ? clamp(room, 0, size_minus(limit / 8 * 5, charged)) : room;
}

uint64_t engine_backlog_max(struct engine *e)
{
	const uint64_t limit = engine_disk_max(e);
	const struct usage_bytes usage = disk_usage_totals(e);
	const uint64_t taken = clamp(unevictable(&usage), 0, limit / 2) +
			       clamp(limit_part_size(e), 0, e->geometry.data_size);

	return limit - clamp(taken, 0, limit);
}

/* Whether appends go on above the limit once a wait has failed. */
static bool is_soft(const struct engine *e)
{
	return engine_limit_is_auto(e) && free_min(e) == 0;
}

void limit_stats(struct engine *e, struct engine_stats *stats)
{
	stats->disk_max = engine_disk_max(e);
	if (stats->disk_max == 0)
		return;
	stats->disk_used = engine_disk_used(e);
	stats->disk_max_stops = stats->disk_used > stats->disk_max && !is_soft(e) &&
				atomic_load(&e->limit.exceeded);
}

/* ---- Waiting --------------------------------------------------------------------------------- */

uint64_t engine_throttle(struct engine *e, uint64_t size)
{
	const struct engine_eviction *eviction = atomic_load(&e->limit.eviction);

	if (!eviction || (engine_disk_max(e) == 0 && !atomic_load(&e->keeper_uploads)))
		return UINT64_MAX;
	return eviction->throttle(e->options.room_arg, size);
}

bool limit_reclaim_pinned(struct engine *e, uint64_t frees)
{
	constexpr int WAIT_MS = 1000;

	if (frees != atomic_load(&e->points.frees))
		return true;
	int r = engine_pins_reclaim(e, 0);
	if (r != -EAGAIN || !e->options.wait_for_room)
		return frees != atomic_load(&e->points.frees);
	(void)engine_pins_reclaim(e, WAIT_MS);
	return true;
}

/* Returns whether to check again. */
static bool await_eviction(struct engine *e)
{
	const struct engine_options *options = &e->options;
	const uint64_t frees = atomic_load(&e->points.frees);

	return (options->wait_for_room && options->wait_for_room(options->room_arg) == 0) ||
	       (!is_soft(e) && limit_reclaim_pinned(e, frees));
}

/* Releases APPENDING while it waits, so that sealing and eviction may work on this segment. */
static bool await_unlatched(struct engine_segment *segment)
{
	if (!segment_engine(segment)->options.wait_for_room)
		return false;
	segment_lock(segment);
	segment_release(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	const bool again = await_eviction(segment_engine(segment));
	segment_lock(segment);
	segment_take(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	return again;
}

/* A wait has failed. Most appends pass no ERR, so a fixed limit is also reported, once per episode. */
static int give_up(struct engine *e, struct reterr *err)
{
	const bool known = atomic_exchange(&e->limit.exceeded, true);
	char used[TEXT_SIZE_LENGTH], limit[TEXT_SIZE_LENGTH];
	struct reterr why;

	if (is_soft(e))
		return 0;
	int r = reterr_set(
		&why, -ENOSPC,
		"disk_max is reached, so writes fail: segments use %s of disk, and their limit, "
		"excluding the cache, is %s. Data that is not uploaded yet, or is still being written, "
		"cannot be evicted",
		text_size(engine_disk_used(e), used), text_size(engine_disk_max(e), limit));
	if (!known)
		engine_report(e, &why);
	return reterr_set(err, r, "%s", why.text);
}

static bool is_waived(const struct engine *e)
{
	return is_soft(e) && atomic_load(&e->limit.exceeded);
}

uint64_t engine_room(struct engine *e)
{
	const uint64_t limit = engine_disk_max(e), charged = engine_disk_charged(e);

	if (charged > limit)
		return is_waived(e) ? limit : 0;
	return limit - charged + slack(limit) / 2;
}

int engine_await_room(struct engine *e)
{
	return engine_room(e) > 0 || await_eviction(e) ? 0 : give_up(e, nullptr);
}

bool engine_await_disk(struct engine *e)
{
	const uint64_t limit = follows_disk(e) ? engine_limit_update(e) : 0;

	return limit > 0 && engine_disk_charged(e) > limit && await_eviction(e);
}

static bool is_exempt(struct engine_segment *segment)
{
	segment_lock(segment);
	/* An import is evictable only when complete, so it would wait for itself. */
	const bool exempt = segment_latched(segment, SEGMENT_RESTORING) ||
			    (segment_latched(segment, SEGMENT_IMPORTING) && segment->length > 0);
	segment_unlock(segment);
	/* The sealer writes root batches, and eviction depends on that thread. */
	return exempt || uuid_is_root_batch(&segment->uuid);
}

/* The tree holds locks. It has admitted its bytes, but an automatic limit may have dropped since. */
static bool tree_may_exceed(struct engine *e, uint64_t used, uint64_t limit)
{
	uint64_t total;

	return used - limit <= slack(limit) ||
	       (follows_disk(e) &&
		(engine_limit_is_auto(e) || used <= atomic_load(&e->limit.bytes)) &&
		engine_disk_unreserved(e, &total) >
			atomic_load(&e->limit.floor) / 2 + free_min(e) / 2);
}

/* Without eviction, only a refusal keeps free_min. The tree and a leader have admitted their bytes. */
static int check_free_min(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	const uint64_t least = engine_free_min_unevicted(e);
	uint64_t total;

	if (least == 0 || engine_class_is_tree(segment->class) ||
	    e->options.member == ENGINE_FOLLOWER || obtainable(e, &total) >= least ||
	    is_exempt(segment))
		return 0;
	return reterr_set(
		err, -ENOSPC,
		"the disk has less space than free_min: lower that, or use disk_max=auto");
}

int limit_check(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	const uint64_t limit = engine_limit_update(e);

	(void)engine_cache_shrink(e, 0);
	if (limit == 0)
		return check_free_min(segment, err);
	if (is_exempt(segment))
		return 0;
	const struct usage_bytes usage = disk_usage_totals(e);
	const uint64_t charged = charged_of(&usage, limit);
	/* The log holds file data, and grows without bound while checkpoints wait for the remote. */
	const uint64_t used =
		clamp(usage.of[USAGE_DATA] + usage.of[USAGE_LOG], charged, UINT64_MAX);
	bool waits = used > limit;

	if (waits && is_waived(e))
		return 0;
	/*
	 * A follower that refused bytes would stall the quorum, so up to twice the limit it only
	 * waits once. The leader's own limit bounds what the remote lacks.
	 */
	if (waits && e->options.member == ENGINE_FOLLOWER && charged / 2 <= limit) {
		segment->slowed = !segment->slowed;
		if (segment->slowed)
			(void)await_unlatched(segment);
		return segment->slowed;
	}
	if (waits && engine_class_is_tree(segment->class) && tree_may_exceed(e, used, limit))
		return 0;
	/* An excess log costs one wait, which fails while the remote takes no uploads. */
	if (atomic_exchange(&segment->slowed, false) && charged <= limit)
		waits = false;
	if (waits && !await_unlatched(segment))
		return give_up(e, err) < 0 ? -ENOSPC : 1;
	atomic_store(&segment->slowed, waits);
	atomic_store(&e->limit.exceeded, false);
	return waits;
}
