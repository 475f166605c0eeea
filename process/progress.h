/*
 * A progress bar on stderr, when that is a terminal: one line, redrawn at most ten times a second,
 * gone when the work is done. Elsewhere, and under -q, silent. One bar at a time, one thread.
 */
#ifndef PROTOFS_PROCESS_PROGRESS_H
#define PROTOFS_PROCESS_PROGRESS_H

#include <stdint.h>

/* WHAT is borrowed until progress_end(). TOTAL is in bytes, or 0 if unknown. */
void progress_begin(const char *what, uint64_t total);
/* The same for a number of UNITS, such as "files". */
void progress_begin_count(const char *what, const char *units, uint64_t total);
void progress_at(uint64_t done);
void progress_total(uint64_t total);
void progress_add(uint64_t more);
/* Removes the bar. Harmless without one. */
void progress_end(void);

#endif
