/* protofs cat: prints an atom, all named records, or their changes. */
#include <errno.h>
#include <unistd.h>

#include "admin/target/snapshots.h"
#include "base/fd.h"
#include "base/text/utc.h"
#include "cmd/atoms/cat_feed.h"
#include "cmd/atoms/record_line.h"
#include "cmd/atoms/record_path.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/origin_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "fs/atoms/batch.h"
#include "process/inherited.h"
#include "process/log.h"
#include "store/locate/locate.h"

struct cat {
	const char *slots[2]; /* WHERE POINTER|NAME */
	bool json, frame, all, names, exact, follow;
	const char *after, *directory;
	struct origin_args from;
	enum target_form form;
	struct target_atom atom; /* without --all */
	struct record_printer printer;
	struct reterr err;
};

static const struct command_option cat_options[] = {
	{"json", 'j', nullptr, 0, "Print indented JSON; raw data as base64", FIELD(cat, json)},
	{"frame", 'F', nullptr, 0, "Print the frame as stored, including its header",
	 FIELD(cat, frame)},
	{"all", 0, nullptr, 0, "Print all named records, or those below DIR, as JSON Lines",
	 FIELD(cat, all)},
	{"names", 0, nullptr, 0, "With --all: print objects with name, pointer and value",
	 FIELD(cat, names)},
	{"exact", 0, nullptr, 0, "As --names, but keep every byte, for `put --lines --names`",
	 FIELD(cat, exact)},
	{"follow", 'f', nullptr, 0, "As --names, and then print each change; needs changes_keep",
	 FIELD(cat, follow)},
	{"after", 0, "CURSOR", 0, "Print the changes after this cursor, `start` or `now`",
	 FIELD(cat, after)},
	{"snapshot", 0, "NAME", 0, "Read the records of this snapshot",
	 FIELD(cat, from.origin.snapshot)},
	AT_OPTION(cat, from.origin.at_ns),
	KEY_SECRET_OPTIONS,
	{},
};

static error_t parse_cat(int key, char *arg, struct argp_state *state)
{
	struct cat *cat = state->input;

	if (key == ARGP_KEY_ARG && cat->all && state->arg_num == 1) {
		cat->directory = record_path_parse_directory(state, "DIR", arg);
		return 0;
	}
	return args_positional(state, key, arg, cat->slots, cat->all ? 1 : 2);
}

static bool wants_past(const struct cat *cat)
{
	return cat->from.origin.snapshot || cat->from.origin.at_ns;
}

static bool wants_feed(const struct cat *cat)
{
	return cat->follow || cat->after;
}

static void check_arguments(struct argp_state *state)
{
	struct cat *cat = state->input;

	if (cat->json && cat->frame)
		argp_error(state, "--json and --frame are mutually exclusive");
	if (cat->all && cat->frame)
		argp_error(state, "--all and --frame are mutually exclusive");
	if ((cat->names || cat->exact) && !cat->all)
		argp_error(state, "%s needs --all", cat->names ? "--names" : "--exact");
	if (cat->frame && wants_past(cat))
		argp_error(state, "--frame cannot be combined with --snapshot or --at");
	if (wants_feed(cat) && !cat->all)
		argp_error(state, "%s needs --all", cat->follow ? "--follow" : "--after");
	if (wants_feed(cat) && wants_past(cat))
		argp_error(state,
			   "--follow and --after cannot be combined with --snapshot or --at");
	cat->names |= wants_feed(cat);
	record_path_check_where(state, cat->slots[0], cat->all ? "add " : "begin the name with ");
	cat->from.name = cat->slots[0];
	cat->form = cat->json ? TARGET_JSON : cat->frame ? TARGET_FRAME : TARGET_PAYLOAD;
	cat->printer.style = cat->exact ? RECORD_EXACT : cat->names ? RECORD_NAMED : RECORD_VALUE;
}

/* ---- Records -------------------------------------------------------------------------------- */

static int print_line(void *arg, const struct records_item *item)
{
	struct cat *cat = arg;

	return record_print(&cat->printer, item, nullptr, &cat->err);
}

static int print_contents(void *arg, const struct records_item *item)
{
	CLEANUP(buf_done) struct buf text = {.max = RENDER_TEXT_MAX};
	struct cat *cat = arg;

	if (item->problem)
		return reterr_set(&cat->err, -EIO, "%s", item->problem);
	int r = cat->json ? render_atom(item->format, item->payload, &text, &cat->err) : 0;
	const struct slice output = cat->json ? buf_slice(&text) : item->payload;
	if (r == 0)
		r = fd_write(STDOUT_FILENO, output.data, output.size);
	return r;
}

static int print_records(struct cat *cat, struct records *records)
{
	if (!cat->all)
		return records_get(records, cat->atom.name, print_contents, cat);
	const int r = records_each(records, cat->directory, print_line, cat);
	if (r == 0)
		return reterr_set(&cat->err, -ENOENT, "it has no directory of records '%.300s'",
				  cat->directory);
	if (r > 0 && cat->printer.printed + cat->printer.skipped == 0)
		log_warning("'%s' has no named records%s", cat->from.name,
			    cat->directory ? " in that directory" : "");
	return r < 0 ? r : 0;
}

/* Logs the error R, and returns the exit code. */
static int finish(const struct cat *cat, int r)
{
	if (r < 0 && cat->all)
		log_error("cannot print the records of '%s': %s", cat->from.name,
			  store_why(&cat->err, r));
	else if (r < 0)
		log_error("cannot print atom %s of '%s': %s", cat->slots[1], cat->from.name,
			  store_why(&cat->err, r));
	return r < 0 || cat->printer.skipped > 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

/* ---- The sources ---------------------------------------------------------------------------- */

static int print_from_target(struct cat *cat, struct target *target)
{
	CLEANUP(records_close) struct records *records = nullptr;
	const char *snapshot = cat->from.origin.snapshot;
	struct engine_pointer pointer;

	int r = snapshot ? target_snapshot_select(target, snapshot, &cat->err) : 0;
	if (r < 0)
		return r;
	if (cat->all) {
		r = records_open(target, &cat->err, &records);
		return r < 0 ? r : print_records(cat, records);
	}
	r = target_atom_find(target, &cat->atom, &pointer, &cat->err);
	return r < 0 ? r : target->ops->cat(target, &pointer, cat->form, STDOUT_FILENO, &cat->err);
}

static int print_from_origin(struct cat *cat)
{
	CLEANUP(export_source_close) struct export_source source = {};
	CLEANUP(records_close) struct records *records = nullptr;
	char time[UTC_TEXT_SIZE];

	inherited_limits();
	int r = origin_args_choose(&cat->from, &cat->err);
	if (r == 0)
		r = origin_args_open(&cat->from, &source, &cat->err);
	if (r == 0)
		r = records_open_tree(source.engine, source.tree, &cat->err, &records);
	if (r == 0)
		r = print_records(cat, records);
	if (r < 0)
		return r;
	(void)fflush(stdout); /* the notes follow the records. The exit reports a failure */
	export_source_conclude(&source);
	if (cat->from.origin.at_ns && source.time_ns)
		log_warning("this is the state of %s", utc_format(source.time_ns, time));
	origin_args_warn_of_lag(&cat->from, &source);
	if (source.damaged)
		return reterr_set(
			&cat->err, -EIO,
			"the source is damaged, so the output may lack records or their last changes");
	if (cat->from.backlog == BACKLOG_STRANDED)
		return reterr_set(&cat->err, -EIO,
				  "the output lacks what this machine has not uploaded");
	return 0;
}

/* A target is the present of a store, or any state in its mount. All else is read as by `export`. */
static bool needs_origin(const struct cat *cat)
{
	CLEANUP(location_done) struct location at = {};

	if (cat->from.origin.at_ns)
		return true;
	if (!cat->all && (!cat->atom.name || cat->frame))
		return false;
	const int r = locate_any_state(cat->from.name, &at, nullptr);
	if (r < 0)
		return r == -ENOENT && locate_is_url(cat->from.name);
	return !location_is_filesystem(&at) ||
	       (locate_is_url(cat->from.name) && target_is_outdated(cat->from.name)) ||
	       (cat->from.origin.snapshot && (!at.mount.mountpoint || locate_is_dead(&at.mount)));
}

static int run(struct cat *cat)
{
	struct target *target;

	if (!cat->all && target_atom_parse(cat->slots[1], &cat->atom) < 0) {
		log_error("'%s' is not a pointer, <uuid>/<offset>, or a name in .protofs/atoms/in",
			  cat->slots[1]);
		return EXIT_CODE_USAGE;
	}
	/* A local file leads to its present atom, so only its path counts. */
	if (!cat->all && wants_past(cat)) {
		cat->atom.name = record_path_below(cat->slots[1]);
		if (text_parse_pointer(cat->slots[1], &cat->atom.pointer) == 0 ||
		    batch_path_problem(cat->atom.name)) {
			log_error("--snapshot and --at need --all, or the name of a record");
			return EXIT_CODE_USAGE;
		}
	}
	if (wants_feed(cat))
		return cat_feed(cat->from.name, cat->directory, cat->after, cat->follow,
				cat->printer.style);
	if (needs_origin(cat))
		return finish(cat, print_from_origin(cat));
	const int opened = target_snapshot_open_for(cat->from.name, &target);
	if (opened != EXIT_CODE_DONE)
		return opened;
	const int code = finish(cat, print_from_target(cat, target));
	const int closed = target_close(target);
	return code == EXIT_CODE_DONE && cat->all ? closed : code;
}

static int cat_main(int argc, char **argv)
{
	struct cat cat = {};
	char top[PATH_MAX];

	args_parse(&command_cat, argc, argv, &cat);
	cat.from.name = locate_top(cat.from.name, top);
	const int code = run(&cat);
	record_printer_done(&cat.printer);
	origin_args_done(&cat.from);
	return code;
}

const struct command command_cat = {
	.name = "cat",
	.summary = "print an atom, or all records",
	.usage = "WHERE POINTER|NAME\nWHERE --all [DIR]",
	.doc = "Print the atom at POINTER, which has the form <uuid>/<offset>, or the atom "
	       "that has NAME in .protofs/atoms/in. A path in a snapshot as WHERE selects the records of that snapshot.\v"
	       "For records, WHERE can also be a backup or a bucket's URL. Given a store or a mountpoint, --at chooses as in `protofs revert`.",
	.examples = {"cat /srv/data ada.json",
		     "cat /srv/data 0f8fad5b-d9cb-469f-a165-70867728950e/0 --json",
		     "cat /srv/data --all orders --follow",
		     "cat /backup/data --all --exact --snapshot monday"},
	.options = cat_options,
	.rows = ROWS_CONNECTION,
	.common = "json frame all names exact follow after snapshot at key-file",
	.keys = FIELD(cat, from.keys),
	.settings = FIELD(cat, from.settings),
	.parser = parse_cat,
	.check = check_arguments,
	.run = cat_main,
};
