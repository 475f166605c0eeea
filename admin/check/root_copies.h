/* The roots that the bucket and the backup of a store can supply to a repair. */
#ifndef PROTOFS_ADMIN_CHECK_ROOT_COPIES_H
#define PROTOFS_ADMIN_CHECK_ROOT_COPIES_H

#include "base/root_history.h"
#include "engine/engine.h"

struct fsck_copies;
struct store;

struct root_copy {
	struct engine_root newest; /* seq 0: there is no such copy */
	struct root_history history;
};

struct root_copies {
	struct root_copy own;   /* a state of the bucket that the store has written or shown */
	struct root_copy other; /* its newest state otherwise: a successor's, or a fork's */
	struct root_copy backup;
	bool has_read_bucket;
};

/* Both are for the locked store in directory PATH. */
MUST_CHECK int root_copies_read_backup(struct root_copies *roots, const struct fsck_copies *copies,
				       const char *path, struct reterr *err);
/*
 * Reads the bucket once. Damage in it is no error. An empty bucket may be on the wrong server, so it
 * gives -ENOMEDIUM, unless the operator has confirmed a REFILL.
 */
MUST_CHECK int root_copies_read_bucket(struct root_copies *roots, const struct fsck_copies *copies,
				       const struct store *store, const char *path, bool refill,
				       struct reterr *err);
void root_copies_done(struct root_copies *roots); /* accepts a zeroed one */

/* Finds root SEQ in a copy that also has the root LATER. See root_copy_fn for the reason. */
bool root_copies_find(const struct root_copies *roots, uint64_t seq,
		      const struct engine_root *later, struct engine_root *ret);

#endif
