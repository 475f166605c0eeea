/*
 * Shedding turns a wholly evicted segment of the tree into an inherited one, which has no files. The
 * checksums in the bucket then verify its bytes. The steps, and the state after a crash:
 *
 *   1. replace its parts in memory by one absent part   it is still evicted
 *   2. record it as inherited, also in the mirror     it is inherited, and its files are ignored
 *   3. delete sealed/<uuid>, then segments/<uuid>     the latter makes the next mount repeat this
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "engine/age.h"
#include "engine/core.h"
#include "engine/resident.h"
#include "engine/tier.h"

constexpr int SHED_LATCHES = SEGMENT_APPENDING | SEGMENT_SEALING;

struct shed_entry {
	uint32_t number;
	uint64_t size; /* of its files, estimated */
};

void shed_init(struct shed_queue *queue)
{
	mutex_init(&queue->lock, "engine.shed");
}

void shed_done(struct shed_queue *queue)
{
	free(queue->items);
	mutex_done(&queue->lock);
}

/* ---- One segment ---------------------------------------------------------------------------- */

/* Segment locked. Atoms need their index, and a repair needs the checksums. */
static bool may_shed(struct engine_segment *segment)
{
	segment_assert_locked(segment);
	if (segment->class != ENGINE_CLASS_TREE_DATA && segment->class != ENGINE_CLASS_TREE_LOG)
		return false;
	return segment->state == SEGMENT_SEALED && segment->full && !segment_is_removed(segment) &&
	       (engine_is_own(segment) || segment->has_parts) && segment->length > 0 &&
	       segment->remote == segment->length &&
	       !damage_find(segment, ENGINE_DAMAGE_ANY, 0, UINT64_MAX, nullptr);
}

/* Owns SHED_LATCHES. Closes the part's files. -ENOTEMPTY its marker holds bytes. */
static int close_part(struct engine_segment *segment, struct part *part)
{
	struct engine *e = segment_engine(segment);
	struct sealed *sealed;

	if (part->location == ENGINE_ABSENT)
		return 0;
	int r = part_acquire_sealed(e, &segment->uuid, part, nullptr, &sealed);
	if (r < 0)
		return r;
	if (sealed->data || sealed->local_from != part->end - part->start)
		r = -ENOTEMPTY;
	part_release_sealed(e, part, sealed);
	part_files_evicted(e, part);
	return r;
}

/* Segment locked: step 1. -EBUSY a reader has a part, and would miss its table. */
static int make_absent(struct engine_segment *segment)
{
	struct part *absent;

	segment_assert_locked(segment);
	for (size_t i = 0; i < segment->part_count; i++)
		if (atomic_load(&segment->parts[i]->refs) > 1)
			return -EBUSY;
	int r = part_new_absent(segment->length, &absent);
	if (r < 0)
		return r;
	while (segment->part_count > 0)
		part_unref(segment->parts[--segment->part_count]);
	segment->parts[segment->part_count++] = absent;
	segment->frames_end = segment->length;
	segment->loaded = LOADED_PARTS;
	disk_usage_touch(segment);
	segment->origin = ORIGIN_SHED;
	segment->has_parts = false;
	page_cache_drop(segment_engine(segment)->cache, engine_segment_number(segment));
	change_log_note(segment);
	return 0;
}

/* The mark flushes the mirror, and keeps damage to the record from passing for a torn write. */
static int delete_files(struct engine_segment *segment)
{
	int r = catalogue_mark(segment_engine(segment)->catalogue, nullptr);
	if (r == 0)
		r = segment_remove_dir(segment, PART_TABLE);
	return r < 0 ? r : segment_remove_dir(segment, PART_DATA);
}

/* Owns SHED_LATCHES. */
static int shed_latched(struct engine_segment *segment)
{
	int r = superblock_require(segment_engine(segment), SUPERBLOCK_INHERITS, nullptr);

	for (size_t i = 0; r == 0 && i < segment->part_count; i++)
		r = close_part(segment, segment->parts[i]);
	if (r < 0)
		return r;
	segment_lock(segment);
	r = make_absent(segment);
	segment_unlock(segment);
	if (r == 0)
		r = segment_record(segment, CATALOGUE_SEALED, nullptr);
	return r < 0 ? r : delete_files(segment);
}

/* Earlier versions evicted the log that a mount replays. If inherited, it would pass for a clone's. */
static int shed(struct engine_segment *segment)
{
	int r = 0;

	segment_lock(segment);
	if (segment_latched(segment, SHED_LATCHES) || engine_is_resident(segment)) {
		r = -EBUSY;
	} else if (may_shed(segment)) {
		segment_take(segment, SHED_LATCHES);
		segment_unlock(segment);
		r = shed_latched(segment);
		segment_lock(segment);
		segment_release(segment, SHED_LATCHES);
	}
	segment_unlock(segment);
	return r;
}

/* Reports the first of a series of failures. A read-only engine has reported its cause. */
static void note_result(struct engine_segment *segment, int r)
{
	struct engine *e = segment_engine(segment);
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (r == -EROFS || atomic_exchange(&e->shed.failing, r < 0) || r == 0)
		return;
	(void)reterr_set(
		&event, r,
		"cannot delete the files of the evicted segment %s: %s. Check the disk; the next mount tries again",
		uuid_format(&segment->uuid, uuid), strerror(-r));
	engine_report(e, &event);
}

/* ---- The queue ------------------------------------------------------------------------------ */

/* Without memory, the segment waits for the next mount. */
static bool enqueue(struct shed_queue *queue, struct engine_segment *segment)
{
	constexpr int TABLE_SHARE = 2500;
	constexpr int PART_OVERHEAD = 3 * DISK_BLOCK_SIZE;

	segment_lock(segment);
	const bool wanted = may_shed(segment);
	const struct shed_entry entry = {.number = engine_segment_number(segment),
					 .size = segment->length / TABLE_SHARE +
						 segment->part_count * PART_OVERHEAD};
	segment_unlock(segment);
	if (!wanted)
		return false;
	mutex_lock(&queue->lock);
	if (array_reserve(&queue->items, &queue->capacity, queue->count + 1, sizeof(entry)) == 0)
		queue->items[queue->count++] = entry;
	mutex_unlock(&queue->lock);
	return true;
}

void shed_note_evicted(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	if (atomic_load(&e->shed.enabled) && enqueue(&e->shed, segment))
		background_seal(e);
}

/* Under shed.lock. Drops the entries of removed segments, as far as it looks. */
static bool is_over_budget(struct engine *e)
{
	const uint64_t size_max = engine_disk_max(e) / SHED_DISK_SHARE;
	struct shed_queue *queue = &e->shed;
	uint64_t size = 0;
	size_t count = 0;

	while (count < queue->count && count <= SHED_KEPT_MAX) {
		struct shed_entry *entry = &queue->items[count];
		if (engine_segment_at(e, entry->number))
			size += queue->items[count++].size;
		else
			memmove(entry, entry + 1, (--queue->count - count) * sizeof(*entry));
	}
	return count > SHED_KEPT_MAX || (size_max > 0 && size > size_max);
}

bool shed_step(struct engine *e)
{
	struct shed_queue *queue = &e->shed;
	struct engine_segment *segment = nullptr;

	if (!atomic_load(&queue->enabled))
		return false;
	mutex_lock(&queue->lock);
	if (is_over_budget(e))
		segment = engine_segment_at(e, queue->items[0].number);
	mutex_unlock(&queue->lock);
	if (!segment)
		return false;
	/* Otherwise one checksum would cover the segment, and one bad byte would cost all of it. */
	const int verifies = queue->remote_verifies(queue->arg, &segment->uuid);
	if (verifies < 0)
		return false;
	mutex_lock(&queue->lock); /* other threads only append */
	memmove(queue->items, queue->items + 1, --queue->count * sizeof(*queue->items));
	mutex_unlock(&queue->lock);
	if (!verifies)
		return true;
	/* After other failures the files stay, until its next eviction or the next mount. */
	const int r = shed(segment);
	if (r == -EBUSY)
		(void)enqueue(queue, segment);
	else if (r != -ENOTEMPTY)
		note_result(segment, r);
	return r == 0 || r == -ENOTEMPTY;
}

void engine_shed_evicted(struct engine *e, engine_verifies_fn *remote_verifies, void *arg)
{
	if (e->options.member != ENGINE_ALONE || engine_check_writable(e, nullptr) < 0)
		return;
	for (struct engine_segment *segment = engine_segment_next(e, 0); segment;
	     segment = engine_segment_next(e, engine_segment_number(segment))) {
		if (segment->origin == ORIGIN_SHED && segment->listed)
			note_result(segment, delete_files(segment));
		(void)enqueue(&e->shed, segment);
	}
	e->shed.remote_verifies = remote_verifies;
	e->shed.arg = arg;
	atomic_store(&e->shed.enabled, true);
	background_seal(e);
}

void engine_shed_resume(struct engine *e)
{
	background_seal(e);
}
