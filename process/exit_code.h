/* The exit codes of every subcommand, and of the daemon. */
#ifndef PROTOFS_PROCESS_EXIT_CODE_H
#define PROTOFS_PROCESS_EXIT_CODE_H

#include <errno.h>

#include "base/model/errors.h"

enum exit_code {
	EXIT_CODE_DONE = 0,
	EXIT_CODE_FAILED = 1,    /* the work failed */
	EXIT_CODE_USAGE = 2,     /* usage error: a retry cannot help */
	EXIT_CODE_DATA_LOST = 3, /* fsck has repaired the store, and data was lost */
	EXIT_CODE_HELD = 4,      /* another store holds the bucket */
	EXIT_CODE_DAMAGED = 5,   /* the repair before a mount or release would lose data */
	EXIT_CODE_CURSOR = 6,    /* the change feed cannot continue from the cursor */
	EXIT_CODE_BACKLOG = 7,   /* done, but some changes exist only in a local store */
	EXIT_CODE_CONFLICT = 8,  /* the condition of a put does not hold, or an undo conflicts */
};

/*
 * A repair before a mount or release has no exit code. If the CSI driver has set this variable, the
 * program therefore writes the event as a line of its own to standard error.
 */
constexpr char EVENTS_VARIABLE[] = "PROTOFS_EVENTS";
#define EVENT_REPAIRED "EVENT=repaired"
#define REPAIRED_MESSAGE "was damaged, and is repaired without loss; check the disk"

/* For the result R of a command that may find its bucket held. */
static inline int exit_code_of(int r)
{
	if (r >= 0)
		return EXIT_CODE_DONE;
	if (r == -ERR_BUCKET_HELD)
		return EXIT_CODE_HELD;
	return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
}

#endif
