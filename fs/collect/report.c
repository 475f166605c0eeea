/* Prints and parses the texts of .ctl/gc. */
#include "fs/collect/report.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

const char *collect_command(const struct collect_options *options, char text[COLLECT_COMMAND_SIZE])
{
	(void)snprintf(text, COLLECT_COMMAND_SIZE, "%s%s%s%s%s", options->atoms ? "atoms" : "files",
		       options->dry_run ? " dry-run" : "",
		       options->atoms && options->force ? " force" : "", options->all ? " all" : "",
		       options->atoms && options->compact ? " compact" : "");
	return text;
}

int collect_command_parse(const char *text, struct collect_options *ret)
{
	const struct collect_options options = {.atoms = strstr(text, "atoms") != nullptr,
						.compact = strstr(text, "compact") != nullptr,
						.all = strstr(text, "all") != nullptr,
						.dry_run = strstr(text, "dry-run") != nullptr,
						.force = strstr(text, "force") != nullptr};
	char canonical[COLLECT_COMMAND_SIZE];

	if (strcmp(text, collect_command(&options, canonical)) != 0)
		return -EINVAL;
	*ret = options;
	return 0;
}

static const struct {
	const char *name;
	size_t offset;
} counters[] = {
	{"live_bytes", offsetof(struct collect_result, live_bytes)},
	{"freed_bytes", offsetof(struct collect_result, freed_bytes)},
	{"copied_bytes", offsetof(struct collect_result, copied_bytes)},
	{"download_bytes", offsetof(struct collect_result, download_bytes)},
	{"postponed_bytes", offsetof(struct collect_result, postponed_bytes)},
	{"blocked_segments", offsetof(struct collect_result, blocked_segments)},
	{"blocked_bytes", offsetof(struct collect_result, blocked_bytes)},
	{"roots", offsetof(struct collect_result, roots)},
	{"names", offsetof(struct collect_result, names)},
	{"dangling_names", offsetof(struct collect_result, dangling_names)},
	{"unresolved_pointers", offsetof(struct collect_result, unresolved_pointers)},
	{"reachable_atoms", offsetof(struct collect_result, reachable_atoms)},
	{"reachable_bytes", offsetof(struct collect_result, reachable_bytes)},
	{"removed_segments", offsetof(struct collect_result, removed_segments)},
	{"removed_bytes", offsetof(struct collect_result, removed_bytes)},
	{"deferred_segments", offsetof(struct collect_result, deferred_segments)},
	{"deferred_bytes", offsetof(struct collect_result, deferred_bytes)},
	{"compacted_segments", offsetof(struct collect_result, compacted_segments)},
	{"compacted_bytes", offsetof(struct collect_result, compacted_bytes)},
	{"compactable_bytes", offsetof(struct collect_result, compactable_bytes)},
	{"garbage_bytes", offsetof(struct collect_result, garbage_bytes)},
	{"snapshot_bytes", offsetof(struct collect_result, snapshot_bytes)},
};

void collect_result_as_json(const struct collect_result *result, struct json_writer *w)
{
	for (size_t i = 0; i < ARRAY_SIZE(counters); i++) {
		uint64_t value;
		memcpy(&value, (const char *)result + counters[i].offset, sizeof(value));
		json_name_uint(w, counters[i].name, value);
	}
}

int collect_report_print(const struct collect_report *report, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_INDENT_2};

	json_open(&w, JSON_MAP);
	json_name_uint(&w, "phase", report->progress.phase);
	json_name_uint(&w, "done", report->progress.done);
	json_name_uint(&w, "total", report->progress.total);
	collect_result_as_json(&report->result, &w);
	json_name_string(&w, "error", report->error);
	int r = json_close(&w, JSON_MAP);
	return r < 0 ? r : buf_append_text(out, "\n");
}
