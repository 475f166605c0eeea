/* Turns the stop signals into a descriptor, and reaps orphans. */
#include "csi/signals.h"

#include <errno.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "process/inherited.h"

[[noreturn]] static void act_as_init(pid_t driver, sigset_t signals)
{
	(void)sigaddset(&signals, SIGCHLD);
	(void)sigprocmask(SIG_BLOCK, &signals, nullptr);
	for (;;) {
		int status;

		for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
			if (pid == driver)
				_exit(WIFEXITED(status) ? WEXITSTATUS(status)
							: 128 + WTERMSIG(status));
		const int number = sigwaitinfo(&signals, nullptr);
		if (number > 0 && number != SIGCHLD)
			(void)kill(driver, number);
	}
}

int signals_open(void)
{
	sigset_t stop;

	inherited_signals();
	(void)signal(SIGPIPE, SIG_IGN);
	(void)sigemptyset(&stop);
	(void)sigaddset(&stop, SIGTERM);
	(void)sigaddset(&stop, SIGINT);
	(void)sigprocmask(SIG_BLOCK, &stop, nullptr);

	const pid_t driver = getpid() == 1 ? fork() : 0;
	if (driver < 0)
		return -errno;
	if (driver > 0)
		act_as_init(driver, stop);
	const int fd = signalfd(-1, &stop, SFD_CLOEXEC);
	return fd < 0 ? -errno : fd;
}
