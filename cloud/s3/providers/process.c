/*
 * credential_process: runs a program without a shell, and reads credentials from its output. Its
 * arguments and its standard error may contain secrets, so messages show neither.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "cloud/s3/providers/provider.h"
#include "cloud/s3/secret.h"

#define BLANKS " \t\n"

enum { POLL_MS = 20 };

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
	ret[count] = NULL;
	return count > 0 ? 0 : -EINVAL;
}

/* Returns 0 or an errno, as posix_spawn does. */
static int prepare(posix_spawn_file_actions_t *files, posix_spawnattr_t *attributes, int output)
{
	sigset_t none, all;
	(void)sigemptyset(&none);
	(void)sigfillset(&all);
	(void)posix_spawnattr_setsigmask(attributes, &none);
	(void)posix_spawnattr_setsigdefault(attributes, &all);
	/* A session of its own cannot prompt on our terminal, and can be killed as a whole. */
	(void)posix_spawnattr_setflags(attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK |
							   POSIX_SPAWN_SETSIGDEF);
	int e = posix_spawn_file_actions_adddup2(files, output, STDOUT_FILENO);
	if (e == 0)
		e = posix_spawn_file_actions_addopen(files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
	if (e == 0)
		e = posix_spawn_file_actions_addopen(files, STDERR_FILENO, "/dev/null", O_WRONLY,
						     0);
#if defined(__GLIBC__) && __GLIBC_MINOR__ >= 34
	if (e == 0)
		e = posix_spawn_file_actions_addclosefrom_np(files, STDERR_FILENO + 1);
#endif
	return e;
}

static int start(char *const *words, const char *directory, int output, pid_t *ret)
{
	posix_spawn_file_actions_t files;
	posix_spawnattr_t attributes;
	int e = posix_spawn_file_actions_init(&files);
	if (e != 0)
		return -e;
	e = posix_spawnattr_init(&attributes);
	if (e == 0) {
		e = prepare(&files, &attributes, output);
		if (e == 0 && access(directory, X_OK) == 0)
			e = posix_spawn_file_actions_addchdir_np(&files, directory);
		if (e == 0)
			e = posix_spawnp(ret, words[0], &files, &attributes, words, environ);
		(void)posix_spawnattr_destroy(&attributes);
	}
	(void)posix_spawn_file_actions_destroy(&files);
	return -e;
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
static int collect(const struct s3_fetch *fetch, pid_t child, int fd, struct buf *output,
		   int *ret_status)
{
	const uint64_t deadline_ms = clock_now_ms() + fetch->process_timeout_ms;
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

static int run(const struct s3_fetch *fetch, char *const *words, struct buf *output,
	       int *ret_status)
{
	int ends[2];
	pid_t child = 0;
	if (pipe2(ends, O_CLOEXEC) < 0)
		return -errno;
	int r = start(words, fetch->chain->directory, ends[1], &child);
	fd_close(&ends[1]);
	if (r == 0)
		r = collect(fetch, child, ends[0], output, ret_status);
	fd_close(&ends[0]);
	return r;
}

int s3_process_fetch(const struct s3_fetch *fetch, struct reterr *err, struct s3_credentials *ret)
{
	char command[S3_COMMAND_SIZE], *words[S3_WORDS_MAX + 1];
	CLEANUP(s3_secret_buf_done) struct buf output = {0};
	const char *why = NULL;
	int status = 0;

	memcpy(command, fetch->chain->command, sizeof(command));
	if (s3_command_split(command, words) < 0)
		return reterr_set(
			err, -EACCES,
			"credential_process has an unterminated quote, or more than 64 words");
	int r = s3_secret_buf_init(&output, S3_DOCUMENT_SIZE_MAX + 1);
	if (r == 0)
		r = run(fetch, words, &output, &status);
	if (r == -ETIMEDOUT)
		return reterr_set(
			err, -EAGAIN,
			"credential_process %.200s did not finish in time, and was killed",
			words[0]);
	if (r < 0)
		return reterr_set(err, r, "credential_process %.200s: %s", words[0],
				  r == -EFBIG ? "it prints more than 64 KiB" : strerror(-r));
	if (status != 0)
		return reterr_set(err, -EACCES,
				  "credential_process %.200s ended with %s %d: run it by hand to "
				  "see why",
				  words[0], WIFEXITED(status) ? "status" : "signal",
				  WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	r = s3_document_parse(buf_slice(&output), true, ret, &why);
	return r < 0 ? reterr_set(err, r, "the output of credential_process %.200s %s", words[0],
				  why)
		     : 0;
}
