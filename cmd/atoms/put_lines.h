/* protofs put --lines: stores JSON Lines as named records. */
#ifndef PROTOFS_CMD_ATOMS_PUT_LINES_H
#define PROTOFS_CMD_ATOMS_PUT_LINES_H

#include "admin/target/target.h"

/* KEY is the field that names a record, or NULL. Logs a failure, and returns whether there was none. */
bool put_lines(struct target *target, const char *file, const char *key);

#endif
