/* Collects the sweep's findings, and applies them to the table. */
#include "cloud/upload/sweep.h"

#include <stdlib.h>

#include "base/array.h"
#include "cloud/upload/plan/plan.h"
#include "cloud/verify/verify.h"

void upload_sweep_clear(struct upload_sweep *sweep)
{
	free(sweep->segments);
	*sweep = (struct upload_sweep){.state = sweep->state};
}

/* nullptr: there is nothing to find, or no room. */
static struct swept_segment *entry_of(struct upload_sweep *sweep, const struct upload_plan *plan,
				      const struct uuid *uuid)
{
	if (sweep->count > 0 && uuid_equal(&sweep->segments[sweep->count - 1].uuid, uuid))
		return &sweep->segments[sweep->count - 1];
	const struct upload_segment *s = upload_table_find(&plan->table, uuid);
	if (sweep->partial ||
	    (s ? !s->here : manifest_archive_may_have(&plan->chain.archive, uuid)))
		return nullptr;
	sweep->partial = sweep->count == UPLOAD_SEGMENTS_MAX ||
			 array_reserve(&sweep->segments, &sweep->capacity, sweep->count + 1,
				       sizeof(*sweep->segments)) < 0;
	if (sweep->partial)
		return nullptr;
	sweep->segments[sweep->count] = (struct swept_segment){*uuid, 0, UPLOAD_NONE};
	return &sweep->segments[sweep->count++];
}

void upload_sweep_object(struct upload_sweep *sweep, const struct upload_plan *plan,
			 const struct block_object *object)
{
	const struct block_key *key = &object->key;
	struct swept_segment *found =
		sweep->state == SWEEP_OWED ? entry_of(sweep, plan, &key->segment) : nullptr;

	if (!found)
		return;
	struct verify_walk walk = {key->segment, plan->table.block_size, &plan->lost.local,
				   found->blocks};
	if (!verify_size(&walk, object, 0))
		return;
	if (key->kind == BLOCK_KEY_DELTA && key->position < found->deltas)
		found->deltas = key->position;
	if (key->kind == BLOCK_KEY_BLOCK && object->from <= verify_next(&walk))
		found->blocks = object->to;
}

/* RECOVER had to guess how S ends. Returns whether that was wrong. */
static bool correct_end(struct upload_segment *s, const struct swept_segment *found,
			uint64_t block_size)
{
	const uint64_t last = s->listed - s->listed % block_size;
	const uint64_t full = found->blocks >= s->listed ? s->listed : last;

	/* The listing tells only about a segment that was whole throughout. */
	if (!s->listed_ended || s->durable != s->listed || s->audit_to != s->listed ||
	    s->audit_found < s->listed || found->blocks < last || !upload_is_idle(s) ||
	    s->full < last || s->full == full)
		return false;
	s->full = s->saved = s->saved_next = full;
	s->tail_at = full < s->listed ? full : 0;
	s->tail_to = full < s->listed ? s->listed : 0;
	return true;
}

/* Deltas are deleted only if the listing has shown all blocks that it was expected to show. */
static bool note_superseded(struct upload_segment *s, const struct swept_segment *found)
{
	const uint64_t expected = s->audit_to < s->full ? s->audit_to : s->full;

	if (found->deltas >= expected || found->blocks < expected || found->deltas >= s->trash)
		return false;
	s->trash = found->deltas;
	return true;
}

/* False: the table has no room. */
static bool apply(struct upload_plan *plan, const struct swept_segment *found)
{
	struct upload_table *table = &plan->table;
	struct upload_segment *s = upload_table_find(table, &found->uuid);
	bool changed = !s;

	if (!s && manifest_archive_may_have(&plan->chain.archive, &found->uuid))
		return true;
	if (!s) {
		if (table->count - table->vacant >= UPLOAD_SEGMENTS_MAX / 2 ||
		    upload_learn_unlisted(plan, &found->uuid) < 0)
			return false;
		s = upload_table_find(table, &found->uuid);
	} else if (s->here && !s->lost) {
		changed = correct_end(s, found, table->block_size);
		changed |= note_superseded(s, found);
	}
	if (changed) {
		s->unsaved = true;
		upload_table_wake(table, s);
	}
	return true;
}

bool upload_sweep_advance(struct upload_sweep *sweep, struct upload_plan *plan, uint64_t now_ms)
{
	if (plan->journal.saving != SAVING_NOTHING || plan->backoff.state == UPLOADER_FENCED)
		return false;
	if (sweep->state == SWEEP_LISTED) {
		for (size_t i = 0; i < sweep->count; i++)
			sweep->partial |= !apply(plan, &sweep->segments[i]);
		sweep->state = sweep->partial ? SWEEP_OWED : SWEEP_APPLIED;
		upload_sweep_clear(sweep);
		plan->no_transfer = false;
		upload_plan_changed(plan, now_ms);
	}
	if (sweep->state != SWEEP_APPLIED || upload_some_due(plan))
		return false;
	sweep->state = SWEEP_NONE;
	return true;
}
