/* Atomic creation of a store: it is built as NAME.partial, and renamed when it is complete. */
#ifndef PROTOFS_STORE_ATTACH_DESTINATION_H
#define PROTOFS_STORE_ATTACH_DESTINATION_H

#include <limits.h>

#include "base/attr.h"
#include "base/reterr.h"

struct destination {
	const char *name; /* as given; borrowed */
	char partial[PATH_MAX];
};

/*
 * NAME must be absent or an empty directory. -EINVAL it is "mem:"; -ENOTEMPTY; -EBUSY it is a
 * mountpoint or symlink; -EEXIST NAME.partial is left from an earlier attempt.
 */
MUST_CHECK int destination_check(const char *name, struct destination *ret, struct reterr *err);
/* Renames the store durably. */
MUST_CHECK int destination_take(const struct destination *destination, struct reterr *err);

#endif
