/* How a store relates to the state in a backup: as a successor, a predecessor, a fork or a stranger. */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_LINEAGE_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_LINEAGE_H

#include "admin/backup/backup_dir.h"
#include "admin/target/target.h"

[[nodiscard]] int backup_origin_of(struct target *target, struct backup_origin *ret,
				   struct reterr *err);

/* -EEXIST DIR holds another filesystem than TARGET, which has ORIGIN. */
[[nodiscard]] int backup_check_related(const struct backup_dir *dir, struct target *target,
				       const struct backup_origin *origin, struct reterr *err);

/* If TARGET is a member, and a failover could lose a part of POINT, records that in its LINEAGE. */
void backup_confirm(struct target *target, const struct point_file *point, struct lineage *lineage);

/* Whether ORIGIN is known to descend from the state in DIR. */
bool backup_is_succeeded(const struct backup_dir *dir, const struct backup_origin *origin);

/* -ESTALE DIR holds the work of a writer that has succeeded or deposed TARGET. */
[[nodiscard]] int backup_check_current(const struct backup_dir *dir, struct target *target,
				       const struct backup_origin *origin, struct reterr *err);

/*
 * Returns 1 if committing POINT of ORIGIN would drop a segment or a root that ORIGIN may never have had,
 * else 0.
 */
[[nodiscard]] int backup_is_forked(const struct backup_dir *dir, const struct backup_origin *origin,
				   const struct point_file *point, struct reterr *err);

#endif
