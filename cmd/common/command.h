/*
 * The description of a subcommand. Parsing, the help and shell completion all derive from it.
 *
 * USAGE has a line for each form of the command, such as "diff WHERE FROM [TO]". A first word in
 * lower case is an action. Brackets mark an optional argument, and "..." one that may repeat.
 */
#ifndef PROTOFS_CMD_COMMON_COMMAND_H
#define PROTOFS_CMD_COMMON_COMMAND_H

#include <argp.h>
#include <stddef.h>

#include "store/config/value.h"

constexpr int COMMAND_EXAMPLES_MAX = 4;
constexpr int FORM_WORDS_MAX = 6;
constexpr int FORM_SIZE = 80;

/* The rows of option_table that a command takes as flags. */
enum command_rows {
	ROWS_NONE,
	ROWS_ALL,
	ROWS_STORE,             /* what a new store saves */
	ROWS_STORE_WITHOUT_URL, /* an argument names the bucket */
	ROWS_CONNECTION,        /* likewise, and the command only reads it */
};

struct args_action;
struct key_args;
struct settings;

/* A member of the struct that args_parse() fills. Its type says how it is parsed. */
struct field {
	enum {
		FIELD_FLAG,
		FIELD_TEXT,
		FIELD_UINT32,
		FIELD_UINT64,
		FIELD_ACTION,
		FIELD_KEYS,
		FIELD_SETTINGS,
	} kind;
	size_t offset;
	enum value_unit unit; /* of a number */
	uint64_t min, max;
};

/* clang-format off */
#define NUMBER_FIELD(type, member, unit, min, max) (&(const struct field){ \
	_Generic(&((struct type *)nullptr)->member, \
		 bool *: FIELD_FLAG, const char **: FIELD_TEXT, \
		 uint32_t *: FIELD_UINT32, uint64_t *: FIELD_UINT64, \
		 struct args_action *: FIELD_ACTION, struct key_args *: FIELD_KEYS, \
		 struct settings *: FIELD_SETTINGS), \
	offsetof(struct type, member), unit, min, max})
/* clang-format on */
/* A number is a positive count. */
#define FIELD(type, member) NUMBER_FIELD(type, member, VALUE_COUNT, 1, UINT64_MAX)

/* As struct argp_option. An option with a FIELD needs a KEY only for its short form. */
struct command_option {
	const char *name;
	int key;
	const char *arg;
	int flags;
	const char *doc;
	const struct field *field; /* nullptr: the command's parser takes it */
};

struct command {
	const char *name;
	const char *summary; /* for lists of commands */
	const char *usage;
	const char *doc; /* what follows a \v is printed below the options */
	const char *examples[COMMAND_EXAMPLES_MAX]; /* without "protofs" */

	/* An option without a help text takes that, and its argument, from its row in option_table. */
	const struct command_option *options;
	enum command_rows rows;
	bool lists_properties; /* its help describes the settings of a filesystem */
	/* Long options, separated by spaces. */
	const char *common; /* the help lists these first; see also flags_abridge() */
	const char *hidden; /* accepted, but of no use here */

	/* Instead of USAGE: actions that have options of their own. Ends with nullptr. */
	const struct command *const *actions;

	/* All optional. ARGUMENTS is an action, or the first of as many strings as USAGE names. */
	const struct field *arguments, *keys, *settings;
	argp_parser_t parser; /* sees each key first; ARGP_ERR_UNKNOWN leaves it to the fields */
	void (*check)(struct argp_state *state); /* once everything is parsed */
	/* ARGV[0] is "protofs NAME". Returns the exit code. */
	int (*run)(int argc, char **argv);
};

/* A line of the usage. */
struct form {
	const char *action;                    /* or nullptr */
	const char *arguments[FORM_WORDS_MAX]; /* without the action and options */
	size_t count, required;
	bool repeats;         /* the last argument */
	char text[FORM_SIZE]; /* the strings above */
};

/* Returns false if COMMAND has no form INDEX. Each of its ACTIONS is a form without arguments. */
bool command_form(const struct command *command, size_t index, struct form *ret);

/*
 * The action may precede or follow the store. Moves it to the front of the COUNT arguments in WORDS,
 * and returns the index of its form. -1 if neither of the first two is an action.
 */
int command_take_action(const struct command *command, char **words, size_t count);

/* Logs "cannot WHAT 'WHERE'" if R is an error, and returns the exit code. */
int command_finish(const char *what, const char *where, int r, const struct reterr *err);
/* The same, where -EINVAL is a usage error. */
int command_exit_code(const char *what, const char *where, int r, const struct reterr *err);

#endif
