/*
 * Undoes what a process inherits from its parent: limits meant for interactive programs, and open
 * files, whose locks and pipes a daemon would hold for months.
 */
#ifndef PROTOFS_PROCESS_INHERITED_H
#define PROTOFS_PROCESS_INHERITED_H

#include <stdint.h>

/* For every subcommand: makes an exceeded limit an error, not a signal, and lets wait(2) work. */
void inherited_signals(void);

/* Before opening a store: raises the limits, and clears the owner's bits of the umask. */
void inherited_limits(void);

/* The current RLIMIT_FSIZE in bytes, or UINT64_MAX. */
uint64_t inherited_file_size_max(void);

/* Closes all files but the standard ones. */
void inherited_files(void);

#endif
