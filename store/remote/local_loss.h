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
 * Restores lost tails and roots from the cloud, which is contacted only if data is missing. CLOUD
 * may be NULL.
 *
 * ENGINE must have been opened with `witnesses`, and not appended to. A failure leaves it
 * read-only, with the reason in engine_stats(), and is not an error. Nor is a corrupt journal.
 */
MUST_CHECK int cloud_witness_restore(struct engine *engine, struct store_cloud *cloud,
				     struct reterr *err);

/*
 * Call first. If a repair has truncated the journal, learns the uploaded lengths from CLOUD. If
 * that fails, ENGINE turns read-only, because an append would prevent the restoring of a tail.
 */
MUST_CHECK int cloud_witness_learn(struct engine *engine, struct store_cloud *cloud,
				   struct reterr *err);

#endif
