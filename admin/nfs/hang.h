/*
 * Tells a hung server from one whose workers all wait for the filesystem. Neither answers, but a
 * restart helps only the first. It counts looks, not time, so a pause of the caller proves nothing.
 */
#ifndef PROTOFS_ADMIN_NFS_HANG_H
#define PROTOFS_ADMIN_NFS_HANG_H

#include <sys/types.h>

/* A process has the highest activity of its threads. */
enum hang_activity {
	HANG_ASLEEP,  /* on anything but a filesystem */
	HANG_RUNNING, /* it spins, or the machine is busy */
	HANG_WAITING, /* for a disk or a FUSE daemon; also if /proc does not tell */
	HANG_STOPPED, /* by a signal */
};

constexpr int HANG_IDLE_LOOKS = 15;
constexpr int HANG_BUSY_LOOKS = 45;

/* The looks since the server last answered or waited. Zero it after each answer. */
struct hang {
	unsigned looks, idle_looks;
};

enum hang_activity hang_look(pid_t pid);
/* Counts one look at a silent server. Returns whether it hangs. */
bool hang_note(struct hang *hang, enum hang_activity activity);

#endif
