/* `protofs clone --full`: downloads all data of a clone into its block cache. */
#ifndef PROTOFS_STORE_ATTACH_CLONE_FETCH_H
#define PROTOFS_STORE_ATTACH_CLONE_FETCH_H

#include "base/attr.h"
#include "base/reterr.h"

/*
 * Raises cache_max in STORE's cloud.conf as needed, then fetches and verifies every block that is
 * not cached. It can therefore resume after a failure.
 */
MUST_CHECK int clone_fetch(const char *store, struct reterr *err);

#endif
