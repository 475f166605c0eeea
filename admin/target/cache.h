/* The work of `protofs cache` and `protofs warm`. */
#ifndef PROTOFS_ADMIN_TARGET_CACHE_H
#define PROTOFS_ADMIN_TARGET_CACHE_H

#include <stddef.h>

#include "fs/cache/ioctl.h"

struct mountinfo;

/* cache.c: both functions log their errors, and return whether they succeeded. */

typedef void cache_report_fn(void *arg, const char *path, const struct cache_report *report);

/* Applies ACTION to PATHS, and passes each outcome to FN. A pin waits for its download. */
bool cache_apply(enum cache_action action, char *const *paths, size_t count, cache_report_fn *fn,
		 void *arg);
/* Calls FN for each pin of the mount that holds PATH. */
bool cache_list_pins(const char *path, cache_report_fn *fn, void *arg);

/* warm.c: downloads files into the cache. */

/* PATHS ends with nullptr. Prints a summary, logs errors, and returns an exit code. */
int warm_paths(char *const *paths);
/* For a PATH that is pinned in the mount. Logs errors, and returns whether there was none. */
bool warm_pinned(const char *path, const struct mountinfo *mount);

#endif
