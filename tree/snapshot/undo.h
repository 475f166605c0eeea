/*
 * Undo snapshots: scheduled snapshots that never make a write fail. The oldest are deleted
 *
 *  - by a writer of files or atoms that lacks space (gc/admission.c);
 *  - by tree_undo_trim(), while they hold more than their share;
 *  - by tree_undo_release_atoms(), since only `protofs gc --atoms` frees atoms.
 *
 * Their share is a quarter of the space that nothing else needs, and at most the quota. If the store
 * evicts, that space is in the bucket, and the share is at least the size of the files.
 *
 * Rescue snapshots (rescue.h) may hold a quarter of that share, and give way first. Otherwise one large
 * temporary file would cost all older history.
 */
#ifndef PROTOFS_TREE_SNAPSHOT_UNDO_H
#define PROTOFS_TREE_SNAPSHOT_UNDO_H

#include "tree/snapshot/rescue.h"

constexpr char UNDO_PREFIX[] = "undo-"; /* of the names that the daemon chooses */

struct tree_undo_status {
	enum tree_rescues rescues;
	uint64_t resume_in_ms; /* if they are suspended */
	int error;             /* if they are failing */
	int64_t refused_ns; /* when the allowance last permitted no rescue; 0: never since the open */
	uint64_t dropped;   /* undo snapshots that have been deleted for space since the open */
	/* When that last happened, and the time of the newest one. 0: never. */
	int64_t dropped_ns, dropped_until_ns;
};

/* Does no I/O, and so knows only the deletions since the open. */
void tree_undo_status(struct tree *tree, struct tree_undo_status *ret);
/* Also has the stored times, unless they are damaged or remote. */
void tree_undo_load_status(struct tree *tree, struct tree_undo_status *ret);
/* Stores the times of the status in the tree, for later mounts and other members. */
[[nodiscard]] int tree_undo_save_status(struct tree *tree);
size_t tree_undo_count_rescues(struct tree *tree);

/* From now on, appends of atoms make room as writes do. Never concurrent with tree_set_quota(). */
void tree_undo_enable(struct tree *tree);
/* No lock held: does that for SIZE bytes that will reach the disk in another way. */
void tree_undo_make_room(struct tree *tree, uint64_t size);
/* False while a new owner has changed nothing, since any upload would rule out take_back. */
bool tree_undo_is_allowed(struct tree *tree);
/* As tree_snapshot_make_scheduled(). */
[[nodiscard]] int tree_undo_make(struct tree *tree, const char *name, struct tree_snapshot *ret);
/* *BASELINE is the caller's state between calls, and starts as 0. May scan the metadata. */
[[nodiscard]] int tree_undo_trim(struct tree *tree, uint64_t *baseline);
/* Deletes those that hold a deleted record or a pruned root, if the atoms' space is limited. */
[[nodiscard]] int tree_undo_release_atoms(struct tree *tree);

#endif
