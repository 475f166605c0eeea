/* Lets subcommands distinguish an unreachable remote from corruption after a failed read. */
#ifndef PROTOFS_ADMIN_TARGET_CLOUD_UNREACHABLE_H
#define PROTOFS_ADMIN_TARGET_CLOUD_UNREACHABLE_H

#include <stdbool.h>

#include "base/reterr.h"

/*
 * Returns true, with the cause in RET, if the remote of the store or mount at PATH does not
 * respond, or may be the wrong one. Returns false if the store has no remote, or its
 * settings cannot be read.
 */
bool cloud_is_unreachable(const char *path, struct reterr *ret);

#endif
