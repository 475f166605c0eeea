/*
 * Saves the changes that a failover drops from a former leader, as plain files:
 *
 *   STORE/set-aside/TIME/changes   a line for each changed path
 *   STORE/set-aside/TIME/files/    the new and modified files, at their paths in the mount
 *   STORE/set-aside/TIME/records/  likewise the records, at their paths in atoms/by-name
 *
 * A member that has led last keeps its own state open while it follows, until the cluster's state
 * shows where the two part (tree/failover.h). Meanwhile the file STORE/set-aside.pending exists, so
 * that a restart resumes the comparison although the log of a later leader has arrived.
 */
#ifndef PROTOFS_STORE_DROPPED_H
#define PROTOFS_STORE_DROPPED_H

#include <stdint.h>

#include "base/reterr.h"

struct engine;
struct tree;

/* One thread at a time uses it. STORE and ENGINE are borrowed. */
struct dropped {
	const char *store;
	struct engine *engine;
	struct tree *former; /* nullptr: nothing can be dropped */
};

/* As member NODE begins to follow, before anything is replicated into ENGINE. */
[[nodiscard]] int dropped_begin(struct dropped *dropped, uint32_t node, struct reterr *err);
/*
 * After each replay into PRESENT. Returns 1 if changes were set aside now, and describes them in
 * EVENT. After an error, EVENT says that they are lost.
 */
[[nodiscard]] int dropped_check(struct dropped *dropped, struct tree *present,
				struct reterr *event);
/* Ends the comparison for good, because nothing that was acknowledged can have been dropped. */
void dropped_cancel(struct dropped *dropped);
/* Before ENGINE is closed. */
void dropped_end(struct dropped *dropped);

#endif
