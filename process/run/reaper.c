/* The process between `protofs run` and its command; see reaper.h. */
#include "process/run/reaper.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "process/log.h"
#include "process/proc_self.h"
#include "process/run/tripwire.h"

constexpr int SWEEP_PAUSE_MS = 5;
constexpr int SWEEP_PAUSE_MAX_MS = 200;
constexpr int POLL_MS = 50;
constexpr int GENERATIONS_MAX = 64;

/* Asks the reaper to kill the command, since it could not forward a SIGKILL. */
#define SIGNAL_KILL_COMMAND SIGRTMAX

static int status_of(int wait_status)
{
	return WIFEXITED(wait_status) ? WEXITSTATUS(wait_status)
				      : REAPER_SIGNALLED + WTERMSIG(wait_status);
}

/* ---- Killing descendants --------------------------------------------------------------------- */

static bool is_child(long pid)
{
	siginfo_t unused;

	return waitid(P_PID, (id_t)pid, &unused, WEXITED | WNOHANG | WNOWAIT) == 0;
}

/* 0 if there is none. */
static long parent_of(long pid)
{
	static const char label[] = "\nPPid:";
	char path[64], text[512] = "";

	(void)snprintf(path, sizeof(path), "/proc/%ld/status", pid);
	(void)io_read_start(AT_FDCWD, path, text, sizeof(text));
	const char *line = strstr(text, label);
	return line ? strtol(line + strlen(label), nullptr, 10) : 0;
}

static bool is_descendant(long pid)
{
	for (int i = 0; i < GENERATIONS_MAX && pid > 1; i++) {
		pid = parent_of(pid);
		if (pid == getpid())
			return true;
	}
	return false;
}

/* A killed child that closes a file of a frozen mount cannot exit, so it keeps its own children. */
static void sweep(void)
{
	const bool sees_parents = proc_is_own();
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(AT_FDCWD, "/proc", &it);
	while (dir_iter_next(&it, &r)) { /* after an error, the caller keeps waiting for them */
		const long pid = strtol(it.name, nullptr, 10);
		if (pid > 0 && (is_child(pid) || (sees_parents && is_descendant(pid))))
			(void)kill((pid_t)pid, SIGKILL);
	}
}

/* Returns when none is left. The children of a killed child become children of this process. */
static void kill_descendants(void)
{
	uint64_t pause_ms = SWEEP_PAUSE_MS;
	pid_t reaped;

	while ((reaped = waitpid(-1, nullptr, WNOHANG)) >= 0) {
		if (reaped > 0)
			continue;
		sweep();
		clock_sleep_ms(pause_ms);
		if (pause_ms < SWEEP_PAUSE_MAX_MS)
			pause_ms += SWEEP_PAUSE_MS;
	}
}

/* ---- The command ----------------------------------------------------------------------------- */

/*
 * Makes the kernel kill this process group when the reaper's SOCKETS are closed. The end that is
 * closed first signals the owner of the other. Unlike PR_SET_PDEATHSIG, this covers children, and
 * survives a change of user.
 */
static int die_with(const int sockets[static 2])
{
	const int r = tripwire_arm(sockets[0]);

	return r < 0 ? r : tripwire_arm(sockets[1]);
}

static int become(const struct passwd *user)
{
	if (user->pw_uid != geteuid() && (initgroups(user->pw_name, user->pw_gid) < 0 ||
					  setgid(user->pw_gid) < 0 || setuid(user->pw_uid) < 0))
		return -errno;
	if (setenv("HOME", user->pw_dir, 1) < 0 || setenv("USER", user->pw_name, 1) < 0 ||
	    setenv("LOGNAME", user->pw_name, 1) < 0)
		return -errno;
	return 0;
}

/* Returns only if it fails. */
static int execute(const struct reaper_command *command, const int sockets[static 2])
{
	sigset_t none;

	int r = setsid() < 0 ? -errno : die_with(sockets);
	if (r == 0 && command->tripwire >= 0)
		r = tripwire_arm(command->tripwire);
	if (r == -EPIPE || (r == 0 && command->prepare && !command->prepare(command->arg)))
		_exit(EXIT_FAILURE);
	if (command->must_end && command->must_end(command->arg)) /* the caller was paused */
		_exit(EXIT_FAILURE);
	if (r == 0 && command->user)
		r = become(command->user);
	if (r < 0)
		return r;
	for (int number = 1; number < NSIG; number++)
		(void)signal(number, SIG_DFL);
	(void)sigemptyset(&none);
	(void)sigprocmask(SIG_SETMASK, &none, nullptr);
	(void)execvp(command->argv[0], command->argv);
	return -errno;
}

/* ---- The reaper ------------------------------------------------------------------------------ */

/* Reaps orphans, but leaves COMMAND a zombie, which reserves the id of its process group. */
static bool has_exited(pid_t command)
{
	for (;;) {
		siginfo_t child = {};
		if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) < 0 ||
		    child.si_pid == command)
			return true;
		if (child.si_pid == 0)
			return false;
		(void)waitpid(child.si_pid, nullptr, 0);
	}
}

/* Forwards the signals of PARENT until the command has to end. Returns the reason of must_end, if any. */
static const char *watch(pid_t parent, const struct reaper_command *options, pid_t command,
			 const sigset_t *signals)
{
	const struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};

	while (getppid() == parent && !has_exited(command)) {
		const char *reason = options->must_end ? options->must_end(options->arg) : nullptr;
		if (reason)
			return reason;
		siginfo_t info;
		const int number =
			sigtimedwait(signals, &info, options->must_end ? &pause : nullptr);
		if (number < 0 || number == SIGCHLD || number == SIGCONT || info.si_pid != parent)
			continue;
		if (number == SIGNAL_KILL_COMMAND)
			break;
		(void)kill(command, number);
	}
	return nullptr;
}

/* Returns the exit status of the command. */
static int keep(pid_t parent, const struct reaper_command *options, pid_t command,
		const sigset_t *signals)
{
	const char *reason = watch(parent, options, command, signals);
	int status = SIGKILL;

	(void)kill(command, SIGKILL); /* it may not have its process group yet */
	(void)kill(-command, SIGKILL);
	if (reason) {
		sweep(); /* the log may block */
		log_warning("killing '%s': %s", options->argv[0], reason);
	}
	(void)waitpid(command, &status, WNOHANG); /* it may have exited by itself */
	kill_descendants();
	return status_of(status);
}

/* Runs in the reaper, and returns its exit status. All SIGNALS are blocked. */
static int run_reaper(pid_t parent, const struct reaper_command *options, const sigset_t *signals)
{
	int sockets[2];
	pid_t command = -1;

	/* With its own name and session it survives a killall, and a kill of the caller's group. */
	(void)prctl(PR_SET_NAME, "protofs-keeper");
	if (setsid() >= 0 && prctl(PR_SET_CHILD_SUBREAPER, 1) == 0 &&
	    prctl(PR_SET_PDEATHSIG, SIGCHLD) == 0 &&
	    socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) == 0)
		command = fork();
	if (command > 0)
		return keep(parent, options, command, signals);
	const int r = command < 0 ? -errno : execute(options, sockets);
	log_error("cannot start '%s': %s", options->argv[0], strerror(-r));
	return REAPER_CANNOT_EXECUTE;
}

/* ---- The caller ------------------------------------------------------------------------------ */

int reaper_start(const struct reaper_command *command, pid_t *ret)
{
	const pid_t parent = getpid();
	sigset_t all, before;

	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0)
		return -errno;
	(void)sigfillset(&all);
	(void)sigprocmask(SIG_BLOCK, &all, &before);
	const pid_t reaper = fork();
	if (reaper == 0)
		_exit(run_reaper(parent, command, &all));
	const int r = reaper < 0 ? -errno : 0;
	(void)sigprocmask(SIG_SETMASK, &before, nullptr);
	if (r == 0)
		*ret = reaper;
	return r;
}

void reaper_signal(pid_t reaper, int number)
{
	(void)kill(reaper, number == SIGKILL ? SIGNAL_KILL_COMMAND : number);
	(void)kill(reaper, SIGCONT);
}

bool reaper_collect(pid_t reaper, int *ret_status)
{
	int status = 0;
	pid_t reaped;

	do /* as process 1 of a container, the caller also adopts unrelated orphans */
		reaped = waitpid(-1, &status, WNOHANG);
	while (reaped > 0 && reaped != reaper);
	if (reaped != reaper)
		return false;
	if (WIFSIGNALED(status))
		kill_descendants();
	*ret_status = status_of(status);
	return true;
}
