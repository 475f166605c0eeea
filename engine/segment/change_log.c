/* The change feed (changes.h), and the totals of engine_stats(). */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/model/root_history.h"
#include "engine/changes.h"
#include "engine/core.h"
#include "engine/download.h"

void change_log_init(struct change_log *log)
{
	mutex_init(&log->lock, "engine.change_log");
	log->next = 1;
}

void change_log_done(struct change_log *log)
{
	mutex_done(&log->lock);
}

/* ---- Totals --------------------------------------------------------------------------------- */

static struct segment_totals totals_of(const struct engine_segment *segment)
{
	const bool of_tree =
		engine_class_is_tree(segment->class) ||
		(segment->class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&segment->uuid));
	const bool wanted = segment_wants_copies(segment) && !atomic_load(&segment->retired);

	if (segment_is_removed(segment))
		return (struct segment_totals){};
	return (struct segment_totals){
		.segments = segment_public_state(segment) != ENGINE_SEGMENT_VOLATILE,
		.segments_remote = segment->remote > 0,
		.other_segments = !of_tree,
		.bytes = segment->length,
		.bytes_remote = segment->remote,
		.file_bytes = of_tree || segment->class == ENGINE_CLASS_META ? segment->length : 0,
		.batch_bytes = uuid_is_root_batch(&segment->uuid) ? segment->length : 0,
		.backlog = wanted ? segment_absent_bytes(segment) : 0,
	};
}

/* The batch SEGMENT now has LENGTH bytes; 0 if it was removed. Takes no lock. */
static void note_batch(struct change_log *log, const struct uuid *segment, uint64_t length)
{
	struct root_batch batch;

	if (!root_batch_parse(segment, &batch))
		return;
	(void)atomic_fetch_add(&log->batch_changes, 1);
	uint64_t oldest = atomic_load(&log->batch_oldest);
	while (length > 0 && (oldest == 0 || batch.first < oldest))
		if (atomic_compare_exchange_weak(&log->batch_oldest, &oldest, batch.first))
			break;
}

void change_log_count(struct engine_segment *segment)
{
	struct change_log *log = &segment_engine(segment)->changes;
	const struct segment_totals old = segment->totals;
	const struct segment_totals now = totals_of(segment);

	if (now.batch_bytes != old.batch_bytes)
		note_batch(log, &segment->uuid, now.bytes);
	segment->totals = now;
	mutex_lock(&log->lock);
	log->totals.segments += now.segments - old.segments;
	log->totals.segments_remote += now.segments_remote - old.segments_remote;
	log->totals.other_segments += now.other_segments - old.other_segments;
	log->totals.file_bytes += now.file_bytes - old.file_bytes;
	log->totals.batch_bytes += now.batch_bytes - old.batch_bytes;
	log->totals.bytes += now.bytes - old.bytes;
	log->totals.bytes_remote += now.bytes_remote - old.bytes_remote;
	log->totals.backlog += now.backlog - old.backlog;
	mutex_unlock(&log->lock);
}

static void count_open(void *arg, struct engine_segment *segment)
{
	struct engine_stats *stats = arg;

	change_log_count(segment);
	if (!stats || segment_is_removed(segment))
		return;
	stats->bytes_pending += segment->length - segment->durable;
	stats->open_parts += segment->open_part != nullptr;
}

/* Adds what only open segments have to STATS, which may be nullptr. */
static struct segment_totals current_totals(struct engine *e, struct engine_stats *stats)
{
	segment_each_open(e, count_open, stats);
	mutex_lock(&e->changes.lock);
	const struct segment_totals totals = e->changes.totals;
	mutex_unlock(&e->changes.lock);
	return totals;
}

void change_log_stats(struct engine *e, struct engine_stats *stats)
{
	const struct segment_totals totals = current_totals(e, stats);

	stats->segments = totals.segments;
	stats->segments_remote = totals.segments_remote;
	stats->bytes_stored = totals.bytes;
	stats->bytes_remote = totals.bytes_remote;
}

struct engine_shares engine_shares(struct engine *e)
{
	const struct segment_totals totals = current_totals(e, nullptr);

	return (struct engine_shares){.file_bytes = totals.file_bytes,
				      .other_bytes =
					      totals.bytes - totals.file_bytes - totals.batch_bytes,
				      .other_segments = totals.other_segments};
}

/* An inherited segment is never open, so its total is always current. */
uint64_t engine_download_backlog(struct engine *e)
{
	mutex_lock(&e->changes.lock);
	const uint64_t backlog = e->changes.totals.backlog;
	mutex_unlock(&e->changes.lock);
	return backlog;
}

/* ---- The feed ------------------------------------------------------------------------------- */

static struct segment_change change_of(const struct engine_segment *segment)
{
	return (struct segment_change){engine_segment_number(segment), segment->uuid};
}

void change_log_note(struct engine_segment *segment)
{
	struct change_log *log = &segment_engine(segment)->changes;

	change_log_count(segment);
	mutex_lock(&log->lock);
	log->ring[log->next++ % CHANGE_LOG_SIZE] = change_of(segment);
	mutex_unlock(&log->lock);
}

struct changes {
	struct segment_change *items;
	size_t count, capacity;
	int result;
};

static void add_change(struct changes *changes, struct segment_change change)
{
	if (changes->result == 0)
		changes->result = ARRAY_APPEND(changes, items, change);
}

static void add_open(void *changes, struct engine_segment *segment)
{
	add_change(changes, change_of(segment));
}

/* Returns the position after the last change. */
static uint64_t add_logged(struct changes *changes, struct change_log *log, uint64_t from)
{
	mutex_lock(&log->lock);
	const uint64_t next = log->next;
	if (from == 0 || next - from > CHANGE_LOG_SIZE)
		changes->result = -ESTALE;
	for (; changes->result == 0 && from < next; from++)
		add_change(changes, log->ring[from % CHANGE_LOG_SIZE]);
	mutex_unlock(&log->lock);
	return next;
}

int engine_changes(struct engine *e, uint64_t *cursor, engine_change_fn *fn, void *arg)
{
	struct changes changes = {};

	/* In this order: a segment is logged before it leaves the open list. */
	segment_each_open(e, add_open, &changes);
	const uint64_t next = add_logged(&changes, &e->changes, *cursor);
	int r = changes.result;
	SORT(changes.items, changes.count, compare_u32);
	for (size_t i = 0; r >= 0 && i < changes.count; i++)
		if (i == 0 || changes.items[i].number != changes.items[i - 1].number)
			r = fn(arg, changes.items[i].number, &changes.items[i].uuid);
	if (r >= 0 || r == -ESTALE)
		*cursor = next;
	free(changes.items);
	return r < 0 ? r : 0;
}
