/*
 * Detects deleted part files at open, without visiting all of the possibly millions. The listing of
 * segments/ reveals segments that lost every part; the newest segments and those of the newest root
 * are inspected. Other losses surface on read (part/sealed.c) or in `protofs fsck`.
 */
#include <errno.h>
#include <inttypes.h>

#include "engine/core.h"
#include "engine/part/list.h"

constexpr int INSPECT_MAX = 64; /* besides the root's; each costs a few seeks */

void segment_note_lost(struct engine_segment *segment, uint64_t start)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr damage;

	(void)reterr_set(&damage, -EBADMSG, "segment %s: " PART_LOST_TEXT,
			 uuid_format(&segment->uuid, text), start);
	engine_note_damage(segment_engine(segment), &damage);
}

static void note_missing(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	damage_set_corrupt(segment, from, to);
	segment_note_lost(segment, from);
}

/* Other segments have no local parts, or are scanned by recovery. */
static bool is_here(const struct engine_segment *segment)
{
	return segment->state == SEGMENT_SEALED && !segment_parts_are_copies(segment) &&
	       segment->length > 0;
}

static void inspect(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);
	struct part_list list;

	segment->listed = false;
	if (part_list_load(e->disk, &segment->uuid, &list) < 0)
		return; /* a read will return the error */
	if (list.count == 0 || list.items[0].start > 0)
		note_missing(segment, 0, list.count ? list.items[0].start : segment->length);
	for (size_t i = 0; i < list.count; i++)
		if (part_is_lost(e->disk, &segment->uuid, &list.items[i]))
			note_missing(segment, list.items[i].start,
				     i + 1 < list.count ? list.items[i + 1].start
							: segment->length);
	part_list_done(&list);
}

static void inspect_root(struct engine *e)
{
	struct root_record newest;

	if (root_log_last(e->root_log, &newest) < 0)
		return;
	for (unsigned i = 0; i <= newest.barrier_count; i++) {
		struct engine_segment *segment = engine_segment_find_stored(
			e, i < newest.barrier_count ? &newest.barrier[i].segment
						    : &newest.root.pointer.segment);
		if (segment && is_here(segment) && segment->listed)
			inspect(segment);
	}
}

void engine_find_lost(struct engine *e)
{
	struct engine_segment *newest[INSPECT_MAX] = {};
	size_t count = 0;

	for (struct engine_segment *segment = engine_segment_next(e, 0); segment;
	     segment = engine_segment_next(e, engine_segment_number(segment))) {
		if (!is_here(segment))
			continue;
		if (!segment->listed && !(segment->flags & CATALOGUE_REMOTE))
			note_missing(segment, 0, segment->length);
		else if (segment->listed)
			newest[count++ % INSPECT_MAX] = segment;
	}
	for (size_t i = 1; i <= count && i <= INSPECT_MAX; i++)
		inspect(newest[(count - i) % INSPECT_MAX]);
	inspect_root(e);
}
