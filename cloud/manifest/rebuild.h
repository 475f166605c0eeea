/*
 * Makes up for lost manifests. Segments only grow, so the older manifests and the listing give
 * everything but the classes of new segments, a new root, and the proof that nothing else is missing.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_REBUILD_H
#define PROTOFS_CLOUD_MANIFEST_REBUILD_H

#include "cloud/manifest/timeline.h"

/*
 * As manifest_chain_read_left(), and takes from the listing what a lost manifest may have said. The
 * loss of the newest one leaves no trace, so unlisted segments are added even to an intact chain.
 * Their entries have manifest number 0, and no class.
 */
[[nodiscard]] int rebuild_chain(struct block_store *store, struct reterr *err,
				struct manifest_chain *ret);

/*
 * Makes POINT, with its lost ranges and its root, the remote's state, by a claim of WRITER. Nothing
 * is deleted. -EBUSY another manifest follows POINT; -E2BIG too many segments for one manifest.
 */
[[nodiscard]] int rebuild_claim(struct block_store *store, const struct restore_point *point,
				const struct timeline_writer *writer, struct reterr *err);

#endif
