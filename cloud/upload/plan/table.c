/* The table of segments, and the arithmetic of blocks and deltas. table.h has the invariants. */
#include "cloud/upload/plan/table.h"

#include <errno.h>
#include <stdlib.h>

#include "base/invariant.h"

void upload_table_init(struct upload_table *table, uint64_t block_size)
{
	*table = (struct upload_table){.block_size = block_size};
}

void upload_table_done(struct upload_table *table)
{
	free(table->segments);
	free(table->links);
	hash_table_done(&table->by_uuid);
	free(table->active);
	upload_table_init(table, table->block_size);
}

static void link_entry(struct upload_table *table, size_t i)
{
	hash_table_insert(&table->by_uuid, &table->links[i], &table->segments[i].uuid,
			  sizeof(struct uuid));
}

struct upload_segment *upload_table_find(const struct upload_table *table, const struct uuid *uuid)
{
	const struct hash_link *link = hash_table_find(&table->by_uuid, uuid, sizeof(*uuid));
	invariant(!link || table->segments);
	return link ? &table->segments[link - table->links] : nullptr;
}

/* Doubles a table that has no vacant entry. Links and keys move, so they are indexed again even after a failure. */
static int grow(struct upload_table *table)
{
	size_t capacity = table->capacity > 0 ? 2 * table->capacity : 16;
	struct upload_segment *segments = realloc(table->segments, capacity * sizeof(*segments));
	table->segments = segments ? segments : table->segments;
	uint32_t *active = realloc(table->active, capacity * sizeof(*active));
	table->active = active ? active : table->active;
	struct hash_link *links = realloc(table->links, capacity * sizeof(*links));
	table->links = links ? links : table->links;

	hash_table_done(&table->by_uuid);
	for (size_t i = 0; i < table->count; i++)
		link_entry(table, i);
	if (!segments || !active || !links)
		return -ENOMEM;
	table->capacity = capacity;
	return 0;
}

static int take_entry(struct upload_table *table, struct upload_segment **ret)
{
	if (table->vacant > 0) {
		while (!table->segments[table->vacant_at].vacant)
			table->vacant_at++;
		table->vacant--;
		*ret = &table->segments[table->vacant_at++];
		return 0;
	}
	if (table->count == UPLOAD_SEGMENTS_MAX)
		return -E2BIG;
	int r = table->count == table->capacity ? grow(table) : 0;
	if (r == 0)
		*ret = &table->segments[table->count++];
	return r;
}

int upload_table_add(struct upload_table *table, const struct uuid *uuid,
		     struct upload_segment **ret)
{
	struct upload_segment *segment = upload_table_find(table, uuid);
	if (!segment) {
		int r = take_entry(table, &segment);
		if (r < 0)
			return r;
		*segment = (struct upload_segment){
			.uuid = *uuid, .trash = UPLOAD_NONE, .trash_sent = UPLOAD_NONE};
		link_entry(table, (size_t)(segment - table->segments));
	}
	*ret = segment;
	return 0;
}

void upload_table_forget(struct upload_table *table, struct upload_segment *segment)
{
	const size_t at = (size_t)(segment - table->segments);
	invariant(!segment->active && !segment->vacant);
	hash_table_remove(&table->by_uuid, &table->links[at]);
	*segment = (struct upload_segment){
		.vacant = true, .trash = UPLOAD_NONE, .trash_sent = UPLOAD_NONE};
	if (table->vacant == 0 || at < table->vacant_at)
		table->vacant_at = at;
	table->vacant++;
	table->dropped++;
}

void upload_table_wake(struct upload_table *table, struct upload_segment *segment)
{
	if (segment->active)
		return;
	segment->active = true;
	table->active[table->active_count++] = (uint32_t)(segment - table->segments);
}

bool upload_may_have_index(const struct upload_segment *s)
{
	return !uuid_is_ordered(&s->uuid) || (s->indexed > 0 && s->class < SOURCE_CLASS_TREE_LOG);
}

bool upload_is_idle(const struct upload_segment *s)
{
	return !s->compare_sent && !s->repair_sent && !s->intent_sent && !s->removal_sent &&
	       s->trash_sent == UPLOAD_NONE && s->sent_mask == s->done_mask;
}

bool upload_removal_unlisted(const struct upload_segment *s)
{
	return !s->here && s->left_in > 0 && !s->lost && s->gone == GONE_NOT && s->known;
}

static bool is_finished(const struct upload_segment *s)
{
	if (s->trash < upload_superseded_end(s) || s->trash_sent != UPLOAD_NONE || s->unsaved ||
	    s->intent_sent || s->sent_mask != 0 || s->compare_sent || s->gaps == GAPS_REPORTED ||
	    s->repair_sent || s->removal_sent || upload_removal_unlisted(s))
		return false;
	if (s->here && s->settled && !s->final)
		return s->listed >= s->needed && !upload_unlisted(s) && s->intent_to == 0 &&
		       !s->pending && !s->lost && !s->broken;
	return !s->here || (s->listed_ended && upload_progress(s) == s->durable &&
			    upload_ended(s) && !upload_unlisted(s));
}

void upload_table_settle(struct upload_table *table)
{
	size_t kept = 0;
	for (size_t i = 0; i < table->active_count; i++) {
		struct upload_segment *s = &table->segments[table->active[i]];
		s->active = !is_finished(s);
		if (s->active)
			table->active[kept++] = table->active[i];
		else if (s->left_in > 0 && !s->known && !s->lost)
			upload_table_forget(table, s);
	}
	table->active_count = kept;
}

void upload_segment_update(struct upload_segment *s, const struct source_segment *seen)
{
	/* Auxiliary files may have been copied out of it, and the copy may not be uploaded yet. */
	if (!s->here && s->listed == 0)
		s->class = seen->class;
	s->here = true;
	s->left_in = 0;
	s->number = seen->number;
	s->created_ns = seen->created_ns;
	s->foreign = seen->foreign;
	s->final = seen->final || seen->inherited;
	s->inherited = seen->inherited;
	if (!s->inherited && !s->lost &&
	    (seen->durable < upload_covered(s) || seen->durable < s->listed)) {
		s->lost = true;
		s->lost_at = seen->durable;
		s->unsaved = true;
	}
	if (seen->durable > s->durable)
		s->durable = seen->durable;
	s->needed = seen->length > s->durable ? seen->length : s->durable;
}

bool upload_is_needed(const struct source_segment *seen)
{
	return !seen->inherited;
}

bool upload_is_recreated(const struct upload_segment *s, const struct source_segment *seen)
{
	return !seen->inherited && s->created_ns != UPLOAD_NONE &&
	       s->created_ns != seen->created_ns;
}

void upload_segment_reimported(struct upload_segment *s)
{
	if (s->gone != GONE_NOT) {
		s->full = s->done_mask = s->sent_mask = s->saved = s->saved_next = 0;
		s->tail_at = s->tail_to = s->tail_count = s->joined_to = 0;
		s->doubt = UPLOAD_NONE;
		s->trash = 0;
		s->stays = true;
	}
	s->durable = s->needed = s->audit_to = 0;
	s->indexed = s->index_tried = 0;
	s->lost = true;
	s->lost_at = 0;
	s->unsaved = true;
}

/* Compare only once that need is journaled and earlier transfers have ended. */
bool upload_next_compare(const struct upload_segment *s)
{
	return s->here && s->lost && s->lost_at == 0 && s->durable > 0 && !s->unsaved &&
	       upload_is_idle(s);
}

uint64_t upload_covered(const struct upload_segment *s)
{
	return s->tail_at <= s->full && s->tail_to > s->full ? s->tail_to : s->full;
}

/*
 * Only the segment's writer has counted its deltas. Any other store keeps them only if a manifest has
 * ended the segment, because that writer may otherwise still be appending.
 */
bool upload_keeps_deltas(const struct upload_segment *s)
{
	const uint64_t count = s->tail_count > 0 ? s->tail_count : s->listed_ended;

	return s->final && !s->foreign && !s->inherited && count > 0 &&
	       upload_covered(s) == s->durable &&
	       s->durable - s->full >= count * UPLOAD_DELTA_WORTH;
}

/*
 * Whether its last block is uploaded short: it has ended, and is no client segment. Of inherited
 * deltas, only those that RECOVER has checked are replaced, which takes the block's key from the fenced
 * owner. Otherwise the successor of a large cluster would download the end of every segment.
 */
static bool upload_ends_short(const struct upload_segment *s)
{
	return s->here && s->final && !s->foreign && !upload_keeps_deltas(s) &&
	       !(s->inherited && !s->checked && upload_covered(s) == s->durable);
}

bool upload_merge_is_optional(const struct upload_segment *s)
{
	return s->inherited && s->checked && upload_covered(s) == s->durable;
}

uint64_t upload_permanent_end(const struct upload_segment *s)
{
	return s->inherited || upload_keeps_deltas(s) ? upload_covered(s) : s->full;
}

bool upload_sum_needs_check(const struct upload_segment *s)
{
	return !s->sum_checked && !s->inherited;
}

bool upload_may_sum(const struct upload_segment *s, uint64_t length)
{
	return !s->lost && (!s->inherited || length != s->listed);
}

bool upload_may_advance(const struct upload_segment *s)
{
	return s->here && !s->inherited && !s->lost && !s->broken;
}

bool upload_ended(const struct upload_segment *s)
{
	bool by_deltas = s->foreign || s->inherited || upload_keeps_deltas(s);
	return s->here && s->final && (by_deltas ? upload_covered(s) : s->full) == s->durable;
}

uint64_t upload_progress(const struct upload_segment *s)
{
	uint64_t there = upload_ends_short(s) ? s->full : upload_covered(s);
	return s->lost && s->lost_at < there ? s->lost_at : there;
}

uint64_t upload_safe(const struct upload_segment *s)
{
	return s->lost && s->lost_at < s->listed ? s->lost_at : s->listed;
}

bool upload_unlisted(const struct upload_segment *s)
{
	uint64_t covered = upload_covered(s);
	if (s->lost || (s->gone != GONE_NOT && !s->here))
		return false;
	return covered > s->listed || (covered > 0 && !s->listed_ended && upload_ended(s));
}

static uint64_t end_of_block(const struct upload_table *table, const struct upload_segment *s,
			     uint64_t position)
{
	uint64_t end = position + table->block_size;
	return end > s->durable ? s->durable : end;
}

bool upload_next_block(const struct upload_table *table, const struct upload_segment *s,
		       uint64_t *ret_position, uint64_t *ret_end)
{
	const uint64_t size = table->block_size;
	if (!s->here || s->full % size != 0)
		return false;
	for (unsigned i = 0; i < UPLOAD_WINDOW; i++) {
		uint64_t position = s->full + i * size;
		uint64_t end = end_of_block(table, s, position);
		if (end <= position || (end - position < size && !upload_ends_short(s)) ||
		    position >= s->saved + UPLOAD_AHEAD * size)
			return false;
		if (s->sent_mask >> i & 1)
			continue;
		*ret_position = position;
		*ret_end = end;
		return true;
	}
	return false;
}

static uint64_t bit_of(const struct upload_table *table, const struct upload_segment *s,
		       uint64_t position)
{
	uint64_t i = (position - s->full) / table->block_size;
	invariant(position >= s->full && i < UPLOAD_WINDOW);
	return UINT64_C(1) << i;
}

void upload_block_sent(const struct upload_table *table, struct upload_segment *s,
		       uint64_t position)
{
	s->sent_mask |= bit_of(table, s, position);
}

void upload_block_requeue(const struct upload_table *table, struct upload_segment *s,
			  uint64_t position)
{
	s->sent_mask &= ~bit_of(table, s, position);
}

/* Schedules the deltas of the block at POSITION for deletion. */
static void discard(struct upload_segment *s, uint64_t position)
{
	if (s->trash == UPLOAD_NONE || s->trash > position)
		s->trash = position;
	if (s->audit_to > position)
		s->audit_to = position;
	s->unsaved = true;
}

void upload_block_done(const struct upload_table *table, struct upload_segment *s,
		       uint64_t position)
{
	s->done_mask |= bit_of(table, s, position);
	while (s->done_mask & 1) {
		uint64_t at = s->full;
		s->full = end_of_block(table, s, at);
		s->done_mask >>= 1;
		s->sent_mask >>= 1;
		/* Its deltas are superseded from now on. */
		if (s->tail_to > 0 && s->tail_at <= at) {
			discard(s, s->tail_at);
			s->tail_at = s->full;
			if (s->tail_to <= s->full)
				s->tail_to = 0;
		}
	}
	if (s->intent_to > 0 && s->intent_arrived)
		upload_delta_done(table, s);
}

/* Where the next delta of the block at POSITION begins. */
static uint64_t delta_from(const struct upload_segment *s, uint64_t position)
{
	bool goes_on = s->tail_to > 0 && s->tail_at == position;
	return goes_on && s->tail_count < UPLOAD_DELTAS_MAX ? s->tail_to : position;
}

uint64_t upload_delta_size(const struct upload_table *table, const struct upload_segment *s,
			   bool ahead)
{
	uint64_t position = s->target - s->target % table->block_size;
	if (!s->here || s->intent_to > 0 || s->broken || upload_ends_short(s) ||
	    upload_progress(s) >= s->target)
		return 0;
	uint64_t from = delta_from(s, position);
	/* A block that has filled meanwhile is uploaded whole. */
	if ((s->full < position && !ahead) || from >= s->target ||
	    position + table->block_size <= s->durable)
		return 0;
	return s->target - from;
}

bool upload_intend(const struct upload_table *table, struct upload_segment *s, bool ahead)
{
	const uint64_t size = upload_delta_size(table, s, ahead);
	if (size == 0)
		return false;
	s->intent_from = s->target - size;
	s->intent_to = s->target;
	s->intent_saved = false;
	s->intent_tried = false;
	s->intent_arrived = false;
	return true;
}

/* Whether all blocks before POSITION are confirmed or in flight. */
static bool is_sent_up_to(const struct upload_table *table, const struct upload_segment *s,
			  uint64_t position)
{
	if (position <= s->full)
		return true;
	const uint64_t count = (position - s->full) / table->block_size;
	return count < UPLOAD_WINDOW && (~s->sent_mask & ((UINT64_C(1) << count) - 1)) == 0;
}

bool upload_next_delta(const struct upload_table *table, struct upload_segment *s)
{
	if (!s->here || s->intent_to == 0 || s->intent_sent || !s->intent_saved)
		return false;
	uint64_t position = s->intent_from - s->intent_from % table->block_size;
	/* It overtakes blocks only once. If it may exist, it is not dropped before TRASH can find it. */
	if (position > s->full && s->intent_tried)
		return false;
	if (position + table->block_size <= s->durable || upload_ends_short(s) ||
	    s->intent_to <= upload_covered(s)) {
		if (s->intent_tried)
			discard(s, position);
		s->intent_to = 0;
		return false;
	}
	return is_sent_up_to(table, s, position) && s->intent_to <= s->durable;
}

uint64_t upload_superseded_end(const struct upload_segment *s)
{
	return s->joined_to > s->full ? s->joined_to - 1 : s->full;
}

bool upload_may_delete(const struct upload_segment *s)
{
	return s->trash != UPLOAD_NONE && s->trash_sent == UPLOAD_NONE &&
	       s->trash < upload_superseded_end(s) && s->listed >= s->full &&
	       s->listed >= s->joined_to;
}

void upload_delta_done(const struct upload_table *table, struct upload_segment *s)
{
	const uint64_t position = s->intent_from - s->intent_from % table->block_size;
	const bool first = s->intent_from == position;

	s->intent_sent = s->intent_carried = false;
	s->intent_arrived = position > s->full;
	if (s->intent_arrived)
		return;
	if (first && s->tail_to > 0 && s->tail_at == position) {
		s->joined_to = s->intent_to;
		discard(s, position);
	}
	s->tail_count = first ? 1 : s->tail_count + 1;
	s->tail_at = position;
	s->tail_to = s->intent_to;
	s->intent_to = 0;
	/* The block was confirmed before this delta. */
	if (s->tail_at < s->full) {
		discard(s, s->tail_at);
		s->tail_to = 0;
	}
}
