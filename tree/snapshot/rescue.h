/*
 * Rescue snapshots: undo snapshots (undo.h) that are taken just before a name or contents are lost.
 *
 * One is due if the victim is at least a second old, and so is the last rescue. That limit misses
 * nothing, because a more recent rescue has every older write. A victim is young if it was created,
 * or truncated to zero, within that second: temporary files and journals thus cause none. The mtime
 * would not do, since tar sets it, and a busy writer refreshes it.
 *
 * Whether an older snapshot has the victim does not matter. Otherwise `rm -r` would delete the old
 * files first, and be saved half-way.
 *
 * An allowance (allowance.h) also saves what is less than a second old, as in `echo >f; rm f`.
 *
 *  1. A write that returned a second before tree_rescue() is called is in a snapshot when that
 *     returns, unless the state is other than TREE_RESCUES_ON.
 *  2. That snapshot precedes the loss in the log. A crash or failover that keeps the loss keeps it.
 *  3. A rescue fails no call, and waits neither for free space nor for a commit.
 *  4. There is at most one a second, plus ALLOWANCE_TOTAL in each ALLOWANCE_PERIOD_MS.
 */
#ifndef PROTOFS_TREE_SNAPSHOT_RESCUE_H
#define PROTOFS_TREE_SNAPSHOT_RESCUE_H

#include "tree/tree.h"

constexpr int RESCUE_MS = 1000;
constexpr int RESCUE_REWRITE_SIZE_MAX = 8 << 20;

/* What is about to happen to a victim. */
enum tree_threat {
	TREE_MOVE,    /* an editor renames the old file, and only then deletes it */
	TREE_REMOVE,  /* its name is removed or replaced */
	TREE_SHORTEN, /* truncation to a size above 0 */
	TREE_EMPTY,
	TREE_REWRITE, /* a write at offset 0 for which tree_rescue_is_rewrite() holds */
};

enum tree_rescues {
	TREE_RESCUES_OFF,
	TREE_RESCUES_ON,
	TREE_RESCUES_SUSPENDED, /* for some minutes, because they kept exceeding their space */
	TREE_RESCUES_FAILING,   /* the last attempt has failed */
};

void tree_rescue_enable(struct tree *tree, bool enabled);
bool tree_rescue_is_enabled(struct tree *tree);
/*
 * Whether a write at offset 0 is taken to replace VICTIM, as in open("r+"), write(), truncate(). The
 * limits exclude a busy database, and a recycled WAL segment of PostgreSQL.
 */
bool tree_rescue_is_rewrite(const struct tree *tree, const struct tree_attr *victim);
/*
 * No lock of the tree held: takes a snapshot if one is due. PROGRAM names the caller, for its allowance.
 * Returns whether it may have waited.
 */
bool tree_rescue(struct tree *tree, const struct tree_attr *victim, enum tree_threat threat,
		 const char *program);

#endif
