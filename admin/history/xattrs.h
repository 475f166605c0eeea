/* The stored extended attributes of a file in a mount. Functions return 0 or -errno. */
#ifndef PROTOFS_ADMIN_HISTORY_XATTRS_H
#define PROTOFS_ADMIN_HISTORY_XATTRS_H

#include "admin/export/entry.h"

/* Adds those of PATH, which may be a symbolic link, to ENTRY. */
[[nodiscard]] int xattrs_load(const char *path, struct export_entry *entry);
/* Removes those from the open file FD that WANTED lacks. */
[[nodiscard]] int xattrs_remove_others(int fd, const struct export_entry *wanted);

#endif
