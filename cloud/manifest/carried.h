/*
 * Carried deltas. With durability=cloud, a manifest is uploaded at the same time as the small
 * deltas that it lists, and holds a copy of them in case they never arrive.
 *
 * Only the newest manifest's deltas can be missing: a writer uploads them before it appends a
 * manifest. Until then, block_store_carried_new() serves the copies.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_CARRIED_H
#define PROTOFS_CLOUD_MANIFEST_CARRIED_H

#include "cloud/manifest/manifest.h"

/* Uploads DELTA. Returns 1, or 0 if it is there already. -EEXIST its key holds other bytes. */
[[nodiscard]] int carried_put(struct block_store *store, const struct manifest_delta *delta,
			      struct reterr *err);

/*
 * Both read the manifest again of which HEAD is a copy without lists. They upload its deltas, or
 * only compare those that are there. -EBADMSG a key holds other bytes.
 */
[[nodiscard]] int carried_put_all(struct block_store *store, const struct manifest *head,
				  struct reterr *err);
[[nodiscard]] int carried_compare(struct block_store *store, const struct manifest *head,
				  struct reterr *err);

/*
 * For a reader that misses listed bytes: shows the newest manifest to the wrapper in STORE. Returns
 * 1 if another look may find them, else 0.
 */
[[nodiscard]] int carried_refresh(struct block_store *store, struct reterr *err);

#endif
