/* Restores the roots that a store has lost, in any role, and reports those that no copy has. */
#ifndef PROTOFS_ADMIN_CHECK_ROOTS_H
#define PROTOFS_ADMIN_CHECK_ROOTS_H

#include "admin/check/session.h"

/* After a check: adds a problem to RESULT if an intact root log ends before the uploaded root. */
[[nodiscard]] int fsck_roots_check(struct fsck_session *session, struct engine_fsck_result *result);

/* Before engine_fsck() repairs. -EAGAIN the bucket is needed, and unreachable. */
[[nodiscard]] int fsck_roots_prepare(struct fsck_session *session, struct reterr *err);
/* During that repair: engine_fsck_options.find_root. */
[[nodiscard]] int fsck_roots_find(void *arg, uint64_t seq, const struct engine_root *later,
				  struct engine_root *ret, struct reterr *err);
/* After it. Updates RESULT. */
[[nodiscard]] int fsck_roots_restore(struct fsck_session *session,
				     struct engine_fsck_result *result, struct reterr *err);

void fsck_roots_done(struct root_copies *roots); /* accepts a zeroed one */

#endif
