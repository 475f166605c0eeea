/*
 * Argument parsing with glibc's argp. Every subcommand gets -h, --help and --usage, and -v and -q
 * for the verbosity. A usage error prints its cause and exits with 2.
 */
#ifndef PROTOFS_CMD_COMMON_ARGS_H
#define PROTOFS_CMD_COMMON_ARGS_H

#include <argp.h>
#include <stdbool.h>
#include <stddef.h>

#include "store/config/value.h"

/*
 * Parses ARGV into INPUT. Does not return after --help or a usage error. ARGP's parser receives
 * positional arguments as ARGP_KEY_ARG, and never sees the common options.
 */
void args_parse(const struct argp *argp, int argc, char **argv, void *input);

/* For a parser's default case: stores exactly COUNT positional arguments in SLOTS. */
error_t args_positional(struct argp_state *state, int key, char *arg, const char **slots,
			unsigned count);

/* Parses TEXT as the value of the flag NAME. An invalid value is a usage error. */
uint64_t args_value(struct argp_state *state, const char *name, enum value_unit unit,
		    const char *text, uint64_t min, uint64_t max);

struct option_row;

enum {
	ARGS_FLAG_FIRST = 512, /* argp key of the first generated flag */
	ARGS_FLAGS_MAX = 64,
	ARGS_FLAG_SIZE = 32,
	ARGS_OWN_MAX = 24,
};

struct args_flags {
	char names[ARGS_FLAGS_MAX][ARGS_FLAG_SIZE];
	struct argp_option argp[2 * ARGS_FLAGS_MAX + ARGS_OWN_MAX + 1];
};

/*
 * Builds an argp table in FLAGS: the COUNT options OWN, then the rows from FIRST on, except BUT.
 * Each row is spelled with '-', and has a hidden alias with '_'.
 */
const struct argp_option *args_flags(struct args_flags *flags, const struct argp_option *own,
				     size_t count, const struct option_row *first, const char *but);
/* Returns the row for the argp key KEY, or NULL. */
const struct option_row *args_flag_of(const struct option_row *first, int key);

#endif
