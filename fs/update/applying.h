/* What the updates of records share. */
#ifndef PROTOFS_FS_UPDATE_APPLYING_H
#define PROTOFS_FS_UPDATE_APPLYING_H

#include "fs/update/links.h"
#include "tree/update/apply.h"

struct fs;

/* What applies an update, or ends a draft by itself. */
struct applying {
	struct fs *fs;
	struct update_run *run;
	const struct remote_caller *caller; /* may be nullptr */
	struct reterr *err;
};

/* Call before ATOM gets a name. -ENOENT: it was collected or lost. */
[[nodiscard]] int applying_depend_on(const struct applying *self, const struct named_atom *atom);

#endif
