/* The snapshots of a target, mounted or not. Changes are durable on return. Failures set ERR. */
#ifndef PROTOFS_ADMIN_TARGET_SNAPSHOTS_H
#define PROTOFS_ADMIN_TARGET_SNAPSHOTS_H

#include "admin/target/target.h"

struct target_snapshot {
	const char *name; /* valid during the callback */
	uint64_t number, time_ns;
	uint64_t exclusive; /* data bytes that deleting this snapshot alone would free */
	bool scheduled;
};

/* The names passed to the other functions must satisfy this. */
bool target_snapshot_name_is_valid(const char *name);

MUST_CHECK int target_snapshot_create(struct target *target, const char *name, struct reterr *err);
MUST_CHECK int target_snapshot_delete(struct target *target, const char *name, struct reterr *err);

/* Calls FN for each snapshot, oldest first. */
typedef void target_snapshot_fn(void *arg, const struct target_snapshot *snapshot);
MUST_CHECK int target_snapshot_list(struct target *target, target_snapshot_fn *fn, void *arg,
				    struct reterr *err);

/* Calls FN with '+', '-' or 'M', in order of path. TO is NULL for the present. */
typedef void target_change_fn(void *arg, char change, const char *path);
MUST_CHECK int target_snapshot_diff(struct target *target, const char *from, const char *to,
				    target_change_fn *fn, void *arg, struct reterr *err);

/* First saves the present as the snapshot SAVE_AS, unless that is NULL. -EBUSY: TARGET is mounted. */
MUST_CHECK int target_snapshot_rollback(struct target *target, const char *name,
					const char *save_as, struct reterr *err);

#endif
