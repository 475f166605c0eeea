/* Forks, and passes the result back in shared memory. */
#include "process/child.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

struct outcome {
	bool returned;
	int result;
	struct reterr err;
};

static void run(child_fn *fn, void *arg, unsigned timeout_s, struct outcome *outcome)
{
	sigset_t none;

	(void)sigemptyset(&none);
	(void)sigprocmask(SIG_SETMASK, &none, nullptr);
	(void)signal(SIGPIPE, SIG_IGN);
	(void)signal(SIGALRM, SIG_DFL);
	(void)prctl(PR_SET_PDEATHSIG, SIGTERM);
	(void)alarm(timeout_s);
	outcome->result = fn(arg, &outcome->err);
	outcome->returned = true;
}

static int collect(pid_t child, const struct outcome *outcome, struct reterr *err)
{
	int status = 0;

	while (waitpid(child, &status, 0) < 0 && errno == EINTR)
		continue;
	if (outcome->returned && outcome->result < 0 && outcome->err.text[0])
		return reterr_set(err, outcome->result, "%s", outcome->err.text);
	if (outcome->returned)
		return outcome->result;
	if (WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM)
		return reterr_set(err, -ETIME, "it timed out");
	return reterr_set(err, -ECHILD, "a child process ended early: %s",
			  WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "it exited");
}

int child_call(child_fn *fn, void *arg, unsigned timeout_s, struct reterr *err)
{
	struct outcome *outcome = mmap(nullptr, sizeof(*outcome), PROT_READ | PROT_WRITE,
				       MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (outcome == MAP_FAILED)
		return reterr_set(err, -ENOMEM, "out of memory");
	pid_t child = fork();
	if (child == 0) {
		run(fn, arg, timeout_s, outcome);
		_exit(0);
	}
	int r = child < 0 ? reterr_set(err, -errno, "cannot fork: %s", strerror(errno))
			  : collect(child, outcome, err);
	(void)munmap(outcome, sizeof(*outcome));
	return r;
}
