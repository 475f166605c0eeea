/* Replays, appends to and compacts the uploader's journal, and rebuilds it from the remote. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "cloud/upload/plan/plan.h"

constexpr int SOME_MAX = 4096;              /* segments in one record */
constexpr int COMPACT_SEGMENTS_MAX = 32768; /* ... when all are written */
constexpr int COMPACT_BYTES_MIN = 1 << 20;
constexpr int SEGMENT_BYTES = 120; /* of a segment in a record */

/* ---- Loading -------------------------------------------------------------------------------- */

struct load {
	struct upload_plan *plan;
	struct reterr *err;
};

static int load_chain(void *arg, const struct upload_chain *chain)
{
	struct load *load = arg;
	struct upload_plan *plan = load->plan;
	if (chain->block_size != plan->table.block_size)
		return reterr_set(load->err, -EBADMSG,
				  "the uploader's journal has a block size of %" PRIu64
				  " bytes, not %" PRIu64,
				  chain->block_size, plan->table.block_size);
	upload_chain_loaded(plan, chain);
	plan->journal.has_chain = true;
	plan->journal.gap = false;
	return 0;
}

static int load_segment(void *arg, const struct upload_segment *segment)
{
	struct load *load = arg;
	struct upload_segment *s;
	int r = upload_table_add(&load->plan->table, &segment->uuid, &s);
	if (r == 0)
		*s = *segment;
	return r;
}

static int load_manifest(void *arg, uint64_t n, struct slice text)
{
	struct load *load = arg;
	return upload_draft_loaded(&load->plan->draft, n, text);
}

static void load_lost(void *arg, struct segment_ranges *ranges)
{
	struct load *load = arg;
	upload_lost_listed(load->plan, ranges);
}

/* Whether the fence belongs to a remote other than the configured one. */
static bool is_elsewhere(const struct upload_plan *plan, const struct hash *remote_id)
{
	static const struct hash unknown;
	return !hash_equal(remote_id, &unknown) && !hash_equal(&plan->remote_id, &unknown) &&
	       !hash_equal(remote_id, &plan->remote_id);
}

static int load_fenced(void *arg, struct slice why, const struct hash *remote_id)
{
	struct load *load = arg;
	struct upload_plan *plan = load->plan;
	if (is_elsewhere(plan, remote_id)) {
		plan->journal.compact = true; /* drops the record */
		return 0;
	}
	int length = why.size < RETERR_TEXT_SIZE ? (int)why.size : RETERR_TEXT_SIZE - 1;
	(void)reterr_set(&plan->journal.fence, -EROFS, "%.*s", length, (const char *)why.data);
	return 0;
}

int upload_plan_load(struct upload_plan *plan, struct slice record, struct reterr *err)
{
	struct reterr why = {};
	struct load load = {.plan = plan, .err = &why};
	const struct upload_record_visitor visitor = {
		.chain = load_chain,
		.segment = load_segment,
		.manifest = load_manifest,
		.fenced = load_fenced,
		.lost = load_lost,
		.arg = &load,
	};
	if (record.size == 0) {
		plan->journal.gap = true;
		return 0;
	}
	int r = upload_record_read(record, &visitor);
	plan->journal.bytes += record.size;
	if (r < 0 && why.code == 0)
		(void)reterr_set(&why, r,
				 r == -ENOMEM ? "out of memory for the uploader's journal"
					      : "the uploader's journal is corrupt");
	if (r < 0 && err)
		*err = why;
	return r;
}

/* Clears the table except for local losses, which the remote cannot undo. Returns the old table. */
static int clear_except_losses(struct upload_plan *plan, struct upload_table *ret_old)
{
	const struct upload_table old = plan->table;
	int r = 0;
	upload_table_init(&plan->table, old.block_size);
	upload_forget_remote(plan);
	for (size_t i = 0; i < old.count && r == 0; i++) {
		struct upload_segment *s;
		if (!old.segments[i].lost)
			continue;
		r = upload_table_add(&plan->table, &old.segments[i].uuid, &s);
		if (r == 0) {
			s->lost = true;
			s->lost_at = old.segments[i].lost_at;
			s->created_ns = old.segments[i].created_ns;
		}
	}
	*ret_old = old;
	return r;
}

int upload_state_loaded(struct upload_plan *plan, struct reterr *err)
{
	struct upload_table *table = &plan->table;
	struct upload_state *journal = &plan->journal;
	const bool fenced = journal->fence.code != 0, gap = journal->gap && !plan->trust_truncated;
	/* A journaled fence holds until this store takes over. */
	journal->fence_noted = fenced && !plan->take_over && !upload_is_member(plan);
	if (journal->fence_noted)
		upload_set_fenced(&plan->backoff, &(struct upload_result){.err = journal->fence});
	journal->newcomer = journal->bytes == 0 && !gap;
	plan->remembered_root = plan->chain.root;
	/*
	 * RECOVER is needed if the journal is empty or stale, or a take-over was interrupted. A
	 * store that takes back, or a cluster member, may also have missed another owner's
	 * manifests.
	 */
	if (!journal->has_chain || (fenced && plan->take_over) || plan->take_back ||
	    upload_is_member(plan) || !uuid_equal(&plan->chain.owner, &plan->store) || gap)
		return clear_except_losses(plan, &plan->remembered);
	for (size_t i = 0; i < table->count; i++) {
		struct upload_segment *s = &table->segments[i];
		s->saved = s->saved_next = s->full;
		s->known = true;
		s->doubt = s->full + UPLOAD_AHEAD * table->block_size;
		s->intent_saved = s->intent_tried = s->intent_to > 0;
	}
	upload_chain_resume(plan, nullptr);
	upload_removals_restart(plan);
	int r = plan->draft.state >= DRAFT_PRINTED ? upload_draft_parse(&plan->draft, err) : 0;
	return r < 0 ? r : 1;
}

/* ---- Saving --------------------------------------------------------------------------------- */

static bool needs_record(const struct upload_plan *plan, const struct upload_segment *s)
{
	uint64_t position, end;
	return s->unsaved || (!s->known && upload_next_block(&plan->table, s, &position, &end)) ||
	       s->full >= s->saved + UPLOAD_AHEAD / 2 * plan->table.block_size;
}

bool upload_some_due(const struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->table.active_count; i++)
		if (needs_record(plan, &plan->table.segments[plan->table.active[i]]))
			return true;
	return false;
}

static int record_some(struct upload_plan *plan, struct buf *record)
{
	struct upload_table *table = &plan->table;
	size_t count = 0;
	plan->journal.losses = plan->source.losses;
	int r = upload_record_begin(record);
	for (size_t i = 0; i < table->active_count && r == 0 && count < SOME_MAX; i++) {
		struct upload_segment *s = &table->segments[table->active[i]];
		if (!needs_record(plan, s))
			continue;
		r = upload_record_note(record, s);
		count++;
	}
	return r < 0 ? r : upload_record_end(record);
}

static int record_chain(const struct upload_plan *plan, struct buf *record)
{
	const int r = upload_record_chain(record, &plan->chain);
	return r < 0 ? r : upload_record_lost(record, &plan->lost.listed);
}

static int record_confirmed(struct upload_plan *plan, struct buf *record)
{
	const struct upload_chain *chain = &plan->chain;
	int r = upload_record_begin(record);
	if (r == 0)
		r = record_chain(plan, record);
	for (size_t i = 0; i < plan->draft.manifest.segment_count && r == 0; i++) {
		struct upload_segment *s =
			upload_table_find(&plan->table, &plan->draft.manifest.segments[i].uuid);
		if (s && s->listed_n == chain->n)
			r = upload_record_note(record, s);
	}
	return r < 0 ? r : upload_record_end(record);
}

int upload_save_prepare(struct upload_plan *plan, enum upload_saving saving)
{
	struct buf *record = &plan->journal.record;
	int r = saving == SAVING_INTENTS   ? upload_intents_prepare(plan, record)
		: saving == SAVING_DRAFT   ? upload_draft_print(plan, record)
		: saving == SAVING_CONFIRM ? record_confirmed(plan, record)
					   : record_some(plan, record);
	if (r < 0 || (r == 0 && saving == SAVING_INTENTS))
		return r;
	plan->journal.saving = saving;
	return 1;
}

/*
 * Journals the fence, so that the next start knows it without a request. A store that has never
 * uploaded does not: it was probably given the wrong URL, which can be corrected.
 */
bool upload_fence_prepare(struct upload_plan *plan)
{
	struct buf *record = &plan->journal.record;
	plan->journal.fence_noted = true;
	if (plan->journal.newcomer || upload_is_member(plan))
		return false;
	return upload_record_begin(record) == 0 &&
	       upload_record_fenced(record, plan->backoff.error.text, &plan->remote_id) == 0 &&
	       upload_record_end(record) == 0;
}

/* Called after the journal was appended to or replaced. */
void upload_saved(struct upload_plan *plan)
{
	struct upload_table *table = &plan->table;
	for (size_t i = 0; i < table->active_count; i++) {
		struct upload_segment *s = &table->segments[table->active[i]];
		if (s->saved_next > s->saved)
			s->saved = s->saved_next;
		s->known |= s->recorded;
		if (plan->journal.saving == SAVING_INTENTS && s->intent_to > 0)
			s->intent_saved = true;
	}
	if (plan->journal.saving == SAVING_DRAFT)
		upload_draft_advance(&plan->draft);
	plan->journal.bytes += plan->journal.record.size;
	plan->journal.newcomer = false;
	plan->journal.saving = SAVING_NOTHING;
	buf_clear(&plan->journal.record);
}

bool upload_compact_due(const struct upload_plan *plan)
{
	uint64_t live = (plan->table.count - plan->table.vacant) * SEGMENT_BYTES;
	uint64_t limit = 4 * live > COMPACT_BYTES_MIN ? 4 * live : COMPACT_BYTES_MIN;
	/* A replay also enters the segments that were dropped since the last compaction. */
	const bool crowded = plan->table.dropped >
			     (UPLOAD_SEGMENTS_MAX - plan->table.count + plan->table.vacant) / 2;
	/* The next session reads the mark from the last manifest, which a compaction drops. */
	return plan->journal.compact || crowded ||
	       (plan->journal.bytes > limit &&
		(plan->mark == MARK_HELD || plan->mark == MARK_RESTORING));
}

static int compact_segments(struct upload_plan *plan, size_t *next)
{
	int r = 0;
	for (size_t count = 0; r == 0 && *next < plan->table.count && count < COMPACT_SEGMENTS_MAX;
	     count++) {
		struct upload_segment *s = &plan->table.segments[(*next)++];
		r = s->vacant ? 0 : upload_record_note(&plan->journal.record, s);
	}
	return r;
}

void upload_records_done(struct upload_state *journal)
{
	for (size_t i = 0; i < journal->record_count; i++)
		buf_done(&journal->records[i]);
	free(journal->records);
	journal->records = nullptr;
	journal->record_count = 0;
}

void upload_compacted(struct upload_plan *plan)
{
	plan->journal.compact = false;
	plan->journal.bytes = plan->table.dropped = 0;
	upload_records_done(&plan->journal);
	upload_saved(plan);
}

int upload_compact_prepare(struct upload_plan *plan)
{
	size_t count = plan->table.count / COMPACT_SEGMENTS_MAX + 1, next = 0;
	int r = 0;
	upload_records_done(&plan->journal); /* left by an attempt that ran out of memory */
	plan->journal.records = calloc(count, sizeof(*plan->journal.records));
	if (!plan->journal.records)
		return -ENOMEM;
	plan->journal.record_count = count;
	for (size_t i = 0; i < count && r == 0; i++) {
		r = upload_record_begin(&plan->journal.record);
		if (r == 0 && i == 0)
			r = record_chain(plan, &plan->journal.record);
		if (r == 0)
			r = compact_segments(plan, &next);
		if (r == 0)
			r = upload_record_end(&plan->journal.record);
		plan->journal.records[i] = plan->journal.record;
		plan->journal.record = (struct buf){.data = nullptr};
	}
	return r;
}

/* ---- Recovery from the remote ---- */

void upload_forget_remote(struct upload_plan *plan)
{
	upload_table_done(&plan->table);
	upload_damage_forget(&plan->backoff);
	upload_chain_forget(plan);
	upload_removals_restart(plan);
	upload_round_forget(&plan->round, &plan->source);
	plan->journal.compact = true; /* as soon as the remote is known again */
}

static int learn(struct upload_plan *plan, const struct chain_segment *listed,
		 const struct restore_coverage *coverage)
{
	const struct manifest_segment *entry = &listed->segment;
	const uint64_t size = plan->table.block_size;
	struct upload_segment *s;
	int r = upload_table_add(&plan->table, &entry->uuid, &s);
	if (r < 0)
		return r;
	/* Objects beyond the listed length are checked before they count. */
	s->full = coverage->blocks < entry->length ? coverage->blocks : entry->length;
	if (s->full % size != 0 && !entry->ended)
		s->full -= s->full % size;
	if (s->full < entry->length) {
		s->tail_at = s->full;
		s->tail_to = entry->length;
	}
	s->doubt = coverage->length + size;
	s->trash = coverage->deltas;
	/* No fenced owner appends to what a manifest has ended, so its large deltas stay. */
	s->checked = !coverage->trusted &&
		     !(entry->ended && entry->length - s->full >= UPLOAD_DELTA_WORTH);
	s->known = true; /* it is journaled before any upload */
	s->class = entry->class;
	s->listed = entry->length;
	s->listed_n = listed->n;
	s->listed_ended = entry->ended;
	s->summed = entry->summed;
	s->sum = entry->sum;
	/* A lost segment was not compared, and keeps its creation time. */
	if (coverage->created_ns > 0)
		s->created_ns = coverage->created_ns;
	if (coverage->lost) {
		s->lost = true;
		s->lost_at = coverage->lost_at;
	}
	return 0;
}

/* Its objects may wait for their deletion, or be gone already. */
static int learn_gone(struct upload_plan *plan, const struct chain_segment *listed)
{
	struct upload_segment *s;
	int r = upload_table_add(&plan->table, &listed->segment.uuid, &s);
	if (r < 0 || s->lost)
		return r;
	s->known = true;
	s->listed_n = listed->n;
	s->gone_n = manifest_gone_n(&listed->segment, listed->n);
	upload_set_gone(plan, s, GONE_LISTED);
	return 0;
}

int upload_learn_unlisted(struct upload_plan *plan, const struct uuid *uuid)
{
	struct upload_segment *s;
	int r = upload_table_add(&plan->table, uuid, &s);
	if (r < 0 || s->lost)
		return r;
	s->known = true;
	s->created_ns = UPLOAD_NONE;
	s->doubt = UPLOAD_AHEAD * plan->table.block_size;
	s->trash = 0;
	return 0;
}

void upload_read_done(struct upload_plan *plan)
{
	manifest_chain_done(&plan->chain_read);
	coverage_done(&plan->coverage);
}

int upload_recovered(struct upload_plan *plan)
{
	const struct manifest_chain *read = &plan->chain_read;
	struct upload_table old = {};
	int r = 0;
	if (read->newest.n > 0)
		r = clear_except_losses(plan, &old);
	else
		upload_forget_remote(plan);
	upload_table_done(&old);
	for (size_t i = 0; i < read->count && r == 0; i++)
		r = learn(plan, &read->segments[i], &plan->coverage.segments[i]);
	for (size_t i = 0; i < read->gone && r == 0; i++)
		r = learn_gone(plan, &read->segments[read->count + i]);
	for (size_t i = 0; i < plan->coverage.unlisted_count && r == 0; i++)
		r = upload_learn_unlisted(plan, &plan->coverage.unlisted[i]);
	if (r < 0)
		return r;
	upload_chain_resume(plan, read);
	upload_lost_listed(plan, &plan->chain_read.newest.lost);
	upload_archive_apply(plan);
	upload_table_done(&plan->remembered);
	return 0;
}
