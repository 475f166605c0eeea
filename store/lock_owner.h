/*
 * Who holds a store, from its file `lock`: the text is the pid of the last process that took the
 * lock and, once a daemon has closed the store with everything durable, a second line; a third one says
 * what its cloud lacks. Thus whoever waits for a daemon to end learns whether it ended well.
 */
#ifndef PROTOFS_STORE_LOCK_OWNER_H
#define PROTOFS_STORE_LOCK_OWNER_H

#include <stdbool.h>
#include <sys/types.h>

#include "base/attr.h"
#include "codec/text.h"

struct lock_owner {
	pid_t pid;   /* 0: the file does not say */
	bool held;   /* somebody has the lock now */
	bool closed; /* PID has closed the store, and all of it is durable */
	/* Of a closed one: what of it is not in its cloud, for a message; "" nothing, or it has none. */
	char behind[TEXT_SIZE_LENGTH];
};

/* Of the store in the directory PATH. -errno: the file cannot be read. */
MUST_CHECK int lock_owner_find(const char *path, struct lock_owner *ret);

/* Writes the other lines; for the process that has the lock. Without them the others expect the worst. */
void lock_owner_closed(const char *path, const char *behind);

#endif
