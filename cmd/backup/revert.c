/* protofs revert: brings back an earlier version of files, records or directories. */
#include "admin/history/revert.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/undo/rewind.h"
#include "base/array.h"
#include "base/text/utc.h"
#include "cmd/backup/versions.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "cmd/undo/show.h"
#include "cmd/undo/show_plan.h"
#include "cmd/undo/steps.h"
#include "process/inherited.h"
#include "process/interrupt.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "tree/snapshot/snapshot_atoms.h"

enum { OPTION_EXCLUDE = 256, OPTION_AT };

struct revert_args {
	char **paths;
	size_t path_count;
	struct {
		const char **patterns;
		size_t count, capacity;
	} excluded;
	struct revert_options options;
	const char *at_name; /* a snapshot that --at has named */
	bool no_records, dry_run, json, yes;
};

/* ---- Arguments ------------------------------------------------------------------------------- */

static void args_done(struct revert_args *args)
{
	free((void *)args->excluded.patterns);
}

static error_t parse_revert(int key, char *arg, struct argp_state *state)
{
	struct revert_args *args = state->input;

	if (key == ARGP_KEY_NO_ARGS) {
		argp_error(state, "an argument is missing");
	} else if (key == ARGP_KEY_ARGS) {
		args->paths = state->argv + state->next;
		args->path_count = (size_t)(state->argc - state->next);
	} else if (key == OPTION_AT) {
		args->at_name = time_spec_is_name(arg) ? arg : nullptr;
		args->options.at_ns = args->at_name ? 0 : at_argument(state, "at", arg);
	} else if (key == OPTION_EXCLUDE) {
		if (!*arg)
			argp_error(state, "--exclude is empty");
		return -ARRAY_APPEND(&args->excluded, patterns, arg);
	} else {
		return ARGP_ERR_UNKNOWN;
	}
	return 0;
}

static void check_revert(struct argp_state *state)
{
	struct revert_args *args = state->input;
	struct revert_options *options = &args->options;
	bool is_empty = options->to && !*options->to;

	for (size_t i = 0; i < args->path_count; i++)
		is_empty |= !*args->paths[i];
	if (is_empty)
		argp_error(state, "a path is empty");
	if (options->to && strcmp(options->to, "-") == 0)
		argp_error(state,
			   "--to takes a path, not standard output; write ./- for that name");
	if ((options->at_ns || args->at_name) && options->snapshot)
		argp_error(state, "--at cannot be combined with --snapshot");
	if (args->at_name)
		options->snapshot = args->at_name;
	if (options->earlier && (options->at_ns || options->snapshot || options->missing))
		argp_error(state,
			   "--earlier cannot be combined with --at, --snapshot or --missing");
	if (options->missing && options->to)
		argp_error(state, "--missing cannot be combined with --to");
}

/* ---- Output ---------------------------------------------------------------------------------- */

static void print_changes(struct json_writer *w, const struct revert *revert)
{
	char shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < revert->changes.count; i++) {
		const struct revert_change *change = &revert->changes.items[i];
		if (w)
			json_open(w, JSON_MAP);
		versions_print_change(w, change->change, revert_show(revert, change->path, shown),
				      (change->then ? change->then : change->now)->attr.mode);
		if (w)
			json_close(w, JSON_MAP);
	}
}

static void print_json(const struct revert *revert)
{
	struct json_writer w = json_line_begin(stdout);

	versions_print_state(&w, &revert->past);
	json_name_string(&w, "saved",
			 revert->saved == REVERT_IN_SNAPSHOT ? revert->saved_as : nullptr);
	json_name_string(&w, "saved_suffix",
			 revert->saved == REVERT_BESIDE ? revert->saved_as : nullptr);
	json_key(&w, "changes");
	json_open(&w, JSON_ARRAY);
	print_changes(&w, revert);
	json_close(&w, JSON_ARRAY);
	json_line_end(&w);
}

static void print_revert_command(FILE *out, const struct revert_args *args, const char *snapshot)
{
	(void)fputs("to undo this: protofs revert", out);
	for (size_t i = 0; i < args->path_count; i++) {
		(void)fputs(*args->paths[i] == '-' ? " ./" : " ", out);
		print_shell_word(out, args->paths[i]);
	}
	for (size_t i = 0; i < args->excluded.count; i++) {
		(void)fputs(" --exclude ", out);
		print_shell_word(out, args->excluded.patterns[i]);
	}
	(void)fprintf(out, "%s --snapshot %s\n", args->no_records ? " --no-records" : "", snapshot);
}

static void print_undo(FILE *out, const struct revert *revert, const struct revert_args *args)
{
	if (revert->saved == REVERT_IN_SNAPSHOT)
		print_revert_command(out, args, revert->saved_as);
	else if (revert->saved == REVERT_BESIDE)
		(void)fprintf(out, "replaced and removed files are kept with the suffix .%s\n",
			      revert->saved_as);
}

/* These go to stderr, since programs may read the last line of stdout. */
static void print_hints(const struct revert *revert, bool dry_run)
{
	const struct revert_options *options = &revert->options;

	if (fflush(stdout) != 0 || !log_shows(LOG_LEVEL_WARNING))
		return;
	if (!options->at_ns && !options->snapshot && !options->to && !dry_run)
		(void)fputs(options->missing
				    ? "to bring back what was deleted before that, repeat it\n"
				    : "to go further back, repeat it with --earlier\n",
			    stderr);
}

static void print_text(const struct revert *revert, const struct revert_args *args)
{
	const bool dry_run = args->dry_run;

	print_changes(nullptr, revert);
	(void)printf("%s the state of ", revert->changes.count == 0 ? "unchanged since"
					 : dry_run                  ? "would bring back"
								    : "brought back");
	versions_print_state(nullptr, &revert->past);
	(void)putchar('\n');
	print_undo(stdout, revert, args);
	print_hints(revert, dry_run);
}

static void print_failure(const struct revert *revert, const struct revert_args *args,
			  const char *path)
{
	if (path || args->path_count == 1)
		log_error("cannot revert '%s': %s", path ? path : args->paths[0],
			  revert->err->text);
	else
		log_error("cannot revert '%s' and %zu more: %s", args->paths[0],
			  args->path_count - 1, revert->err->text);
	if (revert->has_begun)
		(void)fputs("some files may have changed; to finish, repeat the command\n", stderr);
	print_undo(stderr, revert, args);
}

/* ---- The command ----------------------------------------------------------------------------- */

static void warn_of_root(void *, char change, const char *path)
{
	if (change == 'M' && strcmp(path, TREE_ROOT_PATH) == 0)
		log_warning(
			"the root has changed since the snapshot, and stays as it is; `protofs root set` publishes the old one");
}

/* RET_PATH is the one that has failed, if any. */
[[nodiscard]] static int open_subject(const struct revert_args *args, struct subject *subject,
				      const char **ret_path, struct reterr *err)
{
	*ret_path = args->paths[0];
	int r = subject_open(subject, *ret_path, err);
	for (size_t i = 1; r == 0 && i < args->path_count; i++) {
		*ret_path = args->paths[i];
		r = subject_add(subject, *ret_path, err);
	}
	if (r == -ENOTCONN || r == -ECONNABORTED)
		return reterr_set(
			err, r,
			"the daemon of its mount is gone: run `protofs umount`, and mount it again");
	if (r == 0)
		*ret_path = nullptr;
	for (size_t i = 0; r == 0 && i < args->excluded.count; i++)
		r = subject_exclude(subject, args->excluded.patterns[i]);
	return r;
}

/* Returns 1 if the journal is the source. With a time, it is only if no saved state is as exact. */
[[nodiscard]] static int try_journal(struct rewind *journal)
{
	struct revert *revert = journal->revert;
	const int64_t at_ns = (int64_t)revert->options.at_ns;

	if (revert->options.snapshot)
		return 0;
	const int chosen = at_ns ? revert_choose(revert) : 0;
	if ((chosen < 0 && chosen != -ERANGE && chosen != -EACCES) ||
	    (at_ns && revert->past.time_ns >= at_ns))
		return chosen;
	const struct reterr why = *revert->err;
	*revert->err = (struct reterr){};
	const int r = rewind_plan(journal);
	if (r == 0)
		*revert->err = why;
	return r == 0 ? chosen : r;
}

[[nodiscard]] static int refuse_conflicts(const struct rewind *journal)
{
	const struct undo_plan *plan = &journal->plan;
	const size_t count = journal->revert->options.to ? 0 : undo_plan_count(plan).conflicts;
	bool is_open = false;

	if (count == 0)
		return 0;
	for (size_t i = 0; i < plan->count; i++)
		is_open |= plan->actions[i]->conflict == CONFLICT_OPEN;
	log_error("%s in the way:", count == 1 ? "this is" : "these are");
	show_plan(stderr, plan, PART_CONFLICTS, false);
	return reterr_set(
		journal->revert->err, is_open ? -ETXTBSY : -EEXIST,
		"nothing was changed, because of %s: %s",
		count == 1 ? "that conflict" : "those conflicts",
		is_open ? "stop the program, or use --exclude or --force"
			: "use --exclude, --missing or --to, or choose a state with --at");
}

[[nodiscard]] static int plan(const struct revert_args *args, struct rewind *journal)
{
	struct revert *revert = journal->revert;
	struct subject *subject = revert->subject;
	const bool has_records = !args->no_records && !*subject->paths[0].path &&
				 target_snapshot_holds_names(subject->target);

	if (has_records && args->options.to)
		log_warning("--to copies only the files: name " TREE_RECORDS_PATH
			    " to copy the records");
	int r = has_records && !args->options.to ? subject_imply_records(subject) : 0;
	if (r >= 0)
		r = revert_begin(revert);
	if (r == 0)
		r = try_journal(journal);
	if (r != 0)
		return r < 0 ? r : refuse_conflicts(journal);
	r = revert_read_present(revert);
	if (r == 0 && !args->options.at_ns)
		r = revert_choose(revert);
	if (r == 0)
		r = revert_plan(revert);
	if (r == 0 && has_records && !args->options.to && revert->past.source == MOMENT_SNAPSHOT)
		(void)target_snapshot_diff(subject->target, revert->past.snapshot, nullptr,
					   warn_of_root, nullptr, &(struct reterr){});
	return r < 0 ? r : revert_check(revert);
}

/* Lists what the user stands to lose, in a form that fits on a screen. */
static void print_losses(const struct revert *revert)
{
	constexpr size_t SHOWN_MAX = 20;
	char shown[SUBJECT_SHOWN_SIZE];
	size_t count = 0;

	for (size_t i = 0; i < revert->changes.count; i++) {
		const struct revert_change *change = &revert->changes.items[i];
		if (change->change != '+' && count++ < SHOWN_MAX)
			log_error("would %s '%s'", change->change == '-' ? "delete" : "change",
				  revert_show(revert, change->path, shown));
	}
	if (count > SHOWN_MAX)
		log_error("and %zu more, which --dry-run lists", count - SHOWN_MAX);
}

/* Prints the command that does the same, and whose meaning no later change can alter. */
static void print_undo_command(const struct revert_args *args, const struct rewind *journal)
{
	CLEANUP(buf_done) struct buf steps = {.max = SIZE_MAX};

	if (!journal->undoes_command || args->excluded.count > 0 || args->no_records ||
	    steps_append_selected(&journal->changes, &steps) < 0)
		return;
	(void)fprintf(stderr, "To do this: protofs undo %s", (const char *)steps.data);
	for (size_t i = 0; i < args->path_count; i++) {
		const char *path = args->paths[i];
		(void)fputs(*path == '-' || !path[strspn(path, "0123456789,+-")] ? " ./" : " ",
			    stderr);
		print_shell_word(stderr, path);
	}
	(void)fprintf(stderr, "%s --yes%s\n", args->options.force ? " --force" : "",
		      undo_plan_count(&journal->plan).removals > 0 ? " --remove" : "");
}

/* Programs have gone on while the user was reading. */
[[nodiscard]] static int plan_again(struct rewind *journal)
{
	struct revert *revert = journal->revert;
	const uint64_t hash = undo_plan_count(&journal->plan).hash, step = revert->past.step;

	revert_forget_plan(revert);
	const int r = rewind_plan(journal);
	if (r > 0 && undo_plan_count(&journal->plan).hash == hash && revert->past.step == step)
		return 0;
	return r < 0 ? r
		     : reterr_set(
			       revert->err, -EAGAIN,
			       "files have changed while it was asking, so nothing was changed: repeat the command");
}

[[nodiscard]] static int confirm(const struct revert_args *args, struct rewind *journal)
{
	const struct revert *revert = journal->revert;
	const bool is_of_journal = revert->past.source == MOMENT_JOURNAL;
	const bool can_ask = isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
	char time[UTC_TEXT_SIZE], by[4 * SHOWN_TEXT_SIZE];

	(void)utc_format((uint64_t)revert->past.time_ns, time);
	print_losses(revert);
	if (is_of_journal)
		log_error("the changes begin with %s", show_change(journal->plan.first, by));
	if (is_of_journal && !can_ask)
		print_undo_command(args, journal);
	if (!can_ask)
		return reterr_set(
			revert->err, -ECANCELED,
			"it would go back to %s; %s. Nothing was changed. Add --yes to do it, "
			"--missing to bring back only what is gone, or --at TIME to choose a state from `protofs history`",
			time, revert->doubt);
	(void)fprintf(stderr, "This goes back to %s; %s.\n", time, revert->doubt);
	if (print_ask("Go on?"))
		return is_of_journal ? plan_again(journal) : 0;
	return reterr_set(
		revert->err, -ECANCELED,
		"nothing was changed. --missing brings back only what is gone, and --at TIME chooses a state");
}

static int revert_main(int argc, char **argv)
{
	CLEANUP(settings_done) struct settings settings = {};
	CLEANUP(subject_close) struct subject subject = {.settings = &settings};
	CLEANUP(args_done) struct revert_args args = {};
	const char *failed_path = nullptr;
	struct reterr err = {};

	args_parse(&command_revert, argc, argv, &args);
	inherited_limits();
	(void)prctl(PR_SET_NAME, REVERT_PROGRAM);
	CLEANUP(revert_done)
	struct revert revert = {.subject = &subject, .options = args.options, .err = &err};
	CLEANUP(rewind_done) struct rewind journal = {.revert = &revert};
	int r = open_subject(&args, &subject, &failed_path, &err);
	if (r == 0)
		r = plan(&args, &journal);
	if (r == 0 && (args.dry_run || revert.past.source == MOMENT_JOURNAL))
		r = revert_check_writable(&revert);
	if (r == 0 && revert.doubt && !args.dry_run && !args.yes)
		r = confirm(&args, &journal);
	if (r == 0 && !args.dry_run)
		r = revert.past.source == MOMENT_JOURNAL ? rewind_apply(&journal, interrupt_catch())
							 : revert_apply(&revert, interrupt_catch());
	if (r == -EINTR)
		interrupt_raise();
	if (timeline_explain(r, &err) < 0)
		print_failure(&revert, &args, failed_path);
	else if (args.json)
		print_json(&revert);
	else
		print_text(&revert, &args);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static const struct command_option revert_options[] = {
	{"at", OPTION_AT, "TIME", 0, AT_HELP, nullptr},
	{"snapshot", 's', "NAME", 0, "Use this snapshot", FIELD(revert_args, options.snapshot)},
	{"earlier", 0, nullptr, 0, "After a revert, go one version further back",
	 FIELD(revert_args, options.earlier)},
	{"missing", 0, nullptr, 0, "Only bring back what is gone",
	 FIELD(revert_args, options.missing)},
	{"exclude", OPTION_EXCLUDE, "PATTERN", 0,
	 "Leave this path alone, or the names that match; may be repeated", nullptr},
	{"to", 0, "DEST", 0, "Write to the new path DEST, and leave PATH as it is",
	 FIELD(revert_args, options.to)},
	{"dry-run", 'n', nullptr, 0, "Only list what would change", FIELD(revert_args, dry_run)},
	{"yes", 'y', nullptr, 0, "Do not ask before changes that may undo other work",
	 FIELD(revert_args, yes)},
	{"touch", 0, nullptr, 0, "Give all files that return the current time, also deleted ones",
	 FIELD(revert_args, options.touch)},
	{"force", 0, nullptr, 0, "Also replace files that a program has open for writing",
	 FIELD(revert_args, options.force)},
	{"local", 0, nullptr, 0, "Use only the journal and the snapshots, and not the bucket",
	 FIELD(revert_args, options.local)},
	{"no-records", 0, nullptr, 0, "If PATH is the mountpoint, leave the records as they are",
	 FIELD(revert_args, no_records)},
	{"discard", 0, nullptr, 0, "Take no snapshot of the current state",
	 FIELD(revert_args, options.discard)},
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(revert_args, json)},
	{},
};

const struct command command_revert = {
	.name = "revert",
	.summary = "bring back files, records or directories",
	.usage = "PATH...",
	.doc = "Return each PATH, in a mount, to its previous version, also after its deletion. That "
	       "comes from the journal of the last day, or else from a snapshot or the bucket.\v"
	       "In a directory, revert undoes the last command that has destroyed something there. With "
	       "--at or --snapshot, or if the journal has no such command, the whole directory goes back. "
	       "Unless you have chosen the state, revert asks before it changes or deletes a file in a "
	       "directory, and a script needs --yes. What it replaces is first saved in a snapshot. If a "
	       "file is open for writing, or something else is in the way, nothing changes. `protofs "
	       "history PATH` lists the versions.",
	.examples = {"revert /srv/data/notes.txt",
		     "revert /srv/data/site --at '2 hours ago' --dry-run",
		     "revert /srv/data/site --missing --exclude node_modules",
		     "revert /srv/data/atoms/by-name/ada.json --to /tmp/ada.json"},
	.options = revert_options,
	.common = "at snapshot earlier missing exclude to dry-run yes",
	.parser = parse_revert,
	.check = check_revert,
	.run = revert_main,
};
