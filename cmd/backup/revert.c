/* protofs revert: brings back an earlier version of a file, a record or a directory. */
#include "admin/history/revert.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "admin/target/snapshots.h"
#include "cmd/backup/versions.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "process/inherited.h"
#include "process/interrupt.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "tree/snapshot_atoms.h"

struct revert_args {
	const char *path;
	struct revert_options options;
	bool no_records, dry_run, json;
};

static void check_revert(struct argp_state *state)
{
	const struct revert_args *args = state->input;

	if (!*args->path || (args->options.to && !*args->options.to))
		argp_error(state, "a path is empty");
	if (args->options.at_ns && args->options.snapshot)
		argp_error(state, "--at cannot be combined with --snapshot");
}

static void print_list(struct json_writer *w, const char *dest, const struct inventory *changes)
{
	for (size_t i = 0; i < changes->count; i++) {
		if (w)
			json_open(w, JSON_MAP);
		versions_print_change(w, dest, &changes->entries[i]);
		if (w)
			json_close(w, JSON_MAP);
	}
}

static void print_changes(struct json_writer *w, const struct revert *revert,
			  const struct revert *records, const char *dest)
{
	char path[PATH_MAX];

	print_list(w, dest, &revert->changes);
	print_list(w, versions_records_path(dest, path), &records->changes);
}

static void print_json(const struct revert *revert, const struct revert *records, const char *dest,
		       const char *saved)
{
	struct json_writer w = json_line_begin(stdout);

	versions_print_state(&w, &revert->past);
	json_name_string(&w, "saved", revert->saved == REVERT_IN_SNAPSHOT ? saved : NULL);
	json_name_string(&w, "saved_suffix", revert->saved == REVERT_BESIDE ? saved : NULL);
	json_key(&w, "changes");
	json_open(&w, JSON_ARRAY);
	print_changes(&w, revert, records, dest);
	json_close(&w, JSON_ARRAY);
	json_line_end(&w);
}

static void print_text(const struct revert *revert, const struct revert *records, const char *dest,
		       bool dry_run)
{
	print_changes(NULL, revert, records, dest);
	(void)printf("%s the state of ", revert->changes.count + records->changes.count == 0
						 ? "unchanged since"
					 : dry_run ? "would bring back"
						   : "brought back");
	versions_print_state(NULL, &revert->past);
}

static void print_undo(FILE *out, const struct revert *revert, const char *saved)
{
	if (revert->saved == REVERT_IN_SNAPSHOT)
		(void)fprintf(out, "to undo this, revert it with --snapshot %s\n", saved);
	else if (revert->saved == REVERT_BESIDE)
		(void)fprintf(out, "replaced and removed files are kept with the suffix .%s\n",
			      saved);
}

static void warn_of_root(void *arg, char change, const char *path)
{
	(void)arg;
	if (change == 'M' && strcmp(path, TREE_ROOT_PATH) == 0)
		log_warning(
			"the root has changed since the snapshot, and stays as it is; `protofs root set` publishes the old one");
}

static int plan_top(struct revert *revert, struct revert *records, struct reterr *err)
{
	if (revert->options.to) {
		log_warning("--to copies only the files: name " TREE_RECORDS_PATH
			    " to copy the records");
		return revert_plan(revert, err);
	}
	const int r = revert_plan_both(revert, records, err);
	if (r == 0 && revert->past.source == MOMENT_SNAPSHOT)
		(void)!target_snapshot_diff(revert->subject->target, revert->past.snapshot, NULL,
					    warn_of_root, NULL, &(struct reterr){0});
	return r;
}

/* One snapshot saves both. */
static int apply(struct revert *revert, struct revert *records, const char *saved,
		 struct reterr *err)
{
	const atomic_int *stop = interrupt_catch();

	int r = revert_apply(revert, saved, stop, err);
	records->options.discard |= revert->saved == REVERT_IN_SNAPSHOT;
	if (r == 0)
		r = revert_apply(records, saved, stop, err);
	if (revert->saved == REVERT_UNSAVED)
		revert->saved = records->saved;
	return r;
}

static int revert_main(int argc, char **argv)
{
	CLEANUP(settings_done) struct settings settings = {0};
	CLEANUP(subject_close) struct subject subject = {.settings = &settings};
	char saved[TARGET_SNAPSHOT_NAME_SIZE] = "";
	struct subject of_records = {0};
	struct revert_args args = {0};
	struct reterr err = {0};

	args_parse(&command_revert, argc, argv, &args);
	inherited_limits();
	CLEANUP(revert_done) struct revert revert = {.subject = &subject, .options = args.options};
	CLEANUP(revert_done)
	struct revert records = {.subject = &of_records, .options = args.options};
	int r = subject_open(&subject, args.path, &err);
	if (r == 0)
		r = !args.no_records && subject_records(&subject, &of_records)
			    ? plan_top(&revert, &records, &err)
			    : revert_plan(&revert, &err);
	if (r == 0 && !args.dry_run)
		r = apply(&revert, &records, target_snapshot_name("before-revert-", saved), &err);
	if (r == -EINTR)
		interrupt_raise();
	const char *dest = args.options.to ? revert.dest : args.path;
	if (timeline_explain(r, &err) < 0) {
		log_error("cannot revert '%s': %s", args.path, err.text);
		print_undo(stderr, &revert, saved);
	} else if (args.json) {
		print_json(&revert, &records, dest, saved);
	} else {
		print_text(&revert, &records, dest, args.dry_run);
		print_undo(stdout, &revert, saved);
	}
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static const struct command_option revert_options[] = {
	AT_OPTION(revert_args, options.at_ns),
	{"snapshot", 's', "NAME", 0, "Use this snapshot", FIELD(revert_args, options.snapshot)},
	{"to", 0, "DEST", 0, "Write to the new path DEST, and leave PATH as it is",
	 FIELD(revert_args, options.to)},
	{"dry-run", 'n', NULL, 0, "Only list what would change", FIELD(revert_args, dry_run)},
	{"local", 0, NULL, 0, "Use only the snapshots, and not the bucket",
	 FIELD(revert_args, options.local)},
	{"no-records", 0, NULL, 0, "If PATH is the mountpoint, leave the records as they are",
	 FIELD(revert_args, no_records)},
	{"discard", 0, NULL, 0, "Do not save the current state for an undo",
	 FIELD(revert_args, options.discard)},
	{"json", 'j', NULL, 0, "Print JSON", FIELD(revert_args, json)},
	{0},
};

const struct command command_revert = {
	.name = "revert",
	.summary = "bring back a file, record or directory",
	.usage = "PATH",
	.doc = "Return PATH, in a mount, to its previous version, also after its deletion. The "
	       "version comes from a snapshot or from the bucket.\v"
	       "A directory also loses the files that were added since. The current state is first "
	       "saved as a snapshot, so that another revert can undo this one. `protofs history "
	       "PATH` lists the versions.",
	.examples = {"revert /srv/data/notes.txt",
		     "revert /srv/data/site --at '2 hours ago' --dry-run",
		     "revert /srv/data/atoms/by-name/ada.json --to /tmp/ada.json"},
	.options = revert_options,
	.arguments = FIELD(revert_args, path),
	.check = check_revert,
	.run = revert_main,
};
