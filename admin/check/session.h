/*
 * One run of fsck on one store. The session holds the store's lock and its copies across the
 * stages:
 *
 *    stage                        requires        does
 *    fsck_session_check           the lock        restores from copies, truncates, checks the roots
 *    fsck_files_truncate_log      a deep repair   drops the corrupt end of the metadata log
 *    fsck_files_check             clean segments  checks the namespace
 *    fsck_session_discard_remote  the cloud       drops what is neither local nor in the cloud
 *    cloud_fsck                   a clean store   compares the cloud, and uploads what it lacks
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
	struct store store;                         /* only its disk stays open between stages */
	struct fsck_copies copies;
	struct buf lost;    /* struct upload_lost: data that the journal knows and no copy has */
	struct buf gone;    /* struct fsck_range: remote data that the cloud has lost */
	struct buf damaged; /* struct fsck_range: corrupt chunks that were not repaired */
	uint64_t damaged_unlisted; /* further ranges, for which DAMAGED had no space */
	int error;                 /* of a callback that cannot return one */
};

/* -ENOENT not a store; -EBUSY it is in use; -EINVAL invalid backup or cloud settings. */
MUST_CHECK int fsck_session_begin(const struct fsck_session_options *options,
				  struct fsck_session *ret, struct reterr *err);
void fsck_session_end(struct fsck_session *session);

/* Logs its findings, which are not errors. -EAGAIN a needed copy is unreachable. */
MUST_CHECK int fsck_session_check(struct fsck_session *session, struct engine_fsck_result *result,
				  struct reterr *err);
/* Lists the data that only the cloud had and has lost. A repair discards it, and fills RESULT. */
MUST_CHECK int fsck_session_discard_remote(struct fsck_session *session,
					   struct engine_fsck_result *result, struct reterr *err);

#endif
