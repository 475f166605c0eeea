/* Timed condition waits on CLOCK_MONOTONIC, unaffected by changes of the wall clock. */
#ifndef PROTOFS_BASE_COND_H
#define PROTOFS_BASE_COND_H

#include <pthread.h>
#include <stdint.h>
#include <time.h>

/* Initializes COND for deadlines of cond_deadline(). */
void cond_init_monotonic(pthread_cond_t *cond);
/* The time WAIT_MS from now, for cond_timedwait(). */
struct timespec cond_deadline(uint64_t wait_ms);

#endif
