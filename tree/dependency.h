/* Orders the tree's transactions after atoms, so that a name never outlives its atom in a crash. */
#ifndef PROTOFS_TREE_DEPENDENCY_H
#define PROTOFS_TREE_DEPENDENCY_H

#include "tree/tree.h"

struct engine_position;

/*
 * Later transactions survive a crash or a failover only together with the bytes before ATOMS, and
 * tree_sync() commits those too. Waits for a commit unless the previous call was for the same
 * segment of ENGINE_CLASS_LOG. The first call for a new segment also rotates the log.
 */
[[nodiscard]] int tree_depend_on(struct tree *tree, const struct engine_position *atoms,
				 const struct remote_caller *caller, struct reterr *err);

/*
 * Durably drops the transactions that replay has held back for a missing atom. Call it before
 * removing a segment of atoms. tree_open() attempts it, unless a restore may still be running.
 */
[[nodiscard]] int tree_drop_held_back(struct tree *tree);

#endif
