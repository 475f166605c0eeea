/* Garbage collection of a target, with a progress bar. */
#ifndef PROTOFS_ADMIN_TARGET_GC_H
#define PROTOFS_ADMIN_TARGET_GC_H

#include "admin/target/target.h"
#include "fs/collect/collect.h"

/* As collect_run(). */
[[nodiscard]] int target_gc(struct target *target, const struct collect_options *options,
			    struct collect_result *ret, struct reterr *err);

#endif
