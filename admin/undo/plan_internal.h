/* Private to the files that plan.h lists. */
#ifndef PROTOFS_ADMIN_UNDO_PLAN_INTERNAL_H
#define PROTOFS_ADMIN_UNDO_PLAN_INTERNAL_H

#include "admin/undo/plan.h"

/* The first conflict of an action counts. BY may be nullptr. */
static inline void action_refuse(struct action *action, enum conflict conflict,
				 const struct change *by)
{
	if (action->conflict == CONFLICT_NONE) {
		action->conflict = conflict;
		action->by = by;
	}
}

static inline bool action_takes_away(const struct action *action)
{
	return action->name == NAME_GOES || action->name == NAME_REPLACED;
}

static inline bool action_places(const struct action *action)
{
	return action->name == NAME_RETURNS || action->name == NAME_MOVES;
}

static inline bool action_alters_file(const struct action *action)
{
	return action->restores_contents || action->attributes || action->restores_xattrs;
}

/* ---- plan_file.c ----------------------------------------------------------------------------- */

/* The oldest change of INODE that is not before the selection, or nullptr. */
const struct change *plan_first_of_inode(const struct undo_plan *plan, uint64_t inode);
/* Whether CHANGE is the selection's first one of its extended attribute. */
bool plan_restores_xattr(const struct undo_plan *plan, const struct change *change);
/* Adds what the selection has done to the contents and attributes of a node that it has not made. */
void plan_file(struct undo_plan *plan, struct action *action, const struct stat *present,
	       bool was_remade);
/*
 * Whether a new file has work that is not the selection's. RET_BY is that change, or nullptr if this user
 * cannot see it.
 */
bool plan_has_later_work(struct undo_plan *plan, const struct action *action,
			 const struct stat *present, const struct change **ret_by);

/* ---- plan_group.c ---------------------------------------------------------------------------- */

/* Sets IS_WANTED of all actions. */
void plan_choose_wanted(struct undo_plan *plan);
/* Finds the conflicts among companions, and spreads each conflict to the actions that depend on it. */
void plan_spread_conflicts(struct undo_plan *plan);
/* The slot of the binary file to which the one in SLOT belongs, which may be itself. Or nullptr. */
struct slot *plan_main_file(struct undo_plan *plan, const struct slot *slot);

/* ---- apply_check.c --------------------------------------------------------------------------- */

/* What VERSION, which has a copy, takes of the quota when it returns. */
uint64_t undo_copy_bytes(const struct undo_plan *plan, const struct version_of *version);

/* ---- apply.c --------------------------------------------------------------------------------- */

[[nodiscard]] int undo_sync(const struct undo_plan *plan, struct reterr *err);

#endif
