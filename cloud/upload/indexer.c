/* Builds the objects of the atom index from the local one, and uploads them. */
#include "cloud/upload/indexer.h"

#include <errno.h>

#include "cloud/backend/block_key.h"
#include "cloud/manifest/atom_index.h"
#include "cloud/upload/uploader.h"

constexpr int DELAY_MS = 300000;
constexpr int BOUNDARIES_AT_ONCE = 512;

/* ---- What is due ---- */

static bool lags(const struct uploader *u, const struct upload_segment *s)
{
	return u->io.source->ops->boundaries && !s->vacant && s->here && !s->lost &&
	       s->class < SOURCE_CLASS_TREE_LOG && s->listed >= s->indexed + ATOM_INDEX_WORTH_MIN &&
	       s->listed != s->index_tried;
}

static void schedule(struct uploader *u)
{
	if (u->indexer.due_ms == UINT64_MAX)
		u->indexer.due_ms = uploader_now_ms(u) + DELAY_MS;
}

bool indexer_survey_begin(struct uploader *u)
{
	bool any = false;

	u->indexer.surveyed = false;
	u->indexer.stale_count = 0;
	for (size_t i = 0; i < u->plan.table.count; i++) {
		struct upload_segment *s = &u->plan.table.segments[i];
		s->indexed = s->index_tried = 0;
		any |= lags(u, s) || (upload_awaits_deletion(s->gone) && upload_may_have_index(s));
	}
	return any && u->io.source->ops->boundaries;
}

static void note_stale(struct uploader *u, const struct uuid *segment)
{
	struct upload_indexer *indexer = &u->indexer;
	const size_t count = indexer->stale_count;

	if (count == INDEXER_STALE_MAX ||
	    (count > 0 && uuid_equal(&indexer->stale[count - 1], segment)))
		return;
	indexer->stale[indexer->stale_count++] = *segment;
	indexer->due_ms = 0;
}

void indexer_survey_key(struct uploader *u, const char *key)
{
	struct block_key index;

	if (block_key_parse(key, &index) < 0 || index.kind != BLOCK_KEY_INDEX)
		return;
	struct upload_segment *s = upload_table_find(&u->plan.table, &index.segment);
	const uint64_t end = index.position;
	/* After a crash, LISTED lags if the last manifest's confirmation was not journaled. */
	const bool in_doubt = u->plan.phase != PHASE_RUN && u->plan.draft.state >= DRAFT_PRINTED;

	if (!s || (end > s->listed && !in_doubt && !upload_awaits_deletion(s->gone)))
		note_stale(u, &index.segment);
	else if (end > s->indexed && atom_span_start(end - 1) <= s->indexed)
		s->indexed = end;
}

void indexer_survey_end(struct uploader *u, bool complete)
{
	u->indexer.surveyed = true;
	for (size_t i = 0; i < u->plan.table.count; i++) {
		struct upload_segment *s = &u->plan.table.segments[i];
		if (!complete)
			s->indexed = s->listed;
		if (lags(u, s))
			schedule(u);
	}
}

/* The segments that a manifest has changed stay active until the next scan. */
void indexer_follow(struct uploader *u)
{
	const struct upload_table *table = &u->plan.table;

	for (size_t i = 0; i < table->active_count; i++)
		if (lags(u, &table->segments[table->active[i]]))
			schedule(u);
}

static bool may_run(const struct uploader *u)
{
	const struct upload_plan *plan = &u->plan;

	return u->indexer.surveyed && !u->stopping && plan->phase == PHASE_RUN &&
	       !plan->overtaken && plan->backoff.state != UPLOADER_FENCED &&
	       !upload_in_backoff(&plan->backoff);
}

bool indexer_is_busy(const struct uploader *u)
{
	return u->indexer.running || (uploader_now_ms(u) >= u->indexer.due_ms && may_run(u));
}

bool indexer_hurry(struct uploader *u)
{
	struct upload_indexer *indexer = &u->indexer;

	if (indexer->due_ms == UINT64_MAX || indexer->failed)
		return indexer->running;
	if (!may_run(u)) /* a short session may end before its first census */
		return indexer->running || (!indexer->surveyed && u->census.awaited != AWAITED_NOT);
	indexer->due_ms = 0;
	(void)pthread_cond_signal(&u->work);
	return true;
}

/* ---- One segment, without the lock ---- */

struct job {
	struct upload_io *io;
	struct upload_segment segment;  /* a copy, whose INDEXED advances */
	struct timeline_point manifest; /* the newest confirmed one */
	struct hash manifest_hash;
};

/* Builds the object of SPAN in OUT, and returns its end. 0: this disk cannot tell the frames. */
static uint64_t build(const struct job *job, const struct atom_span *span, struct buf *out)
{
	struct segment_source *source = job->io->source;
	const uint64_t limit = span->start + ATOM_INDEX_SPAN;
	uint64_t offsets[BOUNDARIES_AT_ONCE], last = span->start;
	struct source_segment now;
	size_t i, count, known = 0;

	buf_clear(out);
	int r = atom_index_begin(out, span, &job->manifest);
	do {
		count = source->ops->boundaries(source, &span->segment, last, offsets,
						BOUNDARIES_AT_ONCE);
		for (i = known;
		     r == 0 && i < count && last < limit && offsets[i] <= job->segment.listed;
		     i++) {
			r = atom_index_add(out, offsets[i] - last);
			last = offsets[i];
		}
		known = 1; /* a further batch begins with LAST */
	} while (r == 0 && count > 0 && i == count);
	if (r < 0 || atom_index_end(out) < 0 || !source->ops->find(source, &span->segment, &now) ||
	    now.number != job->segment.number)
		return 0;
	return last < limit ? last : limit;
}

/* Deletes the index from START on. An idle owner may not know yet that its remote was destroyed. */
static int clear_from(const struct job *job, uint64_t start, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	int r = block_store_head(job->io->store, block_key_of_manifest(job->manifest.n, key), &head,
				 err);
	if (r == -ENOENT || (r == 0 && !hash_equal(&head.hash, &job->manifest_hash)))
		return -ECANCELED;
	return r < 0 ? r : upload_delete_index(job->io, &job->segment.uuid, start, err);
}

static int extend(struct job *job, struct reterr *err)
{
	CLEANUP(buf_done) struct buf object = {.max = ATOM_INDEX_SIZE_MAX};
	struct upload_segment *s = &job->segment;
	struct upload_io *io = job->io;
	const uint64_t first = atom_span_start(s->indexed);
	struct atom_span span = {s->uuid, s->created_ns, first};
	char key[BLOCK_KEY_MAX + 1];

	for (; span.start <= s->indexed; span.start += ATOM_INDEX_SPAN) {
		const uint64_t end = build(job, &span, &object);
		if (end <= s->indexed)
			break;
		int r = io->pace(io->pace_arg, object.size) ? 0 : -ECANCELED;
		if (r == 0 && span.start == first)
			r = clear_from(job, first, err);
		if (r == 0)
			r = block_store_put(io->store, block_key_of_index(&s->uuid, end, key),
					    object.data, object.size, BLOCK_NO_FRAME, err);
		if (r < 0 && r != -EEXIST)
			return r;
		s->indexed = end;
	}
	return 0;
}

/* ---- A pass ---- */

static int index_segment(struct uploader *u, const struct upload_segment *segment,
			 struct reterr *err)
{
	const struct upload_chain *chain = &u->plan.chain;
	struct job job = {&u->io, *segment, {chain->n, chain->claim.session}, chain->hash};
	const uint64_t before = segment->indexed;

	mutex_unlock(&u->lock);
	const int r = extend(&job, err);
	mutex_lock(&u->lock);
	struct upload_segment *s = upload_table_find(&u->plan.table, &job.segment.uuid);
	if (s && s->number == job.segment.number && s->indexed == before) {
		s->indexed = job.segment.indexed;
		s->index_tried = r == 0 ? job.segment.listed : 0;
	}
	return r;
}

static int delete_stale(struct uploader *u, struct reterr *err)
{
	const struct uuid segment = u->indexer.stale[--u->indexer.stale_count];
	struct upload_segment *s = upload_table_find(&u->plan.table, &segment);

	if (s)
		s->indexed = s->index_tried = 0;
	mutex_unlock(&u->lock);
	const int r = upload_delete_index(&u->io, &segment, 0, err);
	mutex_lock(&u->lock);
	return r;
}

bool indexer_run(struct uploader *u)
{
	struct upload_indexer *indexer = &u->indexer;
	const struct upload_table *table = &u->plan.table;
	struct reterr err = {};
	int r = 0;

	if (indexer->running || uploader_now_ms(u) < indexer->due_ms || !may_run(u))
		return false;
	indexer->running = true;
	indexer->due_ms = UINT64_MAX;
	(void)pthread_cond_signal(&u->work);
	while (r == 0 && may_run(u) && indexer->stale_count > 0)
		r = delete_stale(u, &err);
	for (size_t i = 0; r == 0 && may_run(u) && i < table->count; i++)
		if (lags(u, &table->segments[i]))
			r = index_segment(u, &table->segments[i], &err);
	if (r < 0 || !may_run(u))
		schedule(u);
	if (r < 0 && r != -ECANCELED && !indexer->failed)
		upload_notify(&u->plan.backoff, r,
			      "cannot upload the atom index, so clones download atoms to list them "
			      "until a retry succeeds: %s",
			      err.text);
	indexer->failed = r < 0;
	indexer->running = false;
	indexer->passes++;
	(void)pthread_cond_signal(&u->planner_work);
	(void)pthread_cond_broadcast(&u->done);
	return true;
}
