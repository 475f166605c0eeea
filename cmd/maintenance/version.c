/* protofs version: prints the versions of the program, its libraries and the kernel. */
#include <stdio.h>
#include <sys/utsname.h>

#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "fs/fuse/version.h"

static error_t parse_version(int key, char *arg, struct argp_state *state)
{
	return args_positional(state, key, arg, nullptr, 0);
}

static int version_main(int argc, char **argv)
{
	struct utsname kernel;

	args_parse(&command_version, argc, argv, nullptr);
	(void)printf("protofs %s\n", PROTOFS_VERSION);
	(void)printf("libfuse %s\n", version_text());
	(void)puts("liburing " PROTOFS_URING_VERSION);
	if (uname(&kernel) == 0)
		(void)printf("kernel %s %s\n", kernel.sysname, kernel.release);
	return EXIT_CODE_DONE;
}

const struct command command_version = {
	.name = "version",
	.summary = "print versions",
	.doc = "Print the versions of protofs, its libraries and the kernel.",
	.examples = {"version"},
	.parser = parse_version,
	.run = version_main,
};
