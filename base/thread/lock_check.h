/*
 * The lock checker of debug builds. It tracks the locks that each thread holds, and aborts with
 * their names when a rule of lock_order.c is broken.
 */
#ifndef PROTOFS_BASE_THREAD_LOCK_CHECK_H
#define PROTOFS_BASE_THREAD_LOCK_CHECK_H

#include "base/lock.h"
#include "base/lock_order.h"

/* Before a thread may block on LOCK. */
void lock_check_order(struct lock_id *lock);
void lock_check_taken(struct lock_id *lock);
void lock_check_released(const struct lock_id *lock);
void lock_check_held(const struct lock_id *lock);
/* Before WHAT, which is slow. */
void lock_check_wait(enum lock_hold needed, const char *what);

#endif
