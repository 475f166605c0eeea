/* The history of one path, and the output that `revert` shares with it. */
#ifndef PROTOFS_CMD_BACKUP_VERSIONS_H
#define PROTOFS_CMD_BACKUP_VERSIONS_H

#include "admin/history/timeline.h"
#include "base/text/json_writer.h"

struct versions_options {
	uint64_t since_ns; /* 0: as far back as possible */
	uint64_t limit;    /* 0: the default */
	bool local, json;
};

/* Prints the versions of a file or record, or the changes of a directory. Sets ERR. */
[[nodiscard]] int versions_list(struct subject *subject, const struct versions_options *options,
				struct reterr *err);

/* Both end a line of text or, unless W is nullptr, write members of its open map. */
void versions_print_state(struct json_writer *w, const struct moment *state);
void versions_print_change(struct json_writer *w, char change, const char *shown, uint32_t mode);

/* versions_summary.c: prints the sorted CHANGES in at most a screen. Returns false if it has left some out. */
bool versions_summarize(const struct subject *subject, const struct inventory *changes);

#endif
