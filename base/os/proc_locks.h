/* Looks up other processes' locks in /proc/locks. */
#ifndef PROTOFS_BASE_OS_PROC_LOCKS_H
#define PROTOFS_BASE_OS_PROC_LOCKS_H

#include <stdint.h>
#include <sys/types.h>

/* Whether PROCESS holds an exclusive flock(2) on INODE of DEVICE. A DEVICE of 0 matches all. */
bool proc_locks_has_flock(pid_t process, dev_t device, uint64_t inode);
/*
 * A process that holds a flock(2) on FD's file, numbered as in /proc; 0 if none is visible. Prefers
 * LIKELY, which may be 0, or a pid of another namespace. Takes milliseconds.
 */
pid_t proc_locks_holder(int fd, pid_t likely);

#endif
