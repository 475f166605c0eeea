/*
 * The part of fsck that looks at files instead of segments. Each function opens the engine and the
 * tree of STORE, whose disk is open and locked, and closes them again. PATH is its directory. With
 * USE_CLOUD, metadata that is not on this disk is read from the cloud. Findings go to the log.
 */
#ifndef PROTOFS_ADMIN_CHECK_FILES_H
#define PROTOFS_ADMIN_CHECK_FILES_H

#include "base/buf.h"
#include "base/uuid.h"
#include "store/store.h"

/* Bytes [FROM, TO) of a segment. */
struct fsck_range {
	struct uuid segment;
	uint64_t from, to;
};

enum fsck_files {
	FSCK_FILES_CLEAN,
	FSCK_FILES_UNCHECKED, /* the metadata is in the cloud, and was not read; nothing is logged */
	FSCK_FILES_BAD,       /* problems were found, or an error ended the check */
};

/* Checks that the metadata log is complete, no file has lost data, and the namespace is valid. */
enum fsck_files fsck_files_check(struct store *store, const char *path, bool use_cloud);

/* Logs "LABEL: file" for each file with data in RANGES, an array of struct fsck_range. */
void fsck_files_name(struct store *store, const char *path, bool use_cloud,
		     const struct buf *ranges, const char *label);

/*
 * If the metadata log is corrupt, lists what lies behind the corruption and, with DISCARD, drops it
 * for good. -EREMOTE nothing was dropped, because the cloud may still have it.
 */
MUST_CHECK int fsck_files_truncate_log(struct store *store, const char *path, bool discard,
				       struct reterr *err);

/* Logs how to replace STORE, a corrupt cluster member. */
void fsck_advise_member(const char *store);

#endif
