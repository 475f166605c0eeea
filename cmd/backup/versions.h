/* The history of one path, and the output that `revert` shares with it. */
#ifndef PROTOFS_CMD_BACKUP_VERSIONS_H
#define PROTOFS_CMD_BACKUP_VERSIONS_H

#include "admin/history/timeline.h"
#include "base/json_writer.h"

struct versions_options {
	uint64_t since_ns; /* 0: as far back as possible */
	uint64_t limit;    /* 0: the default */
	bool local, json;
};

/* Prints the versions of a file or record, or the changes of a directory. Sets ERR. */
MUST_CHECK int versions_list(const struct subject *subject, const char *path,
			     const struct versions_options *options, struct reterr *err);

/* Both end a line of text or, unless W is NULL, write members of its open map. PATH is as the user gave it. */
void versions_print_state(struct json_writer *w, const struct moment *state);
void versions_print_change(struct json_writer *w, const char *path,
			   const struct inventory_entry *entry);
/* Returns RET: the directory of the records in the mount TOP. */
const char *versions_records_path(const char *top, char ret[static PATH_MAX]);

#endif
