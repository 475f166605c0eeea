/* Starts protofs, collects its output, and ends it when its time is up. */
#include "csi/volume/command.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/os/spawn.h"
#include "base/thread/backoff.h"
#include "csi/volume/secret.h"
#include "process/exit_code.h"

constexpr int WORDS_MAX = 64;
constexpr int POLL_MAX_MS = 100;
constexpr int SIGNAL_WAIT_MS = 5000;
constexpr int PIPE_SIZE = 65536;

/* ---- Starting ---- */

/* An argv or an environment. The first error is sticky. */
struct words {
	char *list[WORDS_MAX + 1];
	size_t count;
	int error;
};

static void words_done(struct words *words)
{
	while (words->count > 0)
		free(words->list[--words->count]);
}

[[gnu::format(printf, 2, 3)]] static void add(struct words *words, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	if (words->count == WORDS_MAX)
		words->error = -E2BIG;
	else if (vasprintf(&words->list[words->count], format, args) < 0)
		words->error = -ENOMEM;
	else
		words->count++;
	va_end(args);
}

static int build_argv(const struct csi_command *command, struct words *argv)
{
	const char *dir = command->secret_dir;

	add(argv, "%s", command->config->program);
	add(argv, "%s", command->args[0]);
	if (command->with_key && dir && secret_has(dir, SECRET_PASSPHRASE)) {
		add(argv, "--key-file=%s/" SECRET_PASSPHRASE, dir);
		if (command->encrypts)
			add(argv, "--encrypt");
	}
	for (const char *const *arg = command->args + 1; *arg; arg++)
		add(argv, "%s", *arg);
	return argv->error;
}

static void inherit(struct words *env, const char *pattern)
{
	for (char **variable = environ; *variable; variable++)
		if (fnmatch(pattern, *variable, FNM_EXTMATCH) == 0)
			add(env, "%s", *variable);
}

/* A web identity, or the credentials of EKS Pod Identity. Variables would override the Secret. */
static void inherit_aws_identity(struct words *env, const char *dir)
{
	if (secret_sets(dir, "aws_access_key_id") || secret_sets(dir, "endpoint_url"))
		return;
	inherit(env,
		"AWS_@(ROLE_*|WEB_IDENTITY_TOKEN_FILE|CONTAINER_*|ENDPOINT_URL*|USE_*_ENDPOINT|EC2_METADATA_DISABLED)=*");
	if (!secret_sets(dir, "region"))
		inherit(env, "AWS_?(DEFAULT_)REGION=*");
}

/*
 * A volume has either the identity of its Secret or, if allowed, the driver's. So a Secret cannot
 * send the driver's token to an endpoint of its choice.
 */
static int build_environment(const struct csi_command *command, struct words *env)
{
	static const char inherited[] =
		"@(PATH|TMPDIR|PROTOFS_S3_ALLOW_HTTP|PROTOFS_DISK_PATH|"
		"@(http|https|all|no)_proxy|@(HTTPS|ALL|NO)_PROXY|@(A|L|T|UB)SAN_OPTIONS)=*";
	const char *dir = command->secret_dir;

	inherit(env, inherited);
	add(env, "%s=1", EVENTS_VARIABLE);
	if (dir && secret_has(dir, SECRET_VARIABLES)) {
		add(env, "PROTOFS_CREDENTIALS_FILE=%s/" SECRET_VARIABLES, dir);
	} else if (command->config->pod_identity) {
		inherit(env,
			"@(AZURE_*|GOOGLE_APPLICATION_CREDENTIALS|GCE_METADATA_HOST|STORAGE_EMULATOR_HOST)=*");
		add(env, "PROTOFS_MANAGED_IDENTITY=1");
	}
	if (dir && command->config->pod_identity)
		inherit_aws_identity(env, dir);
	add(env, "PROTOFS_HOSTNAME=%s", command->config->host);
	add(env, "AWS_SHARED_CREDENTIALS_FILE="); /* an empty one hides that in ~/.aws */
	if (dir)
		add(env, "AWS_CONFIG_FILE=%s/" SECRET_PROFILE, dir);
	else
		add(env, "AWS_CONFIG_FILE=");
	return env->error;
}

int command_start(const struct csi_command *command, int output_fd, int error_fd, pid_t *ret,
		  struct reterr *err)
{
	CLEANUP(words_done) struct words argv = {};
	CLEANUP(words_done) struct words env = {};

	int r = build_argv(command, &argv);
	if (r == 0)
		r = build_environment(command, &env);
	if (r == 0)
		r = spawn_detached(argv.list, env.list, nullptr, output_fd, error_fd, ret);
	if (r < 0)
		return reterr_set(err, r, "cannot run %s: %s", command->config->program,
				  strerror(-r));
	return 0;
}

/* ---- Waiting ---- */

enum { OUTPUT, ERRORS, PIPES };

struct child {
	pid_t pid;
	int status;
	struct pollfd pipes[PIPES];
	struct buf *output;
	int output_error;
	char line[RETERR_TEXT_SIZE];    /* the start of the current line of standard error */
	char message[RETERR_TEXT_SIZE]; /* the last complete lines */
	bool in_hint;                   /* argp ends a usage error with lines that no event needs */
};

static void child_done(struct child *child)
{
	fd_close(&child->pipes[OUTPUT].fd);
	fd_close(&child->pipes[ERRORS].fd);
}

static int open_pipe(struct pollfd *reader, int *ret_writer)
{
	int fds[2];

	if (pipe2(fds, O_CLOEXEC) < 0)
		return -errno;
	*reader = (struct pollfd){.fd = fds[0], .events = POLLIN};
	*ret_writer = fds[1];
	return 0;
}

static int start_child(const struct csi_command *command, struct child *child, struct reterr *err)
{
	CLEANUP(fd_close) int output_fd = -1;
	CLEANUP(fd_close) int error_fd = -1;

	int r = open_pipe(&child->pipes[OUTPUT], &output_fd);
	if (r == 0)
		r = open_pipe(&child->pipes[ERRORS], &error_fd);
	if (r < 0)
		return reterr_set(err, r, "cannot create a pipe: %s", strerror(-r));
	return command_start(command, output_fd, error_fd, &child->pid, err);
}

/* Appends the line to the message. If both do not fit, the line replaces it. */
static void end_line(struct child *child)
{
	static const char prefix[] = "protofs: ", separator[] = "; ";
	const char *line = child->line;
	char *end = strchr(child->message, '\0');
	const size_t used = (size_t)(end - child->message);

	if (strncmp(line, prefix, strlen(prefix)) == 0)
		line += strlen(prefix);
	child->in_hint |= fnmatch("Try `protofs *--help*", line, 0) == 0;
	if (*line && !child->in_hint) {
		const bool joins = used > 0 && used + sizeof(separator) + strlen(line) <=
						       sizeof(child->message);
		memmove(joins ? stpcpy(end, separator) : child->message, line, strlen(line) + 1);
	}
	memset(child->line, 0, sizeof(child->line));
}

static void take_errors(struct child *child, const char *data, size_t size)
{
	for (size_t i = 0; i < size; i++) {
		const size_t length = strlen(child->line);

		if (data[i] == '\n')
			end_line(child);
		else if (length + 1 < sizeof(child->line))
			child->line[length] = data[i];
	}
}

static void take_output(struct child *child, const char *data, size_t size)
{
	if (child->output && child->output_error == 0)
		child->output_error = buf_append(child->output, data, size);
}

/* Returns false if nothing happened for WAIT_MS. */
static bool read_pipes(struct child *child, uint64_t wait_ms)
{
	char data[PIPE_SIZE];

	if (poll(child->pipes, PIPES, (int)wait_ms) <= 0)
		return false;
	for (size_t i = 0; i < PIPES; i++) {
		if (!child->pipes[i].revents)
			continue;
		ssize_t n = read(child->pipes[i].fd, data, sizeof(data));
		if (n <= 0)
			fd_close(&child->pipes[i].fd);
		else if (i == OUTPUT)
			take_output(child, data, (size_t)n);
		else
			take_errors(child, data, (size_t)n);
	}
	return true;
}

static bool is_cancelled(const struct csi_command *command)
{
	return command && command->call && grpc_stopping(command->call);
}

/* Polls for the exit, since a daemon may keep the pipes open. Without COMMAND, nothing cancels. */
static int await_exit(struct child *child, const struct csi_command *command, uint64_t timeout_ms)
{
	const uint64_t begin_ms = clock_now_ms();
	uint64_t pause_ms = 0;
	pid_t pid;

	while ((pid = waitpid(child->pid, &child->status, WNOHANG)) == 0) {
		if (is_cancelled(command))
			return -ECANCELED;
		if (clock_now_ms() - begin_ms >= timeout_ms)
			return -ETIMEDOUT;
		pause_ms = read_pipes(child, pause_ms) ? 0 : backoff_next(pause_ms, 1, POLL_MAX_MS);
	}
	if (pid < 0)
		return -ECHILD;
	(void)read_pipes(child, 0);
	return 0;
}

/* A process that waits for a hung mount survives even SIGKILL. It is left behind. */
static void terminate(struct child *child)
{
	(void)kill(-child->pid, SIGTERM);
	if (await_exit(child, nullptr, SIGNAL_WAIT_MS) != -ETIMEDOUT)
		return;
	(void)kill(-child->pid, SIGKILL);
	(void)await_exit(child, nullptr, SIGNAL_WAIT_MS);
}

static int report(const struct child *child, const char *name, int r, struct reterr *err)
{
	const char *message = child->message, *colon = *message ? ": " : "";

	if (r == -ETIMEDOUT || r == -ECANCELED)
		return reterr_set(err, r, "`protofs %s` %s%s%s", name,
				  r == -ETIMEDOUT ? "timed out" : "was cancelled", colon, message);
	if (r < 0 || !WIFEXITED(child->status))
		return reterr_set(err, -ECHILD, "`protofs %s` was killed by signal %d%s%s", name,
				  WTERMSIG(child->status), colon, message);
	if (child->output_error < 0)
		return reterr_set(err, child->output_error,
				  "cannot read the output of `protofs %s`: %s", name,
				  strerror(-child->output_error));
	const int status = WEXITSTATUS(child->status);
	if (*message || status == 0)
		(void)reterr_set(err, 0, "%s", message);
	else
		(void)reterr_set(err, 0, "`protofs %s` exited with status %d", name, status);
	return status;
}

int command_run(const struct csi_command *command, struct reterr *err)
{
	CLEANUP(child_done) struct child child = {.pipes = {{.fd = -1}, {.fd = -1}}};

	child.output = command->output;
	int r = start_child(command, &child, err);
	if (r < 0)
		return r;
	r = await_exit(&child, command, command->timeout_ms);
	if (r == -ETIMEDOUT || r == -ECANCELED)
		terminate(&child);
	end_line(&child);
	take_output(&child, "", 1);
	return report(&child, command->args[0], r, err);
}
