/* protofs put: appends files as atoms. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/records/replace.h"
#include "admin/target/input.h"
#include "admin/target/target.h"
#include "base/text/utf8.h"
#include "cmd/atoms/put_lines.h"
#include "cmd/atoms/record_path.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "codec/render.h"
#include "codec/text.h"
#include "fs/atoms/batch.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/locate/locate.h"
#include "store/store.h"

constexpr int BATCH_MAX = 1024; /* atoms per commit */
enum { KEY_INTO = 256, KEY_IF_MATCH, KEY_IF_ABSENT };

struct put {
	const char *target;
	uint8_t format;
	char **files; /* all other arguments */
	int file_count;
	bool claim, lines, has_format;
	struct replacement record;
	struct record_key key;
	struct put_lines_options of_lines;
};

static const struct command_option put_options[] = {
	{"format", 'f', "raw|json|msgpack", 0,
	 "Validate and store FILE in this format (default raw)", 0},
	{"name", 0, "PATH", 0, "Store FILE as this record, whose extension selects the format",
	 FIELD(put, record.name)},
	{"if-match", KEY_IF_MATCH, "POINTER", 0, "With --name: only if the record has this pointer",
	 0},
	{"if-absent", KEY_IF_ABSENT, nullptr, 0, "With --name: only if the record does not exist",
	 0},
	{"lines", 0, nullptr, 0, "Read JSON Lines, and store each line as a named record",
	 FIELD(put, lines)},
	{"key", 0, "FIELD", 0,
	 "With --lines: name each record after this field, such as id or user.id",
	 FIELD(put, key.field)},
	{"keep-last", 0, nullptr, 0, "With --key: of lines that have the same key, keep the last",
	 FIELD(put, key.keeps_last)},
	{"names", 0, nullptr, 0,
	 "With --lines: apply the output of `cat --all --exact`, deletions too",
	 FIELD(put, of_lines.names)},
	{"into", KEY_INTO, "DIR", 0,
	 "With --lines: store in this directory of records, and create it", 0},
	{"save-cursor", 0, "FILE", 0,
	 "With --names: keep the last durable cursor of the feed in FILE",
	 FIELD(put, of_lines.cursor_file)},
	CLAIM_OPTION(put),
	{},
};

static void check_lines(struct argp_state *state, const struct put *put)
{
	const struct put_lines_options *options = &put->of_lines;
	const char *given = options->key     ? "--key"
			    : options->names ? "--names"
			    : options->into  ? "--into"
					     : nullptr;

	if (given && !put->lines)
		argp_error(state, "%s needs --lines", given);
	if (put->key.keeps_last && !options->key)
		argp_error(state, "--keep-last needs --key");
	if (options->key && options->names)
		argp_error(state, "--key and --names are mutually exclusive");
	if (options->cursor_file && !options->names)
		argp_error(state, "--save-cursor needs --lines --names");
	if (put->lines && put->has_format && put->format != ENGINE_FORMAT_JSON)
		argp_error(state, "--lines reads only JSON");
	if (put->lines)
		record_path_check_where(state, put->target, "add --into ");
}

static void check_name(struct argp_state *state, struct put *put)
{
	struct replacement *record = &put->record;

	if (!record->name && record->condition != REPLACE_ALWAYS)
		argp_error(state, "--if-match and --if-absent need --name");
	if (!record->name)
		return;
	if (put->lines)
		argp_error(state, "--name and --lines are mutually exclusive");
	if (put->file_count > 1)
		argp_error(state, "--name takes one FILE");
	record->name = record_path_below(record->name);
	if (batch_path_problem(record->name))
		argp_error(state, "--name cannot be '%s': %s", record->name,
			   batch_path_problem(record->name));
	const uint8_t format = batch_name_format(record->name);
	if (format != ENGINE_FORMAT_RAW && put->has_format && put->format != format)
		argp_error(state, "the extension of '%s' selects the format %s", record->name,
			   render_format_name(format));
	if (format != ENGINE_FORMAT_RAW)
		put->format = format;
	record_path_check_where(state, put->target, "begin the name with ");
}

/* POINTER is nullptr for --if-absent. */
static void parse_condition(struct argp_state *state, const char *pointer, struct replacement *ret)
{
	char text[PATH_MAX];

	if (ret->condition != REPLACE_ALWAYS)
		argp_error(state, "give only one of --if-match and --if-absent");
	ret->condition = pointer ? REPLACE_IF_MATCH : REPLACE_IF_ABSENT;
	if (!pointer)
		return;
	const struct slice given = utf8_strip(slice_of_text(pointer));
	(void)snprintf(text, sizeof(text), "%.*s", (int)given.size, (const char *)given.data);
	if (text_parse_pointer(text, &ret->expected) < 0)
		argp_error(state, "--if-match needs a pointer, <uuid>/<offset>, not '%s'", pointer);
}

static error_t parse_put(int key, char *arg, struct argp_state *state)
{
	struct put *put = state->input;
	switch (key) {
	case 'f':
		put->has_format = true;
		if (render_parse_format(arg, &put->format) < 0)
			argp_error(state, "--format must be raw, json or msgpack, not '%s'", arg);
		return 0;
	case KEY_INTO:
		put->of_lines.into = record_path_parse_directory(state, "--into", arg);
		return 0;
	case KEY_IF_MATCH:
	case KEY_IF_ABSENT:
		parse_condition(state, arg, &put->record);
		return 0;
	case ARGP_KEY_ARGS:
		put->target = state->argv[state->next];
		put->files = state->argv + state->next + 1;
		put->file_count = state->argc - state->next - 1;
		return 0;
	case ARGP_KEY_END:
		if (!put->target || (put->file_count == 0 && !put->lines && !put->record.name))
			argp_error(state, "an argument is missing: %s",
				   put->target ? "FILE" : "WHERE");
		put->of_lines.key = put->key.field ? &put->key : nullptr;
		check_name(state, put);
		check_lines(state, put);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int put_file(struct target *target, const char *name, uint8_t format,
		    struct engine_pointer *ret)
{
	struct reterr err = {};
	struct source source;

	int r = source_open(name, format, &source, &err);
	if (r == 0) {
		progress_begin(name, source.size);
		r = target->ops->put(target, &source, ret, &err);
		progress_end();
		source_close(&source);
	}
	if (r < 0)
		log_error("cannot put '%s' into '%s': %s", name, target->path, store_why(&err, r));
	return r;
}

/* Commits the batch. Pointers are printed only once their atoms are durable. */
static int finish_batch(struct target *target, const struct engine_pointer *pointers, int count)
{
	char text[TEXT_POINTER_LENGTH];
	struct reterr err = {};

	int r = count ? target->ops->sync(target, &err) : 0;
	if (r < 0) {
		log_error("cannot put into '%s': the new atoms are not durable: %s", target->path,
			  store_why(&err, r));
		return r;
	}
	for (int i = 0; i < count; i++)
		(void)puts(text_pointer(&pointers[i], text));
	return 0;
}

/* Stops at the first failure: the lines printed are those of the files before it. */
static int put_all(struct target *target, const struct put *put)
{
	struct engine_pointer *pointers = calloc(BATCH_MAX, sizeof(*pointers));
	int count = 0, failed = 0, r = 0;

	if (!pointers) {
		log_error("cannot put into '%s': out of memory", target->path);
		return EXIT_CODE_FAILED;
	}
	for (int i = 0; r == 0 && !failed && i < put->file_count; i++) {
		failed = put_file(target, put->files[i], put->format, &pointers[count]);
		if (!failed)
			count++;
		if (count == BATCH_MAX || failed || i + 1 == put->file_count) {
			r = finish_batch(target, pointers, count);
			count = 0;
		}
	}
	free(pointers);
	return failed || r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static int report_conflict(struct target *target, const struct replacement *record)
{
	char text[TEXT_POINTER_LENGTH];
	struct engine_pointer present;
	struct reterr err = {};

	const int r = target->ops->resolve(target, record->name, &present, &err);
	if (r == 0)
		(void)puts(text_pointer(&present, text));
	log_error("cannot put '%s' into '%s': %s", record->name, target->path,
		  r == -EINVAL
			  ? "that is a directory, or a record whose first version is being written"
		  : record->condition == REPLACE_IF_ABSENT ? "it exists already"
		  : r == -ENOENT                           ? "there is no such record"
				 : "the record has changed: read it again");
	return EXIT_CODE_CONFLICT;
}

static int put_record(struct target *target, const struct put *put)
{
	CLEANUP(source_close) struct source source = {};
	const char *file = put->file_count ? put->files[0] : "-";
	char text[TEXT_POINTER_LENGTH];
	struct engine_pointer pointer;
	struct reterr err = {};

	int r = source_open(file, put->format, &source, &err);
	if (r == 0) {
		progress_begin(file, source.size);
		r = records_replace(target, &put->record, &source, &pointer, &err);
		progress_end();
	}
	if (r == -EEXIST && err.code == 0)
		return report_conflict(target, &put->record);
	if (r < 0) {
		log_error("cannot put '%s' into '%s' as '%s': %s", file, target->path,
			  put->record.name, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	(void)puts(text_pointer(&pointer, text));
	return EXIT_CODE_DONE;
}

static int put_all_lines(struct target *target, const struct put *put)
{
	bool done = put->file_count > 0 || put_lines(target, "-", &put->of_lines);

	for (int i = 0; done && i < put->file_count; i++)
		done = put_lines(target, put->files[i], &put->of_lines);
	return done ? EXIT_CODE_DONE : EXIT_CODE_FAILED;
}

static int put_main(int argc, char **argv)
{
	struct put put = {};
	struct target *target;
	char top[PATH_MAX];

	args_parse(&command_put, argc, argv, &put);
	if (!*record_path_below(put.target))
		put.target = locate_top(put.target, top);
	int code = target_open_claimed(put.target, TARGET_WRITE, put.claim, &target);
	if (code == EXIT_CODE_DONE) {
		code = (put.lines         ? put_all_lines
			: put.record.name ? put_record
					  : put_all)(target, &put);
		const int closed = target_close(target);
		code = closed == EXIT_CODE_DONE ? code : closed;
	}
	record_key_done(&put.key);
	return code;
}

const struct command command_put = {
	.name = "put",
	.summary = "store atoms or records, and print their pointers",
	.usage = "WHERE FILE...",
	.doc = "Append each FILE ('-' is standard input) as an atom to the store WHERE, and print "
	       "its pointer, <uuid>/<offset>, one per line, once it is durable.\v"
	       "It stops at the first FILE or line that fails. Without a FILE, --name and --lines read standard input. "
	       "If a condition does not hold, it prints the record's present pointer, and exits with 8.",
	.examples = {"put /srv/data photo.jpg",
		     "put /srv/data --name people/ada.json --if-absent ada.json",
		     "put /srv/data --lines --key id orders.jsonl",
		     "put /srv/data --lines --names --into old saved.jsonl"},
	.options = put_options,
	.parser = parse_put,
	.run = put_main,
};
