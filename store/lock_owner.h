/*
 * A store's file `lock`, from which `protofs umount` learns how the daemon ended. Line 1 is the pid
 * of the last owner. A clean close appends the line "closed", and a line with any upload backlog.
 */
#ifndef PROTOFS_STORE_LOCK_OWNER_H
#define PROTOFS_STORE_LOCK_OWNER_H

#include <stdbool.h>
#include <sys/types.h>

#include "base/attr.h"
#include "codec/text.h"

struct lock_owner {
	pid_t pid;   /* 0: unknown */
	bool held;   /* a process holds the lock now */
	bool closed; /* PID has closed the store, and all of it is durable */
	/* If CLOSED, the upload backlog as text; empty if there is none. */
	char behind[TEXT_SIZE_LENGTH];
};

/* Reads the lock file of the store in PATH. */
MUST_CHECK int lock_owner_find(const char *path, struct lock_owner *ret);

/* Records a clean close. The caller holds the lock. */
void lock_owner_closed(const char *path, const char *behind);

#endif
