/* The work of `protofs warm`. */
#ifndef PROTOFS_ADMIN_TARGET_WARM_H
#define PROTOFS_ADMIN_TARGET_WARM_H

#include <stdbool.h>

struct mountinfo;

/* PATHS ends with NULL. Prints a summary, logs errors, and returns an exit code. */
int warm_paths(char *const *paths);
/* For a PATH that is pinned in the mount. Logs errors, and returns whether there was none. */
bool warm_pinned(const char *path, const struct mountinfo *mount);

#endif
