/*
 * Daemons up to version 0.7.0 have no .ctl/call. This folder translates each call into the convention that
 * such a daemon knows. To end their support, delete it, and let its one caller return target_call_unknown().
 */
#ifndef PROTOFS_ADMIN_TARGET_LEGACY_LEGACY_H
#define PROTOFS_ADMIN_TARGET_LEGACY_LEGACY_H

#include "admin/target/call.h"

/* As target_ops.call. */
[[nodiscard]] int legacy_call(struct target *target, struct call *call);

/* For legacy.c: explains the failure R of a control file, or passes 0 on. */
int legacy_explain(struct target *target, int r, struct call *call);
[[nodiscard]] int legacy_gc(struct target *target, struct call *call);
[[nodiscard]] int legacy_scrub_step(struct target *target, struct call *call);
[[nodiscard]] int legacy_scrub_bucket(struct target *target, struct call *call);

#endif
