/*
 * A file copy of a portable mount: ordinary files, and the atoms in .protofs/data. Any views beside
 * that directory are left from before the filesystem became portable.
 */
#ifndef PROTOFS_ADMIN_BACKUP_PORTABLE_COPY_H
#define PROTOFS_ADMIN_BACKUP_PORTABLE_COPY_H

#include <errno.h>
#include <limits.h>

#include "base/model/errors.h"
#include "base/model/layout.h"
#include "base/reterr.h"
#include "fs/pack/copy_files.h"

#define PORTABLE_DATA LAYOUT_DIRECTORY "/data"

struct portable_copy {
	char top[PATH_MAX];
	int fd;              /* of TOP */
	bool has_data;       /* .protofs/data, which a mount without atoms does not list */
	enum layout layout;  /* one that hides none of its files */
	bool has_atoms_link; /* the symlink that a mount with atoms lists beside .protofs */
	bool has_old_views;  /* where LAYOUT has them */
};

/*
 * PATH is the copy, or its .protofs or .protofs/data. The caller closes RET->fd, even after an error.
 * -ERR_WRONG_BACKUP_KIND it has neither .protofs/data nor just ordinary files.
 */
[[nodiscard]] int portable_copy_open(const char *path, struct portable_copy *ret);
/* For users of a backup directory. -ERR_WRONG_BACKUP_KIND PATH is a copy with .protofs/data. */
[[nodiscard]] int portable_copy_refuse(const char *path, struct reterr *err);
static inline bool portable_copy_is(const char *path)
{
	return portable_copy_refuse(path, nullptr) == -ERR_WRONG_BACKUP_KIND;
}

/* Whether NAME in its top directory is no ordinary file. */
bool portable_copy_hides(const struct portable_copy *copy, const char *name);
/* Whether it has any trace of an atom or a name: 1, 0 or -errno. */
[[nodiscard]] int portable_copy_has_atoms(const struct portable_copy *copy);
/* For a copy without .protofs/data: whether .protofs has atoms or records, as `export` writes them. */
bool portable_copy_is_export(const struct portable_copy *copy);
/*
 * For a copy without .protofs/data: looks for a part of a store or of another kind of backup, in the
 * top directory and in its children. Returns 1 and its path, 0 or -errno.
 */
[[nodiscard]] int portable_copy_find_trace(const struct portable_copy *copy,
					   char ret[static PATH_MAX]);
/* Whether a symlink to TARGET, DEPTH directories below the top, leads to an atom or a root. */
bool portable_copy_is_record_link(const char *target, unsigned depth);
/* Borrows COPY. */
struct copy_files portable_copy_pieces(struct portable_copy *copy);

#endif
