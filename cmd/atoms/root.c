/* protofs root: shows, lists and publishes roots. */
#include <errno.h>

#include "admin/target/inspect.h"
#include "base/text/decimal.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/subcommand.h"
#include "store/locate/locate.h"

/* In the order of the usage. */
enum action { ACTION_SHOW, ACTION_LOG, ACTION_SET, ACTION_ROLLBACK };

struct root_args {
	struct args_action words;
	enum action action;
	const char *argument; /* required by set and rollback, optional for show */
	struct target_atom atom;
	uint64_t seq;
	uint64_t count;    /* of log */
	uint64_t expected; /* of set and rollback */
	bool json, claim;
};

static const struct command_option root_options[] = {
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(root_args, json)},
	{"count", 'n', "N", 0, "log: list only the newest N roots", FIELD(root_args, count)},
	{"expect", 'e', "SEQ", 0,
	 "set, rollback: fail unless the newest root is SEQ (0: no root yet)",
	 NUMBER_FIELD(root_args, expected, VALUE_COUNT, 0, ENGINE_ROOT_EXPECT_ANY - 1)},
	CLAIM_OPTION(root_args),
	{},
};

static void take_arguments(struct argp_state *state)
{
	struct root_args *root = state->input;

	root->action = (enum action)root->words.index;
	if (root->words.count == 0)
		return;
	const char *arg = root->argument = root->words.arguments[0];
	if (root->action == ACTION_SET && target_atom_parse(arg, &root->atom) < 0)
		argp_error(state,
			   "'%s' is not a pointer, <uuid>/<offset>, or a name in .protofs/atoms/in",
			   arg);
	if (root->action != ACTION_SET &&
	    (decimal_parse_digits(arg, &root->seq) < 0 || root->seq == 0))
		argp_error(state, "'%s' is not a root number: roots are numbered from 1", arg);
}

static int show(struct target *target, const struct root_args *subcommand, struct reterr *err)
{
	struct engine_root root;
	int r = subcommand->argument
			? target_root_within(target, subcommand->seq, subcommand->seq, &root, err)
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

	print_begin(&print);
	const int r = print_roots(&print, target, subcommand->count, err);
	print_end(&print, r);
	return r;
}

static int publish(struct target *target, struct root_args *subcommand, struct reterr *err)
{
	struct engine_root wanted = {}, root;

	int r = subcommand->action == ACTION_ROLLBACK
			? target_root_within(target, subcommand->seq, subcommand->seq, &wanted, err)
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
	struct reterr err = {};
	struct target *target;
	char top[PATH_MAX];

	args_parse(&command_root, argc, argv, &subcommand);
	bool reads = subcommand.action == ACTION_SHOW || subcommand.action == ACTION_LOG;
	if (reads)
		subcommand.words.where = locate_top(subcommand.words.where, top);
	int code = target_open_claimed(subcommand.words.where, reads ? TARGET_READ : TARGET_WRITE,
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
	       "  set       publish POINTER, or the atom with NAME in .protofs/atoms/in, as the root\n"
	       "  rollback  publish the pointer of root SEQ again\n\n"
	       "Publishing makes all earlier writes durable, and prints the new root.",
	.examples = {"root show /srv/data", "root log /srv/data --count 10",
		     "root set /srv/data ada.json", "root rollback /srv/data 41 --expect 42"},
	.options = root_options,
	.arguments = FIELD(root_args, words),
	.check = take_arguments,
	.run = root_main,
};
