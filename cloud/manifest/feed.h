/* Reads a remote's manifests as they appear, and cuts into them. For clones; not thread-safe. */
#ifndef PROTOFS_CLOUD_MANIFEST_FEED_H
#define PROTOFS_CLOUD_MANIFEST_FEED_H

#include "cloud/manifest/timeline.h"

/*
 * Returns 0, for one request, if manifest APPLIED is the newest. Otherwise returns 1, and RET has what
 * changed after it; if its SINCE is 0, it has the whole state instead. RET may be older than APPLIED,
 * and is zeroed for a remote without a manifest. The errors of manifest_chain_read().
 */
MUST_CHECK int manifest_feed_poll(struct block_store *store, uint64_t applied, struct reterr *err,
				  struct manifest_chain *ret);

/*
 * Fences the remote's owner with a claim of WRITER. N is a recent manifest. -EBUSY the owner was faster
 * every time; -EUSERS the newest manifest is not of SESSION (0: any); the errors of manifest_get()
 * and of a put.
 */
MUST_CHECK int manifest_feed_fence(struct block_store *store, uint64_t n, uint64_t session,
				   const struct timeline_writer *writer, struct reterr *err);

#endif
