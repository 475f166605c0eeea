/* protofs root: shows, lists and publishes roots. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "admin/target/target.h"
#include "base/digits.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "process/log.h"
#include "store/store.h"

enum action { ACTION_NONE, ACTION_SHOW, ACTION_LOG, ACTION_SET, ACTION_ROLLBACK };

struct root_args {
	const char *target;
	enum action action;
	const char *argument; /* required by set and rollback, optional for show */
	struct engine_pointer pointer;
	uint64_t seq;
	uint64_t count;    /* of log */
	uint64_t expected; /* of set and rollback */
	bool json;
};

static const struct argp_option root_options[] = {
	{"json", 'j', NULL, 0, "Print JSON", 0},
	{"count", 'n', "N", 0, "log: the newest N only", 0},
	{"expect", 'e', "SEQ", 0,
	 "set, rollback: only if the newest root still is SEQ (0: there is none yet)", 0},
	{0},
};

static enum action action_of(const char *name)
{
	static const char *const names[] = {
		[ACTION_NONE] = "",   [ACTION_SHOW] = "show",         [ACTION_LOG] = "log",
		[ACTION_SET] = "set", [ACTION_ROLLBACK] = "rollback",
	};
	for (size_t i = ACTION_SHOW; i < ARRAY_SIZE(names); i++)
		if (strcmp(name, names[i]) == 0)
			return (enum action)i;
	return ACTION_NONE;
}

static void take_argument(struct argp_state *state, char *arg)
{
	struct root_args *root = state->input;

	root->argument = arg;
	switch (root->action) {
	case ACTION_SET:
		if (text_parse_pointer(arg, &root->pointer) < 0)
			argp_error(state, "'%s' is not a pointer: <uuid>/<offset>", arg);
		return;
	case ACTION_SHOW:
	case ACTION_ROLLBACK:
		if (digits_parse(arg, &root->seq) < 0 || root->seq == 0)
			argp_error(state, "'%s' is not a root number: they begin with 1", arg);
		return;
	case ACTION_NONE:
	case ACTION_LOG:
		argp_error(state, "too many arguments: '%s'", arg);
		return;
	}
}

static error_t parse_root(int key, char *arg, struct argp_state *state)
{
	struct root_args *root = state->input;
	switch (key) {
	case 'j':
		root->json = true;
		return 0;
	case 'n':
		root->count = args_value(state, "--count", VALUE_COUNT, arg, 1, UINT64_MAX);
		return 0;
	case 'e':
		if (digits_parse(arg, &root->expected) < 0 ||
		    root->expected == ENGINE_ROOT_EXPECT_ANY)
			argp_error(state, "'%s' is not a root number", arg);
		return 0;
	case ARGP_KEY_ARG:
		if (state->arg_num == 0)
			root->target = arg;
		else if (state->arg_num == 1 && (root->action = action_of(arg)) == ACTION_NONE)
			argp_error(state, "show, log, set or rollback, not '%s'", arg);
		else if (state->arg_num == 2)
			take_argument(state, arg);
		else if (state->arg_num > 2)
			argp_error(state, "too many arguments: '%s'", arg);
		return 0;
	case ARGP_KEY_END:
		if (!root->target || root->action == ACTION_NONE ||
		    (!root->argument && root->action >= ACTION_SET))
			argp_error(state, "an argument is missing");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int show(struct target *target, const struct root_args *subcommand, struct reterr *err)
{
	struct engine_root root;
	int r = subcommand->argument ? target->ops->root(target, subcommand->seq, &root, err)
				     : target_root_newest(target, &root, err);
	if (r == 0 && root.seq == 0)
		return reterr_set(err, -ENOENT, "no root has been published yet");
	if (r == 0)
		print_root_alone(&root, subcommand->json);
	return r;
}

/* Lists the roots, newest first. */
static int list(struct target *target, const struct root_args *subcommand, struct reterr *err)
{
	struct print print = {.json = subcommand->json};
	struct engine_root root;
	uint64_t first, last;

	int r = target->ops->roots(target, &first, &last, err);
	if (r < 0)
		return r;
	print_begin(&print);
	for (uint64_t i = 0; r == 0 && last != 0 && i <= last - first && i < subcommand->count;
	     i++) {
		r = target->ops->root(target, last - i, &root, err);
		if (r == 0)
			print_root(&print, &root);
		else if (r == -ENOENT)
			r = 0; /* pruned meanwhile, or discarded by a repair */
	}
	print_end(&print, r);
	return r;
}

static int publish(struct target *target, struct root_args *subcommand, struct reterr *err)
{
	struct engine_root wanted = {.pointer = subcommand->pointer}, root;
	int r = 0;

	if (subcommand->action == ACTION_ROLLBACK)
		r = target->ops->root(target, subcommand->seq, &wanted, err);
	if (r == 0)
		r = target->ops->publish(target, subcommand->expected, &wanted, &root, err);
	if (r == 0)
		print_root_alone(&root, subcommand->json);
	return r;
}

int subcommand_root(int argc, char **argv)
{
	static const struct argp argp = {
		.options = root_options,
		.parser = parse_root,
		.args_doc = "WHERE show [SEQ]\nWHERE log\nWHERE set POINTER\nWHERE rollback SEQ",
		.doc = "Show the newest root, or root SEQ; list the roots that are kept, the newest "
		       "first; publish POINTER as the new root; publish the pointer of the old root SEQ "
		       "again.\v"
		       "Publishing makes everything durable that was written before, and prints the new "
		       "root.",
	};
	struct root_args subcommand = {.count = UINT64_MAX, .expected = ENGINE_ROOT_EXPECT_ANY};
	struct reterr err = {0};
	struct target *target;

	args_parse(&argp, argc, argv, &subcommand);
	bool reads = subcommand.action == ACTION_SHOW || subcommand.action == ACTION_LOG;
	int code = target_open_for(subcommand.target, reads ? TARGET_READ : TARGET_WRITE, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r;
	if (subcommand.action == ACTION_SHOW)
		r = show(target, &subcommand, &err);
	else if (subcommand.action == ACTION_LOG)
		r = list(target, &subcommand, &err);
	else
		r = publish(target, &subcommand, &err);
	if (r < 0)
		log_error("cannot %s of '%s': %s", reads ? "show the root" : "set the root",
			  target->path, store_why(&err, r));
	target_close(target);
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}
