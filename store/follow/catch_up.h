/* Brings a clone to the newest state of its remote, once. See engine/follow.h for the engine. */
#ifndef PROTOFS_STORE_FOLLOW_CATCH_UP_H
#define PROTOFS_STORE_FOLLOW_CATCH_UP_H

#include "cloud/attach/attach.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/timeline.h"
#include "engine/engine.h"

/* The pointers are borrowed. One caller at a time. */
struct catch_up {
	struct engine *engine;
	struct block_store *remote;
	const char *path;      /* of the clone */
	struct disk *released; /* its disk while it is a released store; otherwise nullptr */
	enum attach_intent intent;
	uint64_t claim_from;    /* as in struct attach_store */
	uint64_t applied;       /* the manifest whose state the clone is known to have; 0: none */
	struct manifest newest; /* the last one that was applied here, without its list */
};

/*
 * After a failure the clone may have a part of the changes, and the next call repeats them. Errors as
 * manifest_feed_poll(), and as attach_explain() if the remote does not continue the clone's position.
 * -ENOTEMPTY as local_data_check_lost(), for a former owner.
 */
[[nodiscard]] int catch_up(struct catch_up *clone, struct reterr *err);

/* Its first step. Returns 1 if nobody has written since the store's release, so that there is nothing to apply. */
[[nodiscard]] int catch_up_dormant(struct catch_up *clone, struct reterr *err);

/* Lists the segments of POINT, in an array that the caller frees. -EBADMSG a class is unknown. */
[[nodiscard]] int catch_up_describe(const struct restore_point *point,
				    struct engine_inherited **ret, size_t *ret_count,
				    struct reterr *err);
/* Gives a new store those segments, and the lost ranges of POINT. */
[[nodiscard]] int catch_up_inherit(struct engine *engine, const struct restore_point *point,
				   struct reterr *err);
/* Then gives it the roots. -EINVAL NEWEST points outside the segments. */
[[nodiscard]] int catch_up_roots(struct engine *engine, const struct source_root *newest,
				 const struct root_history *history, struct reterr *err);

/* local_data.c: what a clone may keep of the data that it had as the bucket's owner. */

/*
 * Deletes the local bytes that may differ from those in CHAIN, which must continue the clone's
 * position. Call it before CHAIN is applied. After a failure or a crash, it can be repeated.
 */
[[nodiscard]] int local_data_reconcile(struct engine *engine, const struct manifest_chain *chain,
				       struct reterr *err);

/* -ENOTEMPTY this disk has bytes of LOST, which a later owner has given up. They may be the last copy. */
[[nodiscard]] int local_data_check_lost(struct engine *engine, const struct segment_ranges *lost,
					struct reterr *err);

#endif
