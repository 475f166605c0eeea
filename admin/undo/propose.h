/* Finds the command that a bare `protofs undo` most likely means. */
#ifndef PROTOFS_ADMIN_UNDO_PROPOSE_H
#define PROTOFS_ADMIN_UNDO_PROPOSE_H

#include "admin/undo/commands.h"
#include "admin/undo/plan.h"

constexpr int PROPOSAL_RECENT_MAX = 5;

/* Starts zeroed. It points into the changes and commands. */
struct proposal {
	const struct command_line *command; /* the selected steps are all or a part of it */
	/* Why the user must confirm even a harmless plan, as the end of a sentence. nullptr: no reason. */
	const char *doubt;
	const struct author_process *running; /* it has not ended; or nullptr */
	/* The caller's last commands, newest first: the terminal's, or else the user's. */
	const struct command_line *recent[PROPOSAL_RECENT_MAX];
	size_t recent_count;
};

/*
 * Loads and groups the changes of PLAN, selects some, and makes the plan. -ENOENT: no command of the
 * caller has anything to undo.
 */
[[nodiscard]] int propose(struct undo_plan *plan, struct commands *commands, struct proposal *ret,
			  struct reterr *err);

#endif
