/* Words steps and commands for `log`, `undo`, `revert` and `history`. Names of any bytes stay text. */
#ifndef PROTOFS_CMD_UNDO_SHOW_H
#define PROTOFS_CMD_UNDO_SHOW_H

#include <stdio.h>

#include "admin/undo/summary.h"
#include "base/text/json_writer.h"
#include "cmd/undo/steps.h"

constexpr int SHOWN_TEXT_SIZE = 160;

/*
 * Opens the COUNT PATHS. Without any, opens the top of the mount that has the working directory, or else of
 * this user's only one.
 */
[[nodiscard]] int show_open_subject(struct subject *subject, char *const *paths, size_t count,
				    struct reterr *err);

/* Each returns RET. The first is as in "ada@host", and the last as in "step 12 (rm by ada@host at 14:02:11)". */
const char *show_who(const struct step *step, char ret[static SHOWN_TEXT_SIZE]);
const char *show_when(int64_t time_ns, char ret[static SHOWN_TEXT_SIZE]);
const char *show_programs(const struct step *first, bool with_rest,
			  char ret[static SHOWN_TEXT_SIZE]);
const char *show_change(const struct change *change, char ret[static 4 * SHOWN_TEXT_SIZE]);

/* Writes PATH as this user would type it, with a slash after a directory. */
void show_path(FILE *out, const struct subject *subject, const char *path, bool is_directory);
/* The length of the directory that the paths A and B share, up to LENGTH. */
size_t show_common_length(const char *a, const char *b, size_t length);
/* Writes "and COUNT more", with the directory that is the first LENGTH bytes of PATH. */
void show_more(FILE *out, const struct subject *subject, size_t count, const char *path,
	       size_t length);
/* Adds "step", "uid", "user", "host", "member", "program" and "pid" to an open map. */
void show_step_as_json(struct json_writer *w, const struct step *step);

/* A line of the log. */
struct show_line {
	const struct command_line *command;
	struct summary summary;
	size_t repeats; /* older commands that have done the same */
};

/* Writes a table. Unless it is WHOLE, it names only the first few paths of each line. */
void show_lines(FILE *out, const struct subject *subject, const struct show_line *lines,
		size_t count, bool whole);

#endif
