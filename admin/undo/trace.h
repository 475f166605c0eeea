/*
 * Follows each file through the changes, and so reduces the selected ones to their net effect. It reads
 * nothing but the journal.
 *
 * A *slot* is a name in a directory, and a *node* is what a name leads to. Directories are nodes too, so
 * their slots move with them. To undo the selection is to put each node back into its OLD slot.
 */
#ifndef PROTOFS_ADMIN_UNDO_TRACE_H
#define PROTOFS_ADMIN_UNDO_TRACE_H

#include <limits.h>

#include "admin/undo/changes.h"

/* Begins the name of a file that an undo has moved out of the way for a moment. */
#define UNDO_ASIDE ".protofs-undo-"

struct slot {
	struct hash_link link;
	struct trace_node *node;      /* or nullptr */
	struct trace_node *ghosts[2]; /* the first and the last one that have left it */
	const struct change
		*saved; /* the last rename into it, if that replaced a file and is not selected */

	/* For plan.c: */
	struct trace_node *claimant; /* returns to it */
	const struct change
		*companion; /* a later change of this file, or of one whose name extends it */
	bool is_wanted, is_copied;

	struct trace_node *directory; /* this and NAME are the key */
	char name[];
};

struct trace_node {
	struct hash_link link;
	struct slot *slot; /* where it is, or was last. nullptr for the top */
	bool is_gone;
	uint64_t inode; /* 0 until a change has named it */
	uint32_t mode;

	struct slot *old; /* where it belongs without the selection. nullptr: nowhere */
	struct slot *
		placed; /* where the selection has left it. nullptr: nowhere, or it never moved it */
	const struct change *selected; /* the selection's first change of its name, or nullptr */
	const struct change *removal;  /* while it is gone */
	const struct change *foreign;  /* the last other change of its name after the selection's */
	bool is_tangled; /* the selection has moved it on from where that had left it */
	/* It was made, in this change or within a directory of this change. Or nullptr. */
	const struct change *made;
	/* A directory whose unlisted contents come from this change. Or nullptr. */
	const struct change *filled;
	bool is_filled_by_selection;
	const struct change *former; /* the removal of a directory that was made again, or nullptr */
	const struct change *taken;  /* the selection's first removal of a directory, or nullptr */
	bool is_touched;             /* the selection has changed its contents or attributes */

	bool is_scratch; /* as in struct change */
	bool is_written; /* its contents are among those */

	struct action *action;   /* for plan.c */
	size_t inside;           /* for summary.c */
	struct trace_node *next; /* in the order of their appearance */
};

/* Starts zeroed. */
struct trace {
	struct trace_node top, *last;
	struct hash_table slots;
	struct hash_table removed;    /* the files that are gone, by inode */
	struct trace_node *moving[2]; /* between the two entries of a rename */
};

void trace_done(struct trace *trace);
/* Call it for the changes in their order, from the first selected one on. -ENOMEM. */
[[nodiscard]] int trace_add(struct trace *trace, const struct change *change, bool is_selected);

/* Both return nullptr without memory. The second makes a node that no change has named. */
struct slot *trace_slot(struct trace *trace, struct trace_node *directory, struct slice name);
struct trace_node *trace_occupant(struct trace *trace, struct slot *slot, uint32_t mode);

/* Whether the selection has made NODE. */
static inline bool node_is_new(const struct trace_node *node)
{
	return node->slot && !node->old;
}

enum trace_when { TRACE_NOW, TRACE_BEFORE };

/*
 * Returns RET: the path of SLOT from the top, with its directories where they are now, or where they
 * belong. nullptr if that is too long, or if they would contain each other.
 */
const char *trace_path(const struct slot *slot, enum trace_when when, char ret[static PATH_MAX]);

#endif
