/*
 * The part of fsck that looks at files instead of segments. Each function opens the engine and the
 * tree of STORE, whose disk is open and locked, and closes them again. With
 * USE_CLOUD, metadata that is not on this disk is read from the cloud. Findings go to the log.
 */
#ifndef PROTOFS_ADMIN_CHECK_FILES_H
#define PROTOFS_ADMIN_CHECK_FILES_H

#include "base/segment_ranges.h"
#include "store/store.h"

enum fsck_files {
	FSCK_FILES_CLEAN,
	FSCK_FILES_UNCHECKED, /* the metadata is in the cloud, and was not read; nothing is logged */
	FSCK_FILES_BAD,       /* problems were found, or an error ended the check */
};

/* Checks that the metadata log is complete, no file has lost data, and the namespace is valid. */
enum fsck_files fsck_files_check(struct store *store, bool use_cloud);

/* Logs "LABEL: file" for each file with data in RANGES. Returns false only if there is none. */
bool fsck_files_name(struct store *store, bool use_cloud, const struct segment_ranges *ranges,
		     const char *label);
/* Logs the paths whose bytes were given up earlier, and how to get them from BACKUP. */
void fsck_files_name_given_up(struct store *store, bool use_cloud, const char *backup);

enum fsck_references {
	FSCK_CHECKPOINTED, /* these bytes were durable */
	FSCK_LOGGED,       /* these may be a torn write */
	FSCK_REFERENCE_KINDS,
};

/* Adds what the metadata references beyond the ends of segments, as far as it can be read. */
void fsck_files_referenced(struct store *store, bool use_cloud, enum fsck_references kind,
			   struct segment_ranges *ret);

/* If the metadata log is damaged, logs what lies behind the damage, and returns 1. */
[[nodiscard]] int fsck_files_describe_loss(struct store *store, bool use_cloud, struct reterr *err);

/*
 * Rewrites metadata of which one copy is damaged. With DROP, also gives up what lies behind the
 * damage of the log. Returns 1 if it changed anything.
 */
[[nodiscard]] int fsck_files_repair(struct store *store, bool use_cloud, bool drop,
				    struct reterr *err);

/* Logs how to replace STORE, a corrupt cluster member. */
void fsck_advise_member(const char *store);

#endif
