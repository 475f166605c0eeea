/* Moves a released store's journal past the claims that the store has put without an uploader. */
#include <errno.h>

#include "cloud/upload/attach.h"
#include "cloud/upload/source.h"

/* An uploader's own claim begins an epoch, so that of a copy of this store does not match. */
static bool changes_nothing(const struct upload_plan *plan, const struct manifest *next)
{
	return next->is_claim && uuid_equal(&next->owner, &plan->store) &&
	       uuid_is_zero(&next->cluster) && next->epoch == plan->chain.epoch &&
	       next->since == plan->chain.n && next->segment_count == 0 &&
	       hash_equal(&next->previous, &plan->chain.hash);
}

/* Returns 1 if PLAN has moved on by one manifest, and 0 if that one is foreign, lost or corrupt. */
static int pass_next(struct upload_plan *plan, struct block_store *remote, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest next = {};
	struct reterr why = {};
	struct hash hash;

	const int r = manifest_get(remote, plan->chain.n + 1, &why, &next, &hash, nullptr);
	if (r < 0)
		return r == -ENOENT || r == -EBADMSG ? 0 : reterr_set(err, r, "%s", why.text);
	/* The stop has cancelled this request, but it arrived. */
	if (plan->draft.state >= DRAFT_PRINTED && hash_equal(&hash, &plan->draft.hash)) {
		upload_draft_confirmed(plan, 0);
		return 1;
	}
	if (!changes_nothing(plan, &next))
		return 0;
	plan->chain.n = next.n;
	plan->chain.hash = hash;
	plan->chain.claim = manifest_position(&next, &hash).claim;
	return 1;
}

int upload_resume(struct segment_source *source, struct block_store *remote,
		  const struct attach_store *store, enum upload_resumption how, struct reterr *err)
{
	CLEANUP(upload_plan_done) struct upload_plan plan = {};
	struct reterr why = {};

	int r = upload_open_journal(source, &store->uuid, store->block_size, &plan, false, &why);
	if (r < 0)
		return r == -EBADMSG ? 0 : reterr_set(err, r, "%s", why.text);
	r = plan.chain.n > 0 && plan.backoff.state != UPLOADER_FENCED;
	while (r > 0 && plan.chain.n < store->position.n)
		r = pass_next(&plan, remote, err);
	if (r <= 0 || !hash_equal(&plan.chain.hash, &store->position.hash))
		return r < 0 ? r : 0;
	if (how == UPLOAD_RESUME_CHECK)
		return 1;
	r = upload_compact_prepare(&plan);
	r = r < 0 ? upload_explain(err, r) : upload_replace_journal(source, &plan, err);
	return r < 0 ? r : 1;
}
