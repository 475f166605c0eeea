/* How an unmounted clone catches up or takes over. */
#ifndef PROTOFS_STORE_ATTACH_REPLICA_H
#define PROTOFS_STORE_ATTACH_REPLICA_H

#include "base/reterr.h"

struct acquire;
struct restore_point;
struct settings;
struct store;
struct uuid;

/* -EINVAL, with advice, unless STORE is a clone that may move. */
[[nodiscard]] int replica_check(const struct store *store, struct reterr *err);

/*
 * Brings the clone to the newest state of its bucket. STORE keeps its
 * lock, and has no engine afterwards. RET is the state that was checked first; the
 * caller releases it, even after an error. Errors as replica_check() and restore_point_find_holes().
 */
[[nodiscard]] int replica_refresh(struct store *store, struct restore_point *ret,
				  struct reterr *err);

/*
 * The same, but fences the owner before the last step, so that the clone has all that the owner
 * ever confirmed. After an error STORE is still read-only, and may try again. ATTACH_CLAIM is a
 * compare-and-swap: -ERR_BUCKET_HELD another store holds the bucket.
 */
[[nodiscard]] int replica_fence(struct store *store, const struct acquire *how, struct reterr *err);

/* As store_cloud_start_replica(), for a STORE that has passed replica_check() and is open. */
[[nodiscard]] int replica_start(const struct store *store, void (*applied)(void *arg),
				struct reterr *err);

/* Fences the owner of a damaged bucket for the new clone STORE, as rebuild_claim(). */
[[nodiscard]] int replica_repair_bucket(const struct settings *settings,
					const struct restore_point *point, const struct uuid *store,
					struct reterr *err);

/* clone_fetch.c: `protofs clone --full` makes all data of a store local. */

/* As for store_begin(), with a bucket. Resumes an earlier attempt. -EINVAL the data exceeds disk_max. */
[[nodiscard]] int clone_fetch(const char *path, const struct settings *settings,
			      struct reterr *err);

#endif
