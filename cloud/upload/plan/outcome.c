/* Applies step results and external events to the upload plan. */
#include <errno.h>

#include "base/invariant.h"
#include "base/model/errors.h"
#include "base/model/remedy.h"
#include "cloud/upload/plan/plan.h"

/* ---- Serial steps --------------------------------------------------------------------------- */

static void verified_now(struct upload_plan *plan, uint64_t now_ms,
			 const struct upload_result *result)
{
	/*
	 * Transfers in flight refer to the table, which would be cleared: verify again after them.
	 */
	plan->verify_alone = result->empty && plan->transfers_out > 0;
	if (plan->verify_alone)
		return;
	if (result->empty && plan->chain.n > 0) {
		upload_notify(&plan->backoff, -ENOENT, "%s: uploading everything again",
			      plan->emptiness == EMPTY_CONFIRMED
				      ? "the empty bucket was accepted"
				      : "the bucket has lost all its manifests");
		upload_forget_remote(plan);
		plan->session =
			hash64_of(&plan->session, sizeof(plan->session)); /* a new timeline */
		plan->owner_fresh = plan->owner_mine = false;
		plan->remote_empty = true;
		plan->phase = PHASE_CLAIM;
	}
	plan->verified_ms = now_ms;
	plan->look = false;
	if (plan->phase == PHASE_VERIFY)
		plan->phase = PHASE_CLAIM;
}

static int manifest_confirmed(struct upload_plan *plan, uint64_t now_ms)
{
	bool claim = plan->draft.manifest.session == plan->session && plan->phase == PHASE_CLAIM;
	if (plan->chain.n < plan->draft.manifest.n) {
		plan->manifests++;
		plan->mark = plan->draft.manifest.mark;
		plan->deltas_uploaded += plan->draft.manifest.carried_count;
		plan->verified_ms = now_ms;
		plan->owner_fresh = false;
	}
	upload_draft_confirmed(plan, now_ms);
	int r = upload_save_prepare(plan, SAVING_CONFIRM); /* retried after -ENOMEM */
	if (r < 0)
		return r;
	upload_draft_done(&plan->draft);
	if (claim)
		plan->phase = PHASE_RUN;
	if (plan->emptiness == EMPTY_CONFIRMED)
		plan->emptiness = EMPTY_UNCONFIRMED;
	return 0;
}

/* Avoids a request that would only time out. A full remote is still reachable. */
static bool remote_is_unreachable(const struct upload_plan *plan)
{
	return upload_in_backoff(&plan->backoff) && !plan->backoff.local &&
	       plan->backoff.error.code != -ENOSPC && plan->backoff.error.code != -EDQUOT;
}

/* Parts are evicted only after this session has verified and claimed the remote. */
static void parts_listed(struct upload_plan *plan, uint64_t now_ms)
{
	struct upload_eviction *eviction = &plan->eviction;

	if (eviction->part_count > 0)
		upload_plan_claim(plan);
	eviction->uploading = !upload_in_backoff(&plan->backoff) && upload_dirty(plan);
	upload_eviction_listed(eviction, &plan->table,
			       plan->phase != PHASE_RUN || remote_is_unreachable(plan), now_ms);
}

static void serial_done(struct upload_plan *plan, uint64_t now_ms, const struct upload_step *step,
			struct upload_result *result)
{
	int r = 0;
	switch ((int)step->kind) {
	case UPLOAD_SCAN:
		r = upload_scan_take(plan, now_ms);
		break;
	case UPLOAD_UNPIN:
		break;
	case UPLOAD_SAVE:
		upload_saved(plan);
		break;
	case UPLOAD_COMPACT:
		upload_compacted(plan);
		break;
	case UPLOAD_RECOVER:
		r = upload_recovered(plan);
		plan->verified_ms = now_ms;
		plan->look = false;
		if (r < 0)
			break;
		plan->remote_empty = plan->chain.n == 0;
		plan->recovered = true;
		plan->phase = PHASE_CLAIM;
		break;
	case UPLOAD_VERIFY:
		verified_now(plan, now_ms, result);
		break;
	case UPLOAD_OWNER:
		plan->owner_fresh = plan->owner_mine = true;
		break;
	case UPLOAD_SUM:
		if (result->unreadable)
			upload_draft_abandon(plan);
		else
			upload_draft_advance(&plan->draft);
		break;
	case UPLOAD_MANIFEST:
		upload_carry_note_yield(&plan->carry, now_ms, &result->yield);
		r = manifest_confirmed(plan, now_ms);
		break;
	case UPLOAD_AGE:
		upload_age_done(plan, now_ms, result);
		break;
	case UPLOAD_PARTS:
		parts_listed(plan, now_ms);
		break;
	case UPLOAD_EVICT:
		if (plan->eviction.pass.has_gap)
			upload_audit_note_missing(plan, &plan->eviction.pass.gap);
		if (upload_eviction_done(&plan->eviction, now_ms, &result->err))
			upload_notify(&plan->backoff, result->err.code, "%s", result->err.text);
		break;
	default:
		invariant(false);
	}
	result->r = r;
	result->local = r < 0;
}

static void serial_failed(struct upload_plan *plan, const struct upload_step *step)
{
	if (step->kind == UPLOAD_SCAN)
		upload_scan_failed(&plan->source);
	if (step->kind == UPLOAD_SUM)
		upload_draft_abandon(plan);
	if (step->kind == UPLOAD_COMPACT)
		upload_records_done(&plan->journal);
	if (step->kind == UPLOAD_PARTS || step->kind == UPLOAD_EVICT)
		upload_eviction_failed(&plan->eviction);
}

/* ---- Transfers ------------------------------------------------------------------------------ */

static void transfer_requeue(struct upload_plan *plan, const struct upload_step *step,
			     struct upload_segment *s)
{
	if (step->kind == UPLOAD_BLOCK)
		upload_block_requeue(&plan->table, s, step->position);
	else if (step->kind == UPLOAD_DELTA)
		s->intent_sent = false;
	else if (step->kind == UPLOAD_COMPARE)
		s->compare_sent = false;
	else if (step->kind == UPLOAD_REPAIR)
		upload_set_gaps(&plan->backoff, s, s->here ? GAPS_REPORTED : GAPS_UNKNOWN);
	else {
		s->trash = s->trash < s->trash_sent ? s->trash : s->trash_sent;
		s->trash_sent = UPLOAD_NONE;
	}
}

static void transfer_done(struct upload_plan *plan, const struct upload_step *step,
			  struct upload_segment *s)
{
	if (step->kind == UPLOAD_BLOCK) {
		upload_block_done(&plan->table, s, step->position);
		s->sum_checked = true;
		plan->blocks_uploaded++;
	} else if (step->kind == UPLOAD_DELTA) {
		upload_delta_done(&plan->table, s);
		s->sum_checked = true;
		plan->deltas_uploaded++;
	} else if (step->kind == UPLOAD_COMPARE) {
		s->compare_sent = false;
		s->lost = step->n != s->number; /* it has been replaced again */
		s->unsaved = true;
	} else if (step->kind == UPLOAD_REPAIR) {
		/* Gaps reported meanwhile trigger another repair. */
		if (s->gaps == GAPS_REPAIRING)
			upload_set_gaps(&plan->backoff, s, GAPS_UNKNOWN);
		upload_eviction_wanted(&plan->eviction);
	} else {
		s->trash_sent = UPLOAD_NONE;
		s->unsaved = true;
	}
	upload_note_progress(&plan->round, s);
}

/*
 * Inherited deltas need not be merged into a last block. If they are corrupt, that is damage to the
 * remote, and must not keep the round from its end. Returns whether S is such a segment.
 */
static bool keep_corrupt_deltas(struct upload_plan *plan, struct upload_segment *s)
{
	const struct segment_range deltas = {s->uuid, s->full, s->durable};

	if (!upload_merge_is_optional(s) || s->durable - s->full >= plan->table.block_size ||
	    upload_audit_note_corrupt(plan, &deltas) < 0)
		return false;
	s->checked = false;
	upload_note_repaired(&plan->backoff, s);
	upload_note_progress(&plan->round, s);
	return true;
}

/* The segment is unreadable locally; the others continue. */
static void transfer_broken(struct upload_plan *plan, uint64_t now_ms,
			    const struct upload_step *step, struct upload_segment *s,
			    const struct upload_result *result)
{
	if (result->r == -ENOENT || !s->here) {
		upload_note_unreadable(plan, s);
		return;
	}
	if ((s->lost && s->lost_at > 0) || (result->r == -EBADMSG && keep_corrupt_deltas(plan, s)))
		return;
	upload_note_broken(&plan->backoff, s, now_ms, &result->err);
	if ((step->kind == UPLOAD_BLOCK || step->kind == UPLOAD_DELTA) && step->to > s->broken_to)
		s->broken_to = step->to;
	upload_round_without(&plan->round, s);
}

/* Counts a failed read of evicted bytes of S. Returns whether to continue without S. */
static bool gives_up(const struct upload_plan *plan, uint64_t now_ms, struct upload_segment *s)
{
	/* Concurrent failures count once. */
	if (!upload_in_backoff(&plan->backoff) || now_ms >= plan->backoff.retry_ms)
		s->remote_read_failures++;
	return s->remote_read_failures > UPLOAD_REMOTE_READ_TRIES;
}

static void try_later(struct upload_plan *plan, uint64_t now_ms, const struct upload_result *result)
{
	/* Verify afterwards: another disk may have been mounted at the same path. */
	if (!result->local)
		plan->verified_ms = 0;
	upload_retry_later(&plan->backoff, now_ms, result);
}

static void note_fence(struct upload_plan *plan, const struct upload_result *result)
{
	upload_set_fenced(&plan->backoff, result);
	if (plan->policy.claims && !upload_is_member(plan))
		remedy_adapt(&plan->backoff.error, REMEDY_CLAIMANT);
}

/* Handles a failed step that is no longer in flight. S is a transfer's segment, or nullptr. */
static void consider_failure(struct upload_plan *plan, uint64_t now_ms,
			     const struct upload_step *step, struct upload_segment *s,
			     const struct upload_result *result)
{
	/*
	 * The previous leader may not know that it is deposed. The terms in the manifests decide.
	 */
	if (result->fenced && upload_is_member(plan) && !s && step->kind != UPLOAD_RECOVER) {
		struct upload_result again = {.r = -EAGAIN};
		(void)reterr_set(&again.err, again.r,
				 "another member has written to the bucket meanwhile");
		plan->overtaken = true;
		try_later(plan, now_ms, &again);
	} else if (result->fenced)
		note_fence(plan, result);
	else if (step->kind == UPLOAD_DELETE && result->r == -EACCES)
		upload_deltas_refused(plan, now_ms, result);
	else if (step->kind == UPLOAD_REPAIR && s->here && result->local && result->r != -ENOMEM &&
		 result->r != -ENOENT)
		upload_note_gaps_left(&plan->backoff, s, &result->err);
	else if (s && result->r != -ENOMEM &&
		 (result->local || (result->remote_read && gives_up(plan, now_ms, s))))
		transfer_broken(plan, now_ms, step, s, result);
	else if (plan->backoff.state != UPLOADER_FENCED)
		try_later(plan, now_ms, result);
}

/* Records what a step has learned about the remote. */
static void judge_remote(struct upload_plan *plan, const struct upload_result *result)
{
	if (result->corrupt_end && result->r == 0)
		upload_audit_note_broken(plan);
	if (result->weak && plan->conditional) {
		plan->conditional = false;
		upload_note_weak(&plan->backoff);
	}
}

/* Whether this success shows that the failed component works again. */
static bool ends_backoff(const struct upload_plan *plan, enum upload_kind kind)
{
	/* An empty bucket accepts the transfers that were in flight when it was found empty. */
	if (kind >= UPLOAD_BLOCK && plan->backoff.error.code == -ERR_BUCKET_EMPTY)
		return false;
	const bool is_request = kind >= UPLOAD_BLOCK || (kind >= UPLOAD_RECOVER &&
							 kind != UPLOAD_SUM && kind < UPLOAD_PARTS);
	return is_request || (plan->backoff.local && kind != UPLOAD_SCAN && kind != UPLOAD_UNPIN &&
			      kind != UPLOAD_PARTS);
}

void upload_plan_done_step(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_step *step, const struct upload_result *told)
{
	if (step->kind == UPLOAD_REMOVE) {
		plan->transfers_out--;
		plan->no_transfer = false;
		plan->look = plan->look || told->r == -ESTALE; /* a newer manifest is there */
		upload_removal_done(plan, now_ms, step, told);
		return;
	}
	const bool transfer = step->kind >= UPLOAD_BLOCK;
	struct upload_result result = *told;
	struct upload_segment *s = transfer ? &plan->table.segments[step->index] : nullptr;

	judge_remote(plan, &result);
	plan->bytes_uploaded += result.bytes;
	if (transfer)
		plan->transfers_out--;
	else
		plan->serial_out = false;
	if (step->kind == UPLOAD_REPAIR) {
		s->repair_sent = false;
		s->has_copy = result.has_copy;
		plan->repairs_out--;
	}
	if (plan->backoff.state == UPLOADER_FENCED)
		return;
	if (result.r == 0 || transfer)
		plan->no_transfer = false;
	if (result.r == 0 && ends_backoff(plan, step->kind))
		upload_backoff_over(&plan->backoff, step->kind);
	if (result.r == 0 && transfer) {
		transfer_done(plan, step, s);
		s->remote_read_failures = 0;
		/* One readable block says nothing about the others. */
		if (!s->lost && (step->kind == UPLOAD_COMPARE || upload_covered(s) >= s->broken_to))
			upload_note_repaired(&plan->backoff, s);
	} else if (result.r == 0)
		serial_done(plan, now_ms, step, &result);
	else if (transfer)
		transfer_requeue(plan, step, s);
	if (result.r != 0 && !transfer)
		serial_failed(plan, step);
	if (step->kind == UPLOAD_RECOVER)
		upload_read_done(plan);

	if (result.r < 0 && result.r != -ECANCELED)
		consider_failure(plan, now_ms, step, s, &result);
}

/* ---- External events ---- */

int upload_plan_accept_empty(struct upload_plan *plan, uint64_t now_ms)
{
	int r = upload_retry_empty(&plan->backoff, now_ms);
	if (r == 0)
		plan->emptiness = EMPTY_CONFIRMED;
	return r;
}

void upload_plan_claim(struct upload_plan *plan)
{
	plan->claim |= plan->phase != PHASE_RUN;
	plan->look |= plan->phase == PHASE_VERIFY;
}

uint64_t upload_plan_finish(struct upload_plan *plan, uint64_t now_ms)
{
	/* A session that has had nothing to upload must claim before it can record its stop. */
	if (plan->chain.n > 0 && plan->mark != MARK_STOPPED)
		upload_plan_claim(plan);
	plan->last_round = upload_plan_want(plan, now_ms);
	return plan->last_round;
}

void upload_plan_reverify(struct upload_plan *plan)
{
	plan->look = true;
}

int upload_plan_note_gaps(struct upload_plan *plan, const struct uuid *segment)
{
	struct upload_segment *s = upload_table_find(&plan->table, segment);
	if (!s || !s->here || s->lost || upload_covered(s) == 0)
		return -ENOENT;
	upload_set_gaps(&plan->backoff, s, GAPS_REPORTED);
	upload_table_wake(&plan->table, s);
	plan->no_transfer = false;
	return 0;
}
