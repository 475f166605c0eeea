/*
 * A poll lists the manifests from the cursor's on. Asking for the next number by name would be
 * cheaper, but its absence also describes a manifest that has expired, and an emptied bucket.
 */
#include "cloud/manifest/feed.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "cloud/backend/block_list.h"

enum {
	LISTED_MAX = 512, /* within one page of a listing; beyond that, a search is faster */
	FENCE_ATTEMPTS_MAX = 200,
	FENCE_STEPS = 4, /* single steps along the chain, before a listing skips ahead */
};

struct listing {
	uint64_t last;
	unsigned count;
};

static int note_manifest(void *arg, const struct block_object *manifest)
{
	struct listing *listing = arg;

	listing->last = manifest->key.position;
	return ++listing->count < LISTED_MAX ? 0 : -E2BIG;
}

/* Finds the newest manifest, which is N or a later one. */
static int find_from(struct block_store *store, uint64_t n, struct reterr *err, uint64_t *ret)
{
	char key[BLOCK_KEY_MAX + 1];
	struct listing listing = {.last = 0};

	int r = block_list_manifests(store, n > 1 ? block_key_of_manifest(n - 1, key) : "",
				     note_manifest, &listing, err);
	if (listing.count == LISTED_MAX)
		return manifest_find_newest(store, err, ret);
	if (r < 0)
		return r;
	if (listing.last < n)
		return reterr_set(err, -ESTALE,
				  "the bucket was emptied or rolled back: manifest %" PRIu64
				  " is no longer there",
				  n);
	*ret = listing.last;
	return 0;
}

int manifest_feed_poll(struct block_store *store, const struct manifest_cursor *cursor,
		       struct reterr *err, struct manifest_chain *ret)
{
	uint64_t n = 0;

	int r = cursor->n ? find_from(store, cursor->n, err, &n)
			  : manifest_find_newest(store, err, &n);
	if (r < 0 || n == cursor->n)
		return r;
	r = manifest_chain_read_since(store, n, cursor->n, err, ret);
	/* A repair of the bucket may have replaced the cursor's manifest. */
	if (r == 0 && ret->since > 0 && ret->since == cursor->n &&
	    !hash_equal(&cursor->hash, &(struct hash){0}) &&
	    !hash_equal(&ret->since_hash, &cursor->hash)) {
		manifest_chain_done(ret);
		r = manifest_chain_read_at(store, n, err, ret);
	}
	return r < 0 ? r : 1;
}

struct fence {
	struct block_store *store;
	const struct uuid *owner;
	const char *host;
	bool asked; /* the owner, to yield */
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
	head.since = 0;
	int r = manifest_print(&head, &text);
	return r < 0 ? reterr_set(err, r, "no memory for a manifest")
		     : block_store_replace(store, "owner", text.data, text.size, err);
}

/* -EEXIST manifest N has a successor already. */
static int fence_after(struct fence *fence, uint64_t n, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {0};
	struct hash hash;

	int r = manifest_get(fence->store, n, err, &manifest, &hash, NULL);
	if (r < 0)
		return r;
	manifest.owner = *fence->owner;
	manifest.cluster = (struct uuid){0};
	manifest.term = 0;
	(void)snprintf(manifest.host, sizeof(manifest.host), "%s", fence->host);
	r = manifest_put_successor(fence->store, &manifest, &hash, err);
	if (r != -EEXIST || !manifest.policy.synchronous || !is_conditional(fence->store) ||
	    fence->asked)
		return r;
	fence->asked = true;
	r = ask_to_yield(fence->store, manifest, err);
	return r < 0 ? r : -EEXIST;
}

/*
 * An attempt takes two round trips, and an ordinary round of the owner at least three. An owner
 * that carries deltas needs only one, so it is asked to yield (cloud/upload/carry.h).
 */
int manifest_feed_fence(struct block_store *store, uint64_t n, const struct uuid *owner,
			const char *host, struct reterr *err)
{
	struct fence fence = {.store = store, .owner = owner, .host = host};
	struct reterr why = {0};
	int r = -EEXIST;

	for (unsigned attempt = 0; r == -EEXIST && attempt < FENCE_ATTEMPTS_MAX; attempt++, n++) {
		r = attempt % FENCE_STEPS == 0 ? find_from(store, n, &why, &n) : 0;
		if (r == 0)
			r = fence_after(&fence, n, &why);
	}
	/* If the request stays, each later session yields once. */
	if (fence.asked)
		(void)!block_store_delete(store, "owner", NULL);
	if (r != -EEXIST)
		return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
	return reterr_set(err, -EBUSY,
			  "the owner commits faster than this machine can reach the bucket: pause "
			  "its writers, or unmount it, and try again");
}
