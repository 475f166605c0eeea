/*
 * protofs history PATH. The newest version that exists decides whether PATH counts as a directory.
 *
 * A terminal gets local times, a column for what differs, and a summary of many changes. A pipe gets
 * the released format, with every change.
 */
#include "cmd/backup/versions.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/text_size.h"
#include "base/text/utc.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"
#include "codec/time_spec.h"
#include "process/log.h"

constexpr int LIMIT_DEFAULT = 20;
constexpr int DIFFERENCES_SIZE = 96;

struct versions {
	const struct subject *subject;
	struct print print;
	bool to_terminal;
	bool has_summed_up;
	enum { NEVER_SEEN, OF_FILE, OF_DIRECTORY } kind;
};

/* ---- States and changes ---------------------------------------------------------------------- */

void versions_print_state(struct json_writer *w, const struct moment *state)
{
	static const char *const sources[] = {[MOMENT_PRESENT] = "present",
					      [MOMENT_SNAPSHOT] = "snapshot",
					      [MOMENT_BUCKET] = "bucket",
					      [MOMENT_JOURNAL] = "journal"};
	const bool to_terminal = isatty(STDOUT_FILENO);
	char time[TIME_SPEC_SIZE] = "-";

	if (w) {
		at_json(w, "time", state->source == MOMENT_PRESENT ? 0 : (uint64_t)state->time_ns);
		json_name_string(w, "source", sources[state->source]);
		if (*state->snapshot)
			print_json_name(w, "snapshot", state->snapshot);
		if (state->step)
			json_name_uint(w, "step", state->step);
		return;
	}
	if (state->source != MOMENT_PRESENT && to_terminal)
		(void)at_format_local((uint64_t)state->time_ns, (uint64_t)state->next_ns, time);
	else if (state->source != MOMENT_PRESENT)
		(void)utc_format((uint64_t)state->time_ns, time);
	(void)printf("%-*s  %s%s", to_terminal ? 23 : 30, time, sources[state->source],
		     *state->snapshot ? " " : "");
	if (state->step)
		(void)printf(", before step %" PRIu64, state->step);
	print_name(state->snapshot);
}

void versions_print_change(struct json_writer *w, char change, const char *shown, uint32_t mode)
{
	char whole[SUBJECT_SHOWN_SIZE + 1];

	(void)snprintf(whole, sizeof(whole), "%s%s", shown,
		       S_ISDIR(mode) && shown[strlen(shown) - 1] != '/' ? "/" : "");
	print_path_change(w, change, whole);
}

static void print_changes(struct versions *versions, const struct moment *older,
			  struct inventory *changes)
{
	struct print *print = &versions->print;
	char shown[SUBJECT_SHOWN_SIZE];

	if (!print->json) {
		(void)fputs(print->any ? "\nafter " : "after ", stdout);
		versions_print_state(nullptr, older);
		print->any = true;
	}
	if (versions->to_terminal) {
		inventory_sort(changes);
		versions->has_summed_up |= !versions_summarize(versions->subject, changes);
		return;
	}
	for (size_t i = 0; i < changes->count; i++) {
		const struct inventory_entry *entry = &changes->entries[i];
		(void)subject_show(versions->subject, entry->path, shown);
		if (!print->json) {
			versions_print_change(nullptr, entry->change, shown, entry->attr.mode);
			continue;
		}
		struct json_writer w = print_next(print);
		versions_print_state(&w, older);
		versions_print_change(&w, entry->change, shown, entry->attr.mode);
		json_close(&w, JSON_MAP);
	}
}

/* ---- Versions of a file ---------------------------------------------------------------------- */

static const struct {
	enum difference difference;
	const char *name;
} differences[] = {
	{DIFFERS_IN_TYPE, "type"},     {DIFFERS_IN_CONTENTS, "contents"},
	{DIFFERS_IN_MTIME, "mtime"},   {DIFFERS_IN_MODE, "mode"},
	{DIFFERS_IN_OWNER, "owner"},   {DIFFERS_IN_LINKS, "links"},
	{DIFFERS_IN_XATTRS, "xattrs"},
};

/* Returns RET: the differences FOUND, with the values of FILE. */
static const char *describe(unsigned found, const struct version_attr *file,
			    char ret[static DIFFERENCES_SIZE])
{
	char *end = ret;

	if (found & DIFFERS_IN_CONTENTS)
		found &= ~(unsigned)DIFFERS_IN_MTIME; /* which has a column */
	(void)snprintf(ret, DIFFERENCES_SIZE, "-");
	for (size_t i = 0; i < ARRAY_SIZE(differences); i++) {
		const enum difference difference = differences[i].difference;
		char value[32] = "";
		if (!(found & difference))
			continue;
		if (difference == DIFFERS_IN_MODE)
			(void)snprintf(value, sizeof(value), " %04o", file->mode & ALLPERMS);
		else if (difference == DIFFERS_IN_OWNER)
			(void)snprintf(value, sizeof(value), " %u:%u", file->uid, file->gid);
		end += snprintf(end, (size_t)(ret + DIFFERENCES_SIZE - end), "%s%s%s",
				end > ret ? ", " : "", differences[i].name, value);
	}
	return ret;
}

static void print_version_json(struct print *print, const struct moment *state,
			       const struct version_attr *file, unsigned found)
{
	struct json_writer w = print_next(print);

	versions_print_state(&w, state);
	json_name_bool(&w, "deleted", !file);
	at_json(&w, "modified", file && file->mtime_ns > 0 ? (uint64_t)file->mtime_ns : 0);
	json_name_uint(&w, "size", file ? file->size : 0);
	json_key(&w, "differs");
	json_open(&w, JSON_ARRAY);
	for (size_t i = 0; i < ARRAY_SIZE(differences); i++)
		if (found & differences[i].difference)
			(void)json_string(&w, slice_of_text(differences[i].name), false);
	json_close(&w, JSON_ARRAY);
	json_close(&w, JSON_MAP);
}

/* FOUND has its differences from the version that was printed before it. */
static void print_version(struct versions *versions, const struct moment *state, unsigned found)
{
	const struct version_attr *file = state->files.count ? &state->files.entries->attr
							     : nullptr;
	char time[TIME_SPEC_SIZE] = "deleted", size[TEXT_SIZE_LENGTH] = "-";
	char text[DIFFERENCES_SIZE];
	struct print *print = &versions->print;

	if (print->json) {
		print_version_json(print, state, file, found);
		return;
	}
	if (!print->any && versions->to_terminal)
		(void)printf("%-19s  %10s  %-12s  %-23s  SOURCE\n", "MODIFIED", "SIZE",
			     "DIFFERS IN", "SAVED");
	else if (!print->any)
		(void)printf("%-20s  %10s  %-30s  SOURCE\n", "MODIFIED", "SIZE", "SAVED");
	print->any = true;
	const uint64_t mtime_ns = file && file->mtime_ns > 0 ? (uint64_t)file->mtime_ns : 0;
	const char *amount = !file                 ? size
			     : S_ISDIR(file->mode) ? "directory"
						   : text_size(file->size, size);
	if (versions->to_terminal)
		(void)printf("%-19s  %10s  %-12s  ",
			     file ? time_spec_format(mtime_ns, 0, time) : time, amount,
			     file ? describe(found, file, text) : "-");
	else if (file)
		(void)printf("%.19sZ  %10s  ", utc_format(mtime_ns, time), amount);
	else
		(void)printf("%-20s  %10s  ", time, amount);
	versions_print_state(nullptr, state);
}

/* NEWER is nullptr for the present. */
[[nodiscard]] static int print_versions(struct versions *versions, struct moment *older,
					struct moment *newer)
{
	struct comparison comparison = {.subject = versions->subject, .from = older, .to = newer};
	int found = 0;

	if (newer && newer->files.count == 0)
		print_version(versions, newer, 0);
	else if (newer)
		found = comparison_of_entries(&comparison, older->files.entries,
					      newer->files.entries);
	if (found >= 0)
		print_version(versions, older, (unsigned)found);
	return found < 0 ? found : 0;
}

/* ---- The walk -------------------------------------------------------------------------------- */

/* NEWER and CHANGES are nullptr for the present. */
static int print_step(void *arg, struct moment *older, struct moment *newer,
		      struct inventory *changes)
{
	struct versions *versions = arg;
	const bool exists = older->files.count > 0;

	if (exists && versions->kind == NEVER_SEEN)
		versions->kind = S_ISDIR(older->files.entries->attr.mode) ? OF_DIRECTORY : OF_FILE;
	if (versions->kind == OF_DIRECTORY && changes)
		print_changes(versions, older, changes);
	const int r = versions->kind == OF_FILE && exists ? print_versions(versions, older, newer)
							  : 0;
	return r == 0 && fflush(stdout) != 0 ? -errno : r; /* the next version may take a while */
}

int versions_list(struct subject *subject, const struct versions_options *options,
		  struct reterr *err)
{
	const uint64_t limit = options->limit ? options->limit : LIMIT_DEFAULT;
	struct versions versions = {.subject = subject,
				    .print.json = options->json,
				    .to_terminal = !options->json && isatty(STDOUT_FILENO)};
	CLEANUP(timeline_close)
	struct timeline timeline = {.subject = subject,
				    .limit = options->local ? 0 : limit,
				    .fn = print_step,
				    .arg = &versions};
	char time[UTC_TEXT_SIZE], advice[TIMELINE_ADVICE_SIZE];

	int r = subject_imply_records(subject);
	if (r >= 0)
		r = timeline_open(&timeline, err);
	if (r < 0)
		return timeline_explain(r, err);
	print_begin(&versions.print);
	r = print_step(&versions, timeline_present(&timeline), nullptr, nullptr);
	if (r == 0)
		r = timeline_walk(&timeline, (int64_t)options->since_ns);
	print_end(&versions.print, r);
	if (r < 0)
		return timeline_explain(r, err);
	if (timeline.bucket_error)
		return reterr_set(err, -EIO,
				  "the list is incomplete; --local lists only the snapshots");
	if (versions.kind == NEVER_SEEN)
		return reterr_set(err, -ENOENT,
				  "it does not exist, and no earlier version was found%s",
				  timeline_advice(&timeline, advice));
	if (versions.has_summed_up)
		(void)puts("\nto see every change, name a subdirectory, or pipe this into `less`");
	if (timeline.reached_ns == 0)
		log_warning("no earlier state was found%s", timeline_advice(&timeline, advice));
	else if (timeline.oldest_ns && timeline.limit == 0)
		log_warning("the bucket was searched for the newest %" PRIu64
			    " versions; --limit finds more",
			    limit);
	else if (options->since_ns && (uint64_t)timeline.reached_ns > options->since_ns)
		log_warning("the history begins at %s",
			    utc_format((uint64_t)timeline.reached_ns, time));
	return 0;
}
