/*
 * One run of fsck on one store. The session holds the store's lock and its copies across the
 * stages:
 *
 *    stage                       requires        does
 *    fsck_session_check          the lock        restores from copies, and checks the roots
 *    fsck_session_repair_remote  the cloud       the same for what only the cloud had
 *    fsck_session_repair_files   a repair        names the loss, and repairs the tree's metadata
 *    fsck_files_check            clean segments  checks the namespace
 *    cloud_fsck                  a clean store   compares the cloud, and uploads what it lacks
 */
#ifndef PROTOFS_ADMIN_CHECK_SESSION_H
#define PROTOFS_ADMIN_CHECK_SESSION_H

#include "admin/check/copies.h"
#include "admin/check/files.h"
#include "admin/check/newest_root.h"
#include "base/reterr.h"
#include "store/files.h"
#include "store/remote/lost_roots.h"
#include "store/store.h"

struct engine_fsck_result;

enum fsck_mode {
	FSCK_CHECK,
	FSCK_DRY_RUN, /* repairs a copy-on-write view of the store */
	FSCK_REPAIR,
};

/* What may be given up. --accept and --give-up each allow a part of --allow-data-loss. */
enum fsck_loss {
	FSCK_LOSS_LOCAL = 1,
	FSCK_LOSS_CLOUD = 2,
	FSCK_LOSS_ANY = FSCK_LOSS_LOCAL | FSCK_LOSS_CLOUD
};

struct fsck_session_options {
	const char *store; /* the directory */
	bool deep;
	bool deep_cloud;  /* download every object */
	bool hides_fixed; /* do not log what is repaired without loss */
	bool refill;      /* an empty bucket is the right one */
	enum fsck_mode mode;
	unsigned allowed; /* enum fsck_loss */
	const char *from; /* a backup; nullptr: none */
};

struct fsck_session {
	const struct fsck_session_options *options; /* borrowed */
	struct store store;                         /* only its disk stays open between stages */
	struct fsck_copies copies;
	struct root_copies roots;
	bool has_read_bucket;                /* for ROOTS */
	struct fsck_newest_root root_before; /* when engine_fsck() began */
	struct segment_ranges lost_before;   /* when the session began */
	struct segment_ranges damaged;       /* corrupt or missing, and neither restored nor lost */
	struct segment_ranges unverified; /* kept or restored, though no checksum confirms them */
	/* What the tree needs beyond the ends of segments; loaded on demand. */
	struct segment_ranges referenced[FSCK_REFERENCE_KINDS];
	bool referenced_known[FSCK_REFERENCE_KINDS];
	struct store_files_result small_files; /* when the session began */
	bool lost_data;                        /* a file, an atom or a change was given up */
	bool lost_root;                        /* the newest one, or possibly so */
	bool lost_history;    /* no copy has an earlier root that the log has lost */
	bool kept_unverified; /* UNVERIFIED got new checksums */
	bool bucket_verified; /* the search for lost data has found no problem in it */
	bool rewrote;         /* the metadata, which may have removed damaged segments */
	int error;            /* of a callback that cannot return one */
};

/* -ENOENT not a store; -EBUSY it is in use; -EINVAL invalid backup or cloud settings. */
[[nodiscard]] int fsck_session_begin(const struct fsck_session_options *options,
				     struct fsck_session *ret, struct reterr *err);
void fsck_session_end(struct fsck_session *session);

/* Logs its findings, which are not errors. -EAGAIN a needed copy is unreachable. */
[[nodiscard]] int fsck_session_check(struct fsck_session *session,
				     struct engine_fsck_result *result, struct reterr *err);
/* These two are for a repair or its dry run, and update RESULT. */
[[nodiscard]] int fsck_session_repair_remote(struct fsck_session *session,
					     struct engine_fsck_result *result, struct reterr *err);
[[nodiscard]] int fsck_session_repair_files(struct fsck_session *session,
					    struct engine_fsck_result *result, struct reterr *err);

#endif
