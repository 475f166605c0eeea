/* protofs history PATH. The newest version that exists decides whether PATH counts as a directory. */
#include "cmd/backup/versions.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/text_size.h"
#include "base/utc.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"
#include "process/log.h"
#include "tree/snapshot_atoms.h"

enum { LIMIT_DEFAULT = 20 };

struct versions {
	const char *path;
	struct print print;
	enum { NEVER_SEEN, OF_FILE, OF_DIRECTORY } kind;
};

void versions_print_state(struct json_writer *w, const struct moment *state)
{
	static const char *const sources[] = {[MOMENT_PRESENT] = "present",
					      [MOMENT_SNAPSHOT] = "snapshot",
					      [MOMENT_BUCKET] = "bucket"};
	char time[UTC_TEXT_SIZE];

	if (w) {
		at_json(w, "time", state->source == MOMENT_PRESENT ? 0 : (uint64_t)state->time_ns);
		json_name_string(w, "source", sources[state->source]);
		if (*state->snapshot)
			print_json_name(w, "snapshot", state->snapshot);
		return;
	}
	(void)printf("%-30s  %s%s",
		     state->source == MOMENT_PRESENT ? "-"
						     : utc_format((uint64_t)state->time_ns, time),
		     sources[state->source], *state->snapshot ? " " : "");
	print_name(state->snapshot);
}

const char *versions_records_path(const char *top, char ret[static PATH_MAX])
{
	(void)snprintf(ret, PATH_MAX, "%s%s" TREE_RECORDS_PATH, top, *basename(top) ? "/" : "");
	return ret;
}

void versions_print_change(struct json_writer *w, const char *path,
			   const struct inventory_entry *entry)
{
	char whole[2 * PATH_MAX];
	int length = (int)strlen(path);

	while (length > 0 && path[length - 1] == '/')
		length--;
	(void)snprintf(whole, sizeof(whole), "%.*s%s%s", length, path, entry->path,
		       S_ISDIR(entry->mode) ? "/" : "");
	print_path_change(w, entry->change, whole);
}

static void print_version(struct print *print, const struct moment *state)
{
	const struct inventory_entry *file = state->files.count ? state->files.entries : NULL;
	const uint64_t mtime_ns = file && file->mtime_ns > 0 ? (uint64_t)file->mtime_ns : 0;
	char time[UTC_TEXT_SIZE], size[TEXT_SIZE_LENGTH];

	if (print->json) {
		struct json_writer w = print_next(print);
		versions_print_state(&w, state);
		json_name_bool(&w, "deleted", !file);
		at_json(&w, "modified", mtime_ns);
		json_name_uint(&w, "size", file ? file->size : 0);
		json_close(&w, JSON_MAP);
		return;
	}
	if (!print->any)
		(void)printf("%-20s  %10s  %-30s  SOURCE\n", "MODIFIED", "SIZE", "SAVED");
	print->any = true;
	if (file)
		(void)printf("%.19sZ  %10s  ", utc_format(mtime_ns, time),
			     S_ISDIR(file->mode) ? "directory" : text_size(file->size, size));
	else
		(void)printf("%-20s  %10s  ", "deleted", "-");
	versions_print_state(NULL, state);
}

static void print_changes(struct versions *versions, const struct moment *older,
			  const struct inventory *changes)
{
	struct print *print = &versions->print;

	if (!print->json) {
		(void)fputs(print->any ? "\nafter " : "after ", stdout);
		versions_print_state(NULL, older);
		print->any = true;
	}
	for (size_t i = 0; i < changes->count; i++) {
		if (!print->json) {
			versions_print_change(NULL, versions->path, &changes->entries[i]);
			continue;
		}
		struct json_writer w = print_next(print);
		versions_print_state(&w, older);
		versions_print_change(&w, versions->path, &changes->entries[i]);
		json_close(&w, JSON_MAP);
	}
}

/* NEWER and CHANGES are NULL for the present. */
static int print_step(void *arg, struct moment *older, const struct moment *newer,
		      const struct inventory *changes)
{
	struct versions *versions = arg;
	const bool exists = older->files.count > 0;

	if (exists && versions->kind == NEVER_SEEN)
		versions->kind = moment_is_directory(older) ? OF_DIRECTORY : OF_FILE;
	if (versions->kind == OF_DIRECTORY && changes)
		print_changes(versions, older, changes);
	if (versions->kind == OF_FILE && exists) {
		if (newer && newer->files.count == 0)
			print_version(&versions->print, newer);
		print_version(&versions->print, older);
	}
	return fflush(stdout) == 0 ? 0 : -errno; /* the next version may take a while */
}

int versions_list(const struct subject *subject, const char *path,
		  const struct versions_options *options, struct reterr *err)
{
	const uint64_t limit = options->limit ? options->limit : LIMIT_DEFAULT;
	struct versions versions = {.path = path, .print.json = options->json};
	CLEANUP(timeline_close)
	struct timeline timeline = {.subject = subject,
				    .limit = options->local ? 0 : limit,
				    .fn = print_step,
				    .arg = &versions};
	CLEANUP(timeline_close) struct timeline of_records = timeline;
	char time[UTC_TEXT_SIZE], records_path[PATH_MAX];
	struct subject records;

	int r = timeline_open(&timeline);
	if (r < 0)
		return timeline_explain(r, err);
	print_begin(&versions.print);
	r = print_step(&versions, timeline_present(&timeline), NULL, NULL);
	if (r == 0)
		r = timeline_walk(&timeline, (int64_t)options->since_ns);
	if (r == 0 && subject_records(subject, &records)) {
		versions.path = versions_records_path(path, records_path);
		of_records.subject = &records;
		of_records.limit = timeline.oldest_ns ? limit : 0;
		r = timeline_open(&of_records);
		if (r == 0)
			r = timeline_walk(&of_records, (int64_t)options->since_ns);
	}
	print_end(&versions.print, r);
	if (r < 0)
		return timeline_explain(r, err);
	if (versions.kind == NEVER_SEEN)
		return reterr_set(err, -ENOENT,
				  "it does not exist, and no earlier version was found%s",
				  timeline_advice(&timeline));
	if (timeline.reached_ns == 0)
		log_warning("no earlier state was found%s", timeline_advice(&timeline));
	else if ((timeline.oldest_ns && timeline.limit == 0) ||
		 (of_records.oldest_ns && of_records.limit == 0))
		log_warning("the bucket was searched for the newest %" PRIu64
			    " versions; --limit finds more",
			    limit);
	else if (options->since_ns && (uint64_t)timeline.reached_ns > options->since_ns)
		log_warning("the history begins at %s",
			    utc_format((uint64_t)timeline.reached_ns, time));
	return 0;
}
