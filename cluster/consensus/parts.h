/*
 * Replication of uploaded parts without their bytes. A member that evicts gets a part's summary
 * (its checksums and index) in PART messages, where it would otherwise get BYTES. To the core the
 * part is one long chunk. An inherited segment has no summary: INHERITED carries only its identity
 * and length, and the receiver verifies its bytes by the manifests, as the sender does.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_PARTS_H
#define PROTOFS_CLUSTER_CONSENSUS_PARTS_H

#include "cluster/consensus/handlers.h"

/*
 * Call before handler_step(). Returns 1 if it has performed STEP by sending a summary. After 0,
 * perform STEP, which may have been changed.
 */
[[nodiscard]] int parts_step(struct handler *handler, struct segment_source *source,
			     struct core_step *step, struct reterr *err);
/* The same for GET_PART. After 0, GET is the plain request to answer. */
[[nodiscard]] int parts_answer(struct handler *handler, struct segment_source *source,
			       struct message *get, struct reterr *err);
/* Performs a STEP of CORE_INHERITED. */
[[nodiscard]] int parts_step_inherited(struct handler *handler, struct segment_source *source,
				       const struct core_step *step, struct reterr *err);
/* Leader catch-up, under the lock: like core_fetched(), for an applied PART or INHERITED. */
void parts_fetched(struct core *core, uint32_t node, struct segment_source *source,
		   const struct message *message);

#endif
