/*
 * Recognizes a file copy of a portable mount. It has no log: it is restored by copying it into a new
 * mount. Any views beside its .protofs/data are left from before the filesystem became portable.
 */
#ifndef PROTOFS_ADMIN_BACKUP_PORTABLE_COPY_H
#define PROTOFS_ADMIN_BACKUP_PORTABLE_COPY_H

#include <limits.h>

#include "base/buf.h"
#include "base/layout.h"
#include "base/reterr.h"

struct portable_copy {
	char top[PATH_MAX];
	enum layout layout; /* one that hides none of its files */
	bool has_old_views; /* where LAYOUT has them */
};

/* Returns 1 if PATH is such a copy, or its .protofs or .protofs/data; else 0 or -errno. */
MUST_CHECK int portable_copy_find(const char *path, struct portable_copy *ret);
/* For users of a backup directory. -EMEDIUMTYPE PATH is such a copy. */
MUST_CHECK int portable_copy_refuse(const char *path, struct reterr *err);
/* Appends indented shell commands that restore COPY into the new STORE, mounted at STORE.mnt. */
MUST_CHECK int portable_copy_commands(const struct portable_copy *copy, const char *store,
				      struct buf *out);

#endif
