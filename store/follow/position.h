/*
 * A clone's position: the newest manifest that it has shown. It is a file of its own, since a clone
 * has no upload journal. docs/internals/formats.md has the bytes.
 */
#ifndef PROTOFS_STORE_FOLLOW_POSITION_H
#define PROTOFS_STORE_FOLLOW_POSITION_H

#include "cloud/cloud.h"

#define POSITION_FILE "cloud.position"

/* Without the file, as in clones of older versions, RET is zeroed. -EBADMSG it is corrupt. */
[[nodiscard]] int position_load(const char *store, struct cloud_position *ret, struct reterr *err);
/* Atomic and durable. */
[[nodiscard]] int position_save(const char *store, const struct cloud_position *position,
				struct reterr *err);

/* For an owner whose journal has taken the place of the file. */
[[nodiscard]] int position_remove(const char *store, struct reterr *err);

#endif
