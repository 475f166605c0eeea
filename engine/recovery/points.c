/*
 * Recovery points, and the removed segments that they pin; engine.h has the contract.
 *
 * A point is a cut through two orders: it contains the segments that were created before it and not
 * retired before it. No per-segment reference counts are needed, and commits take no part.
 *
 * The cut is made first, and lengths are read afterwards, in any order. That suffices, because a
 * root is published, and a log segment of the tree gets its header, only when its dependencies are
 * durable, and because a segment is removed only when its replacement is durable. A log segment may
 * be created long before that, so it stays empty in the points that precede its first append.
 *
 * Only the length of the newest log segment is part of the cut. A later transaction may name an atom
 * that the point lacks, and replay notices that only in segments of ENGINE_CLASS_LOG.
 *
 * Lock order: points.lock, then segment.lock or the root log's.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/cond.h"
#include "engine/core.h"
#include "engine/follow.h"

struct point {
	struct engine_point public; /* first; only LAST can change, under points.lock */
	struct engine *engine;      /* nullptr once that is closed */
	enum engine_pin pin;
	atomic_bool broken;
	struct point *older; /* under points.lock */
	uint32_t log;        /* points.log at the cut, */
	uint64_t log_length; /* and its durable length */
	/* Frozen lengths, by segment number. Unused with ENGINE_PIN_UPLOAD. */
	struct engine_position *positions;
	size_t count, capacity;
};

void points_init(struct points *points)
{
	mutex_init(&points->lock, "engine.points");
	cond_init_monotonic(&points->changed);
}

void points_done(struct points *points)
{
	(void)pthread_cond_destroy(&points->changed);
	mutex_done(&points->lock);
}

static void points_lock(struct engine *e)
{
	mutex_lock(&e->points.lock);
}

static void points_unlock(struct engine *e)
{
	mutex_unlock(&e->points.lock);
}

static bool contains(const struct point *point, const struct engine_segment *segment)
{
	const uint64_t retired = atomic_load(&segment->retired);

	return !atomic_load(&point->broken) &&
	       engine_segment_number(segment) <= point->public.last &&
	       (retired == 0 || point->public.number < retired);
}

/* Under points.lock: the oldest point of kind PIN that contains SEGMENT, or nullptr. */
static struct point *pinned_by(const struct engine_segment *segment, enum engine_pin pin)
{
	struct point *oldest = nullptr;

	for (struct point *point = segment_engine(segment)->points.newest; point;
	     point = point->older)
		if (point->pin == pin && contains(point, segment))
			oldest = point;
	return oldest;
}

static bool is_pinned(const struct engine_segment *segment)
{
	return pinned_by(segment, ENGINE_PIN_BREAKABLE) || pinned_by(segment, ENGINE_PIN_UPLOAD);
}

/* ---- Retired segments ----------------------------------------------------------------------- */

bool points_retire(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	points_lock(e);
	segment_lock(segment);
	const bool pinned = segment->durable > 0 && is_pinned(segment);
	atomic_store(&segment->retired, e->points.taken + 1);
	disk_usage_touch(segment);
	change_log_note(segment);
	segment_unlock(segment);
	if (pinned) {
		segment->retired_next = e->points.retired;
		e->points.retired = segment;
		atomic_store(&e->segments_changed_ns, e->clock->wall_ns(e->clock));
		(void)atomic_fetch_add(&e->counters.segments_removed, 1);
	}
	points_unlock(e);
	return pinned;
}

static uint64_t local_size(struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(segment_engine(segment), segment, &info);
	return info.physical;
}

/* Under points.lock, which it drops: deletes the retired segments that no point contains. */
static void purge_unpinned(struct engine *e)
{
	struct engine_segment *unpinned = nullptr, *segment;
	uint64_t size = 0;

	mutex_assert_held(&e->points.lock);
	for (struct engine_segment **link = &e->points.retired; (segment = *link);) {
		if (is_pinned(segment)) {
			link = &segment->retired_next;
			continue;
		}
		*link = segment->retired_next;
		segment->retired_next = unpinned;
		unpinned = segment;
		size += local_size(segment);
	}
	if (unpinned) {
		e->points.purging++;
		e->points.unpurged += size;
		points_unlock(e);
		while ((segment = unpinned)) {
			unpinned = segment->retired_next;
			const uint64_t part = unpinned ? min_u64(size, local_size(segment)) : size;
			size -= part;
			e->points.unpurged -= part;
			segment_purge(segment);
		}
		points_lock(e);
		e->points.purging--;
		(void)atomic_fetch_add(&e->points.frees, 1);
	}
	(void)pthread_cond_broadcast(&e->points.changed);
}

/* Under points.lock. */
static void break_points_with(const struct engine_segment *segment)
{
	for (struct point *point = segment_engine(segment)->points.newest; point;
	     point = point->older)
		if (contains(point, segment))
			atomic_store(&point->broken, true);
}

void points_free_uuid(struct engine *e, const struct uuid *uuid)
{
	points_lock(e);
	for (struct engine_segment *s = e->points.retired; s; s = s->retired_next)
		if (uuid_equal(&s->uuid, uuid))
			break_points_with(s);
	purge_unpinned(e);
	while (e->points.purging > 0)
		cond_wait(&e->points.changed, &e->points.lock);
	points_unlock(e);
}

void points_close(struct engine *e, bool purge)
{
	points_lock(e);
	for (struct point *point = e->points.newest; point; point = point->older) {
		atomic_store(&point->broken, true);
		point->engine = nullptr;
	}
	e->points.newest = nullptr;
	if (purge)
		purge_unpinned(e);
	points_unlock(e);
}

/* ---- Space ---------------------------------------------------------------------------------- */

static void part_closed(struct engine *e)
{
	points_lock(e);
	e->points.closing--;
	(void)atomic_fetch_add(&e->points.frees, 1);
	(void)pthread_cond_broadcast(&e->points.changed);
	points_unlock(e);
}

void points_await_close(struct engine *e, struct part *part)
{
	if (part->location != ENGINE_LOCAL) /* frees next to nothing, and its readers are slow */
		return;
	points_lock(e);
	part->awaited_by = e;
	part->on_close = part_closed;
	e->points.closing++;
	points_unlock(e);
}

uint64_t engine_pinned_size(struct engine *e)
{
	points_lock(e);
	uint64_t size = e->points.unpurged;
	for (struct engine_segment *s = e->points.retired; s; s = s->retired_next)
		size += local_size(s);
	points_unlock(e);
	return size;
}

/*
 * Under points.lock: the earliest retired segment whose space returns if its points are broken, or
 * nullptr. RET_UPLOAD: the uploader pins space.
 */
static struct engine_segment *reclaimable(struct engine *e, bool *ret_upload)
{
	struct engine_segment *earliest = nullptr;

	mutex_assert_held(&e->points.lock);
	*ret_upload = false;
	for (struct engine_segment *s = e->points.retired; s; s = s->retired_next) {
		if (local_size(s) == 0)
			continue;
		if (pinned_by(s, ENGINE_PIN_UPLOAD))
			*ret_upload = true;
		else
			earliest = s;
	}
	return earliest;
}

int engine_pins_reclaim(struct engine *e, uint64_t wait_ms)
{
	constexpr int CLOSE_WAIT_MS = 30000;
	const struct timespec until = cond_deadline(wait_ms);
	const struct timespec closed_by = cond_deadline(CLOSE_WAIT_MS);
	bool upload, overdue = false;
	int r = 1;

	points_lock(e);
	const uint64_t frees = atomic_load(&e->points.frees);
	while (r == 1 && frees == atomic_load(&e->points.frees)) {
		const struct engine_segment *segment = reclaimable(e, &upload);
		if (e->points.purging > 0) {
			cond_wait(&e->points.changed, &e->points.lock);
		} else if (e->points.closing > 0 && !overdue) {
			overdue = cond_timedwait(&e->points.changed, &e->points.lock, &closed_by) !=
				  0;
		} else if (segment) {
			break_points_with(segment);
			purge_unpinned(e);
		} else if (!upload) {
			r = 0;
		} else if (cond_timedwait(&e->points.changed, &e->points.lock, &until)) {
			r = -EAGAIN;
		}
	}
	points_unlock(e);
	return r;
}

/* ---- Points --------------------------------------------------------------------------------- */

void points_begin_log(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	points_lock(e);
	atomic_store(&segment->first_point, e->points.taken + 1);
	e->points.log = engine_segment_number(segment);
	points_unlock(e);
}

/* The durable length of SEGMENT (may be nullptr) now, or 0 if POINT does not contain it. */
static uint64_t current_length(const struct point *point, struct engine_segment *segment)
{
	if (!segment || !contains(point, segment))
		return 0;
	segment_lock(segment);
	/* An import counts once it is complete. The replica of one has a later epoch. */
	const bool importing = segment->class == ENGINE_CLASS_RESTORED &&
			       segment->state == SEGMENT_OPEN && segment->epoch <= 1;
	const bool later = point->public.number < atomic_load(&segment->first_point);
	const uint64_t length =
		importing || later || segment->state == SEGMENT_REMOVED ? 0 : segment->durable;
	segment_unlock(segment);
	const bool is_cut = engine_segment_number(segment) == point->log;
	return is_cut && point->log_length < length ? point->log_length : length;
}

/* Under points.lock, so that no segment that the log needs is retired before the cut is complete. */
static void cut_log(struct point *point)
{
	point->log = point->engine->points.log;
	struct engine_segment *log = point->log ? slot_at(point->engine, point->log) : nullptr;
	if (!log)
		return;
	segment_lock(log);
	point->log_length = log->durable;
	segment_unlock(log);
}

static int freeze_lengths(struct point *point)
{
	struct engine_segment *segment;

	for (uint32_t number = 0; number < point->public.last &&
				  (segment = segment_next_readable(point->engine, number));
	     number = engine_segment_number(segment)) {
		const uint64_t length = current_length(point, segment);
		if (length == 0)
			continue;
		int r = ARRAY_APPEND(point, positions, (struct engine_position){segment, length});
		if (r < 0)
			return r;
	}
	return 0;
}

int engine_point_take(struct engine *e, enum engine_pin pin, struct engine_point **ret)
{
	struct point *point = calloc(1, sizeof(*point));
	if (!point)
		return -ENOMEM;
	point->engine = e;
	point->pin = pin;
	points_lock(e);
	point->public.number = ++e->points.taken;
	point->public.time_ns = e->clock->wall_ns(e->clock);
	point->public.root_unreadable = engine_root_current(e, &point->public.root) == -EIO;
	cut_log(point);
	point->public.last = engine_number_last(e);
	point->older = e->points.newest;
	e->points.newest = point;
	points_unlock(e);

	int r = pin == ENGINE_PIN_UPLOAD ? 0 : freeze_lengths(point);
	if (r < 0)
		engine_point_release(&point->public);
	else
		*ret = &point->public;
	return r;
}

void engine_point_release(struct engine_point *handle)
{
	struct point *point = (struct point *)handle;
	if (!point)
		return;
	struct engine *e = point->engine;
	if (e) {
		points_lock(e);
		struct point **link = &e->points.newest;
		while (*link != point)
			link = &(*link)->older;
		*link = point->older;
		purge_unpinned(e);
		points_unlock(e);
	}
	free(point->positions);
	free(point);
}

void engine_point_pin_up_to(struct engine_point *handle, uint32_t last)
{
	struct engine *e = handle ? ((struct point *)handle)->engine : nullptr;

	if (!e)
		return;
	points_lock(e);
	handle->last = last;
	purge_unpinned(e);
	points_unlock(e);
}

bool engine_point_is_broken(const struct engine_point *handle)
{
	return atomic_load(&((const struct point *)handle)->broken);
}

/* The first frozen position above segment number AFTER, or nullptr. */
static const struct engine_position *frozen_after(const struct point *point, uint32_t after)
{
	size_t low = 0, high = point->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (engine_segment_number(point->positions[middle].segment) <= after)
			low = middle + 1;
		else
			high = middle;
	}
	return low < point->count ? &point->positions[low] : nullptr;
}

bool engine_point_at(const struct engine_point *handle, uint32_t number,
		     struct engine_position *ret)
{
	const struct point *point = (const struct point *)handle;

	if (!point->engine)
		return false;
	if (point->pin == ENGINE_PIN_UPLOAD) {
		ret->segment = slot_at(point->engine, number);
		ret->length = current_length(point, ret->segment);
		return ret->length > 0;
	}
	const struct engine_position *found = frozen_after(point, number - 1);
	if (!found || engine_segment_number(found->segment) != number)
		return false;
	*ret = *found;
	return true;
}

bool engine_point_next(const struct engine_point *handle, uint32_t after,
		       struct engine_position *ret)
{
	const struct point *point = (const struct point *)handle;
	const struct engine_segment *segment;

	if (!point->engine)
		return false;
	if (point->pin != ENGINE_PIN_UPLOAD) {
		const struct engine_position *found = frozen_after(point, after);
		if (found)
			*ret = *found;
		return found != nullptr;
	}
	while (after < handle->last && (segment = segment_next_readable(point->engine, after))) {
		after = engine_segment_number(segment);
		if (engine_point_at(handle, after, ret))
			return true;
	}
	return false;
}

bool engine_point_find(const struct engine_point *handle, const struct uuid *uuid,
		       struct engine_position *ret)
{
	struct engine *e = ((const struct point *)handle)->engine;
	const struct engine_segment *segment = e ? engine_segment_find_readable(e, uuid) : nullptr;

	return segment && engine_point_at(handle, engine_segment_number(segment), ret);
}
