/*
 * The times of a remote's recovery points. A manifest has two: its *stamp*, by the writer's clock,
 * and when it was stored, by the remote's. The stamp counts unless the remote proves it wrong.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_DATING_H
#define PROTOFS_CLOUD_MANIFEST_DATING_H

#include "cloud/manifest/chain.h"

struct dated {
	uint64_t n;
	uint64_t time_ns; /* 0: the manifest has no point, or no stamp */
	uint64_t stamp_ns, stored_ns;
	uint64_t epoch, clock_step, pruned; /* as in struct manifest */
	bool is_full, is_claim, has_root, has_lost;
};

/* What the remote's times can prove. In a copy of a bucket they may be those of the copying. */
enum dating_proof { DATING_NOTHING, DATING_AHEAD, DATING_AHEAD_OR_BEHIND };

struct dating {
	struct block_store *store;
	struct reterr *err;
	uint64_t first; /* the manifests below this number have expired */
	struct dated newest;
	uint64_t reset_ns; /* a time that objects were given afterwards, which proves nothing; 0: none */
	enum dating_proof proof;
	uint64_t witness; /* only the stamps after this manifest can be proved behind */
};

/* All return -ENOENT if there is no manifest, and the errors of manifest_get(). */
[[nodiscard]] int dating_begin(struct block_store *store, struct reterr *err, struct dating *ret);
/* Dates the first manifest from N on. */
[[nodiscard]] int dating_get(const struct dating *dating, uint64_t n, struct dated *ret);
/* Moves to the manifest that introduced the point. Later ones repeat its time, and add bytes. */
[[nodiscard]] int dating_rewind(const struct dating *dating, struct dated *dated);

#endif
