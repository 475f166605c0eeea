/* protofs snapshot: creates, lists, compares, restores and deletes snapshots. */
#include <stdio.h>
#include <string.h>

#include "admin/target/snapshots.h"
#include "base/clock.h"
#include "base/text_size.h"
#include "base/utc.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "store/store.h"

enum { KEY_DISCARD = 256, GENERATED_NAME_SIZE = 64 };

struct snapshot_args {
	const struct action *action;
	const char *where;
	char **names;
	int name_count;
	bool json, discard, claim;
};

struct action {
	int (*run)(struct target *target, const struct snapshot_args *args, struct reterr *err);
	enum target_access access;
	const char *failure; /* "cannot FAILURE 'WHERE'" */
};

/* ---- Output ---------------------------------------------------------------------------------- */

static void print_snapshot(void *arg, const struct target_snapshot *snapshot)
{
	char time[UTC_TEXT_SIZE], size[TEXT_SIZE_LENGTH];
	struct print *print = arg;

	(void)utc_format(snapshot->time_ns, time);
	if (!print->json) {
		if (!print->any)
			(void)printf("%-20s  %10s  %-8s  NAME\n", "CREATED", "EXCLUSIVE", "BY");
		print->any = true;
		(void)printf("%.19sZ  %10s  %-8s  ", time, text_size(snapshot->exclusive, size),
			     snapshot->scheduled ? "schedule" : "user");
		print_name(snapshot->name);
		return;
	}
	struct json_writer w = print_next(print);
	print_json_name(&w, "name", snapshot->name);
	json_name_string(&w, "time", time);
	json_name_uint(&w, "exclusive_bytes", snapshot->exclusive);
	json_name_bool(&w, "scheduled", snapshot->scheduled);
	json_close(&w, JSON_MAP);
}

static void print_change(void *arg, char change, const char *path)
{
	struct print *print = arg;

	if (!print->json) {
		(void)printf("%c ", change);
		print_name(path);
		return;
	}
	struct json_writer w = print_next(print);
	json_name_string(&w, "change",
			 change == '+'   ? "added"
			 : change == '-' ? "removed"
					 : "modified");
	print_json_name(&w, "path", path);
	json_close(&w, JSON_MAP);
}

/* ---- Actions --------------------------------------------------------------------------------- */

/* PREFIX and the time to the millisecond, without the colons that rsync and scp take for a host. */
static const char *generate_name(const char *prefix, char name[static GENERATED_NAME_SIZE])
{
	char time[UTC_TEXT_SIZE];

	(void)snprintf(name, GENERATED_NAME_SIZE, "%s%.23sZ", prefix,
		       utc_format(clock_wall_ns(), time));
	for (char *colon = name; (colon = strchr(colon, ':'));)
		*colon = '-';
	return name;
}

static int run_create(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	char generated[GENERATED_NAME_SIZE];
	const char *name = args->name_count ? args->names[0] : generate_name("", generated);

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
	struct print print = {.json = args->json};

	print_begin(&print);
	int r = target_snapshot_list(target, print_snapshot, &print, err);
	print_end(&print, r);
	return r;
}

static int run_diff(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	struct print print = {.json = args->json};

	print_begin(&print);
	int r = target_snapshot_diff(target, args->names[0],
				     args->name_count > 1 ? args->names[1] : NULL, print_change,
				     &print, err);
	print_end(&print, r);
	return r;
}

static int run_rollback(struct target *target, const struct snapshot_args *args, struct reterr *err)
{
	char generated[GENERATED_NAME_SIZE];
	const char *saved = args->discard ? NULL : generate_name("before-rollback-", generated);
	struct reterr cause = {0};

	int r = target_snapshot_rollback(target, args->names[0], saved, err);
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
	const struct args_action action = args_action(state, &command_snapshot);
	struct snapshot_args *args = state->input;

	args->action = &actions[action.index];
	args->where = action.where;
	args->names = action.arguments;
	args->name_count = (int)action.count;
	if (args->discard && args->action->run != run_rollback)
		argp_error(state, "--discard applies only to rollback");
	for (int i = 0; i < args->name_count; i++)
		if (!target_snapshot_name_is_valid(args->names[i]))
			argp_error(
				state,
				"'%s' is not a valid snapshot name: use a file name of up to 255 bytes, without '/'",
				args->names[i]);
}

static error_t parse_snapshot(int key, char *arg, struct argp_state *state)
{
	struct snapshot_args *args = state->input;

	(void)arg;
	switch (key) {
	case 'j':
		args->json = true;
		return 0;
	case KEY_DISCARD:
		args->discard = true;
		return 0;
	case CLAIM_KEY:
		args->claim = true;
		return 0;
	case ARGP_KEY_ARGS:
	case ARGP_KEY_NO_ARGS:
		take_arguments(state);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int snapshot_main(int argc, char **argv)
{
	struct snapshot_args args = {0};
	struct reterr err = {0};
	struct target *target;

	args_parse(&command_snapshot, argc, argv, &args);
	const int code = target_open_claimed(args.where, args.action->access, args.claim, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	return target_end(target, args.action->run(target, &args, &err), args.action->failure,
			  &err);
}

static const struct argp_option snapshot_options[] = {
	{"json", 'j', NULL, 0, "Print JSON", 0},
	{"discard", KEY_DISCARD, NULL, 0, "rollback: do not save the current state as a snapshot",
	 0},
	CLAIM_OPTION,
	{0},
};

const struct command command_snapshot = {
	.name = "snapshot",
	.summary = "create, list, compare, roll back or delete snapshots",
	.usage =
		"create WHERE [NAME]\nlist WHERE\ndiff WHERE FROM [TO]\nrollback STORE NAME\ndelete WHERE NAME...",
	.doc = "Manage read-only snapshots of all files. A mount shows them in "
	       ".protofs/snap/.\v"
	       "Actions:\n"
	       "  create    take a snapshot; the default NAME is the current time\n"
	       "  list      list the snapshots, and the space that only each one uses\n"
	       "  diff      list paths that were added (+), removed (-) or modified (M)\n"
	       "  rollback  revert the files of an unmounted store; all snapshots are kept\n"
	       "  delete    delete snapshots",
	.examples = {"snapshot create /srv/data before-upgrade",
		     "snapshot diff /srv/data before-upgrade",
		     "snapshot rollback /srv/store before-upgrade"},
	.options = snapshot_options,
	.parser = parse_snapshot,
	.run = snapshot_main,
};
