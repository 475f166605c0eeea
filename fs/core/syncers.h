/*
 * The threads that have recently synced a file.
 *
 * `sync MOUNTPOINT` covers mapped pages, which costs the page cache of all databases (mappings.h). But
 * a database in the top directory makes the same call all the time. It differs in that it syncs its
 * files by itself, and so gets an ordinary fsync of a directory.
 *
 * All callers outside the daemon's PID namespace are thread 0. It is never remembered, or the sync of one
 * program would weaken that of another.
 *
 * Thread-safe, without a lock. A zeroed struct is empty.
 */
#ifndef PROTOFS_FS_CORE_SYNCERS_H
#define PROTOFS_FS_CORE_SYNCERS_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

constexpr int SYNCERS_MAX = 256;

struct syncers {
	/* By thread id: that id, and in the upper half the second in which the entry expires. */
	atomic_uint_least64_t slots[SYNCERS_MAX];
	atomic_uint_least64_t files[SYNCERS_MAX]; /* the node id that each has synced last, or 0 */
};

void syncers_add(struct syncers *syncers, pid_t thread, uint64_t id);
/* Returns the node that THREAD has synced last, or 0, and forgets it. */
uint64_t syncers_take_file(struct syncers *syncers, pid_t thread);
/* Whether the process of THREAD has one. */
bool syncers_include(const struct syncers *syncers, pid_t thread);

#endif
