/* Tells a command that reads a bucket whether a store of this machine has newer data. */
#ifndef PROTOFS_ADMIN_TARGET_BACKLOG_H
#define PROTOFS_ADMIN_TARGET_BACKLOG_H

enum backlog_state {
	BACKLOG_UNKNOWN, /* no writable store of the bucket was found, or it cannot be read */
	BACKLOG_NONE,
	BACKLOG_MOUNTED, /* as is normal while programs write */
	BACKLOG_FENCED,  /* another store has taken the bucket over */
	BACKLOG_STRANDED, /* nothing uploads it: the store is not mounted, or its upload has stopped */
};

/*
 * Warns if this user's store of URL has a backlog. Call it before the bucket is read, while the
 * process has only one thread.
 */
enum backlog_state backlog_warn(const char *url);
/* For a command that has made STORE from a bucket with that BACKLOG. Logs a failure, and returns the exit code. */
int backlog_conclude(enum backlog_state backlog, const char *store);

#endif
