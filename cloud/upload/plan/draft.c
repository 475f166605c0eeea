/* Builds the next manifest, and applies it to the table once it is confirmed. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "cloud/upload/plan/lists.h"
#include "cloud/upload/plan/plan.h"

/*
 * The length to list for S. A mount follows the tree's log, so that moves only from point to point:
 * no manifest has a log header without its runs, or a change of files after the point's time.
 */
static uint64_t listable(const struct upload_plan *plan, const struct upload_segment *s)
{
	const uint64_t covered = s->intent_carried ? s->intent_to : upload_covered(s);
	if (s->class != SOURCE_CLASS_TREE_LOG)
		return covered;
	if (!upload_round_reached(&plan->round) || s->goal < s->listed)
		return s->listed;
	return s->goal < covered ? s->goal : covered;
}

bool upload_is_change(const struct upload_plan *plan, const struct upload_segment *s)
{
	const uint64_t length = listable(plan, s);
	return s->active && (s->intent_carried || upload_unlisted(s)) &&
	       (length > s->listed || length == upload_covered(s));
}

bool upload_manifest_first(const struct upload_plan *plan)
{
	return plan->lost.unlisted || plan->audit.needs_manifest ||
	       plan->audit.chain == CHAIN_BROKEN || plan->audit.chain == CHAIN_RESTARTING;
}

bool upload_manifest_due(const struct upload_plan *plan, uint64_t now_ms)
{
	if (!plan->round.open)
		return false;
	if (upload_round_reached(&plan->round))
		return true;
	if (now_ms < plan->draft.confirmed_ms + plan->interval_ms ||
	    now_ms < plan->round.tick_ms + plan->interval_ms)
		return false;
	/* During a long round, list the progress so far. */
	for (size_t i = 0; i < plan->table.active_count; i++)
		if (upload_is_change(plan, &plan->table.segments[plan->table.active[i]]))
			return true;
	return false;
}

/* Whether the remote has everything once the round of SCAN is whole. */
static bool is_last(const struct upload_plan *plan, uint64_t scan)
{
	return plan->last_round > 0 && scan >= plan->last_round;
}

/* The oldest retained root for a manifest whose root is NEWEST; 0 if there is none. */
static uint64_t first_root(const struct upload_plan *plan, uint64_t newest)
{
	const uint64_t local = plan->source.first_root, listed = plan->chain.first_root;
	const uint64_t first = local > listed ? local : listed;

	return first < newest ? first : newest;
}

bool upload_history_is_stale(const struct upload_plan *plan)
{
	const struct upload_chain *chain = &plan->chain;
	const uint64_t first = first_root(plan, chain->root.seq);

	return first > chain->first_root && (chain->first_root > 0 || first < chain->root.seq);
}

bool upload_has_news(const struct upload_plan *plan)
{
	const bool stops = is_last(plan, plan->round.scan) && plan->mark != MARK_STOPPED;
	bool news = !upload_round_reached(&plan->round) || upload_history_is_stale(plan) ||
		    (!plan->round.lacks && (stops || plan->round.root.seq > plan->chain.root.seq ||
					    plan->audit.chain == CHAIN_PARTLY_READ));
	for (size_t i = 0; i < plan->table.active_count && !news; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		news = upload_is_change(plan, s) || upload_marks_gone(plan, s);
	}
	return news;
}

/* The manifest entry for S: changed, or repeated. */
static struct manifest_segment entry_of(const struct upload_plan *plan,
					const struct upload_segment *s, bool change)
{
	/* A live segment is always listed with at least one byte. */
	if (!change && s->listed == 0)
		return (struct manifest_segment){
			.uuid = s->uuid, .gone = true, .gone_n = s->gone_n};
	struct manifest_segment entry = {
		.uuid = s->uuid,
		.length = s->listed,
		.class = s->class,
		.ended = s->listed_ended,
		.summed = s->summed,
		.sum = s->sum,
	};
	if (!change)
		return entry;
	entry.length = listable(plan, s);
	entry.summed = s->summed && entry.length == s->listed;
	entry.ended = upload_ended(s) && entry.length == upload_covered(s);
	return entry;
}

struct manifest_segment upload_listed_entry(const struct upload_plan *plan,
					    const struct upload_segment *s)
{
	return (struct manifest_segment){
		.uuid = s->uuid,
		.length = s->listed,
		.summed = s->summed && !upload_lost_any(&plan->lost.local, &s->uuid) &&
			  !upload_lost_any(&plan->lost.listed, &s->uuid),
		.sum = s->sum,
	};
}

struct manifest_segment upload_unchecked_entry(const struct upload_plan *plan,
					       const struct upload_segment *s)
{
	return upload_sum_needs_check(s) ? upload_listed_entry(plan, s)
					 : (struct manifest_segment){.summed = false};
}

/* Whether DRAFT must repeat S. */
static bool is_repeated(const struct upload_segment *s, const struct manifest *draft)
{
	if (draft->since > 0 && draft->slice == 0)
		return s->listed_n > draft->since;
	return s->listed_n > 0 && (draft->slice == 0 || s->listed_n < draft->slice) &&
	       (s->gone == GONE_NOT || upload_awaits_deletion(s->gone));
}

/* Lists this round's changes and removals, and repeats what upload_choose_list() has chosen. */
static int fill(struct upload_plan *plan, size_t changes_max, size_t going_max)
{
	struct upload_table *table = &plan->table;
	struct manifest *draft = &plan->draft.manifest;
	const bool full = draft->since == 0, slice = draft->slice > 0;
	const bool only_changes = !full && !slice && draft->since == plan->chain.n;
	const size_t capacity = only_changes ? table->active_count : table->count;
	/* For the entries that may be left out. */
	uint64_t room = full ? upload_waiting_max(plan, changes_max + going_max)
			     : MANIFEST_SEGMENTS_MAX - changes_max - going_max;

	draft->segments = calloc(capacity + 1, sizeof(*draft->segments));
	if (!draft->segments)
		return -ENOMEM;
	draft->base = full || slice ? draft->slice : plan->chain.base;
	for (size_t i = 0; i < capacity; i++) {
		const struct upload_segment *s =
			&table->segments[only_changes ? table->active[i] : i];
		const bool goes = going_max > 0 && s->active && upload_marks_gone(plan, s);
		const bool change = !goes && upload_is_change(plan, s) && changes_max > 0;
		if (!goes && !change && !is_repeated(s, draft))
			continue;
		const bool optional = !goes && !change && (slice || (full && s->gone != GONE_NOT));
		if (optional && room == 0) {
			draft->base = slice ? plan->chain.base : 0; /* another slice must follow */
			continue;
		}
		room -= optional;
		going_max -= goes;
		changes_max -= change;
		draft->segments[draft->segment_count++] =
			goes ? (struct manifest_segment){.uuid = s->uuid, .gone = true}
			     : entry_of(plan, s, change);
	}
	SORT(draft->segments, draft->segment_count, compare_uuids);
	return 0;
}

/* Marks the entries whose checksums must be computed. */
static int choose_sums(struct upload_plan *plan)
{
	const struct upload_table *table = &plan->table;
	struct manifest *draft = &plan->draft.manifest;

	plan->draft.sum = calloc(draft->segment_count + 1, sizeof(*plan->draft.sum));
	if (!plan->draft.sum)
		return -ENOMEM;
	for (size_t i = 0; i < draft->segment_count; i++) {
		struct manifest_segment *entry = &draft->segments[i];
		const struct upload_segment *s = upload_table_find(table, &entry->uuid);
		if (upload_lost_any(&draft->lost, &entry->uuid))
			entry->summed = false;
		else
			plan->draft.sum[i].wanted = !entry->summed && !entry->gone &&
						    (!s || upload_may_sum(s, entry->length));
		if (s && plan->draft.sum[i].wanted)
			plan->draft.sum[i].listed = upload_unchecked_entry(plan, s);
	}
	return 0;
}

/* The root up to which a reader finds the history by following DRAFT's SINCE; 0: unknown. */
static uint64_t roots_listed(const struct upload_chain *chain, const struct manifest *draft)
{
	if (draft->since == 0 || draft->slice > 0 || chain->first_root == 0)
		return 0;
	if (draft->since == chain->n)
		return chain->root.seq;
	for (unsigned i = 0; i < chain->run_count; i++)
		if (chain->runs[i].n == draft->since)
			return chain->runs[i].root_seq;
	return 0;
}

/* Chooses the retained roots that neither an earlier manifest nor a listed root batch has. */
static void choose_roots(struct upload_plan *plan)
{
	struct manifest *draft = &plan->draft.manifest;
	const uint64_t newest = draft->root.seq, listed = roots_listed(&plan->chain, draft);
	uint64_t *from = &plan->draft.roots_from;

	draft->history.first = first_root(plan, newest);
	*from = listed < draft->history.first ? draft->history.first : listed + 1;
	for (size_t i = 0; root_batch_end(*from) <= newest && i < draft->segment_count; i++)
		root_batch_raise_end(&draft->segments[i].uuid, draft->segments[i].length, newest,
				     from);
	for (size_t i = 0; root_batch_end(*from) <= newest && i < plan->table.count; i++) {
		const struct upload_segment *s = &plan->table.segments[i];
		if (s->here)
			root_batch_raise_end(&s->uuid, s->listed, newest, from);
	}
}

static int prepare(struct upload_plan *plan, bool claim)
{
	const struct upload_chain *chain = &plan->chain;
	size_t changes = 0, going = 0;
	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		changes += upload_is_change(plan, s);
		going += upload_marks_gone(plan, s);
	}
	bool all = changes <= UPLOAD_CHANGES_MAX;
	if (!all)
		changes = UPLOAD_CHANGES_MAX;
	if (going > UPLOAD_CHANGES_MAX - changes)
		going = UPLOAD_CHANGES_MAX - changes;

	upload_draft_done(&plan->draft);
	plan->draft.manifest = (struct manifest){
		.n = chain->n + 1,
		.previous = chain->hash,
		.owner = plan->store,
		.epoch = chain->epoch + claim,
		.session = plan->session,
		.cluster = plan->member.cluster,
		.term = plan->member.term,
		.is_claim = claim,
		.last_claim = chain->claim,
		.pruned = chain->pruned,
		.archive = chain->archive,
		.block_size = plan->table.block_size,
		.policy = plan->policy,
		.point_ns = chain->point_ns,
		.clock_step = chain->clock_step,
		.root = chain->root,
	};
	memcpy(plan->draft.manifest.host, plan->host, sizeof(plan->host));
	plan->draft.closes = !claim && upload_round_reached(&plan->round) && all;
	bool whole = plan->draft.closes && !plan->round.lacks;
	if (!claim && is_last(plan, whole ? plan->round.scan : plan->round.closed))
		plan->draft.manifest.mark = MARK_STOPPED;
	else if (plan->restoring)
		plan->draft.manifest.mark = MARK_RESTORING;
	if (whole && plan->round.root.seq > chain->root.seq)
		plan->draft.manifest.root = plan->round.root;
	if (whole && plan->round.point_ns > 0 && plan->draft.manifest.mark != MARK_RESTORING)
		plan->draft.manifest.point_ns = plan->round.point_ns;
	if (plan->draft.manifest.point_ns < chain->point_ns)
		plan->draft.manifest.clock_step = chain->n + 1;

	int r = upload_choose_list(plan, changes + going, all, whole);
	if (r == 0)
		r = upload_lost_list(plan, &plan->draft.manifest.lost);
	if (r == 0)
		r = fill(plan, changes, going);
	if (r == 0)
		r = choose_sums(plan);
	if (r == 0)
		choose_roots(plan);
	return r < 0 ? r : upload_carry_list(plan, &plan->draft.manifest);
}

/* CLAIM: a manifest of this session, before any object. */
int upload_draft_prepare(struct upload_plan *plan, bool claim)
{
	int r = prepare(plan, claim);
	if (r < 0)
		upload_draft_abandon(plan);
	else
		plan->draft.state = DRAFT_LISTED;
	return r;
}

void upload_draft_abandon(struct upload_plan *plan)
{
	upload_carry_cancel(plan);
	upload_draft_done(&plan->draft);
}

void upload_draft_advance(struct upload_draft *draft)
{
	draft->state = draft->state == DRAFT_LISTED ? DRAFT_SUMMED : DRAFT_SAVED;
}

int upload_draft_print(struct upload_plan *plan, struct buf *record)
{
	struct upload_draft *draft = &plan->draft;
	struct buf *text = &draft->text;
	buf_clear(text);
	int r = manifest_print(&draft->manifest, text);
	if (r == 0)
		r = upload_record_begin(record);
	if (r == 0)
		r = upload_carry_record(plan, record);
	if (r == 0)
		r = upload_record_manifest(record, draft->manifest.n,
					   (struct slice){text->data, text->size});
	if (r == 0)
		r = upload_record_end(record);
	if (r < 0) {
		buf_clear(text);
		return r;
	}
	draft->hash = hash_of(text->data, text->size);
	draft->state = DRAFT_PRINTED;
	return 0;
}

int upload_draft_loaded(struct upload_draft *draft, uint64_t n, struct slice text)
{
	buf_clear(&draft->text);
	draft->manifest.n = n;
	draft->state = DRAFT_SAVED;
	return buf_append(&draft->text, text.data, text.size);
}

int upload_draft_parse(struct upload_draft *draft, struct reterr *err)
{
	upload_draft_done(draft);
	draft->hash = hash_of(draft->text.data, draft->text.size);
	draft->state = DRAFT_SAVED;
	return manifest_parse((struct slice){draft->text.data, draft->text.size}, &draft->manifest,
			      err);
}

enum manifest_mark upload_draft_loaded_mark(const struct upload_draft *draft)
{
	CLEANUP(manifest_done) struct manifest last = {};
	struct reterr ignored = {};

	if (draft->text.size == 0 || manifest_parse(buf_slice(&draft->text), &last, &ignored) < 0)
		return MARK_HELD;
	return last.mark;
}

static void push_run(struct upload_plan *plan)
{
	struct upload_chain *chain = &plan->chain;
	const struct manifest *draft = &plan->draft.manifest;
	while (chain->run_count > 0 && chain->runs[chain->run_count - 1].n > draft->since)
		chain->run_count--;
	/* Dropping a run just lengthens the next list. Slices replace the oldest runs anyway. */
	if (chain->run_count == MANIFEST_RUNS_MAX) {
		chain->run_count--;
		if (draft->slice > 0)
			memmove(&chain->runs[1], &chain->runs[2],
				(chain->run_count - 1) * sizeof(*chain->runs));
	}
	chain->runs[chain->run_count++] =
		(struct manifest_run){.n = draft->n,
				      .hash = plan->draft.hash,
				      .entries = draft->segment_count,
				      .root_seq = draft->history.first > 0 ? draft->root.seq : 0};
	plan->since_run = 0;
}

/* The manifest after LAST continues its list of slices, unless that is complete. */
static void continue_slices(struct upload_chain *chain, const struct manifest *last)
{
	unsigned obsolete = 0;

	chain->base = last->base;
	chain->slice = last->slice > last->base ? last->slice : 0;
	while (obsolete < chain->run_count && chain->runs[obsolete].n < chain->base)
		obsolete++;
	chain->run_count -= obsolete;
	memmove(chain->runs, chain->runs + obsolete, chain->run_count * sizeof(*chain->runs));
}

/* Marks the segment as removed. Its objects are left alone until they are deleted. */
static bool note_gone(struct upload_plan *plan, struct upload_segment *s)
{
	const bool first = s->listed_n <= upload_newest_run(&plan->chain);
	if (s->gone != GONE_NOT)
		return false; /* already marked */
	s->listed = 0;
	s->listed_ended = s->summed = false;
	s->listed_n = s->gone_n = plan->draft.manifest.n;
	upload_set_gone(plan, s, s->here ? GONE_REIMPORTED : GONE_LISTED);
	if (!s->here) {
		s->intent_to = 0;
		s->trash = UPLOAD_NONE;
	}
	return first;
}

/* Applies entry I of the draft. Returns true if it is the segment's first since the newest run. */
static bool note_listed(struct upload_plan *plan, size_t i)
{
	const struct manifest_segment *entry = &plan->draft.manifest.segments[i];
	struct upload_segment *s = upload_table_find(&plan->table, &entry->uuid);
	if (!s)
		return false; /* listed by an older session, and removed since */
	if (plan->draft.manifest.slice > 0)
		s->listed_n = plan->draft.manifest.n;
	if (entry->gone)
		return note_gone(plan, s);
	bool change = s->listed_n == 0 || entry->length != s->listed ||
		      entry->ended != s->listed_ended;
	s->summed = entry->summed;
	s->sum = entry->sum;
	s->sum_checked |= plan->draft.sum && plan->draft.sum[i].wanted;
	if (!change)
		return false;
	bool first = s->listed_n <= upload_newest_run(&plan->chain);
	s->listed = entry->length;
	s->listed_ended = entry->ended;
	s->listed_n = plan->draft.manifest.n;
	if (s->gone != GONE_NOT) { /* it was imported again before the list was built */
		upload_set_gone(plan, s, GONE_NOT);
		upload_table_wake(&plan->table, s);
	}
	return first;
}

void upload_draft_confirmed(struct upload_plan *plan, uint64_t now_ms)
{
	struct upload_chain *chain = &plan->chain;
	const struct manifest *draft = &plan->draft.manifest;
	if (chain->n >= draft->n)
		return; /* only its journal record was missing */
	const bool waited = upload_removals_wait(plan);
	upload_carry_done(plan, draft);
	for (size_t i = 0; i < draft->segment_count; i++)
		plan->since_run += note_listed(plan, i);
	if (manifest_is_run(draft))
		push_run(plan);
	continue_slices(chain, draft);
	chain->n = draft->n;
	chain->hash = plan->draft.hash;
	chain->epoch = draft->epoch;
	chain->claim = manifest_position(draft, &plan->draft.hash).claim;
	chain->root = draft->root;
	chain->first_root = draft->history.first;
	chain->point_ns = draft->point_ns;
	chain->clock_step = draft->clock_step;
	chain->owner = draft->owner;
	upload_lost_listed(plan, &plan->draft.manifest.lost);
	const bool completes = draft->slice > 0 && chain->slice == 0;
	if (plan->draft.restarts)
		plan->audit.chain = CHAIN_RESTARTING;
	/* Slices from before the chain broke may be among the lost manifests. */
	upload_audit_listed(&plan->audit,
			    draft->since == 0 ||
				    (completes && plan->audit.chain == CHAIN_RESTARTING));
	plan->draft.confirmed_ms = now_ms;
	upload_eviction_wanted(&plan->eviction);
	if (plan->draft.closes)
		upload_round_close(plan);
	upload_removals_listed(plan, now_ms, waited);
	if (manifest_is_run(draft))
		upload_archive_extend(plan);
	if (draft->since == 0 || completes)
		upload_forget_gone(plan);
}

void upload_draft_done(struct upload_draft *draft)
{
	manifest_done(&draft->manifest);
	free(draft->sum);
	draft->sum = nullptr;
	draft->state = DRAFT_NONE;
	draft->closes = draft->restarts = false;
}

/* ---- Loading and resetting the chain ---- */

void upload_chain_loaded(struct upload_plan *plan, const struct upload_chain *chain)
{
	plan->chain = *chain;
	upload_lost_done(&plan->lost);
	if (chain->n >= plan->draft.manifest.n)
		plan->draft.state = DRAFT_NONE;
}

void upload_chain_resume(struct upload_plan *plan, const struct manifest_chain *read)
{
	struct upload_chain *chain = &plan->chain;
	if (read && read->newest.n > 0) {
		chain->owner = read->newest.owner;
		chain->n = read->newest.n;
		chain->hash = read->hash;
		chain->epoch = read->newest.epoch;
		chain->claim = manifest_position(&read->newest, &read->hash).claim;
		chain->pruned = read->newest.pruned;
		chain->root = read->newest.root;
		chain->first_root = read->newest.history.first;
		chain->point_ns = read->newest.point_ns;
		chain->clock_step = read->newest.clock_step;
		chain->run_count = read->run_count;
		memcpy(chain->runs, read->runs, sizeof(chain->runs));
		chain->archive = read->newest.archive;
		continue_slices(chain, &read->newest);
	}
	if (read && read->gap > 0) { /* until it is restarted, every list must lead to the gap */
		plan->audit.chain = CHAIN_PARTLY_READ;
		chain->runs[0] = (struct manifest_run){.n = chain->n, .hash = chain->hash};
		chain->run_count = 1;
		chain->slice = 0;
	}
	plan->since_run = 0;
	for (size_t i = 0; i < plan->table.count; i++)
		plan->since_run += plan->table.segments[i].listed_n > upload_newest_run(chain);
}

void upload_chain_forget(struct upload_plan *plan)
{
	plan->chain =
		(struct upload_chain){.owner = plan->store, .block_size = plan->table.block_size};
	plan->since_run = 0;
	upload_lost_listed(plan, &(struct segment_ranges){});
	upload_audit_listed(&plan->audit, true);
	upload_draft_done(&plan->draft);
	plan->draft.manifest.n = 0;
}

void upload_chain_step_back(struct upload_plan *plan, struct cloud_position end)
{
	const uint64_t n = end.n;
	plan->chain.n = n;
	plan->chain.hash = end.hash;
	plan->chain.claim = end.claim;
	plan->chain.pruned = plan->chain.first_root = 0;
	if (plan->chain.archive.to > n)
		plan->chain.archive.to = n;
	if (plan->chain.archive.from >= n)
		plan->chain.archive = (struct manifest_archive){};
	for (size_t i = 0; i < plan->table.count; i++) {
		struct upload_segment *s = &plan->table.segments[i];
		if (s->listed_n > n)
			s->listed_n = n;
		if (s->gone_n > n) { /* no recall would find it */
			s->gone_n = n;
			s->stays = true;
		}
	}
}

void upload_chain_want_full(struct upload_chain *chain)
{
	chain->run_count = 0;
	chain->base = chain->slice = 0;
}
