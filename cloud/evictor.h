/*
 * The thread that runs the steps of upload/eviction.h on a cluster member. A follower has no
 * uploader, and a deposed leader's view may be stale, so each member checks the remote itself.
 */
#ifndef PROTOFS_CLOUD_EVICTOR_H
#define PROTOFS_CLOUD_EVICTOR_H

#include "cloud/cloud.h"

struct evictor;

struct evictor_options {
	uint64_t block_size;
	struct uploader *uploader; /* the leader's, borrowed; nullptr on a follower */
	/* Called once when eviction has been stuck for a while; any thread, no lock held. */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
};

/* Starts a thread that evicts from SOURCE what STORE has, from three quarters of its disk_max on. Both are borrowed. */
[[nodiscard]] int evictor_start(struct segment_source *source, struct block_store *store,
				const struct evictor_options *options, struct evictor **ret);
/* Accepts nullptr. Stop the block store first, or this waits for a request. */
void evictor_free(struct evictor *evictor);

/* Asks for a pass soon, without blocking. False: the remote failed in the last one. */
bool evictor_wake(struct evictor *evictor);

/*
 * Evicts one PART in the calling thread, whatever the disk usage, after the same proof. An owner passes
 * its uploader, as a leader does. Returns 0 also if the part is busy, or not uploaded yet.
 */
[[nodiscard]] int evictor_evict(struct segment_source *source, struct block_store *store,
				const struct evictor_options *options, struct source_part *part,
				struct reterr *err);

#endif
