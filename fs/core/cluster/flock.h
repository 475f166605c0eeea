/*
 * flock(2), except on the ordinary files of a cluster member or a replica. FUSE cannot delegate the locks of
 * some files only, and two kinds need more than the kernel's:
 *
 * - A record's lock is on its name, since each version is another node. With writers=any it is published too.
 * - An exclusive lock on space/space_root.lock is also the cluster's root lock.
 *
 * A lock belongs to an open file description, its OWNER, so dup and fork share it and the last
 * close releases it. It survives a role change. The cluster's root lock does not, which is safe
 * because publishing is a compare-and-swap.
 *
 * Thread-safe. The table's mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_CLUSTER_FLOCK_H
#define PROTOFS_FS_CORE_CLUSTER_FLOCK_H

#include "engine/engine.h"
#include "fs/core/view.h"

constexpr int FLOCKS_MAX = 1 << 20;
constexpr int FLOCK_WAITERS_MAX = 2000; /* each occupies a worker */

struct flock_table;

[[nodiscard]] int flock_table_new(struct flock_table **ret);
void flock_table_free(struct flock_table *table); /* accepts nullptr */
/* While it is STOPPED, all waits end with -ECANCELED. The locks stay. */
void flock_table_stop(struct flock_table *table, bool stopped);

/* What is locked. */
struct flock_key {
	uint64_t node;      /* for a record, its directory as a node of the tree */
	uint64_t name_hash; /* of a record, and otherwise 0 */
};

/*
 * Applies OP of flock(2). A conversion releases the old lock first. -EAGAIN with LOCK_NB; -EINTR;
 * -ENOLCK too many locks; or as locks_set().
 */
[[nodiscard]] int flock_apply(struct fs_request *request, struct flock_key key, uint64_t owner,
			      int op);
/* May block, if the lock was a record's or the cluster's. */
void flock_release(struct fs *fs, uint64_t owner);

/* Whether PROCESS has the root lock. */
bool flock_has_root(struct fs *fs, pid_t process);

/*
 * The newest root when the local holder took the root lock, or the last one that it has published
 * since.
 */
struct flock_base {
	uint64_t seq;
	struct engine_pointer pointer;
};

/* Returns false if no local process holds the root lock. */
bool flock_get_base(struct fs *fs, struct flock_base *ret);
void flock_set_base(struct fs *fs, const struct flock_base *base);

#endif
