/* Translates between a segment's origin and its flags in the catalogue. */
#include "engine/segment/origin.h"

#include "engine/core.h"

enum segment_origin origin_of_flags(unsigned flags)
{
	if (!(flags & CATALOGUE_INHERITED))
		return ORIGIN_OWN;
	return flags & CATALOGUE_REMOTE ? ORIGIN_SHED : ORIGIN_INHERITED;
}

unsigned origin_flags(const struct engine_segment *segment)
{
	segment_assert_locked(segment);
	if (segment->origin == ORIGIN_OWN)
		return segment->flags & CATALOGUE_REMOTE;
	return segment->origin == ORIGIN_SHED ? CATALOGUE_INHERITED | CATALOGUE_REMOTE
					      : CATALOGUE_INHERITED;
}

int origin_record_inherited(struct engine_segment *segment)
{
	segment_lock(segment);
	segment->has_parts = true;
	const enum segment_origin before = atomic_exchange(&segment->origin, ORIGIN_INHERITED);
	segment->loaded = LOADED_PARTS;
	change_log_note(segment);
	segment_unlock(segment);
	const int r = segment_record(segment, CATALOGUE_SEALED, nullptr);
	if (r < 0) { /* so that the caller's next attempt records it */
		segment_lock(segment);
		segment->origin = before;
		change_log_count(segment);
		segment_unlock(segment);
	}
	return r;
}

bool engine_is_own(const struct engine_segment *segment)
{
	return segment->origin == ORIGIN_OWN;
}

bool segment_may_grow(const struct engine_segment *segment)
{
	return segment->origin == ORIGIN_OWN;
}

bool segment_parts_are_copies(const struct engine_segment *segment)
{
	return segment->origin != ORIGIN_OWN;
}

bool segment_wants_copies(const struct engine_segment *segment)
{
	return segment->origin == ORIGIN_INHERITED;
}
