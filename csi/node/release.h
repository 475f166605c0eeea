/* Gives a volume back to its bucket. All functions need the volume's lock. */
#ifndef PROTOFS_CSI_NODE_RELEASE_H
#define PROTOFS_CSI_NODE_RELEASE_H

#include "csi/node/attachment.h"

/* Takes the volume from its pods, and advances the release. Waits for no process. */
[[nodiscard]] int release_step(struct attachment *a, struct reterr *err);
/* Repeats that until an attempt ends, CALL is cancelled, or WAIT_MS have passed. 0: RELEASED. */
[[nodiscard]] int release_wait(struct attachment *a, const struct grpc_call *call, uint64_t wait_ms,
			       struct reterr *err);

/*
 * A step of the one attempt before the supervisor ends with the driver; 1 while it goes on. A pod
 * stays in the record, so that the next driver replaces it.
 */
[[nodiscard]] int release_at_exit(struct attachment *a, struct reterr *err);

/* Moves and reports all that stores_keep() finds. */
[[nodiscard]] int release_keep_deposed(struct attachment *a, bool current, struct reterr *err);

#endif
