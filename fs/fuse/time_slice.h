/* The scheduling of a thread that callers wait for. */
#ifndef PROTOFS_FS_FUSE_TIME_SLICE_H
#define PROTOFS_FS_FUSE_TIME_SLICE_H

/*
 * Gives the calling thread the shortest time slice, so that on waking it preempts a running program
 * instead of queueing behind it. Its share of the CPU stays the same, so this needs no privilege.
 * No effect before Linux 6.12, or under a policy other than the default.
 */
void time_slice_shorten(void);

#endif
