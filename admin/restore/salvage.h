/*
 * Completes the restore point of a damaged bucket by reading its objects. Only an object that is
 * absent or fails its checksum counts as lost; any other error ends the call.
 */
#ifndef PROTOFS_ADMIN_RESTORE_SALVAGE_H
#define PROTOFS_ADMIN_RESTORE_SALVAGE_H

#include "cloud/cloud.h"

struct store;
struct store_cloud;

/* Whether R, a result of a bucket's reader, may mean a lost object. */
bool salvage_is_damage(int r);

/* Reads all of RANGE from CLOUD, with zeros for the lost ranges of POINT. */
[[nodiscard]] int salvage_read(struct store_cloud *cloud, const struct restore_point *point,
			       const struct segment_range *range, void *data, struct reterr *err);

/* What a corrupt object costs. */
enum salvage_unit {
	SALVAGE_OBJECTS, /* all of it, for a store that goes on reading this bucket */
	SALVAGE_CHUNKS,  /* the chunks that do not verify by themselves */
};

/* Downloads SEGMENT. Logs its corrupt objects, and adds their bytes to the lost ranges of POINT. */
[[nodiscard]] int salvage_verify(struct store_cloud *cloud, struct restore_point *point,
				 const struct restore_segment *segment, enum salvage_unit unit,
				 struct reterr *err);

/* Gives the unlisted segments of POINT their classes, and drops logs that must not be replayed. */
[[nodiscard]] int salvage_classify(struct block_store *remote, struct restore_point *point,
				   struct reterr *err);

/* Opens a store in memory that shows POINT. End it with store_abandon(). */
[[nodiscard]] int salvage_open(struct store_cloud *cloud, const struct restore_point *point,
			       struct reterr *err, struct store *ret);

/* Adds, as lost, the segments that the tree needs and that vanished together with their manifests. */
[[nodiscard]] int salvage_add_vanished(struct store_cloud *cloud, struct restore_point *point,
				       struct reterr *err);

#endif
