/*
 * Runs a command so that none of its processes outlives the caller. Needs no privileges, cgroup or
 * namespace.
 *
 *    caller --fork--> keeper --fork--> command --fork--> ...
 *
 * Caller and keeper are subreapers, so a process that detaches itself remains their descendant.
 *
 *    the command exits, or the caller is killed   the keeper kills all descendants
 *    the keeper is killed                         the caller does
 *    both are killed                              the kernel kills the command's process group
 *
 * The caller has one thread, and blocks SIGCHLD to learn when to call keeper_reap().
 */
#ifndef PROTOFS_PROCESS_RUN_KEEPER_H
#define PROTOFS_PROCESS_RUN_KEEPER_H

#include <pwd.h>
#include <stdbool.h>
#include <sys/types.h>

#include "base/attr.h"

/* Exit statuses, as a shell reports them. */
enum { KEEPER_CANNOT_EXECUTE = 127, KEEPER_SIGNALLED = 128 /* plus the signal */ };

struct keeper_command {
	char *const *argv;
	const struct passwd *user; /* NULL: the caller's */
	int tripwire;              /* a trigger of tripwire.h, or negative */
	/* The keeper polls this, and kills the command if it returns a reason. May be NULL. */
	const char *(*must_end)(const void *arg);
	/* Runs in the command's process, before it changes its user. False: it fails. May be NULL. */
	bool (*prepare)(const void *arg);
	const void *arg;
};

/*
 * Starts COMMAND in a new session. It inherits the descriptors that lack FD_CLOEXEC. RET is the
 * keeper. -errno of fork(2).
 */
MUST_CHECK int keeper_start(const struct keeper_command *command, pid_t *ret);

/* Sends the signal NUMBER to the command. SIGKILL goes to all of its descendants too. */
void keeper_signal(pid_t keeper, int number);

/* Whether the command and all its descendants have ended. RET_STATUS is then its exit status. */
MUST_CHECK bool keeper_reap(pid_t keeper, int *ret_status);

#endif
