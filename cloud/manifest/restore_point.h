/* The restore points of earlier manifests. cloud.h has those of the newest. */
#ifndef PROTOFS_CLOUD_MANIFEST_RESTORE_POINT_H
#define PROTOFS_CLOUD_MANIFEST_RESTORE_POINT_H

#include "cloud/manifest/coverage.h"

/* Exactly the state that CHAIN lists, without later bytes; otherwise as restore_point_find_holes(). */
MUST_CHECK int restore_point_of(struct block_store *store, const struct manifest_chain *chain,
				const struct coverage_query *query, struct reterr *err,
				struct restore_point *ret);

#endif
