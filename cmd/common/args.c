/* Wraps argp with the options and checks that all subcommands share. */
#include "cmd/common/args.h"

#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/config/option_table.h"

static error_t parse_common(int key, char *arg, struct argp_state *state)
{
	(void)arg;
	switch (key) {
	case 'h':
		argp_state_help(state, state->out_stream, ARGP_HELP_STD_HELP);
		return 0;
	case 'v':
		log_adjust(1);
		return 0;
	case 'q':
		log_adjust(-1);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp_option common_options[] = {
	{NULL, 'h', NULL, OPTION_HIDDEN, NULL, -1}, /* argp itself offers only -? */
	{"verbose", 'v', NULL, 0, "Log each step", -1},
	{"quiet", 'q', NULL, 0, "Only errors, no progress", -1},
	{0},
};

static const struct argp common = {.options = common_options, .parser = parse_common};

void args_parse(const struct argp *argp, int argc, char **argv, void *input)
{
	const struct argp_child children[] = {{&common, 0, NULL, -1}, {0}};
	struct argp whole = *argp;

	whole.children = children;
	argp_err_exit_status = EXIT_CODE_USAGE;
	if (argp_parse(&whole, argc, argv, 0, NULL, input) != 0) {
		log_error("cannot parse the arguments: out of memory");
		exit(EXIT_CODE_FAILED);
	}
}

error_t args_positional(struct argp_state *state, int key, char *arg, const char **slots,
			unsigned count)
{
	switch (key) {
	case ARGP_KEY_ARG:
		if (state->arg_num >= count)
			argp_error(state, "too many arguments: '%s'", arg);
		slots[state->arg_num] = arg;
		return 0;
	case ARGP_KEY_END:
		if (state->arg_num < count)
			argp_error(state, "%s",
				   state->arg_num ? "an argument is missing"
						  : "the arguments are missing");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

uint64_t args_value(struct argp_state *state, const char *name, enum value_unit unit,
		    const char *text, uint64_t min, uint64_t max)
{
	struct reterr err = {0};
	uint64_t value = min;

	if (value_read(unit, text, min, max, &value, &err) < 0)
		argp_error(state, "%s: %s", name, err.text);
	return value;
}

const struct argp_option *args_flags(struct args_flags *flags, const struct argp_option *own,
				     size_t count, const struct option_row *first, const char *but)
{
	size_t n = 0;

	invariant(count <= ARGS_OWN_MAX);
	for (; n < count; n++)
		flags->argp[n] = own[n];
	for (size_t i = 0; first[i].name; i++) {
		const struct option_row *option = &first[i];
		invariant(i < ARGS_FLAGS_MAX);
		if (strcmp(option->name, but) == 0)
			continue;
		char *dashed = flags->names[i];
		(void)strncpy(dashed, option->name, ARGS_FLAG_SIZE - 1);
		for (char *c = dashed; *c; c++)
			if (*c == '_')
				*c = '-';
		int key = ARGS_FLAG_FIRST + (int)i;
		flags->argp[n++] =
			(struct argp_option){dashed, key, option->argument, 0, option->help, 1};
		if (strcmp(dashed, option->name) != 0)
			flags->argp[n++] = (struct argp_option){
				option->name, 0, NULL, OPTION_ALIAS | OPTION_HIDDEN, NULL, 1};
	}
	flags->argp[n] = (struct argp_option){0};
	return flags->argp;
}

const struct option_row *args_flag_of(const struct option_row *first, int key)
{
	for (int i = ARGS_FLAG_FIRST; first->name && i <= key; i++, first++)
		if (i == key)
			return first;
	return NULL;
}
