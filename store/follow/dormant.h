/*
 * The upload journal of a released store. While no other store has written, it still describes the
 * bucket, and the store can resume as the owner that it was. It is deleted before the store applies
 * another's manifest, which makes the store a clone.
 */
#ifndef PROTOFS_STORE_FOLLOW_DORMANT_H
#define PROTOFS_STORE_FOLLOW_DORMANT_H

#include "cloud/upload/attach.h"

struct disk;

/* Sets STORE's position from its file. If that is lost, the journal on RELEASED stands in, unless that is nullptr. */
[[nodiscard]] int dormant_position(struct disk *released, struct attach_store *store,
				   struct reterr *err);

/* As upload_resume(). */
[[nodiscard]] int dormant_resume(struct disk *disk, struct block_store *remote,
				 const struct attach_store *store, enum upload_resumption how,
				 struct reterr *err);

/* Deletes the journal durably. The caller holds the store's lock. */
[[nodiscard]] int dormant_end(struct disk *disk, struct reterr *err);

#endif
