/* Files that a mount would hide, typically written while the store was not mounted. */
#ifndef PROTOFS_DAEMON_GUARD_HIDDEN_H
#define PROTOFS_DAEMON_GUARD_HIDDEN_H

enum { HIDDEN_TEXT_LENGTH = 256 };

/* "3 files ('a', 'b', 'c')", the first names in order; "" if DIRECTORY, below AT, is empty or cannot be read. Returns TEXT. */
char *hidden_describe(int at, const char *directory, char text[static HIDDEN_TEXT_LENGTH]);

#endif
