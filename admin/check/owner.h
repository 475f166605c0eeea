/* A released store is repaired as an owner: fsck claims its bucket, and releases it again. */
#ifndef PROTOFS_ADMIN_CHECK_OWNER_H
#define PROTOFS_ADMIN_CHECK_OWNER_H

#include "admin/check/session.h"
#include "store/attach/acquire.h"

/* Returns whether it has claimed. Otherwise the repair goes on as for a clone. Logs its errors. */
bool fsck_owner_claim(struct fsck_session *session, enum acquire_scope scope);
/* Returns whether it has released. */
bool fsck_owner_release(struct fsck_session *session);

/* For --attach-bucket: makes the directory of a file:// bucket that is gone. */
[[nodiscard]] int fsck_owner_create_bucket(const struct fsck_session *session, struct reterr *err);

#endif
