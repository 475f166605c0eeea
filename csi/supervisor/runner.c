/* Only runner_finish() reaps the process, so its ID stays valid for signals until then. */
#include "csi/supervisor/runner.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/thread/periodic.h"
#include "process/exit_code.h"
#include "process/log.h"

constexpr int LINE_SIZE = 2048;
constexpr int POLL_MS = 500;
constexpr int EXIT_POLL_MS = 5;

struct runner {
	pid_t pid;
	const char *label;
	struct periodic *thread;
	_Atomic uint64_t deadline_ms; /* 0: none */
	atomic_bool ended, repaired;

	/* The thread owns the rest until it is joined. */
	int pipe;
	char line[LINE_SIZE];
	size_t length;
	struct reterr last;
	bool timed_out;
};

static void end_line(struct runner *runner)
{
	static const char prefix[] = "protofs: ", usage_hint[] = "Try `protofs";
	const char *text = runner->line;

	runner->line[runner->length] = '\0';
	runner->length = 0;
	if (strncmp(text, prefix, strlen(prefix)) == 0)
		text += strlen(prefix);
	if (!*text || strncmp(text, usage_hint, strlen(usage_hint)) == 0)
		return;
	if (strcmp(runner->line, EVENT_REPAIRED) == 0) {
		runner->repaired = true;
		return;
	}
	log_warning("%s: %s", runner->label, text);
	(void)reterr_set(&runner->last, -EIO, "%s", text);
}

/* Returns whether there was output. */
static bool relay(struct runner *runner, int wait_ms)
{
	struct pollfd readable = {.fd = runner->pipe, .events = POLLIN};
	char data[LINE_SIZE];

	if (poll(&readable, 1, wait_ms) <= 0)
		return false;
	const ssize_t size = read(runner->pipe, data, sizeof(data));
	if (size <= 0)
		fd_close(&runner->pipe);
	for (ssize_t i = 0; i < size; i++) {
		if (data[i] != '\n')
			runner->line[runner->length++] = data[i];
		if (data[i] == '\n' || runner->length == LINE_SIZE - 1)
			end_line(runner);
	}
	return size > 0;
}

static bool has_exited(pid_t pid)
{
	siginfo_t info = {};

	return waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) < 0 || info.si_pid != 0;
}

static uint64_t watch(void *arg)
{
	struct runner *runner = arg;
	const uint64_t deadline_ms = runner->deadline_ms;

	if (has_exited(runner->pid)) {
		if (relay(runner, 0))
			return 0;
		end_line(runner);
		runner->ended = true;
		return PERIODIC_IDLE;
	}
	if (deadline_ms && clock_now_ms() >= deadline_ms) {
		runner->timed_out = true;
		(void)kill(-runner->pid, SIGKILL);
	}
	(void)relay(runner, runner->pipe < 0 ? EXIT_POLL_MS : POLL_MS);
	return 0;
}

int runner_start(const struct csi_command *command, const char *label, int output_fd,
		 struct runner **ret, struct reterr *err)
{
	int ends[2];

	if (pipe2(ends, O_CLOEXEC) < 0)
		return reterr_set(err, -errno, "cannot create a pipe: %s", strerror(errno));
	CLEANUP(fd_close) int reader = ends[0];
	CLEANUP(fd_close) int writer = ends[1];
	struct runner *runner = calloc(1, sizeof(*runner));
	if (!runner)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = command_start(command, output_fd < 0 ? writer : output_fd, writer, &runner->pid,
			      err);
	if (r < 0) {
		free(runner);
		return r;
	}
	runner->label = label;
	runner->pipe = fd_take(&reader);
	runner_limit(runner, command->timeout_ms);
	r = periodic_start("runner", watch, runner, 0, &runner->thread);
	if (r < 0) {
		(void)runner_finish(&runner, nullptr);
		return reterr_set(err, r, "cannot start a thread: %s", strerror(-r));
	}
	*ret = runner;
	return 0;
}

void runner_limit(struct runner *runner, uint64_t wait_ms)
{
	runner->deadline_ms = wait_ms ? clock_now_ms() + wait_ms : 0;
}

void runner_terminate(struct runner *runner)
{
	(void)kill(runner->pid, SIGTERM);
}

bool runner_has_ended(const struct runner *runner)
{
	return runner->ended;
}

bool runner_take_repaired(struct runner *runner)
{
	return atomic_exchange(&runner->repaired, false);
}

int runner_finish(struct runner **runner, struct reterr *why)
{
	struct runner *self = *runner;
	int status = 0, r = -ECHILD;

	(void)kill(-self->pid, SIGKILL);
	periodic_stop(&self->thread);
	if (waitpid(self->pid, &status, 0) > 0 && WIFEXITED(status)) {
		r = WEXITSTATUS(status);
		(void)reterr_set(why, -EIO, "%s",
				 r != 0 && self->last.code ? self->last.text
							   : "protofs has exited");
	} else if (self->timed_out) {
		(void)reterr_set(why, -ETIMEDOUT, "protofs did not respond, and was killed");
	} else {
		(void)reterr_set(why, r, "protofs was killed by signal %d", WTERMSIG(status));
	}
	fd_close(&self->pipe);
	free(self);
	*runner = nullptr;
	return r;
}
