/* protofs root: shows, lists and publishes roots. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "admin/target/target.h"
#include "base/decimal.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/store.h"

/* In the order of the usage. */
enum action { ACTION_SHOW, ACTION_LOG, ACTION_SET, ACTION_ROLLBACK };

struct root_args {
	const char *target;
	enum action action;
	const char *argument; /* required by set and rollback, optional for show */
	struct target_atom atom;
	uint64_t seq;
	uint64_t count;    /* of log */
	uint64_t expected; /* of set and rollback */
	bool json, claim;
};

static const struct argp_option root_options[] = {
	{"json", 'j', NULL, 0, "Print JSON", 0},
	{"count", 'n', "N", 0, "log: list only the newest N roots", 0},
	{"expect", 'e', "SEQ", 0,
	 "set, rollback: fail unless the newest root is SEQ (0: no root yet)", 0},
	CLAIM_OPTION,
	{0},
};

static void take_arguments(struct argp_state *state)
{
	const struct args_action action = args_action(state, &command_root);
	struct root_args *root = state->input;

	root->action = (enum action)action.index;
	root->target = action.where;
	if (action.count == 0)
		return;
	const char *arg = root->argument = action.arguments[0];
	if (root->action == ACTION_SET && target_atom_parse(arg, &root->atom) < 0)
		argp_error(state, "'%s' is not a pointer, <uuid>/<offset>, or a name in atoms/in",
			   arg);
	if (root->action != ACTION_SET &&
	    (decimal_parse_digits(arg, &root->seq) < 0 || root->seq == 0))
		argp_error(state, "'%s' is not a root number: roots are numbered from 1", arg);
}

static error_t parse_root(int key, char *arg, struct argp_state *state)
{
	struct root_args *root = state->input;
	switch (key) {
	case CLAIM_KEY:
		root->claim = true;
		return 0;
	case 'j':
		root->json = true;
		return 0;
	case 'n':
		root->count = args_value(state, "--count", VALUE_COUNT, arg, 1, UINT64_MAX);
		return 0;
	case 'e':
		if (decimal_parse_digits(arg, &root->expected) < 0 ||
		    root->expected == ENGINE_ROOT_EXPECT_ANY)
			argp_error(state, "'%s' is not a root number", arg);
		return 0;
	case ARGP_KEY_ARGS:
	case ARGP_KEY_NO_ARGS:
		take_arguments(state);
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
	struct engine_root wanted = {0}, root;

	int r = subcommand->action == ACTION_ROLLBACK
			? target->ops->root(target, subcommand->seq, &wanted, err)
			: target_atom_find(target, &subcommand->atom, &wanted.pointer, err);
	if (r == 0)
		r = target->ops->publish(target, subcommand->expected, &wanted, &root, err);
	if (r == 0)
		print_root_alone(&root, subcommand->json);
	return r;
}

static int root_main(int argc, char **argv)
{
	struct root_args subcommand = {.count = UINT64_MAX, .expected = ENGINE_ROOT_EXPECT_ANY};
	struct reterr err = {0};
	struct target *target;

	args_parse(&command_root, argc, argv, &subcommand);
	bool reads = subcommand.action == ACTION_SHOW || subcommand.action == ACTION_LOG;
	int code = target_open_claimed(subcommand.target, reads ? TARGET_READ : TARGET_WRITE,
				       subcommand.claim, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	int r;
	if (subcommand.action == ACTION_SHOW)
		r = show(target, &subcommand, &err);
	else if (subcommand.action == ACTION_LOG)
		r = list(target, &subcommand, &err);
	else
		r = publish(target, &subcommand, &err);
	return target_end(target, r, reads ? "show the root of" : "set the root of", &err);
}

const struct command command_root = {
	.name = "root",
	.summary = "show, list or publish roots",
	.usage = "show WHERE [SEQ]\n"
		 "log WHERE\n"
		 "set WHERE POINTER|NAME\n"
		 "rollback WHERE SEQ",
	.doc = "Show, list or publish the roots of a store.\v"
	       "Actions:\n"
	       "  show      print the newest root, or root SEQ\n"
	       "  log       list the retained roots, newest first\n"
	       "  set       publish POINTER, or the atom with NAME in atoms/in, as the root\n"
	       "  rollback  publish the pointer of root SEQ again\n\n"
	       "Publishing makes all earlier writes durable, and prints the new root.",
	.examples = {"root show /srv/data", "root log /srv/data --count 10",
		     "root set /srv/data ada.json", "root rollback /srv/data 41 --expect 42"},
	.options = root_options,
	.store_first = true,
	.parser = parse_root,
	.run = root_main,
};
