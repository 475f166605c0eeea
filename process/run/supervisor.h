/* The loop of `protofs run`: keeps a command running while a mount leads. */
#ifndef PROTOFS_PROCESS_RUN_SUPERVISOR_H
#define PROTOFS_PROCESS_RUN_SUPERVISOR_H

#include <pwd.h>
#include <stdint.h>

enum supervisor_phase {
	SUPERVISOR_STANDBY, /* the command is not meant to run here */
	SUPERVISOR_RUNNING,
	SUPERVISOR_RETRYING, /* it has failed, and will start again */
	SUPERVISOR_EXITING,
};

/* For a command that protofs manages itself. It is restarted after any exit. */
struct supervisor_service {
	bool (*prepare)(void *arg); /* as in struct reaper_command */
	/* Called about once a second. Returns a further report for .ctl/supervisors. */
	const char *(*describe)(void *arg, enum supervisor_phase phase);
	void *arg;
};

struct supervisor_options {
	const char *mountpoint;    /* canonical; need not be mounted */
	const char *name;          /* a mount runs one command of each name */
	char *const *argv;         /* ends with nullptr */
	const struct passwd *user; /* nullptr: the caller's */
	int stop_signal;
	uint64_t stop_timeout_ms;                 /* at most RUN_STOP_TIMEOUT_MAX_MS */
	bool kill_before_error;                   /* with a tripwire.h */
	const struct supervisor_service *service; /* may be nullptr */
	bool (*is_store)(const char *path);       /* explains a wrong MOUNTPOINT; may be nullptr */
};

/*
 * Returns the exit code after SIGTERM, SIGINT or SIGQUIT, or once the command has finished by
 * itself. Logs each change of state. The process must have one thread.
 */
[[nodiscard]] int supervisor_run(const struct supervisor_options *options);

#endif
