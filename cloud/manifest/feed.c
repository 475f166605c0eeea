/*
 * A poll lists the manifests from the applied one on. Asking for the next number by name would be
 * cheaper, but its absence also describes a manifest that has expired, and an emptied bucket.
 */
#include "base/model/errors.h"
#include "cloud/manifest/timeline.h"

#include <errno.h>

constexpr int FENCE_ATTEMPTS_MAX = 200;
constexpr int FENCE_STEPS = 4; /* single steps along the chain, before a listing skips ahead */

int manifest_feed_poll(struct block_store *store, uint64_t applied, struct reterr *err,
		       struct manifest_chain *ret)
{
	uint64_t n = 0;

	int r = manifest_find_last(store, applied, err, &n);
	if (r < 0 || (n > 0 && n == applied))
		return r;
	*ret = (struct manifest_chain){.count = 0};
	r = n > 0 ? manifest_chain_read_since(store, n, applied, err, ret) : 0;
	return r < 0 ? r : 1;
}

struct fence {
	struct block_store *store;
	const struct timeline_writer *writer;
	uint64_t session; /* the only one that may be fenced; 0: any */
	bool asked;       /* the owner, to yield */
};

/* Otherwise the object "owner" is the fence itself (cloud/upload/owner.c). */
static bool is_conditional(struct block_store *store)
{
	struct block_store_status status;

	block_store_status(store, &status);
	return status.conditional;
}

/* Replaces the object "owner" by one that names the new owner. HEAD is the lost manifest. */
static int ask_to_yield(struct block_store *store, struct manifest head, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = MANIFEST_SIZE_MAX};

	head.segment_count = head.carried_count = 0;
	head.history = (struct root_history){};
	head.since = 0;
	int r = manifest_print(&head, &text);
	return r < 0 ? reterr_set(err, r, "out of memory for a manifest")
		     : block_store_replace(store, "owner", text.data, text.size, err);
}

/* -EEXIST manifest N has a successor already. */
static int fence_after(struct fence *fence, uint64_t n, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {};
	struct hash hash;

	int r = manifest_get(fence->store, n, err, &manifest, &hash, nullptr);
	if (r < 0)
		return r;
	if (fence->session != 0 && manifest.session != fence->session)
		return reterr_set(err, -ERR_BUCKET_HELD, "host %s has claimed the bucket first",
				  manifest.host);
	r = timeline_claim(fence->store, &manifest, &hash, fence->writer, err);
	if (r != -EEXIST || !manifest.policy.synchronous || manifest.mark != MARK_HELD ||
	    !is_conditional(fence->store) || fence->asked)
		return r;
	fence->asked = true;
	manifest.owner = fence->writer->store;
	r = ask_to_yield(fence->store, manifest, err);
	return r < 0 ? r : -EEXIST;
}

/*
 * An attempt puts its claim in two round trips, and an ordinary round of the owner takes at least
 * three. An owner that carries deltas needs only one, so it is asked to yield (upload/carry.h).
 */
int manifest_feed_fence(struct block_store *store, uint64_t n, uint64_t session,
			const struct timeline_writer *writer, struct reterr *err)
{
	struct fence fence = {.store = store, .writer = writer, .session = session};
	struct reterr why = {};
	const uint64_t seen = n;
	int r = -EEXIST;

	for (unsigned attempt = 0; r == -EEXIST && attempt < FENCE_ATTEMPTS_MAX; attempt++, n++) {
		r = attempt % FENCE_STEPS == 0 ? manifest_find_last(store, n, &why, &n) : 0;
		if (r == 0)
			r = n < seen ? reterr_set(&why, -ESTALE,
						  "the bucket was rolled back meanwhile")
				     : fence_after(&fence, n, &why);
	}
	/* If the request stays, each later session yields once. */
	if (fence.asked)
		(void)block_store_delete(store, "owner", nullptr);
	if (r != -EEXIST)
		return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
	return reterr_set(err, -EBUSY,
			  "the owner commits faster than this machine can reach the bucket: pause "
			  "its writers, or unmount it, and try again");
}
