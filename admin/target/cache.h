/* The work of `protofs cache`. Both functions log their errors, and return whether they succeeded. */
#ifndef PROTOFS_ADMIN_TARGET_CACHE_H
#define PROTOFS_ADMIN_TARGET_CACHE_H

#include <stdbool.h>

#include "fs/cache/ioctl.h"

typedef void cache_report_fn(void *arg, const char *path, const struct cache_report *report);

/* Applies ACTION to PATH, and passes the outcome to FN. A pin waits for its download. */
bool cache_apply(enum cache_action action, const char *path, cache_report_fn *fn, void *arg);
/* Calls FN for each pin of the mount that holds PATH. */
bool cache_list_pins(const char *path, cache_report_fn *fn, void *arg);

#endif
