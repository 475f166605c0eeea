/* The list of subcommands, and the choice of one by a command line. */
#ifndef PROTOFS_CMD_COMMANDS_H
#define PROTOFS_CMD_COMMANDS_H

#include <stddef.h>

#include "cmd/common/command.h"

constexpr int GROUP_COMMANDS_MAX = 14;

/* A part of the main help, and a folder of cmd/. */
struct command_group {
	const char *heading;
	const struct command *commands[GROUP_COMMANDS_MAX + 1]; /* ends with nullptr */
};

extern const struct command_group command_groups[]; /* ends with a nullptr heading */

/* nullptr if there is no such subcommand. */
const struct command *commands_find(const char *name);
/* Runs the arguments of main(), and returns the exit code. */
int commands_run(int argc, char **argv);

/* complete.c: `protofs --complete WORD...`, which the scripts in packaging/completions/ call. */

/*
 * WORDS follow "protofs" up to the cursor, so the last one is incomplete or empty. Prints a line for
 * each word that can replace it, with a tab before any description. The line ":files" asks the shell
 * to add file names. COUNT is at least 1. Reorders WORDS.
 */
void complete(char **words, size_t count);

#endif
