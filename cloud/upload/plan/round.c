/* Applies scans of the local store to the table, and opens and closes upload rounds. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/invariant.h"
#include "cloud/upload/plan/plan.h"

/* ---- The pin -------------------------------------------------------------------------------- */

/* Whether a round may begin, if there is work for it. */
static bool may_open(const struct upload_plan *plan, uint64_t now_ms)
{
	const struct upload_round *round = &plan->round;
	if (plan->phase != PHASE_RUN)
		return false;
	if (round->open)
		return round->missed && plan->draft.state == DRAFT_NONE;
	return round->wanted > round->ended || round->tick_ms == 0 ||
	       now_ms >= round->tick_ms + plan->interval_ms;
}

/* Writers may wait for a round's pin, so it is held only while the upload works. */
static bool needs_pin(const struct upload_plan *plan)
{
	if (plan->backoff.state == UPLOADER_FENCED || plan->source.closing)
		return false;
	return plan->round.open && !upload_in_backoff(&plan->backoff);
}

static bool renewal_due(const struct upload_plan *plan)
{
	return plan->round.open && !plan->source.pinned && needs_pin(plan);
}

static enum upload_pin choose_pin(const struct upload_plan *plan, uint64_t now_ms)
{
	if (may_open(plan, now_ms))
		return PIN_OPEN;
	if (!plan->source.looked)
		return PIN_START;
	return renewal_due(plan) ? PIN_RENEW : PIN_KEEP;
}

bool upload_scan_due(const struct upload_plan *plan, uint64_t now_ms)
{
	return upload_tick_due(plan, now_ms) || renewal_due(plan);
}

void upload_disable_pins(struct upload_source *source)
{
	source->closing = true;
}

bool upload_unpin_take(struct upload_plan *plan)
{
	if (!plan->source.pinned || needs_pin(plan))
		return false;
	plan->source.pinned = false;
	return true;
}

/* ---- Lag ------------------------------------------------------------------------------------ */

static bool is_behind(const struct upload_segment *s)
{
	return s->here && s->needed > upload_safe(s);
}

static bool remote_is_behind(const struct upload_plan *plan)
{
	bool behind = plan->source.root.seq > plan->chain.root.seq;
	for (size_t i = 0; i < plan->table.active_count && !behind; i++)
		behind = is_behind(&plan->table.segments[plan->table.active[i]]);
	return behind;
}

/* The running scan has found new bytes or a new root. */
static void note_change(struct upload_plan *plan)
{
	if (plan->round.later_ms == 0)
		plan->round.later_ms = plan->source.scan.since_ms;
}

/* Bounds the age of what the last session left: it postdates its segment and the remote's point. */
static uint64_t age_at_start_ms(const struct upload_plan *plan)
{
	const uint64_t now_ns = plan->source.scan.point_ns;
	uint64_t oldest_ns = now_ns;

	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		if (is_behind(s) && s->created_ns > 0 && s->created_ns < oldest_ns)
			oldest_ns = s->created_ns;
		/* A run may have replaced the segments that held older changes. */
		if (is_behind(s) && s->class == SOURCE_CLASS_TREE_RUN && plan->chain.point_ns > 0)
			oldest_ns = 0;
	}
	if (oldest_ns < plan->chain.point_ns)
		oldest_ns = plan->chain.point_ns;
	return now_ns > oldest_ns ? (now_ns - oldest_ns) / MILLISECOND_NS : 0;
}

/* After a scan. Removals do not lower the lag: only a whole point does. */
static void update_lag(struct upload_plan *plan)
{
	struct upload_source *source = &plan->source;
	const bool behind = remote_is_behind(plan);

	if (behind && source->behind_ms == 0)
		source->behind_ms = source->scan.since_ms;
	if (!behind && !plan->round.open)
		source->behind_ms = source->earlier_ms = 0;
	if (source->scan.pin == PIN_START && plan->phase != PHASE_RECOVER) {
		const uint64_t age_ms = age_at_start_ms(plan);
		const uint64_t counted_ms = upload_lag_ms(plan, source->scan.began_ms);
		source->earlier_ms += age_ms > counted_ms ? age_ms - counted_ms : 0;
	}
}

uint64_t upload_lag_ms(const struct upload_plan *plan, uint64_t now_ms)
{
	const struct upload_source *source = &plan->source;
	return source->behind_ms > 0 ? source->earlier_ms + now_ms - source->behind_ms : 0;
}

/* ---- Scans ---------------------------------------------------------------------------------- */

void upload_plan_changed(struct upload_plan *plan, uint64_t now_ms)
{
	if (!plan->source.changed || plan->source.changed_ms == 0)
		plan->source.changed_ms = now_ms;
	plan->source.changed = true;
}

uint64_t upload_plan_want(struct upload_plan *plan, uint64_t now_ms)
{
	upload_plan_changed(plan, now_ms);
	plan->source.after_ms = now_ms;
	plan->round.wanted = plan->source.scans + 1;
	return plan->round.wanted;
}

void upload_scan_failed(struct upload_source *source)
{
	source->changed = true;
}

void upload_scan_pause(struct upload_source *source, uint64_t until_ms)
{
	source->after_ms = until_ms;
}

/* Lists the known segments to look up. The scan appends the new ones. */
int upload_scan_prepare(struct upload_plan *plan, uint64_t now_ms)
{
	struct upload_scan *scan = &plan->source.scan;
	const struct upload_table *table = &plan->table;
	plan->source.after_ms = now_ms;
	/* Journaled segments may have been removed before this session. */
	scan->all = plan->source.ask_all || !plan->source.looked;
	const size_t asked = scan->all ? table->count : table->active_count;
	if (array_reserve(&scan->segments, &scan->capacity, 2 * asked, sizeof(*scan->segments)) < 0)
		return -ENOMEM;
	free(scan->seen);
	scan->seen = calloc(asked + 1, sizeof(*scan->seen));
	if (!scan->seen)
		return -ENOMEM;
	scan->asked = 0;
	for (size_t i = 0; i < asked; i++) {
		const struct upload_segment *s = &table->segments[scan->all ? i : table->active[i]];
		/* If a gone segment is imported again, it appears among the new ones. */
		const bool left = plan->source.looked && !s->active && !s->here &&
				  s->gone != GONE_NOT;
		if (!s->vacant && !left)
			scan->segments[scan->asked++].uuid = s->uuid;
	}
	scan->count = scan->asked;
	scan->removed.cursor = plan->source.cursor;
	scan->began_ms = now_ms;
	scan->since_ms = plan->source.changed && plan->source.changed_ms > 0
				 ? plan->source.changed_ms
				 : now_ms;
	scan->pin = choose_pin(plan, now_ms);
	plan->source.pinned |= scan->pin != PIN_KEEP;
	plan->source.changed = false;
	plan->source.scans++;
	return 0;
}

/*
 * Whether SEEN may be a new segment under S's UUID. In a session's first scan only the creation
 * time can show that: numbers are reused after a restart, and a crash may have preceded the record.
 */
static bool may_be_reimported(const struct upload_plan *plan, const struct upload_segment *s,
			      const struct source_segment *seen)
{
	if (s->here)
		return s->number != seen->number;
	return plan->source.looked || s->gone != GONE_NOT || upload_is_recreated(s, seen);
}

void upload_note_unreadable(struct upload_plan *plan, struct upload_segment *s)
{
	plan->round.missed |= s->pending;
	s->here = false;
	s->intent_to = s->intent_sent ? s->intent_to : 0;
	s->target = 0;
	if (s->pending)
		s->goal = 0;
	upload_note_progress(&plan->round, s);
	upload_note_repaired(&plan->backoff, s);
	upload_set_gaps(&plan->backoff, s, GAPS_UNKNOWN);
}

/* Records that the segment was removed locally. */
static void upload_note_removed(struct upload_plan *plan, struct upload_segment *s)
{
	/* The comparison of a reimported segment may have noticed its removal before this scan. */
	const bool was_here = s->here || (s->number > 0 && s->lost_at == 0);

	/* If this disk has lost the segment, the remote has the only copy. */
	if (!was_here && s->lost)
		return;
	if (s->left_in == 0)
		s->left_in = plan->source.scans;
	if (s->gone ==
	    GONE_REIMPORTED) /* the open round may need it: list it, then remove it again */
		upload_set_gone(plan, s, GONE_NOT);
	if (s->lost_at == 0)
		s->lost = false; /* it only awaited a comparison */
	upload_note_unreadable(plan, s);
	upload_table_wake(&plan->table, s);
}

static int add_segment(struct upload_plan *plan, const struct uuid *uuid,
		       struct upload_segment **ret)
{
	int r = upload_table_add(&plan->table, uuid, ret);
	if (r == 0)
		(*ret)->stays = manifest_archive_may_have(&plan->chain.archive, uuid);
	if (r < 0 || plan->source.scan.after != 0 || plan->remote_empty)
		return r;
	/* The journal was lost, but an earlier session's objects may exist. */
	(*ret)->doubt = UPLOAD_AHEAD * plan->table.block_size;
	if (plan->recovered)
		(*ret)->trash = 0;
	return 0;
}

/* Whether the point still needs the retired segment S, and a majority has those bytes. */
static bool is_still_needed(const struct upload_plan *plan, const struct upload_segment *s,
			    const struct source_segment *seen)
{
	if (plan->source.scan.pin == PIN_OPEN)
		return true;
	return s->pending && (s->durable >= s->goal || seen->durable >= s->goal);
}

/* A former leader may hold more of S, and contributes that if it is elected again. */
static void keep_open_in_cluster(const struct upload_plan *plan, struct upload_segment *s)
{
	if (!plan->member.majority)
		return;
	s->settled = s->final;
	s->final = false;
}

static void note_reimported(struct upload_plan *plan, struct upload_segment *s)
{
	upload_note_repaired(&plan->backoff, s);
	if (s->gone != GONE_NOT)
		upload_set_gone(plan, s, GONE_REIMPORTED);
	plan->round.missed |= s->pending;
	upload_segment_reimported(s);
}

static int take_one(struct upload_plan *plan, struct source_segment *seen, enum upload_seen how)
{
	struct upload_segment *s = upload_table_find(&plan->table, &seen->uuid);
	if (how == SEEN_RETIRED)
		how = s && is_still_needed(plan, s, seen) ? SEEN_HERE : SEEN_REMOVED;
	if (how != SEEN_HERE) {
		invariant(s);
		if (how == SEEN_REMOVED)
			upload_note_removed(plan, s);
		else
			upload_note_unreadable(plan, s);
		return 0;
	}
	/* Uploaded bytes were on a majority, even if this leader has not learned that yet. */
	if (s && upload_is_member(plan) && seen->durable < upload_covered(s))
		seen->durable = upload_covered(s);
	if (seen->durable == 0 && seen->length == 0 && (!s || !s->here))
		return 0; /* it costs nothing until its first byte */
	if (s && upload_is_needed(seen) && may_be_reimported(plan, s, seen))
		note_reimported(plan, s);
	int r = s ? 0 : add_segment(plan, &seen->uuid, &s);
	if (r < 0)
		return r;
	if (seen->length > s->needed)
		note_change(plan);
	upload_segment_update(s, seen);
	if (upload_is_needed(seen))
		keep_open_in_cluster(plan, s);
	if (s->pending && s->target < s->goal &&
	    s->durable >= s->goal) { /* a majority has it now */
		s->target = s->durable;
		plan->round.intents = true;
	}
	plan->source.losses += s->lost && s->unsaved;
	if (s->lost && s->lost_at > 0) {
		upload_note_lost(&plan->backoff, s);
		upload_round_without(&plan->round, s);
	}
	upload_table_wake(&plan->table, s);
	return 0;
}

/* Returns where the next scan must start: before the first empty segment, which has no entry. */
static uint32_t known_up_to(const struct upload_scan *scan)
{
	uint32_t after = scan->after;
	for (size_t i = scan->asked; i < scan->count; i++) {
		if (scan->segments[i].durable == 0 && !scan->segments[i].final)
			break;
		after = scan->segments[i].number;
	}
	return after;
}

static void set_targets(struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->table.active_count; i++) {
		struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		s->target = s->here ? s->durable : 0;
	}
	plan->round.aimed_ms = plan->source.scan.began_ms;
	plan->round.intents = true;
}

void upload_raise_targets(struct upload_plan *plan, uint64_t now_ms)
{
	if (plan->round.open && now_ms >= plan->round.aimed_ms + plan->interval_ms &&
	    plan->source.scan.began_ms > plan->round.aimed_ms)
		set_targets(plan);
}

/* An isolated leader lacks what a successor has acknowledged, so its state is as old as its isolation. */
static uint64_t date_point(const struct upload_plan *plan)
{
	const uint64_t taken_ns = plan->source.scan.point_ns, last_ns = plan->chain.point_ns;
	const uint64_t isolated_ns = plan->source.scan.isolated_ms * MILLISECOND_NS;

	if (taken_ns < last_ns) /* the clock was set back */
		return taken_ns;
	return taken_ns - last_ns > isolated_ns ? taken_ns - isolated_ns : last_ns;
}

static void open_round(struct upload_plan *plan, uint64_t now_ms)
{
	set_targets(plan);
	plan->round.open = true;
	plan->round.scan = plan->source.scans;
	plan->round.began_ms = plan->source.scan.began_ms;
	plan->round.point_ns = date_point(plan);
	plan->round.later_ms = 0;
	plan->round.root = plan->source.root;
	plan->round.tick_ms = now_ms;
	plan->round.left = 0;
	plan->round.lacks = plan->round.missed = false;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		const bool later = s->here && s->number > plan->source.scan.point_last;
		if (later)
			plan->round.later_ms = plan->round.began_ms;
		s->goal = later ? 0 : s->here ? s->needed : upload_covered(s);
		s->pending = s->here && upload_progress(s) < s->goal;
		plan->round.left += s->pending;
		if (s->broken)
			upload_round_without(&plan->round, s);
	}
}

/*
 * Gives up the open round if a new one would end sooner. A writer can add data before the new point is
 * taken, so only the limit on replacements guarantees progress.
 */
static void skip_dead_data(struct upload_plan *plan)
{
	constexpr int REPLACEMENTS_MAX = 4;
	constexpr int GAIN_BLOCKS_MIN = 2;
	const struct upload_scan *scan = &plan->source.scan;
	struct upload_round *round = &plan->round;
	uint64_t dead = 0, added = 0;

	if (!round->open || round->missed || round->carried || round->replaced == REPLACEMENTS_MAX)
		return;
	for (size_t i = 0; i < scan->asked; i++) {
		const struct upload_segment *s =
			scan->seen[i] == SEEN_RETIRED
				? upload_table_find(&plan->table, &scan->segments[i].uuid)
				: nullptr;
		if (s && s->pending && s->needed > upload_covered(s))
			dead += s->needed - upload_covered(s);
	}
	/* What a dead segment has beyond its goal is in both sums. */
	for (size_t i = 0; dead > 0 && i < plan->table.active_count; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		const uint64_t owed = s->goal > upload_covered(s) ? s->goal : upload_covered(s);
		if (s->here && s->needed > owed)
			added += s->needed - owed;
	}
	round->missed = dead >= added + GAIN_BLOCKS_MIN * plan->table.block_size;
	round->replaced += round->missed;
}

/* Finished segments are rescanned only after their removal. */
static void rescan_removed(struct upload_plan *plan, uint64_t now_ms)
{
	struct upload_source *source = &plan->source;
	const struct upload_scan *scan = &source->scan;

	source->cursor = scan->removed.cursor;
	source->ask_all = !scan->all && !scan->removed.known &&
			  scan->removals != source->removals_seen;
	if (source->ask_all)
		upload_plan_changed(plan, now_ms);
	else
		source->removals_seen = scan->removals;
	for (size_t i = 0; i < scan->removed.count; i++) {
		struct upload_segment *s = upload_table_find(&plan->table, &scan->removed.uuids[i]);
		if (!s || s->active || s->gone != GONE_NOT)
			continue;
		upload_table_wake(&plan->table, s);
		upload_plan_changed(plan, now_ms);
	}
}

int upload_scan_take(struct upload_plan *plan, uint64_t now_ms)
{
	struct upload_scan *scan = &plan->source.scan;
	int r = 0;
	if (scan->root.seq > plan->source.root.seq)
		note_change(plan);
	plan->source.root = scan->root;
	plan->source.first_root = scan->first_root;
	for (size_t i = 0; i < scan->count && r == 0; i++)
		r = take_one(plan, &scan->segments[i], i < scan->asked ? scan->seen[i] : SEEN_HERE);
	upload_lost_scanned(plan, &scan->lost);
	if (r < 0)
		return r;
	scan->after = known_up_to(scan);
	if (scan->held_back) /* poll: there is no event for reaching a majority */
		upload_plan_changed(plan, now_ms);
	plan->source.looked = true;
	upload_table_settle(&plan->table);
	rescan_removed(plan, now_ms);
	upload_eviction_wanted(&plan->eviction);
	plan->source.taken_ms = now_ms;
	update_lag(plan);
	if (scan->pin == PIN_OPEN && upload_tick_due(plan, now_ms))
		open_round(plan, now_ms);
	skip_dead_data(plan);
	return 0;
}

/* ---- Rounds ---- */

bool upload_dirty(const struct upload_plan *plan)
{
	if (plan->source.root.seq > plan->chain.root.seq || upload_manifest_first(plan) ||
	    upload_audit_repairs(plan) || upload_history_is_stale(plan))
		return true;
	/* A change of owner needs a manifest even if nothing else has changed. */
	if (plan->phase == PHASE_CLAIM &&
	    (upload_is_member(plan) || plan->claim ||
	     (plan->chain.n > 0 && !uuid_equal(&plan->chain.owner, &plan->store))))
		return true;
	/* A repair found the chain broken, so a full manifest is due, or its next slice. */
	if ((plan->chain.n > 0 && plan->chain.run_count == 0) || plan->chain.slice > 0)
		return true;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		if ((s->here && s->durable > upload_safe(s)) || upload_unlisted(s) ||
		    upload_removal_unlisted(s) ||
		    (s->here && s->final && upload_progress(s) < s->durable) ||
		    (s->trash < upload_superseded_end(s) && !upload_deltas_stay(plan)))
			return true;
	}
	return false;
}

bool upload_tick_due(const struct upload_plan *plan, uint64_t now_ms)
{
	return may_open(plan, now_ms) &&
	       (plan->round.open || plan->round.wanted > plan->round.ended || upload_dirty(plan));
}

void upload_note_progress(struct upload_round *round, struct upload_segment *s)
{
	if (s->pending && upload_progress(s) >= s->goal) {
		s->pending = false;
		invariant(round->left > 0);
		round->left--;
	}
	round->intents = round->open;
}

void upload_round_without(struct upload_round *round, struct upload_segment *s)
{
	if (!s->pending)
		return;
	s->pending = false;
	round->left--;
	round->lacks = true;
}

bool upload_round_reached(const struct upload_round *round)
{
	return round->open && (round->left == 0 || round->carried) && !round->missed;
}

void upload_round_close(struct upload_plan *plan)
{
	struct upload_round *round = &plan->round;
	round->open = false;
	round->ended = round->scan;
	round->replaced = 0;
	if (round->lacks)
		return;
	round->closed = round->scan;
	plan->source.behind_ms = plan->source.earlier_ms = 0;
	if (remote_is_behind(plan))
		plan->source.behind_ms = round->later_ms > 0 ? round->later_ms : round->began_ms;
}

void upload_round_skip(struct upload_round *round, const struct upload_source *source)
{
	if (!source->changed)
		round->closed = round->ended = source->scans;
}

void upload_round_forget(struct upload_round *round, struct upload_source *source)
{
	source->scan.after = 0;
	source->looked = false;
	source->changed = true;
	round->open = round->carried = false;
}

int upload_intents_prepare(struct upload_plan *plan, struct buf *record)
{
	struct upload_table *table = &plan->table;
	/* Overtaking saves a waiting commit a round trip. Others wait, since the block may fill. */
	const bool hurries = plan->carry.enabled && plan->round.wanted > plan->round.ended;
	size_t count = 0;
	int r = upload_record_begin(record);
	plan->round.intents = false;
	for (size_t i = 0; i < table->active_count && r == 0; i++) {
		struct upload_segment *s = &table->segments[table->active[i]];
		const bool ahead = hurries && s->pending && s->target >= s->goal;
		if (!upload_intend(table, s, ahead) && (s->intent_to == 0 || s->intent_saved))
			continue;
		r = upload_record_note(record, s);
		if (++count == UPLOAD_INTENTS_MAX) {
			plan->round.intents = true;
			break;
		}
	}
	if (r == 0 && count > 0)
		r = upload_record_end(record);
	if (r < 0)
		plan->round.intents = true;
	return r < 0 ? r : count > 0;
}
