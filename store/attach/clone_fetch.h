/* `protofs clone --full`: makes all data of a store local. */
#ifndef PROTOFS_STORE_ATTACH_CLONE_FETCH_H
#define PROTOFS_STORE_ATTACH_CLONE_FETCH_H

#include "base/attr.h"
#include "base/reterr.h"

struct settings;

/* As for store_begin(), with a bucket. Resumes an earlier attempt. -EINVAL the data exceeds disk_max. */
MUST_CHECK int clone_fetch(const char *path, const struct settings *settings, struct reterr *err);

#endif
