/* Schedules the deletion of removed segments and obsolete manifests. remove.h has the rules. */
#include "cloud/upload/plan/remove.h"

#include <errno.h>

#include "cloud/upload/plan/lists.h"
#include "cloud/upload/plan/plan.h"

/* ---- Which segments ------------------------------------------------------------------------- */

bool upload_awaits_deletion(enum upload_gone state)
{
	return state == GONE_LISTED || state == GONE_DUE;
}

bool upload_is_spent(enum upload_gone state)
{
	return state == GONE_ARCHIVED || state == GONE_DELETED;
}

void upload_set_gone(struct upload_plan *plan, struct upload_segment *s, enum upload_gone state)
{
	struct upload_removals *removals = &plan->removals;
	const uint64_t bytes = upload_covered(s);
	if (upload_awaits_deletion(s->gone)) {
		removals->waiting--;
		removals->bytes -= bytes;
		removals->due -= s->gone == GONE_DUE;
	}
	if (upload_awaits_deletion(state)) {
		removals->waiting++;
		removals->bytes += bytes;
		removals->due += state == GONE_DUE;
	}
	removals->spent += upload_is_spent(state);
	removals->spent -= upload_is_spent(s->gone);
	s->gone = state;
}

static void forget(struct upload_plan *plan, struct upload_segment *s)
{
	plan->removals.spent--;
	upload_table_forget(&plan->table, s);
}

bool upload_marks_gone(const struct upload_plan *plan, const struct upload_segment *s)
{
	if (!upload_removal_unlisted(s) || !upload_is_idle(s) ||
	    !upload_round_reached(&plan->round))
		return false;
	return !plan->round.lacks && s->left_in < plan->round.scan;
}

uint64_t upload_first_needed(const struct upload_plan *plan)
{
	return plan->chain.run_count > 0 ? plan->chain.runs[0].n : 0;
}

/* Whether no needed manifest lists the segment as live. */
static bool is_forgotten(const struct upload_plan *plan, const struct upload_segment *s)
{
	return upload_is_spent(s->gone) && !s->active && !s->removal_sent && !s->unsaved &&
	       s->listed_n < upload_first_needed(plan);
}

void upload_forget_gone(struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->table.count; i++)
		if (is_forgotten(plan, &plan->table.segments[i]))
			forget(plan, &plan->table.segments[i]);
}

void upload_removals_restart(struct upload_plan *plan)
{
	plan->removals = (struct upload_removals){.keep_ms = plan->removals.keep_ms};
	for (size_t i = 0; i < plan->table.count; i++) {
		struct upload_segment *s = &plan->table.segments[i];
		const enum upload_gone gone = s->gone;
		s->gone = GONE_NOT;
		upload_set_gone(plan, s, gone);
	}
	upload_archive_apply(plan);
	upload_forget_gone(plan);
}

void upload_removals_set_keep(struct upload_plan *plan, uint64_t keep_ms)
{
	if (keep_ms == plan->removals.keep_ms)
		return;
	plan->removals.keep_ms = keep_ms;
	plan->removals.old_n = plan->removals.look_ms = 0;
	plan->removals.traced_n = plan->removals.old_full = 0;
	for (size_t i = 0; i < plan->table.count; i++)
		if (plan->table.segments[i].gone == GONE_DUE)
			upload_set_gone(plan, &plan->table.segments[i], GONE_LISTED);
	upload_archive_apply(plan);
}

/* ---- When ----------------------------------------------------------------------------------- */

/* Whether manifests older than the last full list may still exist. */
static bool has_old_manifests(const struct upload_plan *plan)
{
	const uint64_t first = upload_first_needed(plan);
	return first > 1 && plan->chain.pruned < first;
}

/* Under steady writes this always holds, since newer full lists keep coming. */
static bool has_young_manifests(const struct upload_plan *plan)
{
	return has_old_manifests(plan) && upload_first_needed(plan) > plan->removals.old_n;
}

/* The newest full list that is known to be past the retention. No retained state needs its predecessors. */
static uint64_t prune_limit(const struct upload_plan *plan)
{
	return has_young_manifests(plan) ? plan->removals.old_full : upload_first_needed(plan);
}

/* A slice counts as a run. But until the last one, the newest state needs the manifests before them. */
static bool may_prune(const struct upload_plan *plan)
{
	return plan->chain.slice == 0;
}

static bool prune_due(const struct upload_plan *plan)
{
	return may_prune(plan) && prune_limit(plan) > 1 && plan->chain.pruned < prune_limit(plan);
}

/* The newest manifest whose expiry lets others be pruned; 0: none. */
static uint64_t last_to_expire(const struct upload_plan *plan)
{
	return has_old_manifests(plan) ? upload_first_needed(plan) : 0;
}

static bool trace_due(const struct upload_plan *plan)
{
	return has_young_manifests(plan) &&
	       plan->removals.old_n >= plan->removals.traced_n + UPLOAD_RUN_EVERY;
}

/* The next manifest whose expiry could let more be pruned. */
static uint64_t next_to_expire(const struct upload_plan *plan)
{
	const uint64_t pruned = plan->chain.pruned, old_n = plan->removals.old_n;
	const uint64_t n = (pruned > old_n ? pruned : old_n) + UPLOAD_RUN_EVERY;
	return n < last_to_expire(plan) ? n : last_to_expire(plan);
}

bool upload_removals_wait(const struct upload_plan *plan)
{
	return plan->removals.waiting > 0 || plan->chain.archive.to > 0 || last_to_expire(plan) > 0;
}

/* Whether a pending deletion is not yet known to be old enough. */
static bool is_young(const struct upload_plan *plan)
{
	return plan->removals.waiting > plan->removals.due ||
	       plan->chain.archive.to > plan->removals.old_n ||
	       last_to_expire(plan) > plan->removals.old_n;
}

static bool has_due(const struct upload_plan *plan)
{
	return !plan->removals.out && (plan->removals.due > 0 || upload_recall_due(plan) ||
				       prune_due(plan) || trace_due(plan));
}

bool upload_age_due(const struct upload_plan *plan, uint64_t now_ms)
{
	return is_young(plan) && now_ms >= plan->removals.look_ms;
}

bool upload_removals_due(const struct upload_plan *plan, uint64_t now_ms)
{
	/* The remote's time is known only from a manifest of this session. */
	if (plan->phase != PHASE_RUN)
		return plan->removals.waiting > 0 || plan->chain.archive.to > 0;
	return upload_age_due(plan, now_ms) || (has_due(plan) && now_ms >= plan->removals.after_ms);
}

uint64_t upload_removals_wake_ms(const struct upload_plan *plan)
{
	const struct upload_removals *removals = &plan->removals;
	uint64_t wake_ms = is_young(plan) ? removals->look_ms : UINT64_MAX;
	if (has_due(plan) && removals->after_ms < wake_ms)
		wake_ms = removals->after_ms;
	return wake_ms;
}

void upload_removals_listed(struct upload_plan *plan, uint64_t now_ms, bool waited)
{
	if (!waited && upload_removals_wait(plan))
		plan->removals.look_ms = now_ms + plan->removals.keep_ms;
}

/* Searches from the oldest manifest that a deletion waits for to the newest, whose age is known. */
void upload_age_ask(const struct upload_plan *plan, uint64_t now_ms, struct upload_step *step)
{
	const struct upload_table *table = &plan->table;
	const struct manifest_archive *archive = &plan->chain.archive;
	const uint64_t old_n = plan->removals.old_n;
	const uint64_t archived = (archive->from > old_n ? archive->from : old_n) + 1;

	step->n = plan->chain.n;
	step->from = last_to_expire(plan) > old_n ? next_to_expire(plan) : step->n;
	if (archived <= archive->to && archived < step->from)
		step->from = archived;
	for (size_t i = 0; i < table->count; i++)
		if (table->segments[i].gone == GONE_LISTED &&
		    table->segments[i].gone_n < step->from)
			step->from = table->segments[i].gone_n;
	step->age_ms = now_ms - plan->draft.confirmed_ms;
	step->keep_ms = plan->removals.keep_ms;
}

void upload_age_done(struct upload_plan *plan, uint64_t now_ms, const struct upload_result *result)
{
	struct upload_removals *removals = &plan->removals;
	const uint64_t pause_ms = removals->keep_ms / UPLOAD_REMOVE_LOOKS + 1;
	if (result->old_n > removals->old_n)
		removals->old_n = result->old_n;
	removals->look_ms = now_ms + (result->young_ms > pause_ms ? result->young_ms : pause_ms);
	removals->cursor = 0;
	for (size_t i = 0; i < plan->table.count; i++) {
		struct upload_segment *s = &plan->table.segments[i];
		if (s->gone == GONE_LISTED && s->gone_n <= removals->old_n)
			upload_set_gone(plan, s, GONE_DUE);
	}
}

/* ---- Removing ------------------------------------------------------------------------------- */

bool upload_draft_lacks_space(const struct upload_plan *plan)
{
	return plan->phase == PHASE_RUN && plan->draft.state == DRAFT_SAVED && plan->backoff.full;
}

static void choose_manifests(const struct upload_plan *plan, struct upload_step *step)
{
	if (upload_recall_due(plan)) {
		upload_recall_ask(plan, step);
	} else if (prune_due(plan)) {
		step->removal = REMOVAL_PRUNE;
		step->from = plan->chain.pruned;
		step->to = prune_limit(plan);
	} else {
		step->removal = REMOVAL_TRACE;
		step->to = plan->removals.old_n;
	}
}

bool upload_next_removal(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	struct upload_removals *removals = &plan->removals;
	const bool pending = plan->draft.state >= DRAFT_PRINTED;
	if (!has_due(plan) || now_ms < removals->after_ms)
		return false;
	/* The manifests that follow our own in flight would be mistaken for another owner's. */
	if (pending && !upload_draft_lacks_space(plan))
		return false;
	*ret = (struct upload_step){.kind = UPLOAD_REMOVE,
				    .n = plan->chain.n,
				    .expired = &plan->expired,
				    .pending = plan->draft.hash,
				    .has_pending = pending};
	removals->out = true;
	if (removals->due == 0) {
		choose_manifests(plan, ret);
		return true;
	}
	while (plan->table.segments[removals->cursor].gone != GONE_DUE)
		removals->cursor++;
	struct upload_segment *s = &plan->table.segments[removals->cursor];
	s->removal_sent = true;
	ret->index = (uint32_t)removals->cursor;
	ret->segment = s->uuid;
	ret->indexed = upload_may_have_index(s);
	ret->to = UINT64_MAX;
	return true;
}

/* A failed deletion only costs space, so uploads continue. */
static void removal_failed(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_result *result)
{
	struct upload_removals *removals = &plan->removals;
	const bool refused = result->r == -EACCES;
	removals->after_ms = now_ms + (refused ? UPLOAD_DELETE_MS : UPLOAD_REMOVE_PAUSE_MS);
	if (refused && !removals->told)
		upload_notify(&plan->backoff, result->r,
			      "cannot delete removed segments from the bucket: %s",
			      result->err.text);
	removals->told |= refused;
}

static void note_versions(struct upload_plan *plan, const struct upload_result *result)
{
	if (!result->versions || plan->removals.told)
		return;
	plan->removals.told = true;
	upload_notify(
		&plan->backoff, -EOPNOTSUPP,
		"the bucket keeps old versions of deleted objects: it shrinks only if a "
		"lifecycle rule removes noncurrent versions. The rule must also remove expired "
		"delete markers, or listings grow slow");
}

static void trace_done(struct upload_plan *plan, uint64_t n)
{
	plan->removals.traced_n = n;
	plan->removals.old_full = plan->expired.traced_full;
}

static void segment_deleted(struct upload_plan *plan, struct upload_segment *s)
{
	upload_set_gone(plan, s, GONE_DELETED);
	if (s->listed_n == 0 && !s->active) { /* a recall has made the entry */
		forget(plan, s);
		return;
	}
	s->unsaved = true;
	upload_table_wake(&plan->table, s);
}

static void manifests_done(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_step *step, const struct upload_result *result)
{
	if (step->removal == REMOVAL_PRUNE)
		plan->chain.pruned = result->pruned;
	else if (step->to > plan->removals.old_n)
		return; /* the retention has changed */
	else if (step->removal == REMOVAL_TRACE)
		trace_done(plan, step->to);
	else if (upload_recall_take(plan, &plan->expired) < 0)
		plan->removals.after_ms = now_ms + UPLOAD_REMOVE_PAUSE_MS;
}

void upload_removal_done(struct upload_plan *plan, uint64_t now_ms, const struct upload_step *step,
			 const struct upload_result *result)
{
	struct upload_removals *removals = &plan->removals;
	struct upload_segment *s = nullptr;
	if (step->removal == REMOVAL_SEGMENT)
		s = &plan->table.segments[step->index];
	removals->out = false;
	if (s)
		s->removal_sent = false;
	/* The newer manifest may be our own. If it is not, the retry finds that out. */
	if (result->r == -ESTALE && (plan->chain.n > step->n || plan->draft.state >= DRAFT_PRINTED))
		return;
	if (result->r < 0) {
		removal_failed(plan, now_ms, result);
		return;
	}
	note_versions(plan, result);
	if (!s)
		manifests_done(plan, now_ms, step, result);
	else if (!result->more && s->gone == GONE_DUE) /* unless it came back */
		segment_deleted(plan, s);
	upload_recall_finish(plan);
}

void upload_deltas_refused(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_result *result)
{
	if (plan->removals.deltas_after_ms == 0)
		upload_notify(&plan->backoff, result->r,
			      "cannot delete obsolete deltas from the bucket: %s",
			      result->err.text);
	plan->removals.deltas_after_ms = now_ms + UPLOAD_DELETE_MS;
}

bool upload_deltas_stay(const struct upload_plan *plan)
{
	return plan->source.taken_ms < plan->removals.deltas_after_ms;
}
