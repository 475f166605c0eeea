/*
 * Locks by flock(2) on a member of a cluster. Elsewhere the kernel keeps them, but it cannot be asked to pass on those of one file
 * only. An exclusive lock on space/space_root.lock is also the cluster's root lock; all others concern this mount alone.
 *
 * A lock belongs to an open file description, its OWNER, so it is shared by dup and fork, and goes with the last close. It lasts
 * through a change of the member's role. The cluster's root lock does not, which is safe, as a root is published with its base.
 *
 * Thread-safe. The table's mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_FLOCK_H
#define PROTOFS_FS_CORE_FLOCK_H

#include "engine/engine.h"
#include "fs/core/view.h"

enum {
	FLOCKS_MAX = 65536,
	FLOCK_WAITERS_MAX = 200, /* each holds a thread of the crew */
};

struct flock_table;

MUST_CHECK int flock_table_new(struct flock_table **ret);
void flock_table_free(struct flock_table *table); /* accepts NULL */
/* While it is STOPPED, all waits end with -ECANCELED. The locks stay. */
void flock_table_stop(struct flock_table *table, bool stopped);

/*
 * Does OP of flock(2) to the node of REQUEST. A change of the mode gives up the old lock first. -EAGAIN with LOCK_NB; -EINTR;
 * -ENOLCK too many.
 */
MUST_CHECK int flock_apply(struct fs_request *request, uint64_t owner, int op);
void flock_release(struct fs *fs, uint64_t node, uint64_t owner);

/* Whether PROCESS has the root lock. */
bool flock_has_root(struct fs *fs, pid_t process);

/* The root that was the newest when somebody here took the root lock, or that he has published since. */
struct flock_base {
	uint64_t seq;
	struct engine_pointer pointer;
};

/* False: nobody here has the root lock. */
bool flock_get_base(struct fs *fs, struct flock_base *ret);
void flock_set_base(struct fs *fs, const struct flock_base *base);

#endif
