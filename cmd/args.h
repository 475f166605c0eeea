/*
 * Arguments by glibc's argp, the same way in every verb: --help and --usage say all, -v and -q
 * adjust what is logged, and wrong use exits with 2 after a line that says what was wrong.
 */
#ifndef PROTOFS_CMD_ARGS_H
#define PROTOFS_CMD_ARGS_H

#include <argp.h>
#include <stdbool.h>
#include <stddef.h>

#include "store/config/value.h"

/*
 * Parses ARGV into INPUT. Returns only if the arguments are right: --help has exited with 0, wrong
 * use with 2. ARGP's parser is told of each positional argument by ARGP_KEY_ARG; -v and -q never
 * reach it.
 */
void args_parse(const struct argp *argp, int argc, char **argv, void *input);

/* The COUNT positional arguments in SLOTS, in order: for parsers whose verb takes exactly these. */
error_t args_positional(struct argp_state *state, int key, char *arg, const char **slots,
			unsigned count);

/* The value of the flag NAME; argp_error says what it takes instead of TEXT. */
uint64_t args_value(struct argp_state *state, const char *name, enum value_unit unit,
		    const char *text, uint64_t min, uint64_t max);

struct option_row;

enum {
	ARGS_FLAG_FIRST = 512, /* + the flag's number: keys of argp */
	ARGS_FLAGS_MAX = 64,
	ARGS_FLAG_SIZE = 32,
	ARGS_OWN_MAX = 8,
};

struct args_flags {
	char names[ARGS_FLAGS_MAX][ARGS_FLAG_SIZE];
	struct argp_option argp[2 * ARGS_FLAGS_MAX + ARGS_OWN_MAX + 1];
};

/*
 * A table for argp, which lies in FLAGS: the COUNT options OWN, then those from FIRST on, without
 * BUT; each of these with '-' between words, and once more, hidden, with '_'.
 */
const struct argp_option *args_flags(struct args_flags *flags, const struct argp_option *own,
				     size_t count, const struct option_row *first, const char *but);
/* The one of them that has KEY; NULL: it is none. */
const struct option_row *args_flag_of(const struct option_row *first, int key);

#endif
