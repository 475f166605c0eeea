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
 * The victims of the journal (journal/journal.h) may hold a quarter of that share. The large ones give
 * way first, or one temporary file would cost all older history.
 */
#ifndef PROTOFS_TREE_SNAPSHOT_UNDO_H
#define PROTOFS_TREE_SNAPSHOT_UNDO_H

#include "tree/tree.h"

constexpr char UNDO_PREFIX[] = "undo-"; /* of the names that the daemon chooses */

struct tree_undo_status {
	uint64_t dropped; /* how often snapshots or victims were deleted for space since the open */
	/* When that last happened, and the time of the newest one. 0: never. */
	int64_t dropped_ns, dropped_until_ns;
};

/* Does no I/O, and so knows only the deletions since the open. */
void tree_undo_status(struct tree *tree, struct tree_undo_status *ret);
/* Also has the stored times, unless they are damaged or remote. */
void tree_undo_load_status(struct tree *tree, struct tree_undo_status *ret);
/* Stores the times of the status in the tree, for later mounts and other members. */
[[nodiscard]] int tree_undo_save_status(struct tree *tree);

/* From now on, appends of atoms make room as writes do. Never concurrent with tree_set_quota(). */
void tree_undo_enable(struct tree *tree);
/* No lock held: does that for SIZE bytes that will reach the disk in another way. */
void tree_undo_make_room(struct tree *tree, uint64_t size);
/* False while a new owner has changed nothing, since any upload would rule out take_back. */
bool tree_undo_is_allowed(struct tree *tree);
/* As tree_snapshot_make_scheduled(). */
[[nodiscard]] int tree_undo_make(struct tree *tree, const char *name, struct tree_snapshot *ret);

/* The caller's state between two trims. Starts zeroed. */
struct tree_undo_baseline {
	uint64_t victims, snapshots;
};

/* May scan the metadata. */
[[nodiscard]] int tree_undo_trim(struct tree *tree, struct tree_undo_baseline *baseline);
/*
 * If the atoms' space is limited, deletes the victims that are records, and the undo snapshots that hold a
 * deleted record or a pruned root. An automatic collection spares the snapshots and the newest victims.
 */
[[nodiscard]] int tree_undo_release_atoms(struct tree *tree, bool is_automatic);

#endif
