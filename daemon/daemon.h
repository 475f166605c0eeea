/* Daemonizes in two steps, so that the command returns only when the mount succeeded or failed. */
#ifndef PROTOFS_DAEMON_DAEMON_H
#define PROTOFS_DAEMON_DAEMON_H

#include <sys/types.h>

struct daemon {
	int pipe_fd; /* to the command that waits; -1 without one */
	pid_t parent;
};

/*
 * Closes all files, the log included, and forks.
 * In the child: 0, still with the user's session and stderr. The parent exits with
 * the code that daemon_ready() or daemon_fail() sends, or with 1 and a message if the child dies.
 * -errno if it cannot fork.
 */
[[nodiscard]] int daemon_fork(struct daemon *ret);

/* Until daemon_ready(), the daemon gets SIGHUP if the parent ends. Main thread only. */
void daemon_follow_parent(const struct daemon *daemon);

/*
 * Lets the parent exit with 0, and detaches from the terminal and the working directory. If the
 * parent was killed meanwhile, as by ^C, the daemon sends itself SIGTERM.
 */
void daemon_ready(struct daemon *daemon);
/* The daemon is about to end with CODE. Does nothing after daemon_ready(). */
void daemon_fail(struct daemon *daemon, int code);

#endif
