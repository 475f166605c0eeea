/* Reads a remote's manifests as they appear, and cuts into them. For clones; not thread-safe. */
#ifndef PROTOFS_CLOUD_MANIFEST_FEED_H
#define PROTOFS_CLOUD_MANIFEST_FEED_H

#include "cloud/manifest/chain.h"

/* The last manifest that a reader has applied. Zeroed: none. */
struct manifest_cursor {
	uint64_t n;
	struct hash hash; /* zero: unknown */
};

/*
 * Returns 0, for one request, if CURSOR is at the newest manifest. Otherwise returns 1, and RET has
 * what changed after CURSOR; if its SINCE is 0, it has the whole state instead. -ESTALE the remote
 * has lost the cursor's manifest, and has no later one; the errors of manifest_chain_read().
 */
MUST_CHECK int manifest_feed_poll(struct block_store *store, const struct manifest_cursor *cursor,
				  struct reterr *err, struct manifest_chain *ret);

/*
 * Fences the remote's owner: appends a manifest that repeats the newest one, but names OWNER on
 * HOST. The previous owner cannot extend the chain afterwards. N is a recent manifest. -EBUSY the
 * owner was faster every time; the errors of manifest_get() and of a put.
 */
MUST_CHECK int manifest_feed_fence(struct block_store *store, uint64_t n, const struct uuid *owner,
				   const char *host, struct reterr *err);

#endif
