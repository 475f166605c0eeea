/* Claims or releases the bucket of an unmounted store. NAME is its directory or URL. */
#ifndef PROTOFS_ADMIN_TARGET_OWNERSHIP_H
#define PROTOFS_ADMIN_TARGET_OWNERSHIP_H

#include "base/attr.h"
#include "base/reterr.h"

struct settings;

/* As acquire_store(), with the store's saved settings. */
MUST_CHECK int target_claim(const char *name, struct reterr *err);

/* As release_store(). The store's saved settings are added to SETTINGS. */
MUST_CHECK int target_release(const char *name, struct settings *settings, struct reterr *err);

#endif
