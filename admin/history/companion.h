/*
 * Recognizes files that belong together, such as a database and its journal, whichever program wrote them.
 * A companion of a binary file is a regular file in the same directory whose name extends that file's.
 */
#ifndef PROTOFS_ADMIN_HISTORY_COMPANION_H
#define PROTOFS_ADMIN_HISTORY_COMPANION_H

#include "base/slice.h"

constexpr int COMPANION_HEAD_SIZE = 4096;

/* Whether NAME is MAIN_NAME followed by '-' or '.' and more, in the same directory. Both may be paths. */
bool companion_extends(const char *main_name, const char *name);
/* Whether the file that begins with HEAD is binary: its first COMPANION_HEAD_SIZE bytes include a NUL. */
bool companion_is_binary(struct slice head);

#endif
