/* protofs run: keeps a command running on the member that leads. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/os/home.h"
#include "cmd/common/args.h"
#include "cmd/mount/mount.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/run/run_order.h"
#include "process/run/supervisor.h"
#include "store/store.h"

enum { OPTION_STOP_SIGNAL = 256, OPTION_RUN_AS, STOP_TIMEOUT_DEFAULT_MS = 10000 };

static const struct command_option run_options[] = {
	{"name", 0, "NAME", 0, "Distinguish several commands on one mount",
	 FIELD(supervisor_options, name)},
	{"stop-signal", OPTION_STOP_SIGNAL, "SIGNAL", 0, "Signal that stops COMMAND (default TERM)",
	 0},
	{"stop-timeout", 0, "TIME", 0,
	 "Time until COMMAND is killed instead (default 10s, at most 30s)",
	 NUMBER_FIELD(supervisor_options, stop_timeout_ms, VALUE_TIMEOUT, 0,
		      RUN_STOP_TIMEOUT_MAX_MS)},
	{"user", OPTION_RUN_AS, "USER", 0, "Run COMMAND as USER; needs root", 0},
	{"kill-before-error", 0, nullptr, 0,
	 "Kill COMMAND before it gets an error from a dead or deposed mount",
	 FIELD(supervisor_options, kill_before_error)},
	{},
};

static int parse_signal(struct argp_state *state, const char *text)
{
	const char *name = strncasecmp(text, "SIG", 3) == 0 ? text + 3 : text;

	for (int number = 1; number < SIGRTMIN; number++) {
		const char *known = sigabbrev_np(number);
		if (known && strcasecmp(known, name) == 0 && number != SIGSTOP)
			return number;
	}
	argp_error(state, "--stop-signal takes a name such as TERM, INT or QUIT, not '%s'", text);
	return 0;
}

static const struct passwd *parse_user(struct argp_state *state, const char *name)
{
	const struct passwd *user = getpwnam(name);

	if (!user)
		argp_error(state, "--user: there is no user '%s'", name);
	else if (geteuid() != 0 && geteuid() != user->pw_uid)
		argp_error(state, "--user: only root can run a command as '%s'", name);
	return user;
}

static error_t parse_run(int key, char *arg, struct argp_state *state)
{
	struct supervisor_options *options = state->input;

	switch (key) {
	case OPTION_STOP_SIGNAL:
		options->stop_signal = parse_signal(state, arg);
		return 0;
	case OPTION_RUN_AS:
		options->user = parse_user(state, arg);
		return 0;
	case ARGP_KEY_ARG:
	case ARGP_KEY_END:
		if (!options->argv || !options->argv[0])
			argp_error(state, "the command is missing: specify it after MNT and --");
		return args_positional(state, key, arg, &options->mountpoint, 1);
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int run_main(int argc, char **argv)
{
	struct supervisor_options options = {.name = "",
					     .stop_signal = SIGTERM,
					     .stop_timeout_ms = STOP_TIMEOUT_DEFAULT_MS,
					     .is_store = store_exists};
	char *mountpoint, room[PATH_MAX];
	int own = 1;

	while (own < argc && strcmp(argv[own], "--") != 0)
		own++;
	options.argv = own < argc ? argv + own + 1 : nullptr;
	args_parse(&command_run, own, argv, &options);
	options.mountpoint = home_expand(options.mountpoint, room);
	/* The mountpoint may not exist yet, if its daemon starts at the same time. */
	int r = *options.mountpoint
			? mount_url_resolve_store(options.mountpoint, &mountpoint, nullptr)
			: -ENOENT;
	if (r < 0) {
		log_error("cannot use '%s': %s", options.mountpoint, strerror(-r));
		return EXIT_CODE_FAILED;
	}
	options.mountpoint = mountpoint;
	int code = supervisor_run(&options);
	free(mountpoint);
	return code;
}

const struct command command_run = {
	.name = "run",
	.summary = "run a command on the leader",
	.usage = "MNT -- COMMAND [ARGUMENT...]",
	.doc = "Run COMMAND whenever the member mounted at MNT is the leader.\v"
	       "Start this on every member. COMMAND is stopped before a leadership transfer or "
	       "the daemon's exit, killed after a failover, and restarted if it fails. A "
	       "re-elected member accepts no writes until the previous COMMAND and its "
	       "children have exited.",
	.examples = {"run /srv/data --stop-signal INT -- postgres -D /srv/data/pg"},
	.options = run_options,
	.parser = parse_run,
	.run = run_main,
};
