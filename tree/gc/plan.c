/* Plans a collection: which segments to empty, in order of the gain for each byte copied. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "engine/damage.h"
#include "tree/gc/collector.h"

constexpr int GAIN_MIN = 256 << 10;   /* this and SMALL_SEGMENT_SIZE are lower on a small disk */
constexpr int LIVE_PERCENT_CHEAP = 3; /* waiting for less than this saves nothing */

/* Called before the census, so that bytes appended meanwhile are not taken for garbage. */
static void describe(struct collector *gc, struct tree_segment *segment, struct candidate *ret)
{
	struct engine_segment_info info;

	if (!segment->engine)
		return;
	engine_segment_info(gc->engine, segment->engine, &info);
	if (!gc_owns(gc, segment->engine, &info, segment))
		return;
	mutex_lock(&gc->log->lock);
	*ret = (struct candidate){
		.segment = segment,
		.length = info.length,
		.remote = info.remote,
		.live = atomic_load(&segment->staged) * PAGE_SIZE_,
		.open = segment == gc->log->data,
		.replayed = log_is_replayed(gc->log, info.class, &info.uuid),
	};
	mutex_unlock(&gc->log->lock);
	const struct segment_range all = {.segment = info.uuid, .to = UINT64_MAX};
	if (engine_damage_find(gc->engine, ENGINE_DAMAGE_ANY, &all, nullptr))
		ret->damage = DAMAGE_DEAD; /* until the census finds otherwise */
}

/* Whether anything but frame headers lies between the live bytes. True if in doubt. */
static bool has_dead_bytes(struct collector *gc, const struct candidate *c)
{
	struct engine_frame frames[256];
	uint64_t headers = 0, from = 0;
	size_t count;

	if (c->length - c->live > c->spans * ENGINE_FRAME_HEADER_SIZE)
		return true;
	while (engine_frames(gc->engine, c->segment->engine, from, frames, ARRAY_SIZE(frames),
			     &count) == 0) {
		if (count == 0)
			return c->live + headers != c->length;
		headers += count * ENGINE_FRAME_HEADER_SIZE;
		from = frames[count - 1].offset + 1;
	}
	return true;
}

static bool is_worthwhile(const struct candidate *c, unsigned percent, uint64_t segment_max)
{
	if (c->live * 100 < c->length * percent &&
	    c->length - c->live >= min_u64(GAIN_MIN, segment_max / 64))
		return true;
	/* Each checkpoint leaves short log segments behind, which the next one removes. */
	if (c->replayed)
		return false;
	return c->live * 100 < c->length * LIVE_PERCENT_BUSY || c->small;
}

static bool is_victim(struct collector *gc, const struct candidate *c, const struct goal *goal,
		      uint64_t segment_max)
{
	if (c->length == 0)
		return false;
	/* Unreadable live bytes cannot move, so copying the others would free nothing. */
	if (c->damage != DAMAGE_NONE)
		return c->damage == DAMAGE_DEAD;
	if (goal->percent == LIVE_PERCENT_ALL)
		return (c->segment->number < goal->horizon || c->replayed) && has_dead_bytes(gc, c);
	if (goal->percent == LIVE_PERCENT_DELETED)
		return !c->replayed && c->live * 100 < c->length * LIVE_PERCENT_DELETED;
	return goal->percent != LIVE_PERCENT_NONE && is_worthwhile(c, goal->percent, segment_max);
}

/* Optional victims come last, and in file order, so that one step takes those that interleave. */
static int by_priority(const void *left, const void *right)
{
	const struct candidate *a = left, *b = right;
	const uint64_t of_a = (a->live << 16) / a->length, of_b = (b->live << 16) / b->length;

	if (a->optional != b->optional)
		return a->optional ? 1 : -1;
	if (a->optional && a->order != b->order)
		return a->order < b->order ? -1 : 1;
	if (of_a != of_b)
		return of_a < of_b ? -1 : 1;
	return (int)a->segment->number - (int)b->segment->number;
}

[[nodiscard]] static int list_candidates(struct collector *gc, struct plan *plan, size_t *ret_count)
{
	size_t count = 0, capacity = 0;
	const struct tree_segment *last = nullptr;

	for (;;) {
		if (array_reserve_zeroed(&plan->victims, &capacity, count + 1,
					 sizeof(*plan->victims)) < 0)
			return -ENOMEM;
		struct tree_segment *segment = segment_after(gc->index, last ? last->number : 0);
		if (!segment)
			break;
		describe(gc, segment, &plan->victims[count]);
		count += plan->victims[count].segment != nullptr;
		last = segment;
	}
	*ret_count = count;
	return 0;
}

int plan_make(struct collector *gc, const struct goal *goal, struct plan *ret)
{
	struct census_request request = {.exact = goal->percent == LIVE_PERCENT_ALL,
					 .pause = gc_keep_up};
	const uint64_t segment_max = log_segment_max(gc->log);

	mutex_assert_held(&gc->lock);
	*ret = (struct plan){.count = 0};
	int r = list_candidates(gc, ret, &request.count);
	request.segments = ret->victims;
	if (r == 0)
		r = census_take(gc, &request, &ret->census);
	if (r == 0 && goal->defragments)
		r = layout_find_fixable(gc, ret->victims, request.count);
	if (r < 0)
		return r;
	for (size_t i = 0; i < request.count; i++) {
		struct candidate candidate = ret->victims[i];
		if (!candidate.segment->engine) /* a checkpoint has removed it meanwhile */
			continue;
		candidate.live = min_u64(candidate.live, candidate.length);
		candidate.small = !candidate.open &&
				  candidate.length < min_u64(SMALL_SEGMENT_SIZE, segment_max / 4);
		candidate.optional = !is_victim(gc, &candidate, goal, segment_max);
		if (!candidate.optional ||
		    (candidate.scatter == SCATTER_FIXABLE && candidate.length > 0)) {
			ret->victims[ret->count++] = candidate;
			ret->copied += candidate.live;
		} else {
			ret->kept += candidate.length - candidate.live;
		}
		if (candidate.damage == DAMAGE_LIVE) {
			ret->blocked_segments++;
			ret->blocked += candidate.length - candidate.live;
		}
	}
	qsort(ret->victims, ret->count, sizeof(*ret->victims), by_priority);
	return 0;
}

static bool is_cheap(const struct candidate *c)
{
	return c->small || c->live * 100 < c->length * LIVE_PERCENT_CHEAP;
}

uint64_t plan_defer(struct plan *plan, uint64_t allowance)
{
	const uint64_t kept = plan->kept;
	size_t first = plan->count;

	for (size_t i = plan->count; i-- > 0;) {
		const struct candidate victim = plan->victims[i];
		const uint64_t garbage = victim.length - victim.live;
		if (is_cheap(&victim) || plan->kept + garbage > allowance) {
			plan->victims[--first] = victim;
		} else {
			plan->kept += garbage;
			plan->copied -= victim.live;
		}
	}
	plan->count -= first;
	memmove(plan->victims, plan->victims + first, plan->count * sizeof(*plan->victims));
	return plan->kept - kept;
}

static void keep_victims(struct plan *plan, bool (*wanted)(const struct candidate *))
{
	size_t count = 0;

	for (size_t i = 0; i < plan->count; i++) {
		const struct candidate victim = plan->victims[i];
		if (wanted(&victim)) {
			plan->victims[count++] = victim;
		} else {
			plan->kept += victim.length - victim.live;
			plan->copied -= victim.live;
		}
	}
	plan->count = count;
}

static bool is_dead(const struct candidate *c)
{
	return c->live == 0;
}

void plan_keep_dead(struct plan *plan)
{
	keep_victims(plan, is_dead);
}

static bool is_worth_download(const struct candidate *c)
{
	const uint64_t gain = c->length - c->live + (c->small ? SMALL_SEGMENT_GAIN : 0);

	return c->damage != DAMAGE_NONE || min_u64(c->live, c->remote) <= gain;
}

void plan_weigh_downloads(struct plan *plan)
{
	keep_victims(plan, is_worth_download);
}

static bool needs_no_download(const struct candidate *c)
{
	return is_dead(c) || c->remote == 0;
}

void plan_limit(struct plan *plan, uint64_t copy_max)
{
	const size_t count = plan->count;

	keep_victims(plan, needs_no_download);
	while (plan->count > 1 && plan->copied - plan->victims[plan->count - 1].live >= copy_max) {
		const struct candidate *victim = &plan->victims[--plan->count];
		plan->kept += victim->length - victim->live;
		plan->copied -= victim->live;
	}
	plan->limited = plan->count < count;
}

/* Live bytes are fetched in whole blocks, with the garbage between them. */
static uint64_t download_max(const struct plan *plan)
{
	uint64_t size = 0;

	for (size_t i = 0; i < plan->count; i++)
		size += is_dead(&plan->victims[i]) ? 0 : plan->victims[i].remote;
	return size;
}

void plan_done(struct plan *plan)
{
	free(plan->victims);
}

int plan_estimate(struct collector *gc, unsigned percent, struct tree_estimate *ret)
{
	const struct goal goal = {.percent = percent,
				  .defragments = percent == LIVE_PERCENT_ALL,
				  .horizon = UINT32_MAX};
	struct plan plan;

	if (gc->log->options->follows || log_is_damaged(gc->log))
		return -EROFS;
	mutex_lock(&gc->lock);
	int r = plan_make(gc, &goal, &plan);
	mutex_unlock(&gc->lock);
	if (r == 0)
		*ret = (struct tree_estimate){.live = plan.census.live,
					      .garbage = plan.census.garbage,
					      .freed = size_minus(plan.census.garbage, plan.kept),
					      .copied = plan.copied,
					      .download = download_max(&plan),
					      .blocked_segments = plan.blocked_segments,
					      .blocked = plan.blocked};
	plan_done(&plan);
	return r;
}
