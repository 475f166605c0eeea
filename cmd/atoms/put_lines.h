/* protofs put --lines: stores JSON Lines as named records. */
#ifndef PROTOFS_CMD_ATOMS_PUT_LINES_H
#define PROTOFS_CMD_ATOMS_PUT_LINES_H

#include "admin/target/target.h"
#include "cmd/atoms/record_key.h"

/* Each pointer may be nullptr. */
struct put_lines_options {
	struct record_key *key;
	const char *into;        /* the directory of the records */
	bool names;              /* the lines are those of record_line.h */
	const char *cursor_file; /* gets the last cursor whose lines are durable */
};

/* Logs a failure, and returns whether there was none. */
bool put_lines(struct target *target, const char *file, const struct put_lines_options *options);

#endif
