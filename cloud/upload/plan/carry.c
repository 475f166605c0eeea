/* Chooses the deltas that a draft carries, and keeps their intents. carry.h has the rules. */
#include "cloud/upload/plan/carry.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "cloud/upload/plan/plan.h"

static bool may_carry(const struct upload_plan *plan, uint64_t now_ms)
{
	return plan->carry.enabled && plan->conditional && plan->phase == PHASE_RUN &&
	       now_ms >= plan->carry.after_ms;
}

static struct upload_segment *active_at(const struct upload_plan *plan, size_t i)
{
	return &plan->table.segments[plan->table.active[i]];
}

/* ---- Deltas ---- */

/* Whether one small delta takes each pending segment to its goal. */
static bool rest_fits(const struct upload_plan *plan)
{
	uint64_t total = 0;

	if (plan->round.left == 0 || plan->round.left > MANIFEST_CARRIED_MAX)
		return false;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = active_at(plan, i);
		if (!s->pending)
			continue;
		const uint64_t size = upload_delta_size(&plan->table, s, false);
		if (size == 0 || s->target < s->goal || s->lost || s->gone != GONE_NOT)
			return false;
		total += size;
	}
	return total <= MANIFEST_CARRIED_SIZE_MAX;
}

static bool round_may_carry(const struct upload_plan *plan, uint64_t now_ms)
{
	const struct upload_round *round = &plan->round;
	return may_carry(plan, now_ms) && round->open && !round->missed &&
	       round->wanted > round->ended;
}

bool upload_carry_awaits_majority(const struct upload_plan *plan, uint64_t now_ms)
{
	uint64_t total = 0;
	bool awaits = false;

	if (!plan->source.scan.held_back || !round_may_carry(plan, now_ms) ||
	    now_ms >= plan->round.tick_ms + UPLOAD_MAJORITY_MS)
		return false;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = active_at(plan, i);
		if (!s->pending)
			continue;
		awaits |= s->target < s->goal;
		total += s->goal - upload_progress(s);
	}
	return awaits && total <= MANIFEST_CARRIED_SIZE_MAX;
}

bool upload_carry_begin(struct upload_plan *plan, uint64_t now_ms)
{
	if (!round_may_carry(plan, now_ms) || !rest_fits(plan))
		return false;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		struct upload_segment *s = active_at(plan, i);
		if (s->pending && upload_intend(&plan->table, s, false))
			s->intent_carried = s->intent_sent = true;
	}
	plan->round.carried = true;
	return true;
}

static int compare(const void *a, const void *b)
{
	const struct manifest_delta *x = a, *y = b;
	return memcmp(&x->key.segment, &y->key.segment, sizeof(x->key.segment));
}

int upload_carry_list(const struct upload_plan *plan, struct manifest *draft)
{
	if (!plan->round.carried)
		return 0;
	draft->carried = calloc(MANIFEST_CARRIED_MAX, sizeof(*draft->carried));
	if (!draft->carried)
		return -ENOMEM;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = active_at(plan, i);
		if (!s->intent_carried)
			continue;
		const uint64_t position = s->intent_from - s->intent_from % plan->table.block_size;
		invariant(draft->carried_count < MANIFEST_CARRIED_MAX);
		struct manifest_delta *delta = &draft->carried[draft->carried_count++];
		delta->key = (struct block_key){.kind = BLOCK_KEY_DELTA,
						.segment = s->uuid,
						.position = position,
						.from = s->intent_from - position,
						.to = s->intent_to - position};
		delta->bytes = malloc(manifest_delta_size(delta));
		if (!delta->bytes)
			return -ENOMEM;
	}
	qsort(draft->carried, draft->carried_count, sizeof(*draft->carried), compare);
	return 0;
}

int upload_carry_record(struct upload_plan *plan, struct buf *record)
{
	int r = 0;
	for (size_t i = 0; plan->round.carried && r == 0 && i < plan->table.active_count; i++)
		if (active_at(plan, i)->intent_carried)
			r = upload_record_note(record, active_at(plan, i));
	return r;
}

void upload_carry_cancel(struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->table.active_count; i++) {
		struct upload_segment *s = active_at(plan, i);
		if (s->intent_carried)
			s->intent_carried = s->intent_sent = false;
	}
	plan->round.intents |= plan->round.carried;
	plan->round.carried = false;
}

void upload_carry_done(struct upload_plan *plan, const struct manifest *draft)
{
	for (size_t i = 0; i < draft->carried_count; i++) {
		const struct block_key *key = &draft->carried[i].key;
		struct upload_segment *s = upload_table_find(&plan->table, &key->segment);
		if (!s)
			continue;
		s->intent_from = key->position + key->from;
		s->intent_to = key->position + key->to;
		upload_delta_done(&plan->table, s);
		upload_note_progress(&plan->round, s);
	}
	plan->round.carried = false;
}

/* ---- The manifest's step ---- */

bool upload_may_be_early(const struct manifest *draft)
{
	return draft->policy.synchronous && !draft->is_claim && draft->n > 1 &&
	       draft->since == draft->n - 1;
}

void upload_carry_ask(const struct upload_plan *plan, uint64_t now_ms, struct upload_step *step)
{
	if (!may_carry(plan, now_ms))
		return;
	step->early = upload_may_be_early(&plan->draft.manifest);
	step->listens = step->n % UPLOAD_LISTEN_EVERY == 0;
}

void upload_carry_note_yield(struct upload_carry *carry, uint64_t now_ms,
			     const struct hash *request)
{
	if (hash_equal(request, &(struct hash){}) || hash_equal(request, &carry->heard))
		return;
	carry->heard = *request;
	carry->after_ms = now_ms + UPLOAD_YIELD_MS;
}
