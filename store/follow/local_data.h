/* What a clone may keep of the data that it had as the bucket's owner. */
#ifndef PROTOFS_STORE_FOLLOW_LOCAL_DATA_H
#define PROTOFS_STORE_FOLLOW_LOCAL_DATA_H

#include "cloud/manifest/chain.h"
#include "engine/engine.h"

/*
 * Deletes the local bytes that may differ from those in CHAIN, which must continue the clone's
 * position. Call it before CHAIN is applied. After a failure or a crash, it can be repeated.
 */
MUST_CHECK int local_data_reconcile(struct engine *engine, const struct manifest_chain *chain,
				    struct reterr *err);

/* -ENOTEMPTY this disk has bytes of LOST, which a later owner has given up. They may be the last copy. */
MUST_CHECK int local_data_check_lost(struct engine *engine, const struct segment_ranges *lost,
				     struct reterr *err);

#endif
