/* Detects lost local writes: the upload journal proves how much of each segment was durable. */
#ifndef PROTOFS_STORE_REMOTE_LOCAL_LOSS_H
#define PROTOFS_STORE_REMOTE_LOCAL_LOSS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"

struct engine;
struct store_cloud;

/*
 * Restores lost tails and roots from CLOUD, which may be NULL. It is contacted only if data is missing,
 * or if the journal cannot tell, because it is lost, corrupt or truncated.
 *
 * ENGINE must have been opened with `witnesses`, and not appended to. A failure leaves it read-only,
 * because a write would prevent a later restore. That is not an error; engine_stats() has the reason.
 */
MUST_CHECK int cloud_witness_restore(struct engine *engine, struct store_cloud *cloud,
				     bool lost_journal, struct reterr *err);

#endif
