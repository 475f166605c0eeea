/*
 * Runs a command so that none of its processes outlives the caller. Needs no privileges, cgroup or
 * namespace.
 *
 *    caller --fork--> reaper --fork--> command --fork--> ...
 *
 * Caller and reaper are subreapers, so a process that detaches itself remains their descendant.
 *
 *    the command exits, or the caller is killed   the reaper kills all descendants
 *    the reaper is killed                         the caller does
 *    both are killed                              the kernel kills the command's process group
 *
 * The caller has one thread, and blocks SIGCHLD to learn when to call reaper_collect().
 */
#ifndef PROTOFS_PROCESS_RUN_REAPER_H
#define PROTOFS_PROCESS_RUN_REAPER_H

#include <pwd.h>
#include <sys/types.h>

/* Exit statuses, as a shell reports them. */
constexpr int REAPER_CANNOT_EXECUTE = 127;
constexpr int REAPER_SIGNALLED = 128 /* plus the signal */;

struct reaper_command {
	char *const *argv;
	const struct passwd *user; /* nullptr: the caller's */
	int tripwire;              /* a trigger of tripwire.h, or negative */
	/* The reaper polls this, and kills the command if it returns a reason. May be nullptr. */
	const char *(*must_end)(const void *arg);
	/* Runs in the command's process, before it changes its user. False: it fails. May be nullptr. */
	bool (*prepare)(const void *arg);
	const void *arg;
};

/*
 * Starts COMMAND in a new session. It inherits the descriptors that lack FD_CLOEXEC. RET is the
 * reaper. -errno of fork(2).
 */
[[nodiscard]] int reaper_start(const struct reaper_command *command, pid_t *ret);

/* Sends the signal NUMBER to the command. SIGKILL goes to all of its descendants too. */
void reaper_signal(pid_t reaper, int number);

/* Whether the command and all its descendants have ended. RET_STATUS is then its exit status. */
[[nodiscard]] bool reaper_collect(pid_t reaper, int *ret_status);

#endif
