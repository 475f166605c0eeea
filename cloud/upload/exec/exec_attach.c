/* Passes the uploader's state to attach_decide(), and turns its verdict into a step's result. */
#include <errno.h>
#include <inttypes.h>

#include "base/model/remedy.h"
#include "cloud/attach/checked.h"
#include "cloud/manifest/carried.h"
#include "cloud/upload/attach.h"
#include "cloud/upload/census_file.h"
#include "cloud/upload/exec/exec.h"
#include "cloud/upload/source.h"

static struct attach_store describe(const struct upload_plan *plan)
{
	const struct upload_chain *chain = &plan->chain;
	const bool uploaded = chain->n > 0 || plan->remembered.count > 0 ||
			      (upload_is_member(plan) && !plan->member.alone);

	return (struct attach_store){
		.role = uploaded ? ATTACH_WRITER : ATTACH_NEW_STORE,
		.fenced = plan->backoff.state == UPLOADER_FENCED,
		.uuid = plan->store,
		.cluster = plan->member.cluster,
		.term = plan->member.term,
		.block_size = plan->table.block_size,
		.position = {.n = chain->n,
			     .hash = chain->hash,
			     .epoch = chain->epoch,
			     .claim = chain->claim},
		.pending = plan->draft.state >= DRAFT_PRINTED ? plan->draft.hash
							      : (struct hash){{}},
	};
}

static int load_lineage(const struct upload_io *io, struct attach_store *store, struct reterr *err)
{
	return io->directory ? lineage_load_intact(io->directory, &store->lineage, err) : 0;
}

/* Returns as attach_explain(). A running uploader cannot refuse, so that verdict fences it. */
static int conclude(struct attach_store store, const struct attach_bucket *bucket,
		    enum attach_intent intent, bool may_refill, struct upload_result *ret)
{
	if (bucket->content == ATTACH_NOTHING && may_refill)
		store.role = ATTACH_NEW_STORE;
	const struct attach_decision decision = attach_decide(&store, bucket, intent);
	const int r = attach_explain(&store, bucket, decision, &ret->err);

	ret->empty = decision.verdict == VERDICT_CREATE;
	ret->fenced = r < 0 && decision.verdict != VERDICT_HOLD;
	ret->superseded = decision.verdict == VERDICT_STEP_DOWN;
	return r;
}

int upload_reconsider(struct upload_io *io, const struct upload_plan *plan,
		      const struct upload_step *step, struct upload_result *ret)
{
	struct attach_store store = describe(plan);
	struct attach_bucket bucket;

	int r = load_lineage(io, &store, &ret->err);
	if (r < 0)
		return r;
	attach_survey(io->store, &store, &bucket);
	r = conclude(store, &bucket, ATTACH_WRITE, step->may_refill, ret);
	if (r < 0 || ret->empty)
		return r;
	/* A copy of this store, or another member, has won the race for the first manifest. */
	ret->fenced = plan->chain.n == 0;
	if (ret->fenced)
		return remedy_add(&ret->err,
				  reterr_set(&ret->err, -EROFS,
					     "another owner writes to this bucket, from host %s",
					     bucket.newest.host),
				  REMEDY_TAKE_BACK);
	return remedy_add(
		&ret->err,
		reterr_set(&ret->err, -EAGAIN,
			   "the bucket gives inconsistent replies about manifest %" PRIu64,
			   plan->chain.n),
		REMEDY_REPAIR_IF_LASTING);
}

/* ---- Without a position ---- */

static enum upload_title title_of(const struct upload_plan *plan, enum attach_case found)
{
	if (!upload_is_member(plan))
		return found == CASE_OURS ? TITLE_AUTHOR : TITLE_SUCCESSOR;
	return !plan->member.forced &&
			       uuid_equal(&plan->chain_read.newest.cluster, &plan->member.cluster)
		       ? TITLE_ELECTED
		       : TITLE_AUTHOR;
}

/*
 * An elected leader has all that its cluster has uploaded, so it can restart a broken chain. The newest
 * manifest must be intact, since it names the owner.
 */
static int read_chain(struct upload_io *io, struct upload_plan *plan, struct reterr *err)
{
	struct manifest_chain *chain = &plan->chain_read;
	struct reterr why = {};

	int r = manifest_chain_read(io->store, err, chain);
	if (r != -EBADMSG || !plan->audit.enabled || !upload_is_member(plan))
		return r;
	r = manifest_chain_read_left(io->store, &why, chain);
	if (r < 0)
		return reterr_set(err, r, "%s", why.text);
	return chain->gap < chain->newest.n && title_of(plan, CASE_OURS) == TITLE_ELECTED
		       ? 0
		       : -EBADMSG;
}

/*
 * Reads the remote's state into plan->chain_read, and decides by comparing the store with it. CHECKED is
 * the mark of attach/checked.h.
 */
static int judge_contents(struct upload_io *io, struct upload_plan *plan, bool may_refill,
			  bool checked, struct upload_result *ret)
{
	const enum attach_intent intent = plan->take_over ? ATTACH_TAKE_OVER : ATTACH_WRITE;
	struct manifest_chain *chain = &plan->chain_read;
	struct attach_bucket bucket = {.content = ATTACH_NOTHING};
	struct attach_store store = describe(plan);

	if (plan->expected.n > 0)
		store.position = plan->expected;
	if (plan->expected.n > 0 || upload_is_from_remote(io->source))
		store.role = ATTACH_WRITER;
	int r = load_lineage(io, &store, &ret->err);
	if (r == 0)
		r = read_chain(io, plan, &ret->err);
	if (r == 0)
		attach_survey_from(io->store, &store, &chain->newest, &chain->hash, &bucket);
	else if (r != -ENOENT)
		return r;
	else if (store.role != ATTACH_NEW_STORE && !may_refill)
		bucket.has_remains = attach_has_remains(io->store);
	const struct attach_decision first = attach_decide(&store, &bucket, intent);
	if (first.verdict == VERDICT_CLAIM) {
		enum upload_title title = title_of(plan, first.found);
		if (title == TITLE_AUTHOR && !upload_is_member(plan) && !checked)
			title = TITLE_UNCHECKED;
		r = upload_cover(io, plan, title, ret);
		/* Any store covers an empty filesystem, whereas common segments prove a relation. */
		if ((r == -EROFS || chain->count == 0) && title == TITLE_SUCCESSOR &&
		    attach_is_stranger(&store, &bucket))
			r = attach_explain_stranger(&chain->newest, &ret->err);
		if (r != -EROFS)
			return r;
		bucket.uncovered = true;
		bucket.detail = ret->err;
	}
	return conclude(store, &bucket, intent, may_refill, ret);
}

/* After a repair of this disk, unlisted objects may be the only copy of what it lost. */
static void plan_sweep(const struct upload_io *io, struct upload_plan *plan,
		       struct upload_result *ret)
{
	struct coverage *found = &plan->coverage;
	const size_t listed = plan->chain_read.count + plan->chain_read.gone;
	const bool fits = listed + found->unlisted_count <= UPLOAD_SEGMENTS_MAX / 2;

	ret->owes_sweep = !plan->journal.gap && (!found->saw_all || found->trusted > 0 || !fits);
	if (plan->journal.gap || !fits)
		found->unlisted_count = 0;
	ret->r = census_file_set_sweep(io->directory, ret->owes_sweep, &ret->err);
	ret->local = ret->r < 0;
}

void upload_recover(struct upload_io *io, struct upload_plan *plan, const struct upload_step *step,
		    struct upload_result *ret)
{
	const bool checked = !io->directory || checked_is_set(io->directory);

	ret->r = judge_contents(io, plan, step->may_refill, checked, ret);
	if (ret->r < 0 || ret->empty)
		return;
	ret->r = carried_put_all(io->store, &plan->chain_read.newest, &ret->err);
	if (ret->r == 0)
		ret->r = upload_lineage_recover(io, plan, ret);
	if (ret->r == 0)
		plan_sweep(io, plan, ret);
}

/* ---- Without an uploader ---- */

int upload_load_position(struct segment_source *source, struct attach_store *store,
			 struct reterr *err)
{
	CLEANUP(upload_plan_done) struct upload_plan plan = {};

	int r = upload_open_journal(source, &store->uuid, store->block_size, &plan, false, err);
	if (r == 0)
		*store = describe(&plan);
	return r;
}

static int claim_after(struct block_store *remote, const struct manifest_chain *chain,
		       const struct timeline_writer *writer, struct reterr *err)
{
	int r = carried_put_all(remote, &chain->newest, err);
	if (r == 0)
		r = timeline_claim(remote, &chain->newest, &chain->hash, writer, err);
	return r == -EEXIST ? reterr_set(err, -EAGAIN, "host %s still writes to the bucket",
					 chain->newest.host)
			    : r;
}

int upload_check_candidate(struct segment_source *source, struct block_store *remote,
			   const struct upload_candidate *candidate, struct reterr *err)
{
	const struct timeline_writer *writer = &candidate->writer;
	const struct upload_plan_options options = {
		.store = writer->store,
		.block_size = candidate->block_size,
		.take_back = candidate->intent == ATTACH_TAKE_OVER,
		.member = {.cluster = writer->cluster, .term = writer->term, .forced = true},
	};
	CLEANUP(upload_io_done)
	struct upload_io io = {
		.source = source, .store = remote, .block_size = candidate->block_size};
	CLEANUP(upload_plan_done) struct upload_plan plan = {};
	struct upload_result result = {.r = 0};

	int r = upload_plan_init(&plan, &options);
	if (r == 0)
		r = upload_replay_journal(source, &plan, &result.err);
	if (r == 0) /* an empty remote has nothing to lose */
		r = judge_contents(&io, &plan, true, candidate->checked, &result);
	if (r == 0 && result.empty && candidate->needs_history)
		return reterr_set(
			err, -ENOENT,
			"the bucket has no manifests, so it cannot show whether another copy is in use");
	if (r == 0 && candidate->claim && !result.empty)
		r = claim_after(remote, &plan.chain_read, writer, &result.err);
	if (r == 0)
		return 0;
	return result.err.code ? reterr_set(err, r, "%s", result.err.text) : upload_explain(err, r);
}
