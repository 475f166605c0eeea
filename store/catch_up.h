/* Brings a clone to the newest state of its remote, once. See engine/follow.h for the engine. */
#ifndef PROTOFS_STORE_CATCH_UP_H
#define PROTOFS_STORE_CATCH_UP_H

#include "cloud/manifest/feed.h"
#include "engine/engine.h"

/* Zeroed but for the first two fields, which are borrowed. One caller at a time. */
struct catch_up {
	struct engine *engine;
	struct block_store *remote;
	struct manifest_cursor cursor;
	struct manifest newest; /* the cursor's manifest, without its list */
};

/*
 * After a failure the clone may have a part of the changes, and the next call repeats them.
 * -ESTALE the remote is older than the clone, or is another store's; as manifest_feed_poll().
 */
MUST_CHECK int catch_up(struct catch_up *clone, struct reterr *err);

/* Describes a manifest's entry for the engine. NODE may be 0. -EBADMSG the class is unknown. */
MUST_CHECK int catch_up_describe(const struct manifest_segment *entry, uint32_t node,
				 uint64_t epoch, struct engine_inherited *ret, struct reterr *err);

#endif
