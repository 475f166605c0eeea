/* The work of `protofs warm`. */
#ifndef PROTOFS_ADMIN_TARGET_WARM_H
#define PROTOFS_ADMIN_TARGET_WARM_H

/* PATHS ends with NULL. Prints a summary, logs errors, and returns an exit code. */
int warm_paths(char *const *paths);

#endif
