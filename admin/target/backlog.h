/* Tells a command that reads a bucket whether a store of this machine has newer data. */
#ifndef PROTOFS_ADMIN_TARGET_BACKLOG_H
#define PROTOFS_ADMIN_TARGET_BACKLOG_H

#include "base/model/lineage.h"

enum backlog_state {
	BACKLOG_UNKNOWN, /* no writable store of the bucket was found, or it cannot be read */
	BACKLOG_NONE,
	BACKLOG_MOUNTED, /* as is normal while programs write */
	BACKLOG_FENCED,  /* another store has taken the bucket over */
	BACKLOG_STRANDED, /* nothing uploads it: the store is not mounted, or its upload has stopped */
};

/* This user's writable stores with one URL. On different endpoints, they are different filesystems. */
struct backlogs {
	struct backlog *items;
	size_t count, capacity;
};

/*
 * Notes the backlogs of the stores of URL in the zeroed RET. Call it before the bucket is read, while the
 * process has only one thread.
 */
void backlog_find(const char *url, struct backlogs *ret);
/*
 * Warns if the store of the filesystem in BUCKET has had a backlog, and frees BACKLOGS. BUCKET is nullptr
 * if it could not be read. Any store may be the right one then.
 */
enum backlog_state backlog_warn(struct backlogs *backlogs, const struct lineage *bucket);
void backlog_done(struct backlogs *backlogs);
/* For a command that has made STORE from a bucket with that BACKLOG. Logs a failure, and returns the exit code. */
int backlog_conclude(enum backlog_state backlog, const char *store);

#endif
