/*
 * Argument parsing with glibc's argp. Every subcommand gets -h, --help, --help-all and --usage, and
 * -v and -q for the verbosity. A usage error prints its cause and exits with 2.
 */
#ifndef PROTOFS_CMD_COMMON_ARGS_H
#define PROTOFS_CMD_COMMON_ARGS_H

#include <argp.h>
#include <stddef.h>

#include "cmd/common/command.h"
#include "store/config/value.h"

/*
 * Parses ARGV into INPUT. Does not return after --help or a usage error. COMMAND's parser receives
 * positional arguments as ARGP_KEY_ARG, and never sees the common options.
 */
void args_parse(const struct command *command, int argc, char **argv, void *input);

/* For a parser's default case: stores exactly COUNT positional arguments in SLOTS. */
error_t args_positional(struct argp_state *state, int key, char *arg, const char **slots,
			unsigned count);

/* Parses TEXT as the value of the flag NAME. An invalid value is a usage error. */
uint64_t args_value(struct argp_state *state, const char *name, enum value_unit unit,
		    const char *text, uint64_t min, uint64_t max);

/* For the commands that change an unmounted store. */
#define CLAIM_OPTION(type)                                                                         \
	{                                                                                          \
		"claim", 0, nullptr, 0,                                                            \
			"Claim an unmounted store's bucket, and release it afterwards",            \
			FIELD(type, claim)                                                         \
	}

struct args_action {
	size_t index; /* of its line in the usage */
	const char *where;
	char **arguments; /* after WHERE */
	size_t count;
};

/*
 * For ARGP_KEY_ARGS and ARGP_KEY_NO_ARGS of a command with actions. Accepts the action before or after
 * WHERE. Arguments that fit no line of the usage are a usage error.
 */
struct args_action args_action(struct argp_state *state, const struct command *command);

/* secret_args.c: arguments that name a secret file. */

/* Warns if the file at PATH fails secret_file_check(). Its reader reports a missing one. */
void secret_args_warn(const char *path);

#endif
