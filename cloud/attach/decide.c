/* The one place that decides whose a bucket is. No I/O, clock or state. */
#include <errno.h>

#include "cloud/attach/attach.h"
#include "cloud/manifest/timeline.h"

static const enum attach_verdict table[ATTACH_CASES][ATTACH_INTENTS] = {
	/* read, write, take over, claim */
	[CASE_NEWER] = {VERDICT_HOLD, VERDICT_FENCE, VERDICT_REFUSE, VERDICT_REFUSE},
	[CASE_UNREADABLE] = {VERDICT_HOLD, VERDICT_HOLD, VERDICT_HOLD, VERDICT_HOLD},
	[CASE_VACANT] = {VERDICT_REFUSE, VERDICT_CREATE, VERDICT_REFUSE, VERDICT_CREATE},
	[CASE_REMAINS] = {VERDICT_REFUSE, VERDICT_REFUSE, VERDICT_REFUSE, VERDICT_REFUSE},
	[CASE_FOUND] = {VERDICT_CLONE, VERDICT_CLONE, VERDICT_CLONE, VERDICT_CLONE},
	[CASE_UNUSED] = {VERDICT_REFUSE, VERDICT_CREATE, VERDICT_CREATE, VERDICT_CREATE},
	[CASE_EMPTIED] = {VERDICT_HOLD, VERDICT_HOLD, VERDICT_HOLD, VERDICT_REFUSE},
	[CASE_DESTROYING] = {VERDICT_REFUSE, VERDICT_FENCE, VERDICT_REFUSE, VERDICT_REFUSE},
	[CASE_REFILLED_AVAILABLE] = {VERDICT_HOLD, VERDICT_DEPOSED, VERDICT_DEPOSED,
				     VERDICT_DEPOSED},
	[CASE_REFILLED] = {VERDICT_HOLD, VERDICT_DEPOSED, VERDICT_DEPOSED, VERDICT_WAIT},
	[CASE_ROLLED_BACK] = {VERDICT_HOLD, VERDICT_HOLD, VERDICT_REFUSE, VERDICT_REFUSE},
	[CASE_DIVERGED] = {VERDICT_HOLD, VERDICT_FENCE, VERDICT_REFUSE, VERDICT_REFUSE},
	[CASE_INTERRUPTED] = {VERDICT_FOLLOW, VERDICT_FOLLOW, VERDICT_CLAIM, VERDICT_CLAIM},
	[CASE_AVAILABLE] = {VERDICT_FOLLOW, VERDICT_FOLLOW, VERDICT_CLAIM, VERDICT_CLAIM},
	[CASE_FOLLOWED] = {VERDICT_FOLLOW, VERDICT_FOLLOW, VERDICT_CLAIM, VERDICT_WAIT},
	[CASE_LATER_TERM] = {VERDICT_REFUSE, VERDICT_STEP_DOWN, VERDICT_STEP_DOWN, VERDICT_REFUSE},
	[CASE_UNCOVERED] = {VERDICT_REFUSE, VERDICT_FENCE, VERDICT_FENCE, VERDICT_REFUSE},
	[CASE_OURS] = {VERDICT_REFUSE, VERDICT_CLAIM, VERDICT_CLAIM, VERDICT_CLAIM},
	[CASE_OUTDATED] = {VERDICT_REFUSE, VERDICT_DEPOSED, VERDICT_DEPOSED, VERDICT_DEPOSED},
	[CASE_SUCCEEDED] = {VERDICT_REFUSE, VERDICT_DEPOSED, VERDICT_DEPOSED, VERDICT_WAIT},
	[CASE_FOREIGN] = {VERDICT_REFUSE, VERDICT_FENCE, VERDICT_CLAIM, VERDICT_REFUSE},
};

/* Whether the bucket is older than what the store knows. A clone may know only its root. */
static bool went_back(const struct attach_store *store, const struct manifest *newest)
{
	return newest->n < store->position.n || newest->root.seq < store->root_seq;
}

/*
 * A refill begins a new timeline, and the loss of a claim cuts the old one.
 * An old store may have no lineage, but the bucket's may name it.
 */
static bool is_refilled(const struct attach_store *store, const struct attach_bucket *bucket)
{
	const struct manifest *newest = &bucket->newest;
	struct lineage own = store->lineage;

	lineage_advance(&own, &store->uuid, 0);
	return bucket->diverged && (bucket->broken || newest->lineage.filled_ns > own.filled_ns) &&
	       !uuid_equal(&newest->owner, &store->uuid) &&
	       lineage_is_related(&own, &newest->lineage);
}

bool attach_may_roll_forward(const struct attach_store *store, const struct manifest *newest)
{
	struct lineage found = timeline_lineage(newest);
	struct lineage_writer *writer = &found.writers[found.count - 1];

	/* A claim that keeps the inherited state may be that of a predecessor that runs again. */
	if (newest->is_claim && newest->mark == MARK_HELD && writer->until_ns > 0)
		writer->until_ns++;
	/* A new writer has no point of its own yet. Any of its points follows an earlier claim. */
	else if (writer->until_ns == 0 && newest->point_ns > 0 &&
		 found.claimed_ns < store->lineage.claimed_ns)
		writer->until_ns = 1;
	return uuid_equal(&newest->owner, &store->uuid) ||
	       lineage_includes(&store->lineage, &found, 0);
}

bool attach_has_written(const struct attach_store *store, const struct manifest *newest)
{
	const struct lineage found = timeline_lineage(newest);
	struct lineage own = {};

	lineage_advance(&own, &store->uuid, 0);
	return lineage_is_related(&own, &found);
}

static bool is_same_cluster(const struct attach_store *store, const struct manifest *newest)
{
	return !uuid_is_zero(&store->cluster) && uuid_equal(&store->cluster, &newest->cluster);
}

/* A writer must not outlast another's claim just because that history is still the shorter one. */
static bool has_rival(const struct attach_store *store, const struct manifest *newest)
{
	return store->role != ATTACH_CLONE && !is_same_cluster(store, newest) &&
	       !attach_may_roll_forward(store, newest);
}

static bool is_available(const struct attach_store *store, const struct manifest *newest)
{
	return newest->mark == MARK_RELEASED ||
	       (store->claim_from != 0 && store->claim_from == newest->session);
}

static enum attach_case classify_clone(const struct attach_store *store,
				       const struct manifest *newest)
{
	/* The answer to one manifest may be lost. A new epoch shows that a copy of the store uploads. */
	if (newest->mark != MARK_RELEASED && uuid_equal(&newest->owner, &store->uuid) &&
	    newest->n - store->position.n <= 1 && newest->epoch == store->position.epoch)
		return CASE_INTERRUPTED;
	return is_available(store, newest) ? CASE_AVAILABLE : CASE_FOLLOWED;
}

static enum attach_case classify_writer(const struct attach_store *store,
					const struct attach_bucket *bucket)
{
	const struct manifest *newest = &bucket->newest;
	const bool same_cluster = is_same_cluster(store, newest);

	if (same_cluster && newest->term > store->term)
		return CASE_LATER_TERM;
	if (bucket->uncovered)
		return CASE_UNCOVERED;
	/* A copy of the store has the same UUID, so a position outranks the name. */
	if (store->position.n == 0)
		return same_cluster || uuid_equal(&newest->owner, &store->uuid) ? CASE_OURS
										: CASE_FOREIGN;
	if (newest->n == store->position.n || hash_equal(&bucket->hash, &store->pending))
		return CASE_OURS;
	return is_available(store, newest) ? CASE_OUTDATED : CASE_SUCCEEDED;
}

static enum attach_case classify(const struct attach_store *store,
				 const struct attach_bucket *bucket)
{
	if (bucket->content == ATTACH_UNREADABLE)
		return bucket->detail.code == -EPROTONOSUPPORT && store->role == ATTACH_WRITER &&
				       uuid_is_zero(&store->cluster)
			       ? CASE_NEWER
			       : CASE_UNREADABLE;
	if (store->role == ATTACH_NO_STORE && bucket->content == ATTACH_FILESYSTEM)
		return CASE_FOUND;
	if (store->role == ATTACH_NO_STORE)
		return bucket->content == ATTACH_NOTHING ? CASE_VACANT : CASE_REMAINS;
	if (bucket->content != ATTACH_FILESYSTEM)
		return store->role == ATTACH_NEW_STORE ? CASE_UNUSED : CASE_EMPTIED;
	if (bucket->newest.mark == MARK_DESTROYING)
		return CASE_DESTROYING;
	if (is_refilled(store, bucket))
		return is_available(store, &bucket->newest) ? CASE_REFILLED_AVAILABLE
							    : CASE_REFILLED;
	if (went_back(store, &bucket->newest))
		return has_rival(store, &bucket->newest) ? CASE_DIVERGED : CASE_ROLLED_BACK;
	if (bucket->diverged || bucket->newest.block_size != store->block_size)
		return CASE_DIVERGED;
	return store->role == ATTACH_CLONE ? classify_clone(store, &bucket->newest)
					   : classify_writer(store, bucket);
}

bool attach_is_stranger(const struct attach_store *store, const struct attach_bucket *bucket)
{
	const enum attach_case found = classify(store, bucket);
	const struct manifest *newest = &bucket->newest;

	return (found == CASE_DIVERGED || found == CASE_FOREIGN) && store->lineage.count > 0 &&
	       newest->lineage.count > 0 &&
	       !lineage_is_related(&store->lineage, &newest->lineage) &&
	       !attach_has_written(store, newest);
}

struct attach_decision attach_decide(const struct attach_store *store,
				     const struct attach_bucket *bucket, enum attach_intent intent)
{
	const enum attach_case found = classify(store, bucket);

	return (struct attach_decision){.found = found, .verdict = table[found][intent]};
}
