/*
 * Detects a broken manifest chain, and restarts it.
 *
 * The restart only records in the journal that the next manifest must be a full one. The uploader
 * then writes that manifest by the normal protocol, including the ownership check.
 */
#include <errno.h>
#include <inttypes.h>

#include "cloud/attach/attach.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/manifest/carried.h"
#include "cloud/manifest/chain.h"
#include "cloud/upload/source.h"

static int find_newest(struct block_store *remote, struct reterr *err, uint64_t *ret)
{
	int r = manifest_find_newest(remote, err, ret);
	if (r == -ENOENT)
		*ret = 0;
	return r == -ENOENT ? 0 : r;
}

int cloud_chain_check(struct segment_source *source, struct block_store *remote,
		      const struct uuid *store, uint64_t block_size, struct reterr *finding,
		      struct reterr *err)
{
	struct manifest_chain chain = {.count = 0};
	struct upload_plan plan = {};

	*finding = (struct reterr){};
	int r = upload_open_journal(source, store, block_size, &plan, false, err);
	/* Only the owner of a remote can restart its chain. */
	const uint64_t mine = r == 0 && plan.backoff.state != UPLOADER_FENCED ? plan.chain.n : 0;
	upload_plan_done(&plan);
	if (r < 0 || mine == 0)
		return r == -EBADMSG ? 0 : r;

	r = manifest_chain_read(remote, finding, &chain);
	const uint64_t newest = chain.newest.n;
	manifest_chain_done(&chain);
	if (r == -EBADMSG)
		return 1;
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "%s", finding->text);
	if (r == -ENOENT)
		r = cloud_check_remote(remote, err);
	if (r < 0)
		return r;
	if (newest >= mine)
		return 0;
	(void)reterr_set(finding, -ENOENT,
			 "manifest %" PRIu64 ", the newest of this store, is missing", mine);
	return 1;
}

int cloud_chain_lacks_lost(struct segment_source *source, struct block_store *remote,
			   const struct uuid *store, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	struct source_segment segment;
	struct reterr why = {};

	int r = upload_read_lost(source, &lost);
	if (r < 0 || lost.count == 0)
		return r;
	r = manifest_chain_read(remote, &why, &chain);
	if (r < 0) /* cloud_check() reports a broken chain */
		return r == -ENOENT || r == -EBADMSG ? 0 : reterr_set(err, r, "%s", why.text);
	if (!uuid_equal(&chain.newest.owner, store) || !uuid_is_zero(&chain.newest.cluster))
		return 0;
	for (size_t i = 0; i < lost.count; i++)
		if (!segment_ranges_cover(&chain.newest.lost, &lost.items[i]) &&
		    source->ops->find(source, &lost.items[i].segment, &segment))
			return 1;
	return 0;
}

int cloud_is_removed(struct block_store *remote, const struct uuid *segment, struct reterr *err)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};

	const int r = manifest_chain_read(remote, err, &chain);
	if (r < 0)
		return r == -ENOENT || r == -EBADMSG || r == -E2BIG ? 0 : r;
	return manifest_chain_is_gone(&chain, segment);
}

/* ---- Restarting the chain ---- */

static int not_ours(uint64_t n, struct reterr *err)
{
	return reterr_set(err, -EROFS,
			  "manifest %" PRIu64 " in the bucket was not written by this store", n);
}

/* The manifests after N are missing: continue the chain from N. */
static int step_back(struct upload_plan *plan, struct lineage *lineage, struct block_store *remote,
		     uint64_t n, const struct hash *hash, struct reterr *err)
{
	struct manifest manifest;
	struct hash read;
	int r = manifest_get(remote, n, err, &manifest, &read, nullptr);
	if (r < 0)
		return r;
	manifest_done(&manifest);
	const struct attach_store store = {.uuid = plan->store, .lineage = *lineage};
	if (!attach_may_roll_forward(&store, &manifest))
		return not_ours(n, err);
	upload_chain_step_back(plan, manifest_position(&manifest, hash));
	/* Other stores may have a position among the lost manifests. To them, this is a refill. */
	if (lineage->count > 0)
		lineage->filled_ns++;
	return 0;
}

/* Fails unless the cache or an object still has RANGE. */
static int read_all(struct segment_source *source, const struct segment_range *range)
{
	CLEANUP(buf_done) struct buf piece = {.max = SOURCE_SUM_SIZE};

	int r = buf_reserve(&piece, piece.max);
	for (uint64_t at = range->from; r == 0 && at < range->to; at += piece.max)
		r = upload_read(source, &range->segment, at,
				range->to - at < piece.max ? range->to : at + piece.max, piece.data,
				nullptr);
	return r;
}

/*
 * The uploader refills an empty remote by itself. Refuse if the remote held the only copy of some
 * bytes: the operator may have a copy of it, which new uploads would conflict with.
 */
static int check_only_copies(struct segment_source *source, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	CLEANUP(segment_ranges_done) struct segment_ranges absent = {};
	char uuid[UUID_TEXT_LENGTH + 1];
	struct source_segment s;

	int r = upload_read_lost(source, &lost);
	for (uint32_t after = 0; r == 0 && source->ops->next(source, after, &s); after = s.number) {
		if (source->ops->here(source, &s.uuid, 0, s.durable))
			continue;
		r = upload_find_absent(source, &(struct segment_range){s.uuid, 0, s.durable},
				       &absent);
		if (r == 0)
			r = segment_ranges_remove_all(&absent, &lost);
		for (size_t i = 0; r == 0 && i < absent.count; i++)
			r = read_all(source, &absent.items[i]);
		segment_ranges_done(&absent);
		if (r < 0 && r != -ENOMEM)
			return reterr_set(
				err, -ENODATA,
				"no manifest is left in the bucket, and data of segment "
				"%s is not on this disk: restore the bucket from a copy, "
				"add --from BACKUP, or mount the store to upload the rest",
				uuid_format(&s.uuid, uuid));
	}
	return r < 0 ? upload_explain(err, r) : 0;
}

/* Adjusts PLAN to the newest manifest that the remote has. */
static int find_end(struct upload_plan *plan, struct lineage *lineage,
		    struct segment_source *source, struct block_store *remote, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	uint64_t n;
	int r = find_newest(remote, err, &n);
	if (r < 0 || n == 0)
		return r < 0 ? r : check_only_copies(source, err);
	r = block_store_head(remote, block_key_of_manifest(n, key), &head, err);
	if (r < 0)
		return r;
	/* The draft was uploaded, but its confirmation did not reach the journal. */
	if (plan->draft.state >= DRAFT_PRINTED && n == plan->draft.manifest.n &&
	    hash_equal(&head.hash, &plan->draft.hash)) {
		r = carried_put_all(remote, &plan->draft.manifest, err);
		if (r == 0)
			upload_draft_confirmed(plan, 0);
		return r;
	}
	if (n > plan->chain.n)
		return not_ours(n, err);
	if (n < plan->chain.n)
		return step_back(plan, lineage, remote, n, &head.hash, err);
	return hash_equal(&head.hash, &plan->chain.hash) ? 0 : not_ours(n, err);
}

static int replace_journal(struct segment_source *source, struct upload_plan *plan,
			   struct reterr *err)
{
	upload_chain_want_full(&plan->chain);
	int r = upload_compact_prepare(plan);
	return r < 0 ? reterr_set(err, -ENOMEM, "out of memory for the uploader's journal")
		     : upload_replace_journal(source, plan, err);
}

int cloud_chain_renew(struct segment_source *source, struct block_store *remote,
		      const struct uuid *store, struct lineage *lineage, uint64_t block_size,
		      struct reterr *err)
{
	struct upload_plan plan = {};

	int r = upload_open_journal(source, store, block_size, &plan, false, err);
	if (r == 0 && (plan.backoff.state == UPLOADER_FENCED || plan.chain.n == 0))
		r = reterr_set(err, -EROFS, "this store does not own the bucket");
	if (r == 0)
		r = find_end(&plan, lineage, source, remote, err);
	if (r == 0)
		r = replace_journal(source, &plan, err);
	upload_plan_done(&plan);
	return r;
}
