/*
 * Undo snapshots: scheduled snapshots that never make a write fail. The oldest are deleted
 *
 *  - by a writer of files or atoms that lacks space (gc/admission.c);
 *  - by tree_undo_trim(), while they hold more than their share;
 *  - by tree_undo_release_atoms(), since only `protofs gc --atoms` frees atoms.
 *
 * Their share is a quarter of the space that nothing else needs, and at most the quota. If the store
 * evicts, that space is in the bucket, and the share is at least the size of the files.
 */
#ifndef PROTOFS_TREE_UNDO_H
#define PROTOFS_TREE_UNDO_H

#include "tree/tree.h"

/* From now on, appends of atoms make room as writes do. Never concurrent with tree_set_quota(). */
void tree_undo_enable(struct tree *tree);
/* No lock held: does that for SIZE bytes that will reach the disk in another way. */
void tree_undo_make_room(struct tree *tree, uint64_t size);
/* False while a new owner has changed nothing, since any upload would rule out take_back. */
bool tree_undo_is_allowed(struct tree *tree);
/* As tree_snapshot_make_scheduled(). */
MUST_CHECK int tree_undo_make(struct tree *tree, const char *name, struct tree_snapshot *ret);
/* *BASELINE is the caller's state between calls, and starts as 0. May scan the metadata. */
MUST_CHECK int tree_undo_trim(struct tree *tree, uint64_t *baseline);
/* Deletes those that hold a deleted record or a pruned root, if the atoms' space is limited. */
MUST_CHECK int tree_undo_release_atoms(struct tree *tree);

#endif
