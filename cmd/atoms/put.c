/* protofs put: appends files as atoms. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/target/input.h"
#include "admin/target/target.h"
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
constexpr int KEY_INTO = 256;

struct put {
	const char *target;
	uint8_t format;
	char **files; /* all other arguments */
	int file_count;
	bool claim, lines, has_format;
	struct put_lines_options of_lines;
};

static const struct command_option put_options[] = {
	{"format", 'f', "raw|json|msgpack", 0,
	 "Validate and store FILE in this format (default raw)", 0},
	{"lines", 0, nullptr, 0, "Read JSON Lines, and store each line as a named record",
	 FIELD(put, lines)},
	{"key", 0, "FIELD", 0, "With --lines: name each record after the value of this field",
	 FIELD(put, of_lines.key)},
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

static const char *parse_directory(struct argp_state *state, char *given)
{
	for (size_t size = strlen(given); size > 1 && given[size - 1] == '/'; size--)
		given[size - 1] = '\0';
	const char *path = record_path_below(given);
	while (strncmp(path, "./", 2) == 0)
		path += 2;
	if (strcmp(path, ".") == 0 || (!*path && *given))
		return nullptr;
	if (batch_path_problem(path))
		argp_error(state, "--into cannot be '%s': %s", path, batch_path_problem(path));
	return path;
}

static void check_lines(struct argp_state *state, const struct put *put)
{
	const struct put_lines_options *options = &put->of_lines;
	const char *given = options->key     ? "--key"
			    : options->names ? "--names"
			    : options->into  ? "--into"
					     : nullptr;

	if (given && !put->lines)
		argp_error(state, "%s needs --lines", given);
	if (options->key && options->names)
		argp_error(state, "--key and --names are mutually exclusive");
	if (options->cursor_file && !options->names)
		argp_error(state, "--save-cursor needs --lines --names");
	if (put->lines && put->has_format && put->format != ENGINE_FORMAT_JSON)
		argp_error(state, "--lines reads only JSON");
	if (put->lines)
		record_path_check_where(state, put->target, "add --into ");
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
		put->of_lines.into = parse_directory(state, arg);
		return 0;
	case ARGP_KEY_ARGS:
		put->target = state->argv[state->next];
		put->files = state->argv + state->next + 1;
		put->file_count = state->argc - state->next - 1;
		return 0;
	case ARGP_KEY_END:
		if (!put->target || (put->file_count == 0 && !put->lines))
			argp_error(state, "an argument is missing: %s",
				   put->target ? "FILE" : "WHERE");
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
		code = put.lines ? put_all_lines(target, &put) : put_all(target, &put);
		const int closed = target_close(target);
		code = closed == EXIT_CODE_DONE ? code : closed;
	}
	return code;
}

const struct command command_put = {
	.name = "put",
	.summary = "store files as atoms, and print their pointers",
	.usage = "WHERE FILE...",
	.doc = "Append each FILE ('-' is standard input) as an atom to the store WHERE, and print "
	       "its pointer, <uuid>/<offset>, one per line, once it is durable.\v"
	       "It stops at the first FILE or line that fails. Without a FILE, --lines reads standard input.",
	.examples = {"put /srv/data photo.jpg", "put /srv/data --format json ada.json",
		     "put /srv/data --lines --key id orders.jsonl",
		     "put /srv/data --lines --names --into old saved.jsonl"},
	.options = put_options,
	.parser = parse_put,
	.run = put_main,
};
