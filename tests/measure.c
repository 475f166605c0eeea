/*
 * measure [NAME=VALUE...] PROGRAM [ARGUMENT...]
 *
 * Runs a suite, and prints its processor time for report.py. time(1) would miss the daemons that detach, so this process
 * adopts them.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

constexpr int CANNOT_RUN = 127;
constexpr int SIGNALLED = 128;

static double children_cpu_s(void)
{
	struct rusage usage = {};

	(void)getrusage(RUSAGE_CHILDREN, &usage);
	return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
	       (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

[[noreturn]] static void give_up(const char *what)
{
	perror(what);
	_exit(CANNOT_RUN);
}

[[noreturn]] static void execute(char **words)
{
	for (; words[1] && strchr(*words, '=') && **words != '/'; words++) {
		if (putenv(*words) != 0)
			give_up("putenv");
	}
	if (prctl(PR_SET_PDEATHSIG, SIGTERM) == 0)
		execvp(*words, words);
	give_up(*words);
}

int main(int argc, char **argv)
{
	const double before_s = children_cpu_s(); /* of the shell that this process replaced */
	int status = 0;

	if (argc < 2)
		return CANNOT_RUN;
	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0)
		give_up("prctl");
	const pid_t suite = fork();
	if (suite < 0)
		give_up("fork");
	if (suite == 0)
		execute(argv + 1);

	/* The suite gets the terminal's interrupt too, and needs time to unmount. */
	(void)signal(SIGINT, SIG_IGN);
	for (pid_t ended = 0; ended != suite;) {
		ended = wait(&status);
		if (ended < 0 && errno != EINTR)
			give_up("wait");
	}
	(void)printf("\nCPU: %.2f s\n", children_cpu_s() - before_s);
	return WIFEXITED(status) ? WEXITSTATUS(status) : SIGNALLED + WTERMSIG(status);
}
