/* Detects lost local writes: the upload journal proves how much of each segment was durable. */
#ifndef PROTOFS_STORE_REMOTE_LOCAL_LOSS_H
#define PROTOFS_STORE_REMOTE_LOCAL_LOSS_H

#include "base/reterr.h"

struct engine;
struct store_cloud;

enum witness_journal {
	WITNESS_JOURNAL_KEPT,         /* or the store never had one */
	WITNESS_JOURNAL_LOST,         /* the uploader fences a store that has lost tails too */
	WITNESS_JOURNAL_LOST_IN_FSCK, /* those are restored, which gives up any later writes to them */
};

/*
 * Restores lost tails and roots from CLOUD, which may be nullptr. It is contacted only if data is missing,
 * or if the journal cannot tell, because it is lost, corrupt or truncated. Returns 1 if the store was
 * then compared with its last manifest, and lacks neither its atoms nor its root.
 *
 * ENGINE must have been opened with `witnesses`, and not appended to. A failure leaves it read-only,
 * because a write would prevent a later restore. That is not an error; engine_stats() has the reason.
 */
[[nodiscard]] int cloud_witness_restore(struct engine *engine, struct store_cloud *cloud,
					enum witness_journal journal, struct reterr *err);

#endif
