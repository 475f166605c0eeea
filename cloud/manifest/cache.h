/* Parsed manifests, for a reader that fetches them ahead or follows many chains. Not thread-safe. */
#ifndef PROTOFS_CLOUD_MANIFEST_CACHE_H
#define PROTOFS_CLOUD_MANIFEST_CACHE_H

#include "cloud/manifest/manifest.h"

constexpr int MANIFEST_CACHE_SLOTS = 251; /* a prime, since runs come at regular distances */

struct cached_manifest {
	struct manifest manifest;
	struct hash hash;
};

/* A zeroed one is empty. */
struct manifest_cache {
	struct cached_manifest *slots[MANIFEST_CACHE_SLOTS]; /* direct-mapped by number */
};

/*
 * Gets manifest N, which is valid until the next call. If that takes a request, the same wave also
 * fetches predecessors of N, but none below FLOOR. The errors of manifest_get().
 */
[[nodiscard]] int manifest_cache_get(struct manifest_cache *cache, struct block_store *store,
				     uint64_t n, uint64_t floor, struct reterr *err,
				     const struct cached_manifest **ret);
void manifest_cache_done(struct manifest_cache *cache);

#endif
