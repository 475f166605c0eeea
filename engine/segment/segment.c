/* The catalogue record of a segment, and its public properties. */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"

static struct catalogue_record record_of(struct engine_segment *segment, enum catalogue_state state)
{
	segment_assert_locked(segment);
	struct part *last = segment->part_count ? segment->parts[segment->part_count - 1] : nullptr;
	/* Without an open part an OPEN record announces the next one. */
	bool announced = state == CATALOGUE_OPEN && !segment->open_part;
	bool begun = state == CATALOGUE_OPEN && segment->open_part &&
		     segment->open_part->durable > 0;
	struct catalogue_record record = {
		.uuid = segment->uuid,
		.number = engine_segment_number(segment),
		.node = segment->node,
		.epoch = segment->epoch,
		.class = (uint8_t)segment->class,
		.state = (uint8_t)state,
		.flags = (uint8_t)((segment->flags & CATALOGUE_FILELESS) | origin_flags(segment) |
				   (begun ? CATALOGUE_BEGUN : 0)),
		.part_start = announced ? segment->length
			      : last    ? last->start
					: 0,
		.durable = begun && engine_class_is_tree(segment->class) ? segment->durable : 0,
		.created_ns = segment->created_ns,
		.modified_ns = segment->modified_ns,
		.born_root = segment->born_root,
		.frames_next = segment->loaded == LOADED_FRAMES ? frame_scan_end(&segment->frames)
								: segment->frames_end,
	};
	record.length = state == CATALOGUE_OPEN ? record.part_start : segment->durable;
	return record;
}

int segment_record_all(struct engine_segment *const *segments, size_t count,
		       enum catalogue_state state, struct reterr *err)
{
	struct catalogue_record one, *records = count > 1 ? calloc(count, sizeof(one)) : &one;

	invariant(count > 0);
	if (!records)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < count; i++) {
		segment_lock(segments[i]);
		segment_await(segments[i], SEGMENT_RECORDING);
		records[i] = record_of(segments[i], state);
		segment_unlock(segments[i]);
	}
	int r = catalogue_put_all(segment_engine(segments[0])->catalogue, records, count, err);
	if (records != &one)
		free(records);
	for (size_t i = 0; r == 0 && i < count; i++) {
		segment_lock(segments[i]);
		segments[i]->registered = state != CATALOGUE_FORGOTTEN;
		segment_unlock(segments[i]);
	}
	return r;
}

int segment_record(struct engine_segment *segment, enum catalogue_state state, struct reterr *err)
{
	/* A retired segment may still be sealed or evicted, which must not undo its removal. */
	if (atomic_load(&segment->retired) && state != CATALOGUE_FORGOTTEN)
		return 0;
	return segment_record_all(&segment, 1, state, err);
}

void segment_record_durable(struct engine_segment *segment)
{
	invariant(!segment_latched(segment, SEGMENT_APPENDING | SEGMENT_RECORDING));
	if (atomic_load(&segment->retired))
		return;
	const struct catalogue_record record = record_of(segment, CATALOGUE_OPEN);
	segment_take(segment, SEGMENT_RECORDING);
	segment_unlock(segment);
	(void)catalogue_put(segment_engine(segment)->catalogue, &record, nullptr);
	segment_lock(segment);
	segment_release(segment, SEGMENT_RECORDING);
}

uint64_t engine_segments_changed_ns(const struct engine *e)
{
	return atomic_load(&e->segments_changed_ns);
}

uint64_t engine_segments_removed(const struct engine *e)
{
	return atomic_load(&e->counters.segments_removed);
}

const struct uuid *engine_segment_uuid(const struct engine_segment *segment)
{
	return &segment->uuid;
}

static uint64_t physical_size(const struct engine_segment *segment)
{
	uint64_t size = segment->sealed;
	if (segment->open_part)
		size += open_part_disk_size(segment->open_part);
	else
		size = segment->length;
	return size - segment->remote;
}

/* Segment locked: of the engine's own sealed segments, only the current one can still grow. */
static bool is_final(struct engine *e, const struct engine_segment *segment)
{
	if (segment->state != SEGMENT_SEALED || segment_latched(segment, SEGMENT_GROWING))
		return false;
	if (!segment_may_grow(segment))
		return !e->opened.clone || e->options.member != ENGINE_FOLLOWER;
	if (segment->class == ENGINE_CLASS_FOREIGN || e->options.member == ENGINE_FOLLOWER)
		return false;
	if (segment->class == ENGINE_CLASS_RESTORED || segment->full)
		return true;
	return !engine_class_is_tree(segment->class) &&
	       atomic_load(&e->current.by_class[segment->class]) != segment;
}

bool segment_has_files(const struct engine_segment *segment)
{
	segment_assert_locked(segment);
	return segment->class == ENGINE_CLASS_META ||
	       (segment->class == ENGINE_CLASS_RESTORED && !(segment->flags & CATALOGUE_FILELESS));
}

void engine_segment_info(struct engine *e, struct engine_segment *segment,
			 struct engine_segment_info *ret)
{
	if (engine_is_compacted(segment)) {
		compacted_info(segment, ret);
		return;
	}
	segment_lock(segment);
	*ret = (struct engine_segment_info){
		.uuid = segment->uuid,
		.number = engine_segment_number(segment),
		.node = segment->node,
		.epoch = segment->epoch,
		.class = segment->class,
		.state = segment_public_state(segment),
		.length = segment->length,
		.durable = segment->durable,
		.sealed = segment->sealed,
		.frames_end = segment->loaded == LOADED_FRAMES ? frame_scan_end(&segment->frames)
							       : segment->frames_end,
		.physical = physical_size(segment),
		.created_ns = segment->created_ns,
		.modified_ns = segment->modified_ns,
		.born_root = segment->born_root,
		.frames_bad = segment->loaded == LOADED_FRAMES && segment->frames.bad,
		.final = is_final(e, segment),
		.inherited = !engine_is_own(segment),
		.remote = segment->remote,
		.asks = atomic_load(&segment->asks),
		.small_files = segment_has_files(segment),
		.writers = segment->writers,
	};
	segment_unlock(segment);
}

int engine_segment_create(struct engine *e, const struct uuid *uuid, struct engine_segment **ret)
{
	int r = engine_check_running(e, nullptr);
	return r < 0 ? r : segment_add(e, uuid, 0, ENGINE_CLASS_FOREIGN, ret);
}

void engine_segment_set_time(struct engine *, struct engine_segment *segment, uint64_t time_ns)
{
	segment_lock(segment);
	segment->modified_ns = time_ns;
	segment_unlock(segment);
}

int engine_segment_begin(struct engine *e, enum engine_class class, const struct uuid *uuid,
			 struct engine_segment **ret)
{
	int r = engine_class_is_tree(class) ? engine_check_writable(e, nullptr) : -EINVAL;
	return r < 0 ? r : segment_add(e, uuid, 0, class, ret);
}

void engine_segment_forget(struct engine *, struct engine_segment *segment)
{
	segment_lock(segment);
	/* If its first part could not be made, the next segment of its UUID clears the record. */
	const bool unused = segment->state == SEGMENT_NEW &&
			    !segment_latched(segment, SEGMENT_APPENDING) && segment->writers == 0;
	if (unused)
		segment_enter(segment, SEGMENT_REMOVED);
	segment_unlock(segment);
	if (unused)
		segment_discard(segment);
}

void engine_writer_add(struct engine *, struct engine_segment *segment)
{
	segment_lock(segment);
	segment->writers++;
	segment_unlock(segment);
}

void engine_writer_drop(struct engine *e, struct engine_segment *segment)
{
	segment_lock(segment);
	invariant(segment->writers > 0);
	segment->writers--;
	segment->writers_gone_ms = e->clock->now_ms(e->clock);
	segment_unlock(segment);
}

int segment_with_sealing(struct engine_segment *segment, int (*step)(void *arg), void *arg)
{
	segment_lock(segment);
	segment_await(segment, SEGMENT_SEALING);
	const bool removed = segment_is_removed(segment);
	if (!removed)
		segment_take(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	if (removed)
		return -ENOENT;
	const int r = step(arg);
	segment_lock(segment);
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	return r;
}
