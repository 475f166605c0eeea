/* What `protofs scrub` asks of a target. */
#ifndef PROTOFS_ADMIN_TARGET_SCRUB_H
#define PROTOFS_ADMIN_TARGET_SCRUB_H

#include "admin/target/target.h"
#include "base/model/bucket_check.h"
#include "fs/scrub/scrubber.h"

/* -EACCES the mount is another user's, so its segments and its list of losses cannot be read. */
[[nodiscard]] int target_scrub_check_access(struct target *target, struct reterr *err);
/* Runs scrub_step() in the daemon, or on the unmounted store. Fails only if the mount does. */
[[nodiscard]] int target_scrub_step(struct target *target, struct scrub_step *step);
/* As fs_cloud.check. -ENOTTY the mount is another user's, or there is no bucket. */
[[nodiscard]] int target_scrub_bucket(struct target *target, bool deep, check_found_fn *found,
				      check_progress_fn *progress, void *arg,
				      struct cloud_check_result *ret, struct reterr *err);
/*
 * Stores the result of a whole scrub, and the damage that its reads have found. Does nothing on a
 * read-only mount or disk, or in another user's store.
 */
[[nodiscard]] int target_scrub_record(struct target *target, uint64_t verified, uint64_t repaired,
				      struct reterr *err);

#endif
