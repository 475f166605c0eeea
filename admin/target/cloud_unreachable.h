/* Why bytes that are only in a store's cloud cannot be had: for those who report failed reads. */
#ifndef PROTOFS_ADMIN_TARGET_CLOUD_UNREACHABLE_H
#define PROTOFS_ADMIN_TARGET_CLOUD_UNREACHABLE_H

#include <stdbool.h>

#include "base/reterr.h"

/*
 * Asks the cloud of the store that PATH names, mounted or not, whether it is there. True: it is not,
 * and RET says why. False also where there is none, or nobody can tell.
 */
bool cloud_is_away(const char *path, struct reterr *ret);

#endif
