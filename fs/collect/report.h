/* The texts of .ctl/gc: the command that starts a collection, and the JSON that describes it. */
#ifndef PROTOFS_FS_COLLECT_REPORT_H
#define PROTOFS_FS_COLLECT_REPORT_H

#include "base/text/json_writer.h"
#include "fs/collect/collect.h"

constexpr char COLLECT_COMMANDS[] =
	"files [dry-run] [all], or atoms [dry-run] [force] [all] [compact]";

constexpr int COLLECT_COMMAND_SIZE = 48;
const char *collect_command(const struct collect_options *options, char text[COLLECT_COMMAND_SIZE]);
/* -EINVAL TEXT is none of COLLECT_COMMANDS. */
[[nodiscard]] int collect_command_parse(const char *text, struct collect_options *ret);

/* A running collection has only PROGRESS, and one that has ended only the rest. */
struct collect_report {
	struct collect_progress progress;
	struct collect_result result;
	char error[RETERR_TEXT_SIZE];
};

/* Writes the members of an open map. */
void collect_result_as_json(const struct collect_result *result, struct json_writer *w);
[[nodiscard]] int collect_report_print(const struct collect_report *report, struct buf *out);

#endif
