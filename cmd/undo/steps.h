/*
 * Sets of steps as users write them: numbers and ranges with commas between them, as in 12,15-17. A number
 * with a plus, as in 12+, is that step and the rest of its command.
 */
#ifndef PROTOFS_CMD_UNDO_STEPS_H
#define PROTOFS_CMD_UNDO_STEPS_H

#include "admin/undo/commands.h"

constexpr int STEPS_TEXT_SIZE = 48;

/* Returns the lowest number in TEXT, or 0 if that is no such set. */
uint64_t steps_lowest(const char *text);
/* Selects the steps of the valid TEXT too, after commands_group(). -ENOENT: one is not in the journal. */
[[nodiscard]] int steps_select(struct changes *changes, const char *text, struct reterr *err);

/* Returns RET: FIRST and the rest of its command. */
const char *steps_of_command(const struct step *first, char ret[static STEPS_TEXT_SIZE]);
/* Appends the selected steps, and a NUL. */
[[nodiscard]] int steps_append_selected(const struct changes *changes, struct buf *out);

#endif
