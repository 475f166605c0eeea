/*
 * The work of `protofs undo`, which plans everything before it changes anything:
 *
 *   trace.c        the net effect of the selected changes on each name
 *   plan.c         an action for each node, checked against the present
 *   plan_file.c    the same for contents and attributes
 *   plan_group.c   limits the plan to paths, and keeps companions together
 *   apply_check.c  whether the mount can take the changes
 *   apply.c        makes the changes; beside.c copies what conflicts
 *
 * Invariants:
 *
 * 1. It changes only what the selection has changed. If anything else has changed that since, and has not
 *    been undone, it is a conflict.
 * 2. States decide, not steps: what is already as it was needs no action. So a repeated undo finishes an
 *    interrupted one, and then finds nothing to do.
 * 3. It acts through the mount, so the kernel checks the user's permissions, and the journal keeps
 *    whatever it takes away.
 *
 * Functions return 0 or -errno.
 */
#ifndef PROTOFS_ADMIN_UNDO_PLAN_H
#define PROTOFS_ADMIN_UNDO_PLAN_H

#include "admin/undo/files.h"
#include "admin/undo/trace.h"

enum name_action : uint8_t {
	NAME_STAYS,
	NAME_RETURNS,  /* a deleted file or directory does */
	NAME_MOVES,    /* back */
	NAME_GOES,     /* a new one is removed, if the user agrees to that separately */
	NAME_REPLACED, /* a new one is removed, since an old one needs its name */
	NAME_SPARED,   /* a new file, or a shell's history, stays since it has later work */
};

enum conflict : uint8_t {
	CONFLICT_NONE,
	CONFLICT_CHANGED, /* since, by BY if that is known */
	CONFLICT_IN_THE_WAY,
	CONFLICT_COMPANION,
	CONFLICT_NOT_KEPT,
	CONFLICT_OPEN,
	CONFLICT_DENIED,
};

struct action {
	struct trace_node *node;
	char *path;      /* where the node is, or was last */
	char *old_path;  /* where it will be */
	bool is_wanted;  /* it is within the paths */
	bool is_implied; /* only another action has caused it, or its conflict */

	enum name_action name;
	bool replaces; /* the node takes the place of a new one */
	bool is_equal; /* that one has the same contents and attributes, so only the inode changes */
	bool is_nameless; /* its file is reached only through the removal of its name */
	bool is_companion; /* it is NAME_REPLACED, since it belongs with contents that are replaced */
	bool restores_contents;
	struct version_of contents;
	unsigned attributes; /* JOURNAL_MODE, JOURNAL_OWNER and JOURNAL_MTIME */
	uint32_t mode, owner, group;
	int64_t mtime_ns;
	bool restores_xattrs;
	bool copies_xattrs;           /* first, from the directory that it was */
	const struct change *history; /* the changes of its inode */

	enum conflict conflict;
	const struct change *by;
};

struct undo_options {
	bool is_limited;    /* to the subject's paths, without its exclusions */
	bool only_missing;  /* only deleted files return, and only under names that are free */
	bool forces;        /* files that are open are no conflict */
	bool skips_scratch; /* see routine.c */
	bool touches;       /* all files that return get the present time */
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct undo_plan {
	const struct subject *subject;
	struct changes *changes; /* with the selection, and after routine_mark() */
	struct undo_options options;

	struct action **
		actions; /* by their old paths. Each is wanted, and changes something or conflicts */
	size_t count, capacity;
	const struct change *first; /* the oldest selected one */
	struct {
		char **items;
		size_t count, capacity;
	} copies; /* the paths that undo_keep_beside() has made */
	struct trace trace;
	struct undo_files files;
	struct {
		struct action **items;
		size_t count, capacity;
	} all;
};

/* Keeps the first group of fields. */
void undo_plan_done(struct undo_plan *plan);
/* Writes nothing. */
[[nodiscard]] int undo_plan_make(struct undo_plan *plan, struct reterr *err);

struct undo_counts {
	size_t conflicts; /* without those that only follow from another */
	size_t returns;   /* names that come back or move back, and replace nothing */
	size_t changes;   /* present files that are replaced, or get other contents or attributes */
	size_t removals;  /* NAME_GOES */
	size_t spared;
	uint64_t hash; /* of all actions */
};

struct undo_counts undo_plan_count(const struct undo_plan *plan);

/* ---- Acting --------------------------------------------------------------------------------- */

/* Call it before the next two. Writes nothing. -EROFS, or -EDQUOT or -ENOSPC for the old contents. */
[[nodiscard]] int undo_check(struct undo_plan *plan, struct reterr *err);
/*
 * Makes the changes of all actions without a conflict, durably. New files go only with REMOVES. After an
 * error, some may be made.
 */
[[nodiscard]] int undo_apply(struct undo_plan *plan, bool removes, struct reterr *err);
/* Puts the old version of each conflict beside the present one, as NAME.before-STEP, if it is kept. */
[[nodiscard]] int undo_keep_beside(struct undo_plan *plan, struct reterr *err);

#endif
