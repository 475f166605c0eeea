/*
 * Counts requests by kind and, for a minute after each look at the counters, by program. While nobody
 * watches, a request costs one atomic addition. The watchers' own requests do not count.
 */
#ifndef PROTOFS_FS_FUSE_LOAD_H
#define PROTOFS_FS_FUSE_LOAD_H

#include <sys/types.h>

#include "base/buf.h"

constexpr int LOAD_NAME_SIZE = 16;

struct load;

[[nodiscard]] int load_new(struct load **ret);
void load_free(struct load *load); /* accepts nullptr */
/* Call for each raw REQUEST, before its reply. */
void load_note(struct load *load, const void *request);
/* For the thread WATCHER: appends the lines "kind:KIND COUNT" and "program:NAME[LAST_PID] COUNT". */
[[nodiscard]] int load_print(struct load *load, pid_t watcher, struct buf *out);

#endif
