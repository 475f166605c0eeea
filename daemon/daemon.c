/* Forks the daemon, and passes its startup result to the waiting parent through a pipe. */
#include "daemon/daemon.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "process/exit_code.h"
#include "process/inherited.h"
#include "process/log.h"

[[noreturn]] static void wait_for_child(int fd, pid_t child)
{
	uint8_t code;
	ssize_t n;
	int status = 0;

	do
		n = read(fd, &code, 1);
	while (n < 0 && errno == EINTR);
	if (n == 1)
		_exit(code);
	if (waitpid(child, &status, 0) == child && WIFSIGNALED(status))
		log_error("the daemon was killed by signal %d (%s) before it had mounted",
			  WTERMSIG(status), strsignal(WTERMSIG(status)));
	else
		log_error("the daemon exited before it had mounted");
	_exit(EXIT_CODE_FAILED);
}

int daemon_fork(struct daemon *ret)
{
	int fds[2];
	log_reset();
	inherited_files();
	if (pipe2(fds, O_CLOEXEC) < 0)
		return -errno;
	ret->parent = getpid();
	pid_t child = fork();
	if (child < 0) {
		int r = -errno;
		(void)close(fds[0]);
		(void)close(fds[1]);
		return r;
	}
	if (child > 0) {
		(void)close(fds[1]);
		wait_for_child(fds[0], child);
	}
	(void)close(fds[0]);
	ret->pipe_fd = fds[1];
	return 0;
}

/* Unlike SIGTERM, SIGHUP after a ^C is no second signal, which would cancel a release. */
void daemon_follow_parent(const struct daemon *daemon)
{
	(void)prctl(PR_SET_PDEATHSIG, SIGHUP);
	if (getppid() != daemon->parent)
		(void)kill(getpid(), SIGHUP);
}

/* False if the parent has exited. */
static bool send_code(struct daemon *daemon, int code)
{
	uint8_t byte = (uint8_t)code;
	if (daemon->pipe_fd < 0)
		return true;
	bool sent = write(daemon->pipe_fd, &byte, 1) == 1;
	(void)close(daemon->pipe_fd);
	daemon->pipe_fd = -1;
	return sent;
}

void daemon_ready(struct daemon *daemon)
{
	(void)prctl(PR_SET_PDEATHSIG, 0);
	/* Not earlier: autofs blocks all process groups but that of the automounter. */
	(void)setsid();
	int null = open("/dev/null", O_RDWR | O_CLOEXEC);
	if (null >= 0) {
		for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
			(void)dup2(null, fd);
		if (null > STDERR_FILENO)
			(void)close(null);
	}
	if (chdir("/") < 0)
		log_warning("cannot leave the working directory: %s", strerror(errno));
	if (!send_code(daemon, EXIT_CODE_DONE)) {
		log_warning("the mount command was interrupted: unmounting");
		(void)raise(SIGTERM);
	}
}

void daemon_fail(struct daemon *daemon, int code)
{
	(void)send_code(daemon, code);
}
