/*
 * Sealed parts whose files somebody has removed, as far as an open can tell without looking at each: there may be millions. The
 * listing of segments/ shows which segments have lost all of theirs; looked at are those that the newest root needs, and the youngest
 * ones. Of the others whoever reads them is told (sealed.c), and `protofs fsck` finds all.
 */
#include <errno.h>
#include <inttypes.h>

#include "engine/core.h"
#include "engine/part/list.h"

enum { LOOK_MAX = 64 }; /* segments, beside the root's: each costs a disk some seeks */

void segment_note_lost(struct engine_segment *segment, uint64_t start)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr damage;

	(void)reterr_set(&damage, -EBADMSG, "segment %s: " PART_LOST_TEXT,
			 uuid_format(&segment->uuid, text), start);
	engine_note_damage(segment->engine, &damage);
}

/* Parts of others are elsewhere, or recovery goes through them. */
static bool is_here(const struct engine_segment *segment)
{
	return segment->state == SEGMENT_SEALED && !segment->inherited && segment->length > 0;
}

static void look(struct engine_segment *segment)
{
	struct engine *e = segment->engine;
	struct part_list list;

	segment->listed = false;
	if (part_list_load(e->disk, &segment->uuid, &list) < 0)
		return; /* whoever reads it is told */
	if (list.count == 0 || list.items[0].start > 0)
		segment_note_lost(segment, 0);
	for (size_t i = 0; i < list.count; i++)
		if (part_is_lost(e->disk, &segment->uuid, &list.items[i]))
			segment_note_lost(segment, list.items[i].start);
	part_list_done(&list);
}

static void look_at_root(struct engine *e)
{
	struct root_record newest;

	if (root_log_last(e->root_log, &newest) < 0)
		return;
	for (unsigned i = 0; i <= newest.barrier_count; i++) {
		struct engine_segment *segment = engine_segment_find(
			e, i < newest.barrier_count ? &newest.barrier[i].segment
						    : &newest.root.pointer.segment);
		if (segment && is_here(segment) && segment->listed)
			look(segment);
	}
}

void engine_find_lost(struct engine *e)
{
	unsigned looked = 0;

	for (uint32_t number = atomic_load(&e->number_last); number > 0; number--) {
		struct engine_segment *segment = engine_segment_at(e, number);
		if (!segment || !is_here(segment))
			continue;
		if (!segment->listed && !(segment->flags & CATALOGUE_REMOTE))
			segment_note_lost(segment, 0);
		else if (segment->listed && looked++ < LOOK_MAX)
			look(segment);
	}
	look_at_root(e);
}
