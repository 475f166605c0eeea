/* Lists the versions of one file or record: those of the saved states, merged with those of the journal. */
#ifndef PROTOFS_CMD_BACKUP_VERSIONS_FILE_H
#define PROTOFS_CMD_BACKUP_VERSIONS_FILE_H

#include "admin/undo/commands.h"
#include "admin/undo/past.h"
#include "cmd/backup/versions.h"
#include "cmd/common/print.h"

/* A line of the list. */
struct versions_row {
	struct moment state; /* unread */
	bool exists;
	struct version_attr attr;
	const struct past_version *version; /* the same one in the journal, or nullptr */
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct versions_file {
	const struct subject *subject;
	const struct versions_options *options;
	struct print *print;
	struct reterr *err;
	bool to_terminal;

	bool has_journal;
	struct changes changes;
	struct commands commands;
	struct undo_files files;
	struct past past;
	size_t next;   /* the versions of PAST before this one are dealt with */
	size_t listed; /* how many of them had no saved state */

	struct versions_row last;    /* the last line with a file */
	struct versions_row deleted; /* precedes the next such line, if IS_DELETED */
	bool is_deleted;
	struct versions_text shown; /* the contents of LAST, for the option DIFF */
};

void versions_file_done(struct versions_file *file);
/* Reads the journal, if the mount has one. Returns the type that the path had last in it, or 0. */
[[nodiscard]] int versions_file_open(struct versions_file *file, const struct moment *present);
/* Prints OLDER, which may lack the file, after the journal's later versions. NEWER is nullptr for the present. */
[[nodiscard]] int versions_file_print(struct versions_file *file, struct moment *older,
				      struct moment *newer);
/* Prints the versions that only the journal has left. */
[[nodiscard]] int versions_file_finish(struct versions_file *file);

#endif
