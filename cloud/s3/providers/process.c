/*
 * Runs a credential_process or a provider's CLI without a shell, and reads its output. Its
 * arguments and its standard error may contain secrets, so messages show neither.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/os/spawn.h"
#include "cloud/s3/providers/provider.h"
#include "net/secret.h"

constexpr char BLANKS[] = " \t\n";

constexpr int POLL_MS = 20;
constexpr int CLI_TIMEOUT_MS = 20 * 1000;

/* Unquotes the word at *TEXT in place, and advances past it. False if a quote is not closed. */
static bool take_word(char **text)
{
	char *from = *text, *to = *text, quote = 0;
	for (; *from && (quote || !strchr(BLANKS, *from)); from++) {
		if (*from == '\\' && from[1] &&
		    (!quote || (quote == '"' && strchr("\"\\", from[1]))))
			*to++ = *++from;
		else if (!quote && (*from == '"' || *from == '\''))
			quote = *from;
		else if (*from == quote)
			quote = 0;
		else
			*to++ = *from;
	}
	*text = *from ? from + 1 : from;
	*to = '\0';
	return quote == 0;
}

int s3_command_split(char *command, char *ret[static S3_WORDS_MAX + 1])
{
	size_t count = 0;
	for (command += strspn(command, BLANKS); *command; command += strspn(command, BLANKS)) {
		if (count == S3_WORDS_MAX)
			return -EINVAL;
		ret[count++] = command;
		if (!take_word(&command))
			return -EINVAL;
	}
	ret[count] = nullptr;
	return count > 0 ? 0 : -EINVAL;
}

static bool is_set_by(const struct s3_program *program, const char *variable)
{
	const size_t name_size = strcspn(variable, "=") + 1;

	for (size_t i = 0; i < S3_PROGRAM_VARIABLES_MAX; i++)
		if (program->variables[i] &&
		    strncmp(program->variables[i], variable, name_size) == 0)
			return true;
	return false;
}

/* Our environment with the variables of PROGRAM. The caller frees only the array. */
static char **environment_of(const struct s3_program *program)
{
	size_t count = 0, kept = 0;

	while (environ && environ[count])
		count++;
	char **all = calloc(count + S3_PROGRAM_VARIABLES_MAX + 1, sizeof(*all));
	if (!all)
		return nullptr;
	for (size_t i = 0; i < count; i++)
		if (!is_set_by(program, environ[i]))
			all[kept++] = environ[i];
	/* The types differ only because posix_spawn(3) predates const. */
	for (size_t i = 0; i < S3_PROGRAM_VARIABLES_MAX; i++)
		if (program->variables[i])
			memcpy(&all[kept++], &program->variables[i], sizeof(*all));
	return all;
}

/* Appends what the pipe holds now. At its end, clears PIPE's descriptor. -EFBIG. */
static int drain(struct pollfd *pipe, struct buf *output)
{
	while (poll(pipe, 1, 0) > 0) {
		ssize_t got =
			read(pipe->fd, output->data + output->size, output->max - output->size);
		if (got > 0)
			output->size += (size_t)got;
		else
			pipe->fd = -1;
		if (output->size == output->max)
			return -EFBIG;
	}
	return 0;
}

/* Reads until CHILD exits, not until the pipe ends: an agent that it started may keep that open. */
static int collect(const struct s3_fetch *fetch, uint64_t timeout_ms, pid_t child, int fd,
		   struct buf *output, int *ret_status)
{
	const uint64_t deadline_ms = clock_now_ms() + timeout_ms;
	struct pollfd pipe = {.fd = fd, .events = POLLIN};
	int r = 0;
	while (r == 0) {
		const pid_t ended = waitpid(child, ret_status, WNOHANG);
		/* With SIGCHLD ignored there is no status, and only the output counts. */
		if (ended == child || (ended < 0 && errno == ECHILD))
			return drain(&pipe, output);
		(void)poll(&pipe, 1, POLL_MS);
		r = drain(&pipe, output);
		if (r == 0 && atomic_load(&fetch->stopped))
			r = -ECANCELED;
		if (r == 0 && clock_now_ms() >= deadline_ms)
			r = -ETIMEDOUT;
	}
	(void)kill(-child, SIGKILL);
	while (waitpid(child, ret_status, 0) < 0 && errno == EINTR)
		continue;
	return r;
}

/* If this process dies, the kernel closes LIFELINE, which kills the program and its children. */
static int run(const struct s3_fetch *fetch, char *const *words, struct s3_program *program,
	       struct buf *output, int *ret_status)
{
	const uint64_t timeout_ms = program->is_cli ? CLI_TIMEOUT_MS : fetch->process_timeout_ms;
	int ends[2], lifeline[2] = {-1, -1};
	pid_t child = 0;
	if (pipe2(ends, O_CLOEXEC) < 0)
		return -errno;
	char **variables = environment_of(program);
	int r = variables ? spawn_detached(words, variables, fetch->chain->directory, ends[1], -1,
					   &child)
			  : -ENOMEM;
	free(variables);
	fd_close(&ends[1]);
	const bool tied = r == 0 &&
			  socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, lifeline) == 0;
	for (int i = 0; tied && i < 2; i++)
		(void)spawn_kill_on_hangup(lifeline[i], child);
	if (r == 0)
		r = collect(fetch, timeout_ms, child, ends[0], output, ret_status);
	for (int i = 0; tied && i < 2; i++) /* spares an agent that the program has started */
		(void)fcntl(lifeline[i], F_SETFL, 0);
	fd_close(&lifeline[0]);
	fd_close(&lifeline[1]);
	fd_close(&ends[0]);
	return r;
}

int s3_program_run(const struct s3_fetch *fetch, struct s3_program *program, struct reterr *err,
		   struct buf *ret)
{
	char command[S3_COMMAND_SIZE], *words[S3_WORDS_MAX + 2] = {}, **end = words;
	int status = 0;

	(void)snprintf(command, sizeof(command), "%s", program->command);
	if (s3_command_split(command, words) < 0)
		return reterr_set(err, -EACCES,
				  "%s has an unterminated quote, or more than 64 words",
				  program->kind);
	(void)snprintf(program->name, sizeof(program->name), "%s %.200s", program->kind, words[0]);
	while (*end)
		end++;
	*end = program->last_word;
	int r = s3_secret_buf_init(ret, S3_DOCUMENT_SIZE_MAX + 1);
	if (r == 0)
		r = run(fetch, words, program, ret, &status);
	if (r == -ETIMEDOUT)
		return reterr_set(err, program->is_cli ? -ETIME : -EAGAIN,
				  "%s did not finish in time, and was killed", program->name);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", program->name,
				  r == -EFBIG ? "it prints more than 64 KiB" : strerror(-r));
	program->exit_status = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
	if (status != 0)
		return reterr_set(err, -ECHILD, "%s ended with %s %d", program->name,
				  WIFEXITED(status) ? "status" : "signal",
				  WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	return 0;
}

int s3_process_fetch(const struct s3_fetch *fetch, struct reterr *err, struct s3_credentials *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf output = {};
	struct s3_program program = {.kind = "credential_process",
				     .command = fetch->chain->command};
	const char *why = nullptr;

	int r = s3_program_run(fetch, &program, err, &output);
	if (r == -ECHILD)
		return reterr_set(err, -EACCES, "%s: run it by hand to see why",
				  err ? err->text : "");
	if (r < 0)
		return r;
	r = s3_document_parse(buf_slice(&output), true, ret, &why);
	return r < 0 ? reterr_set(err, r, "the output of %s %s", program.name, why) : 0;
}
