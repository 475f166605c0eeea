/* Home directories, for paths that no shell has read: those of systemd's units, and of -o. */
#ifndef PROTOFS_BASE_OS_HOME_H
#define PROTOFS_BASE_OS_HOME_H

#include <limits.h>

/*
 * Replaces a leading "~" or "~USER" of PATH, as a shell does. Returns ROOM, or PATH if it has no such
 * beginning, there is no such home, or the result is too long.
 */
const char *home_expand(const char *path, char room[static PATH_MAX]);

#endif
