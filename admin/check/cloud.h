/* Compares a store with its cloud, for `protofs fsck --cloud` and `protofs scrub --cloud`. */
#ifndef PROTOFS_ADMIN_CHECK_CLOUD_H
#define PROTOFS_ADMIN_CHECK_CLOUD_H

#include <stdint.h>

#include "base/model/bucket_check.h"
#include "base/reterr.h"

struct bucket_format;
struct segment_range;
struct remote_reader;
struct store;
struct target;

struct cloud_fsck {
	const char *store; /* the directory */
	bool deep;         /* download and compare every object */
	bool verified;     /* ... which an earlier stage has just done */
	bool repair;       /* upload what is missing */
	bool attach;       /* ... even to an empty bucket that may be on the wrong server */
	bool json;
	bool rewritten; /* a repair has replaced metadata that the manifests still list */
	struct remote_reader *backup; /* as in struct cloud_check_options */
	/* If set, receives each range that is neither remote, local nor lost, and nothing is printed. */
	void (*gone)(void *arg, const struct segment_range *range);
	void *gone_arg;
	bool gives_up; /* the caller will record those ranges as lost */
	/* The check sets the remaining fields. */
	const struct bucket_format *format;
	struct cloud_check_result result;
	bool requeued;    /* the mount repairs some of the problems */
	uint64_t renewed; /* manifest chains that were repaired */
	bool flushed;     /* the repair has uploaded everything */
	bool outdated;    /* a mount of the store would be fenced */
	bool in_cloud;    /* the store may have uploaded; used without a journal */
	bool clone;       /* a clone that has not taken over */
};

/*
 * Opens the engine of STORE, whose disk is open. Logs findings, prints a summary, and stores the
 * number of remaining problems in RET_LEFT. -EINVAL the store has no cloud; -EBUSY it is in use.
 */
[[nodiscard]] int cloud_fsck(struct cloud_fsck *fsck, struct store *store, uint64_t *ret_left,
			     struct reterr *err);

/* Lets TARGET, which may be a mount in use, check its bucket. Logs findings, but prints no summary. */
[[nodiscard]] int cloud_fsck_target(struct cloud_fsck *fsck, struct target *target,
				    struct reterr *err);
void cloud_fsck_print(const struct cloud_fsck *fsck);

#endif
