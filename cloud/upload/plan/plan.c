/* Chooses the uploader's next step. plan.h describes the protocol. */
#include "cloud/upload/plan/plan.h"

#include <errno.h>
#include <stdlib.h>

int upload_plan_init(struct upload_plan *plan, const struct upload_plan_options *options)
{
	*plan = (struct upload_plan){
		.store = options->store,
		.remote_id = options->remote_id,
		.interval_ms = options->interval_ms,
		.session = options->session,
		.eviction = {.disk_max = options->disk_max, .pass.role = EVICT_OWNER},
		.removals.keep_ms = options->keep_ms,
		.take_over = options->take_over || options->take_back,
		.take_back = options->take_back,
		.claim = options->claim,
		.restoring = options->restoring,
		.member = options->member,
		.policy = options->policy,
		.conditional = options->conditional,
		.trust_truncated = options->trust_truncated,
		.emptiness = options->anonymous ||
					     (options->member.majority && !options->member.alone)
				     ? EMPTY_UNCONFIRMED
				     : EMPTY_REFILL,
		.carry.enabled = options->carry,
		.audit.enabled = options->audit,
		.look = true,
		.source.changed = true,
		.draft.text.max = MANIFEST_SIZE_MAX,
		.chain = {.owner = options->store, .block_size = options->block_size},
	};
	if (!plan->conditional)
		upload_note_weak(&plan->backoff);
	const char *host = options->host ? options->host : "?";
	for (size_t i = 0; i < MANIFEST_HOST_MAX && host[i] != '\0'; i++)
		plan->host[i] = host[i] > 32 && host[i] < 127 ? host[i] : '?';
	upload_table_init(&plan->table, options->block_size);
	upload_table_init(&plan->remembered, options->block_size);
	plan->source.scan.capacity = 16;
	plan->source.scan.segments =
		calloc(plan->source.scan.capacity, sizeof(*plan->source.scan.segments));
	return plan->source.scan.segments ? 0 : -ENOMEM;
}

void upload_plan_done(struct upload_plan *plan)
{
	upload_table_done(&plan->table);
	upload_table_done(&plan->remembered);
	free(plan->source.scan.segments);
	free(plan->source.scan.seen);
	free(plan->source.scan.removed.uuids);
	free(plan->expired.segments);
	segment_ranges_done(&plan->source.scan.lost);
	upload_lost_done(&plan->lost);
	upload_draft_done(&plan->draft);
	buf_done(&plan->draft.text);
	buf_done(&plan->journal.record);
	upload_records_done(&plan->journal);
	upload_read_done(plan);
}

int upload_plan_loaded(struct upload_plan *plan, struct reterr *err)
{
	/* The journal may be a copy of a running owner's: see upload_keeps_deltas(). */
	for (size_t i = 0; plan->take_over && i < plan->table.count; i++)
		plan->table.segments[i].tail_count = 0;
	/* A store that has owned the remote before cannot take over again. */
	if (plan->chain.n > 0 && uuid_equal(&plan->chain.owner, &plan->store) && !plan->take_back)
		plan->take_over = false;
	if (!plan->journal.has_chain && !upload_is_member(plan))
		plan->take_back = false; /* it never was the owner, so it only takes over */
	int r = upload_state_loaded(plan, err);
	plan->phase = r > 0 ? PHASE_VERIFY : PHASE_RECOVER;
	return r < 0 ? r : 0;
}

/* During backoff, only one request at a time is sent. */
static bool may_send(const struct upload_plan *plan, uint64_t now_ms)
{
	if (!upload_in_backoff(&plan->backoff))
		return true;
	return !plan->backoff.suspended && now_ms >= plan->backoff.retry_ms && !plan->serial_out &&
	       plan->transfers_out == 0;
}

/* ---- Serial steps --------------------------------------------------------------------------- */

/* Issues a serial step. PREPARED is the result of allocating for it. */
static bool issue(struct upload_plan *plan, uint64_t now_ms, int prepared, enum upload_kind kind,
		  struct upload_step *ret)
{
	if (prepared < 0) {
		struct upload_result failed = {.r = prepared, .local = true};
		(void)reterr_set(&failed.err, prepared,
				 prepared == -E2BIG
					 ? "too many segments keep changing for the manifests to "
					   "list them: upload to a new, empty bucket"
					 : "the uploader is out of memory");
		upload_retry_later(&plan->backoff, now_ms, &failed);
		return false;
	}
	*ret = (struct upload_step){.kind = kind,
				    .may_refill = plan->emptiness != EMPTY_UNCONFIRMED};
	plan->serial_out = true;
	return true;
}

static bool save(struct upload_plan *plan, uint64_t now_ms, enum upload_saving saving,
		 struct upload_step *ret)
{
	return issue(plan, now_ms, upload_save_prepare(plan, saving), UPLOAD_SAVE, ret);
}

static bool verified(const struct upload_plan *plan, uint64_t now_ms)
{
	uint64_t patience = 2 * plan->interval_ms;
	if (patience < UPLOAD_VERIFY_MS)
		patience = UPLOAD_VERIFY_MS;
	return plan->verified_ms > 0 && now_ms < plan->verified_ms + patience;
}

static bool check_age(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	bool done = issue(plan, now_ms, 0, UPLOAD_AGE, ret);
	upload_age_ask(plan, now_ms, ret);
	return done;
}

static bool next_run(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	if (upload_manifest_first(plan))
		return issue(plan, now_ms, upload_draft_prepare(plan, false), UPLOAD_SUM, ret);
	if (upload_scan_due(plan, now_ms))
		return issue(plan, now_ms, upload_scan_prepare(plan, now_ms), UPLOAD_SCAN, ret);
	upload_raise_targets(plan, now_ms);
	if (upload_carry_begin(plan, now_ms))
		return issue(plan, now_ms, upload_draft_prepare(plan, false), UPLOAD_SUM, ret);
	if (plan->round.open && plan->round.intents &&
	    !upload_carry_awaits_majority(plan, now_ms)) {
		int r = upload_save_prepare(plan, SAVING_INTENTS);
		if (r != 0)
			return issue(plan, now_ms, r, UPLOAD_SAVE, ret);
	}
	if (upload_manifest_due(plan, now_ms)) {
		if (upload_has_news(plan))
			return issue(plan, now_ms, upload_draft_prepare(plan, false), UPLOAD_SUM,
				     ret);
		upload_round_close(plan);
		if (upload_unpin_take(plan))
			return issue(plan, now_ms, 0, UPLOAD_UNPIN, ret);
	}
	if (plan->chain.slice > 0 && !plan->round.open)
		return issue(plan, now_ms, upload_draft_prepare(plan, false), UPLOAD_SUM, ret);
	if (upload_some_due(plan))
		return save(plan, now_ms, SAVING_SOME, ret);
	return upload_age_due(plan, now_ms) && check_age(plan, now_ms, ret);
}

/* Chooses among the steps that send requests or prepare them. */
static bool next_request(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	if (plan->phase == PHASE_RECOVER)
		return issue(plan, now_ms, 0, UPLOAD_RECOVER, ret);
	bool work = plan->draft.state >= DRAFT_SUMMED || upload_dirty(plan) || plan->look ||
		    upload_removals_due(plan, now_ms);
	bool begins = plan->phase == PHASE_VERIFY || !verified(plan, now_ms) || plan->look;
	if (begins && work)
		return (!plan->verify_alone || plan->transfers_out == 0) &&
		       issue(plan, now_ms, 0, UPLOAD_VERIFY, ret);
	if (begins && plan->phase == PHASE_RUN)
		return next_run(plan, now_ms, ret);
	if (!work && plan->phase != PHASE_RUN) {
		upload_round_skip(&plan->round, &plan->source);
		return false;
	}
	if (!plan->conditional && !plan->owner_fresh && work) {
		bool done = issue(plan, now_ms, 0, UPLOAD_OWNER, ret);
		ret->claiming = !plan->owner_mine;
		return done;
	}
	/* Only deletions make room for this draft. */
	if (upload_draft_lacks_space(plan) && upload_age_due(plan, now_ms))
		return check_age(plan, now_ms, ret);
	if (plan->draft.state == DRAFT_SAVED) {
		bool done = issue(plan, now_ms, 0, UPLOAD_MANIFEST, ret);
		ret->n = plan->draft.manifest.n;
		upload_carry_ask(plan, now_ms, ret);
		return done;
	}
	if (plan->draft.state >= DRAFT_SUMMED)
		return save(plan, now_ms, SAVING_DRAFT, ret);
	if (plan->phase == PHASE_CLAIM)
		return issue(plan, now_ms, upload_draft_prepare(plan, true), UPLOAD_SUM, ret);
	return next_run(plan, now_ms, ret);
}

/* Restarts the session. Returns false while transfers still refer to the table. */
static bool restart_session(struct upload_plan *plan)
{
	if (plan->transfers_out > 0 || plan->journal.saving != SAVING_NOTHING)
		return false;
	upload_forget_remote(plan);
	if (plan->phase == PHASE_RUN) /* it has worked, and must not depose a later owner */
		plan->take_over = false;
	plan->phase = PHASE_RECOVER;
	plan->overtaken = plan->owner_fresh = plan->owner_mine = false;
	return true;
}

/* Other programs or the cache may fill the disk while an idle session has not entered PHASE_RUN. */
static bool seeks_parts(const struct upload_plan *plan)
{
	return plan->eviction.state == EVICTION_LIST &&
	       (plan->phase == PHASE_RUN || plan->eviction.disk_max == UPLOAD_DISK_MAX_AUTO ||
		plan->eviction.shared);
}

bool upload_plan_serial(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	if (plan->serial_out)
		return false;
	/* Records come first: a caller that the last step has woken may stop the uploader. */
	const bool fenced = plan->backoff.state == UPLOADER_FENCED;
	if (fenced ? !plan->journal.fence_noted && upload_fence_prepare(plan)
		   : plan->journal.saving != SAVING_NOTHING && now_ms >= plan->backoff.retry_ms)
		return issue(plan, now_ms, 0, UPLOAD_SAVE, ret);
	if (upload_unpin_take(plan))
		return issue(plan, now_ms, 0, UPLOAD_UNPIN, ret);
	if (fenced)
		return false;
	if (plan->overtaken && !restart_session(plan))
		return false;
	if (plan->eviction.state == EVICTION_EVICT)
		return issue(plan, now_ms, 0, UPLOAD_EVICT, ret);
	if (plan->source.changed && now_ms >= plan->source.after_ms)
		return issue(plan, now_ms, upload_scan_prepare(plan, now_ms), UPLOAD_SCAN, ret);
	if (plan->journal.losses < plan->source.losses && plan->phase != PHASE_RECOVER &&
	    now_ms >= plan->backoff.retry_ms)
		return save(plan, now_ms, SAVING_SOME, ret);
	if (seeks_parts(plan) && now_ms >= plan->eviction.after_ms && !plan->lost.unlisted) {
		plan->eviction.idle = plan->phase != PHASE_RUN;
		return issue(plan, now_ms, 0, UPLOAD_PARTS, ret);
	}
	if (!may_send(plan, now_ms))
		return false;
	if (plan->draft.state < DRAFT_SUMMED && plan->phase != PHASE_RECOVER &&
	    upload_compact_due(plan))
		return issue(plan, now_ms, upload_compact_prepare(plan), UPLOAD_COMPACT, ret);
	/* The source has not been scanned yet. */
	if (plan->source.scans == 0 && plan->phase != PHASE_RECOVER)
		return false;
	return next_request(plan, now_ms, ret);
}

/* ---- Transfers ------------------------------------------------------------------------------ */

/* Chooses a block only with BLOCKS. */
static bool next_of(struct upload_plan *plan, struct upload_segment *s, bool blocks,
		    struct upload_step *ret)
{
	const struct upload_table *table = &plan->table;
	uint64_t position, end;

	*ret = (struct upload_step){
		.segment = s->uuid, .index = (uint32_t)(s - table->segments), .n = plan->chain.n};
	if (s->here && s->lost) {
		if (!upload_next_compare(s))
			return false;
		ret->kind = UPLOAD_COMPARE;
		ret->to = s->durable;
		ret->n = s->number;
		s->compare_sent = true;
		return true;
	}
	if (s->gaps == GAPS_REPORTED && !s->repair_sent && plan->repairs_out < UPLOAD_REPAIRS_MAX) {
		ret->kind = UPLOAD_REPAIR;
		ret->to = upload_covered(s);
		ret->full = s->full;
		ret->keeps_deltas = upload_keeps_deltas(s);
		ret->suspect_from = s->suspect_from;
		ret->suspect_to = s->suspect_to;
		ret->listed = upload_listed_entry(plan, s);
		s->repair_sent = true;
		plan->repairs_out++;
		upload_set_gaps(&plan->backoff, s, GAPS_REPAIRING);
		return true;
	}
	if (upload_next_delta(table, s)) {
		ret->kind = UPLOAD_DELTA;
		ret->position = s->intent_from - s->intent_from % table->block_size;
		ret->from = s->intent_from;
		ret->to = s->intent_to;
		ret->look_first = s->intent_tried;
		ret->listed = upload_unchecked_entry(plan, s);
		s->intent_sent = s->intent_tried = true;
		return true;
	}
	if (blocks && upload_next_block(table, s, &position, &end)) {
		ret->kind = UPLOAD_BLOCK;
		ret->position = ret->from = position;
		ret->to = end;
		ret->last = end - position < table->block_size;
		ret->look_first = position < s->doubt;
		ret->listed = upload_unchecked_entry(plan, s);
		upload_block_sent(table, s, position);
		return true;
	}
	/* A repair would take deleted deltas for missing ones. */
	if (upload_deltas_stay(plan) || s->repair_sent || !upload_may_delete(s))
		return false;
	ret->kind = UPLOAD_DELETE;
	ret->from = s->trash;
	ret->to = upload_superseded_end(s);
	s->trash_sent = s->trash;
	s->trash = UPLOAD_NONE;
	return true;
}

static bool is_passed_over(const struct upload_segment *s, uint64_t now_ms)
{
	return s->broken && s->broken_until_ms > now_ms;
}

/*
 * The oldest segment with a block to send, or nullptr. Only whole parts can be evicted, so a backlog is
 * uploaded in order. With URGENT, skips the blocks that the round's point does not need.
 */
static const struct upload_segment *oldest_with_block(const struct upload_table *table, bool urgent,
						      uint64_t now_ms)
{
	const struct upload_segment *oldest = nullptr;
	uint64_t position, end;

	for (size_t i = 0; i < table->active_count; i++) {
		const struct upload_segment *s = &table->segments[table->active[i]];
		if ((!oldest || s->number < oldest->number) && s->known && !s->lost &&
		    !is_passed_over(s, now_ms) && upload_next_block(table, s, &position, &end) &&
		    (!urgent || position < s->goal))
			oldest = s;
	}
	return oldest;
}

/* Segments take turns, so that a backlog does not delay deltas, repairs and deletions. */
static bool next_upload(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	const size_t count = plan->table.active_count;
	const struct upload_segment *oldest = nullptr;
	bool passed = false;
	/* Two passes while a point is incomplete: its blocks go first. */
	const size_t urgent = plan->round.open && plan->round.left > 0 ? count : 0;
	for (size_t i = 0; count > 0 && i < urgent + count; i++) {
		size_t at = (plan->cursor + i) % count;
		struct upload_segment *s = &plan->table.segments[plan->table.active[at]];
		if (i % count == 0)
			oldest = oldest_with_block(&plan->table, i < urgent, now_ms);
		if (is_passed_over(s, now_ms)) {
			passed = true;
			continue;
		}
		if (!next_of(plan, s, s == oldest, ret))
			continue;
		plan->cursor = at + 1;
		return true;
	}
	plan->no_transfer = !passed;
	return false;
}

bool upload_plan_transfer(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret)
{
	if (plan->backoff.state == UPLOADER_FENCED || plan->backoff.suspended ||
	    plan->phase != PHASE_RUN || plan->overtaken || !verified(plan, now_ms) ||
	    (!plan->conditional && !plan->owner_fresh))
		return false;
	/* Deletions go first, or steady writes would starve them. A full remote needs them too. */
	bool found = (!upload_in_backoff(&plan->backoff) || plan->backoff.error.code == -ENOSPC) &&
		     plan->audit.chain != CHAIN_PARTLY_READ &&
		     upload_next_removal(plan, now_ms, ret);
	if (!found)
		found = !plan->no_transfer && !upload_manifest_first(plan) &&
			may_send(plan, now_ms) && next_upload(plan, now_ms, ret);
	plan->transfers_out += found;
	return found;
}

/* ---- Time ----------------------------------------------------------------------------------- */

/* Timers in the past are ignored: their work waits for an event. */
static void earlier(uint64_t *wake_ms, uint64_t now_ms, uint64_t at_ms)
{
	if (at_ms > now_ms && at_ms < *wake_ms)
		*wake_ms = at_ms;
}

uint64_t upload_plan_wake_ms(const struct upload_plan *plan, uint64_t now_ms)
{
	uint64_t wake_ms = UINT64_MAX;
	if (plan->backoff.state == UPLOADER_FENCED)
		return wake_ms;
	if (plan->source.changed)
		earlier(&wake_ms, now_ms, plan->source.after_ms);
	if (seeks_parts(plan))
		earlier(&wake_ms, now_ms, plan->eviction.after_ms);
	earlier(&wake_ms, now_ms, plan->backoff.retry_ms);
	if (plan->backoff.retry_ms > now_ms || plan->phase != PHASE_RUN)
		return wake_ms;
	earlier(&wake_ms, now_ms, upload_removals_wake_ms(plan));
	if (plan->round.open) {
		earlier(&wake_ms, now_ms, plan->round.aimed_ms + plan->interval_ms);
		earlier(&wake_ms, now_ms,
			(plan->draft.confirmed_ms > plan->round.tick_ms ? plan->draft.confirmed_ms
									: plan->round.tick_ms) +
				plan->interval_ms);
	} else if (upload_dirty(plan))
		earlier(&wake_ms, now_ms, plan->round.tick_ms + plan->interval_ms);
	for (size_t i = 0; plan->backoff.damage.broken > 0 && i < plan->table.active_count; i++)
		earlier(&wake_ms, now_ms,
			plan->table.segments[plan->table.active[i]].broken_until_ms);
	return wake_ms;
}
