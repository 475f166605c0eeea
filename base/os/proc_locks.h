/* Looks up other processes' locks in /proc/locks. */
#ifndef PROTOFS_BASE_OS_PROC_LOCKS_H
#define PROTOFS_BASE_OS_PROC_LOCKS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Whether PROCESS holds an exclusive flock(2) on INODE of DEVICE. A DEVICE of 0 matches all. */
bool proc_locks_has_flock(pid_t process, dev_t device, uint64_t inode);

#endif
