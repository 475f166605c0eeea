/* protofs cat: prints an atom, or all named records. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/target/records.h"
#include "admin/target/snapshots.h"
#include "base/compare.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "codec/render.h"
#include "codec/text.h"
#include "process/log.h"
#include "store/store.h"

struct cat {
	const char *slots[2]; /* WHERE POINTER|NAME */
	bool json, frame, all, names;
	enum target_form form;
};

static const struct command_option cat_options[] = {
	{"json", 'j', NULL, 0, "Print indented JSON; raw data as base64", FIELD(cat, json)},
	{"frame", 'F', NULL, 0, "Print the frame as stored, including its header",
	 FIELD(cat, frame)},
	{"all", 0, NULL, 0, "Print all named records as JSON Lines", FIELD(cat, all)},
	{"names", 0, NULL, 0, "With --all: print objects with name, pointer and value",
	 FIELD(cat, names)},
	{0},
};

static error_t parse_cat(int key, char *arg, struct argp_state *state)
{
	struct cat *cat = state->input;

	return args_positional(state, key, arg, cat->slots, cat->all ? 1 : 2);
}

static void check_arguments(struct argp_state *state)
{
	struct cat *cat = state->input;

	if (cat->json && cat->frame)
		argp_error(state, "--json and --frame are mutually exclusive");
	if (cat->all && cat->frame)
		argp_error(state, "--all and --frame are mutually exclusive");
	if (cat->names && !cat->all)
		argp_error(state, "--names needs --all");
	cat->form = cat->json ? TARGET_JSON : cat->frame ? TARGET_FRAME : TARGET_PAYLOAD;
}

struct printer {
	bool names;
	struct buf line;
	uint64_t printed, skipped;
	struct reterr err;
};

static int print_record(void *arg, const struct target_record *record)
{
	struct printer *printer = arg;
	struct buf *line = &printer->line;
	char text[TEXT_POINTER_LENGTH];
	struct reterr why = {0};

	buf_clear(line);
	const int r = record->problem ? reterr_set(&why, -EIO, "%s", record->problem)
				      : render_line(record->format, record->payload, line, &why);
	if (r < 0) {
		log_error("cannot print the record '%s': %s", record->name, store_why(&why, r));
		printer->skipped++;
		return 0;
	}
	if (record->format == ENGINE_FORMAT_RAW && text_ends_with_nocase(record->name, ".json"))
		log_warning(
			"the record '%s' was not stored as valid JSON, so it is printed as base64: correct it and save it again",
			record->name);
	if (printer->names) {
		struct json_writer w = json_line_begin(stdout);
		json_name_string(&w, "name", record->name);
		json_name_string(&w, "pointer", text_pointer(&record->pointer, text));
		json_key(&w, "value");
		json_verbatim(&w, (struct slice){line->data, line->size - 1}, false);
		json_line_end(&w);
	} else {
		(void)fwrite(line->data, 1, line->size, stdout);
	}
	printer->printed++;
	return ferror(stdout) ? reterr_set(&printer->err, -EIO, "cannot write the output: %s",
					   strerror(errno))
			      : 0;
}

static int cat_all(const struct cat *cat)
{
	struct printer printer = {.names = cat->names, .line.max = RENDER_TEXT_MAX};
	struct records *records = NULL;
	struct target *target;

	int code = target_snapshot_open_for(cat->slots[0], &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = records_open(target, &printer.err, &records);
	if (r == 0)
		r = records_each(records, print_record, &printer);
	records_close(&records);
	buf_done(&printer.line);
	if (r == 0 && printer.printed + printer.skipped == 0)
		log_warning("'%s' has no named records", target->path);
	code = target_end(target, r, "print the records of", &printer.err);
	return printer.skipped > 0 ? EXIT_CODE_FAILED : code;
}

static int cat_main(int argc, char **argv)
{
	struct engine_pointer pointer;
	struct reterr err = {0};
	struct cat cat = {0};
	struct target_atom atom;
	struct target *target;

	args_parse(&command_cat, argc, argv, &cat);
	if (cat.all)
		return cat_all(&cat);
	if (target_atom_parse(cat.slots[1], &atom) < 0) {
		log_error("'%s' is not a pointer, <uuid>/<offset>, or a name in .protofs/atoms/in",
			  cat.slots[1]);
		return EXIT_CODE_USAGE;
	}
	int code = target_snapshot_open_for(cat.slots[0], &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = target_atom_find(target, &atom, &pointer, &err);
	if (r == 0)
		r = target->ops->cat(target, &pointer, cat.form, STDOUT_FILENO, &err);
	if (r < 0)
		log_error("cannot print atom %s of '%s': %s", cat.slots[1], target->path,
			  store_why(&err, r));
	target_close(target);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

const struct command command_cat = {
	.name = "cat",
	.summary = "print an atom, or all records",
	.usage = "WHERE POINTER|NAME\nWHERE --all",
	.doc = "Print the atom at POINTER, which has the form <uuid>/<offset>, or the atom "
	       "that has NAME in .protofs/atoms/in. A path in a snapshot as WHERE selects the records of that snapshot.",
	.examples = {"cat /srv/data ada.json",
		     "cat /srv/data 0f8fad5b-d9cb-469f-a165-70867728950e/0 --json",
		     "cat /srv/data --all"},
	.options = cat_options,
	.parser = parse_cat,
	.check = check_arguments,
	.run = cat_main,
};
