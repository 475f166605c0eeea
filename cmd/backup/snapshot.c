/* protofs snapshot: creates, lists, compares, restores and deletes snapshots. */
#include <stdio.h>
#include <unistd.h>

#include "admin/history/moment.h"
#include "admin/target/snapshots.h"
#include "base/clock.h"
#include "base/model/errors.h"
#include "base/text/text_size.h"
#include "base/text/utc.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "codec/time_spec.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct snapshot_args {
	const struct action *action;
	struct args_action words;
	char **names;
	int name_count;
	bool json, atoms, discard, dry_run, claim;
};

struct action {
	int (*run)(struct target *target, const struct snapshot_args *args, struct reterr *err);
	enum target_access access;
	const char *failure; /* "cannot FAILURE 'WHERE'" */
};

/* ---- Output ---------------------------------------------------------------------------------- */

struct listing {
	struct print print;
	uint64_t previous_ns;
};

/*
 * Each time selects its snapshot in --at. There, a whole second stands for the first one within it that
 * is no rescue, so the others need their fraction. At a terminal, all are rounded up to microseconds.
 */
static void print_row(struct listing *listing, const struct target_snapshot *snapshot)
{
	const bool to_terminal = isatty(STDOUT_FILENO);
	const bool is_first = !moment_names_rescue(snapshot->name) &&
			      snapshot->time_ns / SECOND_NS != listing->previous_ns / SECOND_NS;
	char time[TIME_SPEC_SIZE], size[TEXT_SIZE_LENGTH];

	if (!listing->print.any)
		(void)printf("%-*s  %10s  %-8s  NAME\n", to_terminal ? 26 : 20, "CREATED",
			     "EXCLUSIVE", "BY");
	listing->print.any = true;
	if (is_first)
		listing->previous_ns = snapshot->time_ns;
	if (to_terminal)
		(void)fputs(time_spec_format(snapshot->time_ns + MICROSECOND_NS - 1, 6, time),
			    stdout);
	else
		(void)printf(is_first ? "%.19sZ" : "%s", utc_format(snapshot->time_ns, time));
	(void)printf("  %10s  %-8s  ", text_size(snapshot->exclusive, size),
		     snapshot->undo        ? "undo"
		     : snapshot->scheduled ? "schedule"
					   : "user");
	print_name(snapshot->name);
}

static void print_snapshot(void *arg, const struct target_snapshot *snapshot)
{
	struct listing *listing = arg;
	struct print *print = &listing->print;
	char time[UTC_TEXT_SIZE];

	if (!print->json) {
		print_row(listing, snapshot);
		return;
	}
	struct json_writer w = print_next(print);
	print_json_name(&w, "name", snapshot->name);
	json_name_string(&w, "time", utc_format(snapshot->time_ns, time));
	json_name_uint(&w, "exclusive_bytes", snapshot->exclusive);
	json_name_bool(&w, "scheduled", snapshot->scheduled);
	json_name_bool(&w, "undo", snapshot->undo);
	json_close(&w, JSON_MAP);
}

static void print_change(void *arg, char change, const char *path)
{
	struct print *print = arg;

	if (!print->json) {
		print_path_change(nullptr, change, path);
		return;
	}
	struct json_writer w = print_next(print);
	print_path_change(&w, change, path);
	json_close(&w, JSON_MAP);
}

/* ---- Actions --------------------------------------------------------------------------------- */

static int run_create(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	char generated[TARGET_SNAPSHOT_NAME_SIZE];
	const char *name = args->name_count ? args->names[0] : target_snapshot_name("", generated);

	int r = target_snapshot_create(target, name, err);
	if (r == 0 && args->json) {
		struct json_writer w = json_line_begin(stdout);
		print_json_name(&w, "name", name);
		json_line_end(&w);
	} else if (r == 0) {
		print_name(name);
	}
	return r;
}

static int run_list(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	struct listing listing = {.print.json = args->json};

	print_begin(&listing.print);
	int r = target_snapshot_list(target, print_snapshot, &listing, err);
	print_end(&listing.print, r);
	return r;
}

static int run_diff(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	struct print print = {.json = args->json};

	print_begin(&print);
	int r = target_snapshot_diff(target, args->names[0],
				     args->name_count > 1 ? args->names[1] : nullptr, print_change,
				     &print, err);
	print_end(&print, r);
	return r;
}

static int run_rollback(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	char generated[TARGET_SNAPSHOT_NAME_SIZE];
	const char *saved = args->discard ? nullptr
					  : target_snapshot_name("before-rollback-", generated);
	struct reterr cause = {};

	int r = target_snapshot_rollback(target, args->names[0], saved, args->atoms, err);
	if (r < 0)
		return r;
	if (args->json) {
		struct json_writer w = json_line_begin(stdout);
		print_json_name(&w, "name", args->names[0]);
		json_name_string(&w, "saved", saved);
		json_line_end(&w);
	} else {
		(void)fputs("rolled back to ", stdout);
		print_name(args->names[0]);
		if (saved)
			(void)printf("the previous state is the snapshot %s\n", saved);
	}
	(void)fflush(stdout); /* the upload may be long, or be interrupted */
	r = target_direct_upload(target, &cause);
	if (r == -ERR_UPLOAD_OFF) /* the change waits with all other data */
		return 0;
	return r < 0 ? reterr_set(
			       err, r,
			       "it is durable on this disk, but the bucket lacks it until the next mount: %s",
			       store_why(&cause, r))
		     : 0;
}

static int run_delete(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	struct print print = {.json = args->json};
	int r = 0;

	print_begin(&print);
	for (int i = 0; r == 0 && i < args->name_count; i++) {
		r = target_snapshot_delete(target, args->names[i], err);
		if (r < 0 || !args->json)
			continue;
		struct json_writer w = print_next(&print);
		print_json_name(&w, "name", args->names[i]);
		json_close(&w, JSON_MAP);
	}
	print_end(&print, 0); /* the list of what was deleted is complete even after a failure */
	return r;
}

static int run_measure(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	char size[TEXT_SIZE_LENGTH];
	uint64_t freed;

	int r = target_snapshot_freed(target, args->names, (size_t)args->name_count, &freed, err);
	if (r == 0 && args->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "freed_bytes", freed);
		json_line_end(&w);
	} else if (r == 0) {
		(void)printf("would free %s\n", text_size(freed, size));
	}
	return r;
}

static const struct action measure = {run_measure, TARGET_READ, "measure snapshots of"};

/* In the order of the usage. */
static const struct action actions[] = {
	{run_create, TARGET_WRITE, "create a snapshot of"},
	{run_list, TARGET_READ, "list the snapshots of"},
	{run_diff, TARGET_READ, "compare snapshots of"},
	{run_rollback, TARGET_UPLOAD, "complete the rollback of"},
	{run_delete, TARGET_WRITE, "delete a snapshot of"},
};

/* ---- Arguments ------------------------------------------------------------------------------- */

static void take_arguments(struct argp_state *state)
{
	struct snapshot_args *args = state->input;

	args->action = &actions[args->words.index];
	args->names = args->words.arguments;
	args->name_count = (int)args->words.count;
	if (args->atoms && args->action->run != run_rollback)
		argp_error(state, "--atoms applies only to rollback");
	if (args->discard && args->action->run != run_rollback)
		argp_error(state, "--discard applies only to rollback");
	if (args->dry_run && args->action->run != run_delete)
		argp_error(state, "--dry-run applies only to delete");
	if (args->dry_run)
		args->action = &measure;
	for (int i = 0; i < args->name_count; i++)
		if (!target_snapshot_name_is_valid(args->names[i]))
			argp_error(
				state,
				"'%s' is not a valid snapshot name: use a file name of up to 255 bytes, without '/'",
				args->names[i]);
}

static int snapshot_main(int argc, char **argv)
{
	struct snapshot_args args = {};
	struct reterr err = {};
	struct target *target;
	char top[PATH_MAX];

	args_parse(&command_snapshot, argc, argv, &args);
	if (args.action->run == run_list)
		args.words.where = locate_top(args.words.where, top);
	const int code =
		target_open_claimed(args.words.where, args.action->access, args.claim, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	return target_end(target, args.action->run(target, &args, &err), args.action->failure,
			  &err);
}

static const struct command_option snapshot_options[] = {
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(snapshot_args, json)},
	{"atoms", 0, nullptr, 0, "rollback: also revert the records, and publish the old root",
	 FIELD(snapshot_args, atoms)},
	{"discard", 0, nullptr, 0, "rollback: do not save the current state as a snapshot",
	 FIELD(snapshot_args, discard)},
	{"dry-run", 'n', nullptr, 0, "delete: only print what the snapshots would free together",
	 FIELD(snapshot_args, dry_run)},
	CLAIM_OPTION(snapshot_args),
	{},
};

const struct command command_snapshot = {
	.name = "snapshot",
	.summary = "create, list, compare, roll back or delete snapshots",
	.usage =
		"create WHERE [NAME]\nlist WHERE\ndiff WHERE FROM [TO]\nrollback STORE NAME\ndelete WHERE NAME...",
	.doc = "Manage read-only snapshots of all files, the records and the root. A mount "
	       "shows them in .protofs/snap/.\v"
	       "Actions:\n"
	       "  create    take a snapshot; the default NAME is the current time\n"
	       "  list      list the snapshots, and the space that only each one uses\n"
	       "  diff      list paths that were added (+), removed (-) or modified (M)\n"
	       "  rollback  revert the files of an unmounted store; all snapshots are kept\n"
	       "  delete    delete snapshots; `gc --atoms --compact` then frees their records",
	.examples = {"snapshot create /srv/data before-upgrade",
		     "snapshot diff /srv/data before-upgrade",
		     "snapshot rollback /srv/store before-upgrade"},
	.options = snapshot_options,
	.arguments = FIELD(snapshot_args, words),
	.check = take_arguments,
	.run = snapshot_main,
};
