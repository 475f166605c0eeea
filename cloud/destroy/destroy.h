/*
 * Deletes a filesystem from its bucket.
 *
 * 1. destroy_mark() appends the *tombstone*: a claim with MARK_DESTROYING. It needs the number that any
 *    other claim needs, so exactly one of them wins. From then on nobody opens the filesystem.
 * 2. destroy_sweep() deletes everything else, the manifests first.
 * 3. destroy_unmark() deletes the tombstone.
 *
 * After a crash, the tombstone tells the next attempt to go on with step 2. It is never encoded, since
 * the key may be lost, and step 2 deletes the key objects. Instead it has a tag, which must be valid
 * while an encrypted filesystem has manifests left. STORED is the bucket, opened without a codec.
 */
#ifndef PROTOFS_CLOUD_DESTROY_DESTROY_H
#define PROTOFS_CLOUD_DESTROY_DESTROY_H

#include "cloud/attach/attach.h"

struct destroy_census {
	uint64_t objects, bytes;
};

struct destroy {
	uint64_t claim_from; /* the newest session, which may still hold it; 0: any that has ended */
	bool force;          /* go on if the holder cannot be found out */
	void (*progress)(uint64_t more_objects);

	/* Set by destroy_survey(), and advanced to the tombstone by destroy_mark(). */
	uint64_t n;              /* of the newest manifest; 0: none */
	struct hash stored_hash; /* of its object */
	struct attach_bucket bucket;
	struct hash tag; /* for a tombstone after N; zeros without a key */
	bool distrusted; /* N is a tombstone whose tag is invalid, or needs the key to be checked */
};

/* Reads the newest manifest. One that is damaged, or needs another codec, makes the bucket unreadable. */
[[nodiscard]] int destroy_survey(struct destroy *destroy, struct block_store *remote,
				 struct reterr *err);
bool destroy_has_begun(const struct destroy *destroy);

/* Whether the surveyed filesystem may be destroyed. Pure. -ERR_BUCKET_HELD it is held; -EPERM, -ERR_DESTROYED that needs FORCE. */
[[nodiscard]] int destroy_check(const struct destroy *destroy, struct reterr *err);

[[nodiscard]] int destroy_count(const struct destroy *destroy, struct block_store *stored,
				struct destroy_census *ret, struct reterr *err);

/* -ERR_BUCKET_HELD a manifest was added since the survey; -EACCES, also if deletions would be denied. */
[[nodiscard]] int destroy_mark(struct destroy *destroy, struct block_store *stored,
			       struct reterr *err);
/* -ESTALE the tombstone is gone: another process has finished the job. */
[[nodiscard]] int destroy_sweep(const struct destroy *destroy, struct block_store *stored,
				struct reterr *err);
[[nodiscard]] int destroy_unmark(const struct destroy *destroy, struct block_store *stored,
				 struct reterr *err);

#endif
