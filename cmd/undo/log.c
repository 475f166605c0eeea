/* protofs log: lists who has changed what, a command on each line. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/undo/files.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/hash.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "cmd/undo/log_feed.h"
#include "cmd/undo/show.h"
#include "process/log.h"
#include "store/config/settings.h"

constexpr int OPTION_SINCE = 256;
constexpr int LINES_DEFAULT = 20;

struct log_args {
	char **paths;
	size_t path_count;
	uint64_t limit, since_ns;
	const char *after;
	bool all, follow, json;
};

struct folded {
	struct hash_link link;
	uint64_t hash;
	size_t line;
};

struct listing {
	const struct log_args *args;
	const struct subject *subject;
	struct changes changes;
	struct commands commands;
	struct show_line *lines;
	size_t count, capacity;
	struct hash_table folded;
	bool is_cut; /* by the limit */
};

static void clear_lines(struct listing *listing)
{
	while (listing->count > 0)
		summary_done(&listing->lines[--listing->count].summary);
	hash_table_free_all(&listing->folded, offsetof(struct folded, link));
}

static void listing_done(struct listing *listing)
{
	clear_lines(listing);
	free(listing->lines);
	commands_done(&listing->commands);
	changes_done(&listing->changes);
}

static error_t parse_log(int key, char *arg, struct argp_state *state)
{
	struct log_args *args = state->input;

	if (key == OPTION_SINCE) {
		args->since_ns = at_argument(state, "since", arg);
	} else if (key == ARGP_KEY_ARGS) {
		args->paths = state->argv + state->next;
		args->path_count = (size_t)(state->argc - state->next);
	} else if (key != ARGP_KEY_NO_ARGS) {
		return ARGP_ERR_UNKNOWN;
	}
	return 0;
}

static void check_log(struct argp_state *state)
{
	struct log_args *args = state->input;

	if ((args->follow || args->after) && (args->limit || args->since_ns || args->all))
		argp_error(
			state,
			"--follow and --after cannot be combined with --limit, --since or --all");
	for (size_t i = 0; i < args->path_count; i++)
		if (!*args->paths[i])
			argp_error(state, "a path is empty");
	if (args->limit == 0)
		args->limit = args->since_ns || args->all ? UINT64_MAX : LINES_DEFAULT;
}

/* ---- The lines ------------------------------------------------------------------------------- */

/* Equal for commands of one user and program that have done the same. Temporary names do not count. */
static uint64_t hash_of_line(const struct show_line *line)
{
	char text[SHOWN_TEXT_SIZE];
	uint64_t facts[] = {hash64_of(text, strlen(show_who(line->command->first, text))), 0, 0};

	facts[1] = hash64_of(text, strlen(show_programs(line->command->first, true, text)));
	facts[0] = hash64_of(facts, sizeof(facts));
	for (size_t i = 0; i < line->summary.count && line->summary.items[i].verb != VERB_TEMPORARY;
	     i++) {
		const struct effect *effect = &line->summary.items[i];
		facts[1] = hash64_of(effect->path, strlen(effect->path));
		facts[2] = effect->verb;
		facts[0] = hash64_of(facts, sizeof(facts));
	}
	return facts[0];
}

static bool is_named(const struct subject *subject, const char *path)
{
	for (size_t i = 0; i < subject->count; i++)
		if (strcmp(subject->paths[i].path, path) == 0)
			return true;
	return false;
}

/* Returns 1 if LINE repeats a newer one. A deletion, and a change of a named file, have their own lines. */
[[nodiscard]] static int fold(struct listing *listing, const struct show_line *line)
{
	const uint64_t hash = hash_of_line(line);

	if (listing->args->all || line->summary.items[0].verb == VERB_DELETED ||
	    is_named(listing->subject, line->summary.items[0].path))
		return 0;
	struct folded *found = HASH_ENTRY(hash_table_find(&listing->folded, &hash, sizeof(hash)),
					  struct folded, link);
	if (found) {
		listing->lines[found->line].repeats++;
		return 1;
	}
	found = malloc(sizeof(*found));
	if (!found)
		return -ENOMEM;
	*found = (struct folded){.hash = hash, .line = listing->count};
	hash_table_insert(&listing->folded, &found->link, &found->hash, sizeof(hash));
	return 0;
}

/* A lock or a swap file that has come and gone is noise. Hidden paths are sorted last. */
static bool is_worth_a_line(const struct listing *listing, const struct summary *summary)
{
	return summary->count > 0 &&
	       (listing->args->all || summary->items->verb != VERB_TEMPORARY ||
		!summary_is_hidden(summary->items->path) ||
		is_named(listing->subject, summary->items->path));
}

[[nodiscard]] static int add_line(struct listing *listing, const struct command_line *command)
{
	const struct subject *subject = *listing->subject->paths[0].path ? listing->subject
									 : nullptr;
	struct show_line line = {.command = command};

	int r = summary_make(command, subject, &line.summary);
	if (r == 0)
		r = is_worth_a_line(listing, &line.summary) ? fold(listing, &line) : 1;
	listing->is_cut = r == 0 && listing->count == listing->args->limit;
	if (r == 0 && !listing->is_cut && (r = ARRAY_APPEND(listing, lines, line)) == 0)
		return 0;
	summary_done(&line.summary);
	return r < 0 ? r : 0;
}

static uint64_t last_number(const struct command_line *command)
{
	return command->last->last_change ? command->last->last_change->cursor.number : 0;
}

static int compare_commands(const void *a, const void *b)
{
	const uint64_t left = last_number(*(struct command_line *const *)a);
	const uint64_t right = last_number(*(struct command_line *const *)b);

	return (left < right) - (left > right);
}

[[nodiscard]] static int list(struct listing *listing, struct reterr *err)
{
	const int64_t since_ns = (int64_t)listing->args->since_ns;
	struct changes *changes = &listing->changes;
	struct commands *commands = &listing->commands;
	int r;

	do {
		clear_lines(listing);
		r = changes_load_more(changes, err);
		if (r == 0 && listing->args->limit == UINT64_MAX)
			r = changes_load_since(changes, since_ns, err);
		if (r == 0)
			r = commands_group(changes, commands);
		SORT(commands->items, commands->count, compare_commands);
		for (size_t i = 0; r == 0 && !listing->is_cut && i < commands->count; i++)
			r = commands->items[i]->last_ns > since_ns
				    ? add_line(listing, commands->items[i])
				    : 0;
	} while (r == 0 && !listing->is_cut && !changes->is_all &&
		 (changes->count == 0 || changes->items[0]->time_ns > since_ns));
	return r;
}

/* ---- Output ---------------------------------------------------------------------------------- */

static void print_effect(struct json_writer *w, const struct subject *subject,
			 const struct effect *effect)
{
	static const char *const verbs[VERBS] = {"deleted",    "moved", "changed",
						 "attributes", "added", "temporary"};
	char shown[SUBJECT_SHOWN_SIZE];

	json_open(w, JSON_MAP);
	json_name_string(w, "change", verbs[effect->verb]);
	print_json_name(w, "path", undo_show(subject, effect->path, shown));
	if (effect->old_path)
		print_json_name(w, "from", undo_show(subject, effect->old_path, shown));
	json_name_bool(w, "directory", effect->is_directory);
	json_close(w, JSON_MAP);
}

static void print_json(const struct subject *subject, const struct show_line *line)
{
	struct json_writer w = json_line_begin(stdout);
	char text[SHOWN_TEXT_SIZE];

	json_name_string(&w, "steps", steps_of_command(line->command->first, text));
	show_step_as_json(&w, line->command->first);
	json_name_string(&w, "programs", show_programs(line->command->first, true, text));
	at_json(&w, "began", (uint64_t)line->command->first->first_ns);
	at_json(&w, "time", (uint64_t)line->command->last_ns);
	json_name_uint(&w, "repeats", line->repeats);
	json_key(&w, "changes");
	json_open(&w, JSON_ARRAY);
	for (size_t i = 0; i < line->summary.count; i++)
		print_effect(&w, subject, &line->summary.items[i]);
	json_close(&w, JSON_ARRAY);
	json_line_end(&w);
}

[[nodiscard]] static int print_log(const struct log_args *args, const struct subject *subject,
				   struct reterr *err)
{
	CLEANUP(listing_done)
	struct listing listing = {
		.args = args, .subject = subject, .changes.target = subject->target};

	const int r = list(&listing, err);
	if (r < 0)
		return r;
	for (size_t i = 0; args->json && i < listing.count; i++)
		print_json(subject, &listing.lines[i]);
	if (!args->json)
		show_lines(stdout, subject, listing.lines, listing.count, args->all);
	if (args->json || fflush(stdout) != 0 || !log_shows(LOG_LEVEL_WARNING))
		return 0;
	if (listing.count == 0)
		(void)fputs(
			"the journal has no such change; `protofs history PATH` also looks in the snapshots\n",
			stderr);
	else if (listing.is_cut && isatty(STDOUT_FILENO))
		(void)fputs("for older commands, add --limit N, --since TIME or --all\n", stderr);
	return 0;
}

static int log_main(int argc, char **argv)
{
	CLEANUP(settings_done) struct settings settings = {};
	CLEANUP(subject_close) struct subject subject = {.settings = &settings};
	struct log_args args = {};
	struct reterr err = {};

	args_parse(&command_log, argc, argv, &args);
	int r = show_open_subject(&subject, args.paths, args.path_count, &err);
	if (r == 0 && (args.follow || args.after))
		return log_feed(&subject, args.after, args.follow, args.json);
	if (r == 0)
		r = print_log(&args, &subject, &err);
	if (r < 0)
		log_error("cannot list the changes: %s", err.code ? err.text : strerror(-r));
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

static const struct command_option log_options[] = {
	{"limit", 'n', "N", 0, "Print the newest N lines (default: 20)", FIELD(log_args, limit)},
	{"since", OPTION_SINCE, "TIME", 0, "Print all commands after TIME", nullptr},
	{"all", 'a', nullptr, 0, "Print all commands and paths, and fold no repeats",
	 FIELD(log_args, all)},
	{"follow", 'f', nullptr, 0, "Print each path as it changes, also on other machines",
	 FIELD(log_args, follow)},
	{"after", 0, "CURSOR", 0,
	 "Print the paths that have changed since CURSOR, `now` or `start`",
	 FIELD(log_args, after)},
	{"json", 'j', nullptr, 0, "Print JSON, an object on each line", FIELD(log_args, json)},
	{},
};

const struct command command_log = {
	.name = "log",
	.summary = "show who has changed what",
	.usage = "[PATH...]",
	.doc = "List the commands that have changed files or records in this mount, or in each PATH, newest "
	       "first. A line has the steps that `protofs undo` takes, the time, the user and machine, the "
	       "program, and what it did.\v"
	       "The journal covers at least the last day, with undo=yes. You see your own changes, those of "
	       "your files, and those in directories that you could list. With --follow or --after, each line "
	       "means that a path must be read again, and has a cursor from which a later run continues.",
	.examples = {"log", "log src/main.c", "log --since '1 hour ago'",
		     "log /srv/data --follow --json"},
	.options = log_options,
	.parser = parse_log,
	.check = check_log,
	.run = log_main,
};
