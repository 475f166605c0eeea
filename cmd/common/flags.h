/* All options of a command as one argp table, with the headings of its help. */
#ifndef PROTOFS_CMD_COMMON_FLAGS_H
#define PROTOFS_CMD_COMMON_FLAGS_H

#include "cmd/common/command.h"

struct option_row;

enum { FLAGS_MAX = 192, FLAG_NAME_SIZE = 32 };

struct flags {
	struct argp_option options[FLAGS_MAX + 1]; /* ends with a zero entry */
	size_t count;
	char names[FLAGS_MAX][FLAG_NAME_SIZE];
};

/* -h, -v and -q, which every command takes besides. */
extern const struct argp_option flags_general[];

/* A row of option_table is spelled with '-', and has a hidden alias with '_'. */
void flags_of(const struct command *command, struct flags *ret);
/* Returns the row of option_table for the argp key KEY, or NULL. */
const struct option_row *flags_row(int key);
bool flags_is_hidden(const struct command *command, const struct option_row *row);

#endif
