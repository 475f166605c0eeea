/*
 * The evictor. A pass evicts parts in LRU order until the store is below a threshold. An upload
 * does not prove that its object still exists, so bytes are evicted only if a fresh listing shows
 * objects that cover them, and those objects are known to equal them:
 *
 *   role      objects           known to be equal by   a missing object is
 *   OWNER     blocks            its manifests          reported to the uploader
 *   LEADER    blocks or deltas  its manifests          reported to the uploader
 *   FOLLOWER  blocks or deltas  their checksums        awaited
 *
 * The deltas in which a segment ends for good count as its last block.
 * An archived object cannot be read, so its part stays. eviction.h schedules the passes.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_EVICT_PASS_H
#define PROTOFS_CLOUD_UPLOAD_EVICT_PASS_H

#include <stdatomic.h>

#include "cloud/cloud.h"

enum evict_role { EVICT_OWNER, EVICT_LEADER, EVICT_FOLLOWER };

struct evict_pass {
	struct segment_source *source;
	struct block_store *store;
	uint64_t block_size, threshold;
	enum evict_role role;
	const atomic_bool *stopping; /* of a member: cancels its comparisons */

	/* A LEADER's uploader, with uploader_holds() and uploader_note_gaps(). */
	struct uploader *uploader;
	uint64_t (*holds)(struct uploader *, const struct source_segment *);
	int (*note_gaps)(struct uploader *, const struct uuid *, struct reterr *);

	size_t resume; /* of a FOLLOWER, from pass to pass: the first candidate that was not tried */

	/* Results. */
	uint64_t used; /* disk usage afterwards */
	size_t evicted;
	bool requested;  /* it sent a request */
	bool unrepaired; /* an object is wrong or archived */
	bool has_gap;
	struct uuid gap;   /* the first segment with a missing object, for an OWNER's uploader */
	struct reterr why; /* the remote's failure, or the first other obstacle; code 0: none */
};

/* An OWNER passes only PARTS that its manifests list. Returns 0, or the remote's error. */
[[nodiscard]] int evict_pass_run(struct evict_pass *pass, struct source_part *parts, size_t count);

#endif
