/* Reads and changes the settings of a target. */
#ifndef PROTOFS_ADMIN_TARGET_CONFIG_H
#define PROTOFS_ADMIN_TARGET_CONFIG_H

#include "admin/target/target.h"

struct settings;

/* Appends "NAME\tVALUE\tSOURCE\n" for every setting. */
[[nodiscard]] int target_config_get(struct target *target, struct buf *ret, struct reterr *err);
/*
 * Applies all lines "NAME=VALUE" of TEXT or none, and waits until they are durable and uploaded.
 * Needs TARGET_UPLOAD. -EINVAL a value does not fit this store.
 */
[[nodiscard]] int target_config_set(struct target *target, const char *text, struct reterr *err);
/*
 * Saves CHANGES of this machine's settings in the cloud.conf of the store at PATH, and resolves them.
 * -EINVAL a value does not fit it.
 */
[[nodiscard]] int target_config_set_machine(const char *path, struct settings *changes,
					    struct reterr *err);

#endif
