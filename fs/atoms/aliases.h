/*
 * The kernel caches the stored names in three directories: atoms/in, atoms/by-name and
 * .protofs/data/records. A change through one directory must invalidate the name in the others.
 *
 * An invalidation takes the kernel's lock of that directory. A request that holds the lock of another
 * directory could thus deadlock with a rename between the two. So each directory has a queue with a
 * thread, and requests wait for it at most a second. Thread-safe; the mutex is a leaf.
 */
#ifndef PROTOFS_FS_ATOMS_ALIASES_H
#define PROTOFS_FS_ATOMS_ALIASES_H

#include "fs/core/view.h"

struct aliases;
struct alias;

[[nodiscard]] int aliases_new(struct fs *fs, enum node_fixed directory, struct aliases **ret);
void aliases_free(struct aliases *aliases); /* accepts nullptr */

/* Call before reading a name that the kernel may cache. Until then nothing is invalidated. */
void aliases_enable(struct aliases *aliases);
bool aliases_are_enabled(const struct aliases *aliases);

/* These enclose a change of NAME. STALE: it has lost its link. -ENOMEM. ALIAS may be nullptr. */
[[nodiscard]] int aliases_begin(struct aliases *aliases, const char *name, struct alias **ret);
void aliases_end(struct aliases *aliases, struct alias *alias, bool stale);
/* Waits for the invalidations of the changes that have ended. */
void aliases_await(struct aliases *aliases);
/*
 * The same, for a request that holds the kernel's lock of a directory of HELD. Two such requests can
 * wait for each other, so the second one waits only briefly.
 */
void aliases_await_holding(struct aliases *aliases, struct aliases *held);
/* Invalidates the names of all changes that have begun, as fs_invalidate_entry() does. */
void aliases_flush(struct aliases *aliases);

#endif
