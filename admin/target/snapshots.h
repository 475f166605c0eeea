/* The snapshots of a target, mounted or not. Changes are durable on return. Failures set ERR. */
#ifndef PROTOFS_ADMIN_TARGET_SNAPSHOTS_H
#define PROTOFS_ADMIN_TARGET_SNAPSHOTS_H

#include "admin/target/target.h"

struct target_snapshot {
	const char *name; /* valid during the callback */
	uint64_t number, time_ns;
	uint64_t exclusive; /* data bytes that deleting this snapshot alone would free */
	bool scheduled, undo;
};

constexpr int TARGET_SNAPSHOT_NAME_SIZE = 64;

/* PREFIX and the time to the millisecond, without the colons that rsync and scp take for a host. */
const char *target_snapshot_name(const char *prefix, char name[static TARGET_SNAPSHOT_NAME_SIZE]);
/* The names passed to the other functions must satisfy this. */
bool target_snapshot_name_is_valid(const char *name);

/* As target_open_for() with TARGET_READ. If PATH lies in a snapshot, RESOLVE and records.h read that one. */
[[nodiscard]] int target_snapshot_open_for(const char *path, struct target **ret);
/* Makes RESOLVE and records.h read the snapshot NAME of the mounted TARGET. -ENOENT. */
[[nodiscard]] int target_snapshot_select(struct target *target, const char *name,
					 struct reterr *err);

[[nodiscard]] int target_snapshot_create(struct target *target, const char *name,
					 struct reterr *err);
[[nodiscard]] int target_snapshot_delete(struct target *target, const char *name,
					 struct reterr *err);
/* Whether the filesystem is known to be portable. */
bool target_snapshot_holds_names(struct target *target);
/* Whether the filesystem is known to have undo=yes. */
bool target_snapshot_has_undo(struct target *target);
/* TARGET is mounted. With undo=yes, the new snapshot expires like the other undo snapshots. */
[[nodiscard]] int target_snapshot_create_undo(struct target *target, const char *name,
					      struct reterr *err);

/* Calls FN for each snapshot, oldest first. */
typedef void target_snapshot_fn(void *arg, const struct target_snapshot *snapshot);
[[nodiscard]] int target_snapshot_list(struct target *target, target_snapshot_fn *fn, void *arg,
				       struct reterr *err);

/* The data bytes that deleting the COUNT snapshots NAMES would free. */
[[nodiscard]] int target_snapshot_freed(struct target *target, char *const *names, size_t count,
					uint64_t *ret, struct reterr *err);

/* Calls FN with '+', '-' or 'M', in order of path. TO is nullptr for the present. */
typedef void target_change_fn(void *arg, char change, const char *path);
[[nodiscard]] int target_snapshot_diff(struct target *target, const char *from, const char *to,
				       target_change_fn *fn, void *arg, struct reterr *err);

/*
 * First saves the present as the snapshot SAVE_AS, unless that is nullptr. ATOMS includes the records
 * and the root. Logs what it leaves out. -EBUSY: TARGET is mounted.
 */
[[nodiscard]] int target_snapshot_rollback(struct target *target, const char *name,
					   const char *save_as, bool atoms, struct reterr *err);

#endif
