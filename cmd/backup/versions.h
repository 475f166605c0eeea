/* The history of one path, and the output that `revert` shares with it. */
#ifndef PROTOFS_CMD_BACKUP_VERSIONS_H
#define PROTOFS_CMD_BACKUP_VERSIONS_H

#include "admin/history/timeline.h"
#include "base/buf.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"

struct versions_options {
	uint64_t since_ns; /* 0: as far back as possible */
	uint64_t limit;    /* 0: the default */
	bool local, json, diff;
};

/* Prints the versions of a file or record, or the changes of a directory. Sets ERR. */
[[nodiscard]] int versions_list(struct subject *subject, const struct versions_options *options,
				struct reterr *err);

/* versions_print.c. Both print text or, unless W is nullptr, members of its open map. */

/* Leaves the line open, and returns the width of its last column. */
int versions_print_state(struct json_writer *w, const struct moment *state);
/* Ends the line. */
void versions_print_change(struct json_writer *w, char change, const char *shown, uint32_t mode);

/* versions_summary.c: prints the sorted CHANGES in at most a screen. Returns false if it has left some out. */
bool versions_summarize(const struct subject *subject, const struct inventory *changes);

/* ---- versions_diff.c ------------------------------------------------------------------------- */

constexpr size_t VERSIONS_TEXT_MAX = 16 << 20;

struct versions_text {
	struct buf bytes;
	char label[UTC_TEXT_SIZE];
	const char *problem; /* why BYTES is empty, as the end of a sentence. Or nullptr */
};

void versions_text_done(struct versions_text *text);
/* Prints a unified diff, or only that binary files differ. -ENOENT: diff(1) is missing. */
[[nodiscard]] int versions_diff(const struct versions_text *older,
				const struct versions_text *newer);

#endif
