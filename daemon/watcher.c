/*
 * The watcher detects the daemon's exit by EOF on a pipe. A restart runs the program anew, so it reads
 * the current settings and gets a watcher of its own. That one restarts nothing until it is armed, so
 * failed attempts do not multiply.
 */
#include "daemon/watcher.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "daemon/mountpoint.h"
#include "process/child.h"
#include "process/exit_code.h"
#include "process/inherited.h"
#include "process/killed.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/proc_self.h"
#include "store/config/options.h"

constexpr char RESTART_VARIABLE[] = "PROTOFS_RESTARTED";

constexpr int PAUSE_MS = 500;
constexpr int PAUSE_MAX_MS = 32000;
constexpr int ARGUMENTS_MAX = 256;
constexpr int COMMAND_SIZE_MAX = 1 << 20;
constexpr int KILLED_POLL_MS = 3000;

static int pipe_fd = -1;   /* the daemon's end, which stays open until it exits */
static pid_t idle_watcher; /* the watcher, if it neither unmounts nor restarts */

struct command {
	char program[PATH_MAX], directory[PATH_MAX];
	struct buf text;
	const char *argv[ARGUMENTS_MAX + 1];
};

struct watched {
	pid_t daemon; /* as /proc numbers it */
	const char *mountpoint;
	bool armed;
	struct mountinfo mount; /* as it was when armed; zeroed if it was gone */
	int abort_fd;           /* of its connection; negative without /sys/fs/fuse/connections */
};

/* The program is named by its path, so that a restart after an upgrade runs the new version. */
static int command_read(struct command *ret)
{
	if (readlink("/proc/self/exe", ret->program, sizeof(ret->program) - 1) < 0)
		return -errno;
	if (!getcwd(ret->directory, sizeof(ret->directory)))
		ret->directory[0] = '\0';
	const int r = io_read_file(AT_FDCWD, "/proc/self/cmdline", &ret->text);
	for (size_t at = 0, count = 0; r == 0 && at < ret->text.size; count++) {
		if (count == ARGUMENTS_MAX)
			return -E2BIG;
		ret->argv[count] = (const char *)ret->text.data + at;
		at += strlen(ret->argv[count]) + 1;
	}
	ret->argv[0] = ret->program;
	return r;
}

static void arm(struct watched *watched)
{
	watched->armed = true;
	if (mountinfo_at(watched->mountpoint, &watched->mount) == 0)
		watched->abort_fd = killed_open_abort(watched->mount.device);
}

/* Programs then get errors from the mount, and the daemon can exit. */
static void abort_connection(const struct watched *watched)
{
	const struct mountinfo_query same = {.mountpoint = watched->mountpoint,
					     .source = watched->mount.source};

	if (watched->abort_fd >= 0)
		(void)killed_abort_fd(watched->abort_fd);
	else if (same.source && mountinfo_find(0, &same, nullptr) == 0)
		(void)killed_abort(&watched->mount);
}

/* Returns when the daemon is gone, or was killed and has been freed. */
static void await_end(int fd, struct watched *watched)
{
	struct pollfd pipe_end = {.fd = fd, .events = POLLIN};
	char byte;

	for (;;) {
		const int ready = poll(&pipe_end, 1, KILLED_POLL_MS);
		if (ready < 0 && errno != EINTR)
			clock_sleep_ms(KILLED_POLL_MS);
		if (ready <= 0 && killed_is_pending(watched->daemon)) {
			abort_connection(watched);
			return;
		}
		if (ready > 0 && read(fd, &byte, 1) <= 0)
			return;
		if (ready > 0 && !watched->armed)
			arm(watched);
	}
}

static bool is_dead(const char *mountpoint)
{
	return mountpoint_state(mountpoint, nullptr) == MOUNTPOINT_DEAD;
}

/* Only the automounter can mount on autofs, and does so at the next access. */
static int mount_again(const char *mountpoint, const struct command *command)
{
	const struct mountinfo_query autofs = {.mountpoint = mountpoint, .type = "autofs"};
	struct statfs st;

	if (mountinfo_find(0, &autofs, nullptr) == 0) {
		const int r = mountpoint_clear(mountpoint, nullptr);
		return r == 0 && statfs(mountpoint, &st) < 0 ? -errno : r;
	}
	(void)!chdir(command->directory); /* only relative paths need it */
	return setenv(RESTART_VARIABLE, "1", 1) < 0 ? -errno : spawn_and_wait(command->argv);
}

static void restart(const char *mountpoint, const struct command *command)
{
	if (!is_dead(mountpoint))
		return;
	log_error("the daemon of '%s' has died: restarting it", mountpoint);
	for (unsigned pause_ms = PAUSE_MS;; pause_ms *= pause_ms < PAUSE_MAX_MS ? 2 : 1) {
		clock_sleep_ms(pause_ms);
		if (!is_dead(mountpoint))
			return;
		const int r = mount_again(mountpoint, command);
		if (r == 0) {
			log_warning("'%s' is mounted again; programs must reopen their files",
				    mountpoint);
			return;
		}
		if (r != -EIO) /* else the command has logged its cause */
			log_error("cannot restart the daemon of '%s': %s", mountpoint,
				  strerror(-r));
	}
}

static void handle_stop_signals(sighandler_t handler)
{
	(void)signal(SIGTERM, handler);
	(void)signal(SIGINT, handler);
	(void)signal(SIGHUP, handler);
}

/* Leaves only FD open, as standard input. */
static void detach(int fd)
{
	/* These can reach both processes, and the watcher must outlast the final commit. */
	handle_stop_signals(SIG_IGN);
	(void)setsid();
	(void)prctl(PR_SET_NAME, "protofs-watcher");
	int null = open("/dev/null", O_RDWR);
	for (int to = STDIN_FILENO; null >= 0 && to <= STDERR_FILENO; to++)
		(void)dup2(null, to);
	(void)dup2(fd, STDIN_FILENO);
	log_reset();
	inherited_files();
	(void)!chdir("/");
}

/* Later restarts inherit it. */
static const char *outranked_variable(const struct option_row *option, char ret[static NAME_MAX])
{
	(void)snprintf(ret, NAME_MAX, "PROTOFS_OUTRANKED_%s", option->name);
	return ret;
}

void watcher_drop_outranked(struct settings *given)
{
	for (const struct option_row *row = option_table; row->name; row++) {
		if (!(row->traits & TRAIT_LIVE) ||
		    !getenv(outranked_variable(row, (char[NAME_MAX]){})))
			continue;
		option_unset(row, given);
		given->given[row - option_table] = false;
	}
}

/* COMMAND restarts the daemon, and may be nullptr. */
[[noreturn]] static void watch(int fd, struct watched *watched, const struct options *options,
			       const struct command *command)
{
	const char *mountpoint = watched->mountpoint;

	detach(fd);
	await_end(STDIN_FILENO, watched);
	fd_close(&watched->abort_fd);
	if (options->auto_unmount)
		_exit(mountpoint_clear(mountpoint, nullptr) < 0 ? EXIT_CODE_FAILED
								: EXIT_CODE_DONE);
	if (command && watched->armed) {
		handle_stop_signals(SIG_DFL);
		log_to_background(options->log_path);
		for (const struct option_row *row = option_table; row->name; row++)
			if (settings_live(&options->settings, row))
				(void)setenv(outranked_variable(row, (char[NAME_MAX]){}), "1", 1);
		restart(mountpoint, command);
	}
	_exit(EXIT_CODE_DONE);
}

static int fork_watcher(const char *mountpoint, const struct options *options,
			const struct command *command)
{
	struct watched watched = {
		.daemon = proc_self_pid(), .mountpoint = mountpoint, .abort_fd = -1};
	int fds[2];

	if (pipe2(fds, O_CLOEXEC) < 0)
		return -errno;
	const pid_t child = fork();
	const int r = child < 0 ? -errno : 0;
	if (child == 0) {
		(void)close(fds[1]);
		watch(fds[0], &watched, options, command);
	}
	(void)close(fds[0]);
	if (r < 0)
		(void)close(fds[1]);
	else
		pipe_fd = fds[1];
	if (r == 0 && !command && !options->auto_unmount)
		idle_watcher = child;
	return r;
}

int watcher_start(const char *mountpoint, const struct options *options)
{
	struct command command = {.text.max = COMMAND_SIZE_MAX};

	if (options->auto_unmount || options->restart != OPTION_YES)
		return fork_watcher(mountpoint, options, nullptr);
	int r = command_read(&command);
	if (r == 0)
		r = fork_watcher(mountpoint, options, &command);
	buf_done(&command.text);
	return r;
}

void watcher_arm(void)
{
	if (pipe_fd >= 0)
		(void)!write(pipe_fd, "", 1); /* fails only if the watcher was killed */
}

/* An orphan would stay a zombie in a container whose first process does not reap. */
void watcher_stop(void)
{
	if (idle_watcher > 0 && kill(idle_watcher, SIGKILL) == 0)
		(void)waitpid(idle_watcher, nullptr, 0);
	idle_watcher = 0;
}

bool watcher_is_restart(void)
{
	return getenv(RESTART_VARIABLE) != nullptr;
}
