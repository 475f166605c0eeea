/* Wraps argp with the options and checks that all subcommands share. */
#include "cmd/common/args.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/common/at_args.h"
#include "cmd/common/flags.h"
#include "cmd/common/key_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/config/option_table.h"

constexpr int HELP_TEXT_SIZE = 8192;

/* The input of parse_common(), and of its child parse_own(). */
struct parse {
	const struct command *command;
	struct flags *flags;
	void *input; /* of the command */
};

static error_t parse_common(int key, char *, struct argp_state *state)
{
	const struct parse *parse = state->input;

	switch (key) {
	case ARGP_KEY_INIT:
		state->child_inputs[0] = state->input;
		return 0;
	case FLAG_KEY_HELP_ALL:
		flags_of(parse->command, parse->flags); /* undoes flags_abridge() */
		argp_state_help(state, state->out_stream, ARGP_HELP_STD_HELP);
		return 0;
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

static void *address_of(const struct argp_state *state, const struct field *field)
{
	return (char *)state->input + field->offset;
}

static void take_option(struct argp_state *state, const struct command_option *option,
			const char *arg)
{
	const struct field *f = option->field;
	void *to = address_of(state, f);
	char name[FLAG_NAME_SIZE + 2];

	(void)snprintf(name, sizeof(name), "--%s", option->name);
	if (f->kind == FIELD_FLAG)
		*(bool *)to = true;
	else if (f->kind == FIELD_TEXT)
		*(const char **)to = arg;
	else if (f->kind == FIELD_UINT32)
		*(uint32_t *)to =
			(uint32_t)args_value(state, name, f->unit, arg, f->min, (uint32_t)f->max);
	else if (option->key == AT_KEY)
		*(uint64_t *)to = at_argument(state, "at", arg);
	else
		*(uint64_t *)to = args_value(state, name, f->unit, arg, f->min, f->max);
}

static error_t take_arguments(struct argp_state *state, const struct command *command, int key,
			      char *arg)
{
	void *to = address_of(state, command->arguments);
	struct form form;

	if (command->arguments->kind == FIELD_TEXT && command_form(command, 0, &form))
		return args_positional(
			state, key, arg, (const char **)to,
			(unsigned)(key == ARGP_KEY_END ? form.required : form.count));
	if (key != ARGP_KEY_ARGS && key != ARGP_KEY_NO_ARGS)
		return ARGP_ERR_UNKNOWN;
	*(struct args_action *)to = args_action(state, command);
	return 0;
}

static error_t parse_own(int key, char *arg, struct argp_state *state)
{
	const struct parse *parse = state->input;
	const struct command *command = parse->command;
	const struct command_option *option = flags_own(command, key);

	state->input = parse->input; /* argp sets it again before each call */
	const error_t r = command->parser ? command->parser(key, arg, state) : ARGP_ERR_UNKNOWN;
	if (r != ARGP_ERR_UNKNOWN)
		return r;
	if (option)
		take_option(state, option, arg);
	else if (key == ARGP_KEY_SUCCESS && command->check)
		command->check(state);
	else if (command->settings && flags_row(key))
		return settings_flag(state, key, arg, address_of(state, command->settings));
	else if (!command->keys ||
		 !key_args_parse(key, arg, state, address_of(state, command->keys)))
		return command->arguments ? take_arguments(state, command, key, arg) : r;
	return 0;
}

static void print_usage_of_actions(const struct command *command, FILE *out)
{
	const char *separator = "";

	for (const struct command *const *action = command->actions; *action; action++) {
		for (const char *line = (*action)->usage; *line; separator = "\n") {
			const int length = (int)strcspn(line, "\n");
			(void)fprintf(out, "%s%s %.*s", separator, (*action)->name, length, line);
			line += length + (line[length] == '\n');
		}
	}
}

/* In the columns of the options. argp would not indent the lines that it wraps itself. */
static void print_property(const struct option_row *row, FILE *out)
{
	constexpr int INDENT = 28;
	constexpr int WIDTH = 78;
	char help[FLAG_HELP_SIZE], *rest = help;

	(void)snprintf(help, sizeof(help), "%s (default: %s)", row->help, option_default(row));
	int column = fprintf(out, "  %s=%s", row->name,
			     row->argument                ? row->argument
			     : row->traits & TRAIT_ALWAYS ? "always|no"
							  : "yes");
	if (column >= INDENT)
		column = WIDTH;
	for (const char *word; (word = strsep(&rest, " "));) {
		if (column + 1 + (int)strlen(word) > WIDTH) {
			(void)fputc('\n', out);
			column = 0;
		}
		column += fprintf(out, "%*s %s", column < INDENT ? INDENT - column : 0, "", word);
	}
	(void)fputc('\n', out);
}

static void print_properties(FILE *out)
{
	(void)fputs("Settings of the filesystem:\n", out);
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->scope == SCOPE_FILESYSTEM && !(row->traits & TRAIT_RETIRED))
			print_property(row, out);
	(void)fputc('\n', out);
}

static void print_doc(const struct command *command, FILE *out)
{
	(void)fprintf(out, "%s%s", command->doc, strchr(command->doc, '\v') ? "\n\n" : "\v");
	if (command->actions) {
		(void)fputs("Actions:\n", out);
		for (const struct command *const *action = command->actions; *action; action++)
			(void)fprintf(out, "  %-13s%s\n", (*action)->name, (*action)->summary);
		(void)fputc('\n', out);
	}
	if (command->lists_properties)
		print_properties(out);
	if (command->actions || (command->usage && strstr(command->usage, "WHERE")))
		(void)fputs("WHERE is a store's directory, its mountpoint, or its URL.\n\n", out);
	(void)fputs("Examples:", out);
	for (size_t i = 0; i < COMMAND_EXAMPLES_MAX && command->examples[i]; i++)
		(void)fprintf(out, "\n  $ protofs %s", command->examples[i]);
}

[[noreturn]] static void exit_without_memory(void)
{
	log_error("cannot parse the arguments: out of memory");
	exit(EXIT_CODE_FAILED);
}

static const char *render(void (*print)(const struct command *, FILE *),
			  const struct command *command, char text[static HELP_TEXT_SIZE])
{
	FILE *out = fmemopen(text, HELP_TEXT_SIZE, "w");

	if (!out)
		exit_without_memory();
	print(command, out);
	(void)fclose(out);
	return text;
}

void args_parse(const struct command *command, int argc, char **argv, void *input)
{
	char usage[HELP_TEXT_SIZE] = "", doc[HELP_TEXT_SIZE] = "";
	struct reterr err = {};
	struct flags flags;

	flags_of(command, &flags);
	flags_abridge(command, &flags);
	const struct argp own = {.options = flags.count ? flags.options : nullptr,
				 .parser = parse_own};
	const struct argp_child children[] = {{.argp = &own}, {}};
	const struct argp argp = {
		.options = flags_general,
		.parser = parse_common,
		.args_doc = command->actions ? render(print_usage_of_actions, command, usage)
					     : command->usage,
		.doc = render(print_doc, command, doc),
		.children = children,
	};
	argp_err_exit_status = EXIT_CODE_USAGE;
	if (flags_spell(&flags, argc, argv, &err) < 0) {
		(void)fprintf(stderr, "%s: %s\n", argv[0], err.text);
		argp_help(&argp, stderr, ARGP_HELP_SEE, argv[0]);
		exit(EXIT_CODE_USAGE);
	}
	if (argp_parse(&argp, argc, argv, 0, nullptr, &(struct parse){command, &flags, input}) != 0)
		exit_without_memory();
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
		if (state->arg_num < count) {
			argp_failure(state, 0, 0, "an argument is missing");
			argp_state_help(state, state->err_stream, ARGP_HELP_STD_USAGE);
		}
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

uint64_t args_value(struct argp_state *state, const char *name, enum value_unit unit,
		    const char *text, uint64_t min, uint64_t max)
{
	struct reterr err = {};
	uint64_t value = min;

	if (value_read(unit, text, min, max, &value, &err) < 0)
		argp_error(state, "%s: %s", name, err.text);
	return value;
}

static void print_actions(const struct command *command, FILE *out)
{
	struct form form;

	for (size_t i = 0; command_form(command, i, &form); i++)
		if (form.action)
			(void)fprintf(out, "%s%s", i ? ", " : "", form.action);
}

static void refuse_action(struct argp_state *state, const struct command *command, char **words,
			  size_t count)
{
	char text[HELP_TEXT_SIZE] = "";
	const char *actions = render(print_actions, command, text);

	if (count == 0)
		argp_error(state, "the action is missing: use one of %s", actions);
	else if (count == 1)
		argp_error(state, "'%s' is not an action: use one of %s", words[0], actions);
	else
		argp_error(state, "neither '%s' nor '%s' is an action: use one of %s", words[0],
			   words[1], actions);
}

struct args_action args_action(struct argp_state *state, const struct command *command)
{
	char **words = state->argv + state->next;
	const size_t count = (size_t)(state->argc - state->next);
	const int index = command_take_action(command, words, count);
	struct form form;

	if (index < 0 || !command_form(command, (size_t)index, &form))
		refuse_action(state, command, words, count);
	else if (command->actions) /* the action was not found until argp skipped the options */
		argp_error(state, "options must follow the action");
	else if (count - 1 < form.required)
		argp_error(state, "an argument is missing: %s", form.arguments[count - 1]);
	else if (count - 1 > form.count && !form.repeats)
		argp_error(state, "too many arguments: '%s'", words[form.count + 1]);
	else
		return (struct args_action){(size_t)index, words[1], words + 2, count - 2};
	exit(EXIT_CODE_USAGE); /* not reached: argp_error() exits */
}
