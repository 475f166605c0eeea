/* protofs ls: segments, atoms of a segment, roots. */
#include "admin/target/inspect.h"
#include "cmd/atoms/ls_cloud.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "store/locate/locate.h"

/* In the order of the usage. */
enum listed { LIST_SEGMENTS, LIST_ATOMS, LIST_ROOTS, LIST_CLOUD };

struct ls {
	const char *target;
	enum listed what;
	struct uuid segment;
	struct print print;
};

static const struct command_option ls_options[] = {
	{"json", 'j', nullptr, 0, "Print a JSON array, one object per line", FIELD(ls, print.json)},
	{},
};

static void take_arguments(struct argp_state *state)
{
	struct ls *ls = state->input;

	if (state->argc - state->next == 1) { /* a store, even if it is named like an action */
		ls->target = state->argv[state->next];
		return;
	}
	const struct args_action action = args_action(state, &command_ls);
	ls->what = (enum listed)action.index;
	ls->target = action.where;
	if (ls->what == LIST_ATOMS && uuid_parse_typed(action.arguments[0], &ls->segment) < 0)
		argp_error(state, "'%s' is not a segment UUID", action.arguments[0]);
}

static error_t parse_ls(int key, char *, struct argp_state *state)
{
	if (key == ARGP_KEY_NO_ARGS)
		argp_error(state, "an argument is missing: WHERE");
	if (key != ARGP_KEY_ARGS)
		return ARGP_ERR_UNKNOWN;
	take_arguments(state);
	return 0;
}

static int on_segment(void *arg, const struct target_segment *segment)
{
	struct ls *ls = arg;
	print_segment(&ls->print, segment);
	return 0;
}

static int on_atom(void *arg, uint64_t offset, uint64_t size)
{
	struct ls *ls = arg;
	print_atom(&ls->print, &ls->segment, offset, size);
	return 0;
}

static int list(struct ls *ls, struct target *target, struct reterr *err)
{
	switch (ls->what) {
	case LIST_SEGMENTS:
		return target_each_segment(target, on_segment, ls, err);
	case LIST_ATOMS:
		return target_each_atom(target, &ls->segment, on_atom, ls, err);
	case LIST_ROOTS:
		return print_roots(&ls->print, target, 0, err);
	case LIST_CLOUD:
		break;
	}
	return 0;
}

static int ls_main(int argc, char **argv)
{
	struct ls ls = {};
	struct reterr err = {};
	struct target *target;
	char top[PATH_MAX];

	args_parse(&command_ls, argc, argv, &ls);
	ls.target = locate_top(ls.target, top);
	if (ls.what == LIST_CLOUD)
		return ls_cloud(ls.target, &ls.print);
	int code = target_open_for(ls.target, TARGET_READ, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	print_begin(&ls.print);
	int r = list(&ls, target, &err);
	print_end(&ls.print, r);
	return target_end(target, r, "list", &err);
}

const struct command command_ls = {
	.name = "ls",
	.summary = "list segments, atoms, roots or the bucket's objects",
	.usage = "segments WHERE\n"
		 "atoms WHERE SEGMENT\n"
		 "roots WHERE\n"
		 "cloud WHERE\n"
		 "WHERE",
	.doc = "List the contents of a store, by default its segments.\v"
	       "Columns:\n"
	       "  segments  UUID, state, length, durable bytes, modification time\n"
	       "  atoms     pointer, size\n"
	       "  roots     number, time, pointer, node\n"
	       "  cloud     size, modification time, ETag, cached or not, key\n\n"
	       "`cloud` lists the bucket, and sends one billable request per object. Its sizes are "
	       "those before compression and encryption.",
	.examples = {"ls /srv/data", "ls atoms /srv/data 0f8fad5b-d9cb-469f-a165-70867728950e",
		     "ls roots /srv/data --json"},
	.options = ls_options,
	.parser = parse_ls,
	.run = ls_main,
};
