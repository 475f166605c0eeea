/*
 * `protofs revert` with the journal as its source. It selects changes, and leaves the rest to plan.h.
 *
 *   rewind_pick.c    finds for each path the first change to undo
 *   rewind_select.c  selects the changes, and makes the plan
 *   rewind.c         checks and lists that
 *   rewind_copy.c    the option TO
 *
 * Invariants:
 *
 * 1. A file returns whole to its previous version. In a directory, and for a missing path, only one
 *    command is undone, so that other work stays.
 * 2. Without EARLIER, a path whose last change was an undo or a revert stays as it is.
 * 3. Whatever it would destroy beyond the named files is a doubt, which the user must confirm.
 *
 * Functions return 0 or -errno, and set the error of the revert.
 */
#ifndef PROTOFS_ADMIN_UNDO_REWIND_H
#define PROTOFS_ADMIN_UNDO_REWIND_H

#include "admin/history/revert.h"
#include "admin/undo/commands.h"
#include "admin/undo/plan.h"

/* What is undone in one path of the subject. */
struct pick {
	const struct change *cut; /* the first change to undo. nullptr: the path stays */
	bool is_whole;            /* all later changes follow, and not only those of its command */
	uint64_t floor;           /* the number of the path's last change that stays, or 0 */

	const struct change *mistake; /* of the command that it undoes, or has undone already */
	bool exists, is_directory;    /* in the present */
};

/* The caller sets REVERT, and zeroes the rest. */
struct rewind {
	struct revert *revert;

	struct changes changes;
	struct commands commands;
	struct undo_files files;
	struct author caller;
	struct pick *picks; /* one for each path of the subject */
	struct undo_plan plan;
	bool undoes_command; /* in a directory; the selected steps say which */
};

void rewind_done(struct rewind *self);
/*
 * Call it after revert_begin() and, with a time, after revert_choose(). Returns 1 if the journal has the
 * state to go back to. It has then set PAST, CHANGES and DOUBT of the revert, and the plan may have conflicts.
 * Writes nothing.
 */
[[nodiscard]] int rewind_plan(struct rewind *self);
/* Makes the changes of a plan without conflicts, durably. */
[[nodiscard]] int rewind_apply(struct rewind *self, const atomic_int *stop);

/* ---- Private to rewind*.c -------------------------------------------------------------------- */

/* Sets the picks. Returns 1 if the loaded changes have what the options ask for. */
[[nodiscard]] int rewind_pick(struct rewind *self);
/* The pick with the oldest cut, or any if none has one. */
const struct pick *rewind_oldest_pick(const struct rewind *self);
/* Makes the plan of the picks. */
[[nodiscard]] int rewind_make_plan(struct rewind *self);
/* Lists the copies in the files of PAST, and with a STOP also makes them. */
[[nodiscard]] int rewind_copy(struct rewind *journal, const atomic_int *stop);

#endif
