/*
 * What a process takes over from whoever starts it, and a daemon must not be ruled by: a shell's limits, which are meant for
 * what it runs in front; files that the shell has open, whose locks and pipes the daemon would hold for months.
 */
#ifndef PROTOFS_PROCESS_INHERITED_H
#define PROTOFS_PROCESS_INHERITED_H

#include <stdint.h>

/*
 * For every verb, at its start: what exceeds a limit fails with an error and ends nobody, and children can be waited for,
 * whatever signals the caller ignores.
 */
void inherited_signals(void);

/* For whoever opens a store: each limit as high as we may set it. No mode of a file may keep its owner out, whatever the umask. */
void inherited_limits(void);

/* The most bytes that a file may have now; UINT64_MAX: any number. */
uint64_t inherited_file_size_max(void);

/* Closes all files but the standard ones. */
void inherited_files(void);

#endif
