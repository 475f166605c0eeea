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

#include "base/text/utc.h"
#include "cmd/backup/versions_file.h"
#include "cmd/common/print.h"
#include "process/log.h"

constexpr int LIMIT_DEFAULT = 20;

struct versions {
	const struct subject *subject;
	struct print print;
	bool to_terminal;
	bool has_summed_up;
	enum { NEVER_SEEN, OF_FILE, OF_DIRECTORY } kind;
	struct versions_file file;
};

static void versions_done(struct versions *versions)
{
	versions_file_done(&versions->file);
}

/* ---- The changes of a directory -------------------------------------------------------------- */

static void print_changes(struct versions *versions, const struct moment *older,
			  struct inventory *changes)
{
	struct print *print = &versions->print;
	char shown[SUBJECT_SHOWN_SIZE];

	if (!print->json) {
		(void)fputs(print->any ? "\nafter " : "after ", stdout);
		versions_print_state(nullptr, older);
		(void)putchar('\n');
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

/* For a missing directory that no saved state has: what the command that has removed it has deleted there. */
[[nodiscard]] static int print_removal(struct versions *versions)
{
	const struct versions_file *file = &versions->file;
	const struct past_version *last = file->past.count > 1 ? &file->past.items[1] : nullptr;
	CLEANUP(inventory_done) struct inventory removed = {};
	const struct change *first = nullptr;
	int r = 0;

	if (!last || !last->exists || last->ended->time_ns <= (int64_t)file->options->since_ns)
		return 0;
	for (size_t i = 0; r == 0 && i < file->changes.count; i++) {
		const struct change *change = file->changes.items[i];
		if ((change != last->ended && change->kind != JOURNAL_REMOVED) ||
		    change->step->command != last->ended->step->command ||
		    !subject_covers(file->subject, change->path))
			continue;
		first = first ? first : change;
		r = inventory_add(
			&removed,
			(struct inventory_entry){.change = '-', .attr.mode = change->mode},
			change->path);
	}
	inventory_sort(&removed);
	if (r == 0 && first)
		print_changes(versions,
			      &(struct moment){.source = MOMENT_JOURNAL,
					       .time_ns = first->time_ns - 1,
					       .next_ns = first->time_ns,
					       .step = first->step->number},
			      &removed);
	return r;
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
	if (versions->kind == OF_DIRECTORY && versions->file.options->diff)
		return -EISDIR;
	const int r = versions->kind == OF_DIRECTORY
			      ? 0
			      : versions_file_print(&versions->file, older, newer);
	return r == 0 && fflush(stdout) != 0 ? -errno : r; /* the next version may take a while */
}

/* Says what the list lacks. */
static void print_remarks(const struct versions *versions, const struct timeline *timeline,
			  uint64_t limit)
{
	const struct versions_options *options = versions->file.options;
	const bool has_only_journal = timeline->reached_ns == 0 &&
				      (versions->file.listed > 0 ||
				       (versions->kind == OF_DIRECTORY && versions->print.any));
	char time[UTC_TEXT_SIZE], advice[TIMELINE_ADVICE_SIZE];

	if (versions->has_summed_up)
		(void)puts("\nto see every change, name a subdirectory, or pipe this into `less`");
	if (timeline->reached_ns == 0 && !has_only_journal)
		log_warning("no earlier state was found%s", timeline_advice(timeline, advice));
	else if (timeline->oldest_ns && timeline->limit == 0)
		log_warning("the bucket was searched for the newest %" PRIu64
			    " versions; --limit finds more",
			    limit);
	else if (options->since_ns && (uint64_t)timeline->reached_ns > options->since_ns)
		log_warning("the history begins at %s",
			    utc_format((uint64_t)timeline->reached_ns, time));
	if (versions->kind != OF_DIRECTORY || !versions->file.has_journal || options->json ||
	    timeline->reached_ns == 0 || fflush(stdout) != 0 || !log_shows(LOG_LEVEL_WARNING))
		return;
	(void)fputs("for each command of the last day, also between these states: protofs log ",
		    stderr);
	print_shell_word(stderr, versions->subject->paths->shown);
	(void)fputc('\n', stderr);
}

[[nodiscard]] static int print_all(struct versions *versions, struct timeline *timeline,
				   struct reterr *err)
{
	int r = versions_file_open(&versions->file, timeline_present(timeline));
	if (r < 0)
		return r;
	if (r > 0)
		versions->kind = S_ISDIR((unsigned)r) ? OF_DIRECTORY : OF_FILE;
	print_begin(&versions->print);
	r = print_step(versions, timeline_present(timeline), nullptr, nullptr);
	if (r == 0)
		r = timeline_walk(timeline, (int64_t)versions->file.options->since_ns);
	if (r == 0 && versions->kind == OF_FILE)
		r = versions_file_finish(&versions->file);
	if (r == 0 && versions->kind == OF_DIRECTORY && !versions->print.any)
		r = print_removal(versions);
	print_end(&versions->print, r);
	return r == -EISDIR ? reterr_set(err, r, "--diff needs a file, and this is a directory")
			    : r;
}

int versions_list(struct subject *subject, const struct versions_options *options,
		  struct reterr *err)
{
	const uint64_t limit = options->limit ? options->limit : LIMIT_DEFAULT;
	const bool to_terminal = !options->json && isatty(STDOUT_FILENO);
	CLEANUP(versions_done)
	struct versions versions = {
		.subject = subject,
		.print.json = options->json,
		.to_terminal = to_terminal,
		.file = {subject, options, &versions.print, err, .to_terminal = to_terminal}};
	CLEANUP(timeline_close)
	struct timeline timeline = {.subject = subject,
				    .limit = options->local ? 0 : limit,
				    .fn = print_step,
				    .arg = &versions};
	char advice[TIMELINE_ADVICE_SIZE];

	int r = subject_imply_records(subject);
	if (r >= 0)
		r = timeline_open(&timeline, err);
	if (r >= 0)
		r = print_all(&versions, &timeline, err);
	if (r < 0)
		return timeline_explain(r, err);
	if (timeline.bucket_error)
		return reterr_set(err, -EIO,
				  "the list is incomplete; --local lists only the snapshots");
	if (versions.kind == NEVER_SEEN || (versions.kind == OF_FILE && !versions.print.any))
		return reterr_set(err, -ENOENT,
				  "it does not exist, and no earlier version was found%s",
				  timeline_advice(&timeline, advice));
	print_remarks(&versions, &timeline, limit);
	return 0;
}
