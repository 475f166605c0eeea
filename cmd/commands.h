/* The list of subcommands, and the choice of one by a command line. */
#ifndef PROTOFS_CMD_COMMANDS_H
#define PROTOFS_CMD_COMMANDS_H

#include "cmd/common/command.h"

enum { GROUP_COMMANDS_MAX = 10 };

/* A part of the main help, and a folder of cmd/. */
struct command_group {
	const char *heading;
	const struct command *commands[GROUP_COMMANDS_MAX + 1]; /* ends with NULL */
};

extern const struct command_group command_groups[]; /* ends with a NULL heading */

/* NULL if there is no such subcommand. */
const struct command *commands_find(const char *name);
/* Runs the arguments of main(), and returns the exit code. */
int commands_run(int argc, char **argv);

#endif
