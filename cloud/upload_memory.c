/* What the uploader remembers: its journal, and what it learns from the place when that is lost. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/mutation.h"
#include "cloud/upload_plan.h"

enum {
	SOME_MAX = 4096,              /* segments in one record */
	COMPACT_SEGMENTS_MAX = 32768, /* ... when all are written */
	COMPACT_BYTES_MIN = 1 << 20,
	SEGMENT_BYTES = 120, /* of a segment in a record */
};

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
				  "the uploader's journal is of blocks of %" PRIu64
				  " bytes, not %" PRIu64,
				  chain->block_size, plan->table.block_size);
	plan->chain = *chain;
	plan->phase = PHASE_VERIFY;
	plan->journal.gap = false;
	if (chain->n >= plan->draft.manifest.n)
		plan->draft.state = DRAFT_NONE;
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
	struct buf *buf = &load->plan->draft.text;
	buf->max = MANIFEST_SIZE_MAX;
	buf_clear(buf);
	load->plan->draft.manifest.n = n;
	load->plan->draft.state = DRAFT_SAVED;
	return buf_append(buf, text.data, text.size);
}

/* At a place that this store does not upload to any more, or never should have: who is here now is to be seen. */
static bool is_elsewhere(const struct upload_plan *plan, const struct hash *place)
{
	static const struct hash unknown;
	return !hash_equal(place, &unknown) && !hash_equal(&plan->place, &unknown) &&
	       !hash_equal(place, &plan->place);
}

static int load_fenced(void *arg, struct slice why, const struct hash *place)
{
	struct load *load = arg;
	struct upload_plan *plan = load->plan;
	if (is_elsewhere(plan, place)) {
		plan->journal.compact = true; /* without it */
		return 0;
	}
	plan->journal.fenced = true;
	int length = why.size < RETERR_TEXT_SIZE ? (int)why.size : RETERR_TEXT_SIZE - 1;
	(void)reterr_set(&plan->trouble.error, -EROFS, "%.*s", length, (const char *)why.data);
	return 0;
}

int upload_plan_load(struct upload_plan *plan, struct slice record, struct reterr *err)
{
	struct reterr why = {0};
	struct load load = {.plan = plan, .err = &why};
	const struct upload_record_visitor visitor = {
		.chain = load_chain,
		.segment = load_segment,
		.manifest = load_manifest,
		.fenced = load_fenced,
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
				 r == -ENOMEM ? "no memory for the uploader's journal"
					      : "the uploader's journal is damaged");
	if (r < 0 && err)
		*err = why;
	return r;
}

/* Whether the manifests that the journal knows of are this store's own: it has had its turn. */
static bool has_owned(const struct upload_plan *plan)
{
	return plan->chain.n > 0 && uuid_equal(&plan->chain.owner, &plan->store);
}

/* What the journal says of another owner holds, until this store takes over from him. */
static void judge_fence(struct upload_plan *plan)
{
	if (has_owned(plan) && !plan->take_back && !upload_is_member(plan))
		plan->take_over = false;
	if (!plan->journal.fenced || plan->take_over || upload_is_member(plan)) {
		plan->trouble.error = (struct reterr){.code = 0};
		return;
	}
	plan->trouble.state = UPLOADER_FENCED;
	plan->trouble.news = true;
}

static void count_since_run(struct upload_plan *plan)
{
	const uint64_t run = upload_newest_run(plan);
	plan->since_run = 0;
	for (size_t i = 0; i < plan->table.count; i++)
		plan->since_run += plan->table.segments[i].listed_n > run;
}

/* Of those that were removed: how many are still in the place. */
static void count_gone(struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->table.count; i++) {
		struct upload_segment *s = &plan->table.segments[i];
		const enum upload_gone gone = s->gone;
		s->gone = GONE_NOT;
		upload_set_gone(plan, s, gone);
	}
	upload_forget_gone(plan);
}

/* What was lost here is lost, whatever the place says. The caller gets the table as it was. */
static int forget_but_lost(struct upload_plan *plan, struct upload_table *ret_old)
{
	const struct upload_table old = plan->table;
	int r = 0;
	upload_table_init(&plan->table, old.block_size);
	upload_forget_place(plan);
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

int upload_plan_loaded(struct upload_plan *plan, struct reterr *err)
{
	struct upload_table *table = &plan->table;
	judge_fence(plan);
	plan->journal.newcomer = plan->journal.bytes == 0 && !plan->journal.gap;
	/*
	 * Nothing is known yet, it is old, or it was another store's chain that was being taken over. (Who takes a place back may
	 * not know yet that he has lost it. Other members of a cluster may have gone on there.)
	 */
	if (plan->phase == PHASE_RECOVER || (plan->journal.fenced && plan->take_over) ||
	    plan->take_back || upload_is_member(plan) ||
	    !uuid_equal(&plan->chain.owner, &plan->store) || plan->journal.gap)
		return forget_but_lost(plan, &plan->remembered);
	for (size_t i = 0; i < table->count; i++) {
		struct upload_segment *s = &table->segments[i];
		s->saved = s->saved_next = s->full;
		s->known = true;
		s->doubt = s->full + UPLOAD_AHEAD * table->block_size;
		s->intent_saved = s->intent_tried = s->intent_to > 0;
	}
	count_since_run(plan);
	count_gone(plan);
	return plan->draft.state >= DRAFT_PRINTED ? upload_draft_parse(plan, err) : 0;
}

/* ---- Saving --------------------------------------------------------------------------------- */

static bool some(const struct upload_plan *plan, const struct upload_segment *s)
{
	uint64_t position, end;
	return s->unsaved || (!s->known && upload_next_block(&plan->table, s, &position, &end)) ||
	       s->full >= s->saved + UPLOAD_AHEAD / 2 * plan->table.block_size;
}

bool upload_some_due(const struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->table.active_count; i++)
		if (some(plan, &plan->table.segments[plan->table.active[i]]))
			return true;
	return false;
}

int upload_some_prepare(struct upload_plan *plan)
{
	struct upload_table *table = &plan->table;
	size_t count = 0;
	int r = upload_record_begin(&plan->journal.record);
	for (size_t i = 0; i < table->active_count && r == 0 && count < SOME_MAX; i++) {
		struct upload_segment *s = &table->segments[table->active[i]];
		if (!some(plan, s))
			continue;
		r = upload_record_note(&plan->journal.record, s);
		count++;
	}
	return r < 0 ? r : upload_record_end(&plan->journal.record);
}

/* The record, or all of them, is in the journal. */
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
		plan->draft.state = DRAFT_SAVED;
	plan->journal.bytes += plan->journal.record.size;
	plan->journal.newcomer = false;
	plan->journal.saving = SAVING_NOTHING;
	plan->no_transfer = false;
	buf_clear(&plan->journal.record);
}

bool upload_compact_due(const struct upload_plan *plan)
{
	uint64_t live = plan->table.count * SEGMENT_BYTES;
	uint64_t limit = 4 * live > COMPACT_BYTES_MIN ? 4 * live : COMPACT_BYTES_MIN;
	return plan->journal.compact || plan->journal.bytes > limit;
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

static bool has_gone(const struct upload_table *table)
{
	for (size_t i = 0; i < table->count; i++)
		if (table->segments[i].gone != GONE_NOT)
			return true;
	return false;
}

void upload_records_done(struct upload_plan *plan)
{
	for (size_t i = 0; i < plan->journal.record_count; i++)
		buf_done(&plan->journal.records[i]);
	free(plan->journal.records);
	plan->journal.records = NULL;
	plan->journal.record_count = 0;
}

int upload_compact_prepare(struct upload_plan *plan)
{
	size_t count = plan->table.count / COMPACT_SEGMENTS_MAX + 1, next = 0;
	int r = 0;
	upload_records_done(plan); /* of an attempt that found no memory */
	plan->journal.records = calloc(count, sizeof(*plan->journal.records));
	if (!plan->journal.records)
		return -ENOMEM;
	plan->journal.record_count = count;
	for (size_t i = 0; i < count && r == 0; i++) {
		r = upload_record_begin(&plan->journal.record);
		if (r == 0 && i == 0 && has_gone(&plan->table))
			r = upload_record_newer(&plan->journal.record);
		if (r == 0 && i == 0)
			r = upload_record_chain(&plan->journal.record, &plan->chain);
		if (r == 0)
			r = compact_segments(plan, &next);
		if (r == 0)
			r = upload_record_end(&plan->journal.record);
		plan->journal.records[i] = plan->journal.record;
		plan->journal.record = (struct buf){.data = NULL};
	}
	return r;
}

/* ---- Learning from the place ---------------------------------------------------------------- */

void upload_forget_place(struct upload_plan *plan)
{
	upload_table_clear(&plan->table);
	plan->trouble.news = plan->trouble.news || plan->damage.broken > 0;
	plan->damage.broken = plan->damage.gaps = plan->damage.gaps_left = 0;
	plan->chain =
		(struct upload_chain){.owner = plan->store, .block_size = plan->table.block_size};
	plan->since_run = 0;
	plan->removals = (struct upload_removals){.keep_ms = plan->removals.keep_ms};
	plan->source.scan.after = 0;
	plan->source.looked = false;
	plan->source.changed = true;
	plan->round.open = false;
	plan->phase = PHASE_RECOVER;
	upload_draft_done(plan);
	plan->draft.manifest.n = 0;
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
	/* Objects beyond what the manifest says are looked at before they are believed. */
	s->full = coverage->blocks < entry->length ? coverage->blocks : entry->length;
	if (s->full % size != 0 && !entry->ended)
		s->full -= s->full % size;
	if (s->full < entry->length) {
		s->tail_at = s->full;
		s->tail_to = entry->length;
	}
	s->doubt = coverage->length + size;
	s->trash = coverage->deltas;
	s->known = true; /* it will, before anything is put */
	s->class = entry->class;
	s->listed = entry->length;
	s->listed_n = listed->n;
	s->listed_ended = entry->ended;
	s->summed = entry->summed;
	s->sum = entry->sum;
	/* One that was lost was not looked at, and keeps its own. */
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
	upload_set_gone(plan, s, GONE_LISTED);
	return 0;
}

void upload_read_done(struct upload_plan *plan)
{
	manifest_chain_done(&plan->chain_read);
	free(plan->coverage);
	plan->coverage = NULL;
}

int upload_recovered(struct upload_plan *plan)
{
	const struct manifest_chain *read = &plan->chain_read;
	struct upload_table old = {0};
	int r = 0;
	if (read->newest.n > 0)
		r = forget_but_lost(plan, &old);
	else
		upload_forget_place(plan);
	upload_table_done(&old);
	for (size_t i = 0; i < read->count && r == 0; i++)
		r = learn(plan, &read->segments[i], &plan->coverage[i]);
	for (size_t i = 0; i < read->gone && r == 0; i++)
		r = learn_gone(plan, &read->segments[read->count + i]);
	if (r < 0)
		return r;
	struct upload_chain *chain = &plan->chain;
	if (read->newest.n > 0) {
		chain->owner = read->newest.owner;
		chain->n = read->newest.n;
		chain->hash = read->hash;
		chain->epoch = read->newest.epoch;
		chain->root = read->newest.root;
		chain->run_count = read->run_count;
		memcpy(chain->runs, read->runs, sizeof(chain->runs));
	}
	count_since_run(plan);
	upload_table_clear(&plan->remembered);
	plan->place_empty = read->newest.n == 0;
	plan->recovered = true;
	plan->journal.compact = true;
	plan->phase = PHASE_CLAIM;
	return 0;
}
