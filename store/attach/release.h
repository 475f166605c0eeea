/* An owner gives up its bucket. acquire.h has the states. */
#ifndef PROTOFS_STORE_ATTACH_RELEASE_H
#define PROTOFS_STORE_ATTACH_RELEASE_H

#include "cloud/attach/attach.h"

struct settings;
struct store;

/* After store_cloud_claim(): -ENOTSUP the server could let two claims succeed. */
[[nodiscard]] int release_check_server(const struct store *store, struct reterr *err);

/* For an open STORE that has no writer left. -EBUSY its bucket lacks something; -ERR_BUCKET_HELD it is fenced. */
[[nodiscard]] int release_check_uploaded(const struct store *store, struct reterr *err);

/*
 * From state 1 or 2 to 3, for a locked STORE without an engine. It is read-only, or has passed that check and was
 * closed without an error. One brief attempt, which may be repeated after any result. A clone that does
 * not hold the bucket has nothing to do. -ERR_BUCKET_HELD the store is deposed; as attach_explain().
 */
[[nodiscard]] int release_closed(const struct store *store, struct reterr *err);

/* The same after uploading everything. */
[[nodiscard]] int release_locked(struct store *store, struct reterr *err);

/* Appends an empty claim with MARK for BUCKET's last writer, which also fences its copies. -EEXIST a manifest came first. */
[[nodiscard]] int release_put_mark(const struct settings *settings,
				   const struct attach_bucket *bucket, enum manifest_mark mark,
				   struct reterr *err);

#endif
