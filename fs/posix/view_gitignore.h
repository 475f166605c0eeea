/*
 * A .gitignore in each reserved directory that the top can list, so that git leaves those alone. It
 * is never listed: git opens it by name, and a copy of the mount must not bring it back as data.
 */
#ifndef PROTOFS_FS_POSIX_VIEW_GITIGNORE_H
#define PROTOFS_FS_POSIX_VIEW_GITIGNORE_H

#include "fs/core/view.h"

extern const struct view view_gitignore;

/* For a NAME that the directory's own view lacks: 1 if RET is now that file, 0, or -errno. */
[[nodiscard]] int gitignore_lookup(struct fs_request *request, const char *name, struct entry *ret);

#endif
