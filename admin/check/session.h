/*
 * What `fsck` does with a store, from the lock on its disk to its release. The store is locked once; the uploader's journal and what a
 * backup knows are read once. Each pass leaves what the next one needs:
 *
 *   pass      needs                              does
 *   check     the lock                           engine_fsck: brings back what a copy has, then cuts what nobody has, then judges the
 *                                                roots; notes in the journal what is lost
 *   accept    a deep check that has repaired     gives up the rest of a damaged log of files; another check follows
 *   give_up   a clean check, and a cloud that    finds what is neither here nor there, and checks again without it
 *             can be asked
 *   cloud_fsck  a clean check                    compares the place with the store, and uploads what it lacks
 */
#ifndef PROTOFS_ADMIN_CHECK_SESSION_H
#define PROTOFS_ADMIN_CHECK_SESSION_H

#include <stdbool.h>

#include "admin/check/copies.h"
#include "admin/check/files.h"
#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "store/store.h"

struct engine_fsck_result;

struct fsck_session_options {
	const char *store; /* the directory */
	bool deep;
	bool repair;
	const char *from; /* a backup; NULL: none */
};

struct fsck_session {
	const struct fsck_session_options *options; /* borrowed */
	struct store store;                         /* its disk; no engine between the passes */
	struct fsck_copies copies;
	struct buf lost; /* of struct upload_lost: what the journal knows, and nobody has any more */
	struct buf gone;           /* what only the cloud had, and has lost */
	struct buf damaged;        /* of struct damage: pages that nobody could mend */
	uint64_t damaged_unlisted; /* further ranges, for which DAMAGED had no space */
	int error;                 /* of a callback that cannot return one */
};

/* -ENOENT it is no store; -EBUSY somebody has it; -EINVAL the backup, or what the store remembers of its cloud, is no good. */
MUST_CHECK int fsck_session_begin(const struct fsck_session_options *options,
				  struct fsck_session *ret, struct reterr *err);
void fsck_session_end(struct fsck_session *session);

/* Logs what it finds. Problems are no error; -EAGAIN nothing was repaired, since who may have lost bytes cannot be asked now. */
MUST_CHECK int fsck_session_check(struct fsck_session *session, struct engine_fsck_result *result,
				  struct reterr *err);
/* For a store that is to be repaired. RESULT is zeroed if nothing is gone. */
MUST_CHECK int fsck_session_give_up(struct fsck_session *session, struct engine_fsck_result *result,
				    struct reterr *err);

#endif
