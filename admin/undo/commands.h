/*
 * Groups steps into the commands that users have given. The kernel does not report where a command ends,
 * so this is a guess. Nothing that is stored depends on it, and `undo` shows it before it destroys anything.
 *
 * Two steps of one user are one command if the nearest process that they share has not waited for input in between,
 * that is, has not both read and written. Within one process group, a short pause joins them anyway.
 */
#ifndef PROTOFS_ADMIN_UNDO_COMMANDS_H
#define PROTOFS_ADMIN_UNDO_COMMANDS_H

#include "admin/undo/changes.h"

struct command_line {
	struct step *first, *last; /* linked by step.next */
	int64_t last_ns;           /* of its newest change */
	bool is_searched;          /* for the caller */
};

/* Starts zeroed. */
struct commands {
	struct command_line **items; /* by their first steps */
	size_t count, capacity;
};

void commands_done(struct commands *commands);
/* Replaces COMMANDS. Every step of CHANGES belongs to one of them. -ENOMEM. */
[[nodiscard]] int commands_group(struct changes *changes, struct commands *commands);

/* The nearest process that two chains share, as its index in each. */
struct kinship {
	size_t first, second;
};

bool commands_find_kin(const struct author_process *first, size_t first_count,
		       const struct author_process *second, size_t second_count,
		       struct kinship *ret);
/* The first process of the step's process group, such as a script or an agent. nullptr if it is unknown. */
const struct author_process *step_job(const struct step *step);
/* Whether both steps come from one job, and so are at most separated by a pause. */
bool steps_share_job(const struct step *a, const struct step *b);

/* routine.c. Marks the steps that no user has asked for. */
void routine_mark(struct changes *changes);

#endif
