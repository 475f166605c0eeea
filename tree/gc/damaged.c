/*
 * Removes damaged segments in the background, once no file or snapshot needs their corrupt or lost
 * bytes. Finding that out takes a census, which is repeated only after the tree or the damage has
 * changed (gc.damage_checked), and not before gc.damage_check_ms.
 */
#include "base/clock.h"
#include "engine/damage.h"
#include "tree/gc/collector.h"

constexpr int CHECK_SHARE = 50; /* checks take at most one part in this many of the time */
constexpr int CHECK_SHARE_LARGE = 1000;
constexpr int RETRY_MS = 10 * 60 * 1000; /* after a failed or futile collection */

/* The tree's segments that have damage. Unlike a plan, this includes the runs. */
static uint64_t count_damaged(struct collector *gc)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;
	uint64_t count = 0;
	uint32_t at = 0;

	while ((segment = engine_segment_next(gc->engine, info.number))) {
		engine_segment_info(gc->engine, segment, &info);
		const struct segment_range all = {.segment = info.uuid, .to = UINT64_MAX};
		if (engine_damage_find(gc->engine, ENGINE_DAMAGE_ANY, &all, nullptr) &&
		    gc_owns(gc, segment, &info, segment_by_uuid(gc->index, &info.uuid, &at)))
			count++;
	}
	return count;
}

/* Returns 1 if a damaged segment can be removed. */
[[nodiscard]] static int has_removable(struct collector *gc)
{
	const uint64_t damaged = count_damaged(gc), start_ms = clock_now_ms();
	struct plan plan;

	if (damaged == 0)
		return 0;
	const int r = plan_make(gc, &(struct goal){.percent = LIVE_PERCENT_NONE}, &plan);
	const bool any = plan.blocked_segments < damaged;
	plan_done(&plan);
	gc->damage_check_ms = start_ms + (gc_is_large(gc) ? CHECK_SHARE_LARGE : CHECK_SHARE) *
						 (clock_now_ms() - start_ms);
	return r < 0 ? r : any;
}

[[nodiscard]] static int collect_if_due(struct collector *gc)
{
	const uint64_t changes =
		1 + atomic_load(&gc->index->changes) + engine_damage_changes(gc->engine);

	if (changes == gc->damage_checked || clock_now_ms() < gc->damage_check_ms)
		return 0;
	int r = has_removable(gc);
	if (r == 0) {
		gc->damage_checked = changes;
		return 0;
	}
	const uint64_t before = count_damaged(gc);
	if (r > 0)
		r = gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_NONE, .forced = true});
	if (count_damaged(gc) >= before)
		gc->damage_check_ms = clock_now_ms() + RETRY_MS;
	return r;
}

int gc_run_damaged(struct collector *gc)
{
	/* Remote metadata is rewritten only as localize.c decides. */
	if (engine_damage_bytes(gc->engine, ENGINE_DAMAGE_ANY) == 0 || gc->log->read_only ||
	    atomic_load(&gc->locality) != METADATA_LOCAL || index_is_remote(gc->index))
		return 0;
	mutex_lock(&gc->lock);
	int r = collect_if_due(gc);
	mutex_unlock(&gc->lock);
	return r;
}
