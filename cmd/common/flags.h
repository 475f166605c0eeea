/* All options of a command as one argp table, with the headings of its help. */
#ifndef PROTOFS_CMD_COMMON_FLAGS_H
#define PROTOFS_CMD_COMMON_FLAGS_H

#include "base/reterr.h"
#include "cmd/common/command.h"

struct option_row;

constexpr int FLAGS_MAX = 128;
constexpr int FLAG_NAME_SIZE = 32;
constexpr int FLAG_HELP_SIZE = 192;

struct flags {
	struct argp_option options[FLAGS_MAX + 1]; /* ends with a zero entry */
	size_t count;
	char names[FLAGS_MAX][FLAG_NAME_SIZE], helps[FLAGS_MAX][FLAG_HELP_SIZE];
};

constexpr int FLAG_KEY_HELP_ALL = 'H' << 8;

/* -h, --help-all, -v and -q, which every command takes besides. */
extern const struct argp_option flags_general[];

/* A row of option_table is spelled with '-'. */
void flags_of(const struct command *command, struct flags *ret);
/* If COMMAND takes all settings of a store, hides all but its common options from the help. */
void flags_abridge(const struct command *command, struct flags *flags);
/* Returns the row of option_table for the argp key KEY, or nullptr. */
const struct option_row *flags_row(int key);
/* Likewise, the option of COMMAND that has a field. */
const struct command_option *flags_own(const struct command *command, int key);
/* Whether NAME begins with TYPED, up to an '=' in that. TYPED may have '_' for '-'. */
bool flags_begins(const char *name, const char *typed);
/* The option whose whole name is TYPED in that sense, or nullptr. */
const struct argp_option *flags_find(const struct flags *flags, const char *typed);
const struct argp_option *flags_find_short(const struct flags *flags, char letter);

/*
 * Respells each long option in ARGV with '-' for '_'. -EINVAL one is abbreviated: argp would accept that,
 * and a new option could then break a script.
 */
[[nodiscard]] int flags_spell(const struct flags *flags, int argc, char **argv, struct reterr *err);

#endif
