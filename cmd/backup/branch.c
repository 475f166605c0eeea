/* protofs branch: makes a writable copy of a directory without copying its data. */
#include "admin/branch/branch.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "admin/target/snapshots.h"
#include "base/text/json_writer.h"
#include "base/text/text_size.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/interrupt.h"
#include "process/log.h"

struct branch_args {
	const char *slots[2]; /* SOURCE DEST */
	const char *snapshot;
	bool json;
};

static void check_arguments(struct argp_state *state)
{
	const struct branch_args *args = state->input;

	if (args->snapshot && !target_snapshot_name_is_valid(args->snapshot))
		argp_error(state,
			   "'%s' is not a snapshot's name; `protofs snapshot list` shows them",
			   args->snapshot);
	if (!*args->slots[0] || !*args->slots[1])
		argp_error(state, "a path is empty");
}

static void print_summary(const struct branch_args *args, const struct copy_tree_result *result)
{
	char bytes[TEXT_SIZE_LENGTH];

	if (result->other_owner)
		log_warning(
			"only root can keep all owners and groups; files that got this user's instead: %" PRIu64,
			result->other_owner);
	if (result->links_out)
		log_warning("symbolic links that lead out of the branch: %" PRIu64
			    ", such as '%s%s'",
			    result->links_out, args->slots[1], result->link_out);
	if (!args->json) {
		(void)printf("%" PRIu64 " %s, %s\n", result->files,
			     result->files == 1 ? "file" : "files",
			     text_size(result->bytes, bytes));
		return;
	}
	struct json_writer w = json_line_begin(stdout);
	json_name_uint(&w, "files", result->files);
	json_name_uint(&w, "bytes", result->bytes);
	json_line_end(&w);
}

static int branch_main(int argc, char **argv)
{
	struct copy_tree_result result = {};
	struct branch_args args = {};
	struct reterr err = {};

	args_parse(&command_branch, argc, argv, &args);
	const struct branch_options options = {.source = args.slots[0],
					       .dest = args.slots[1],
					       .snapshot = args.snapshot,
					       .stop = interrupt_catch()};
	const int r = branch_run(&options, &result, &err);
	if (r == -EINTR)
		interrupt_raise();
	if (r < 0) {
		log_error("cannot branch '%s' to '%s': %s", options.source, options.dest, err.text);
		return EXIT_CODE_FAILED;
	}
	print_summary(&args, &result);
	return EXIT_CODE_DONE;
}

static const struct command_option branch_options[] = {
	{"snapshot", 's', "NAME", 0, "Copy SOURCE as it is in this snapshot",
	 FIELD(branch_args, snapshot)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(branch_args, json)},
	{},
};

const struct command command_branch = {
	.name = "branch",
	.summary = "make a writable copy of a directory without copying data",
	.usage = "SOURCE DEST",
	.doc = "Create the directory DEST as a writable copy of the directory SOURCE at one "
	       "instant. Both lie in the same mount, and share their data until it changes.\v"
	       "Programs may keep writing to SOURCE. DEST appears only when it is complete, "
	       "and is an ordinary directory: delete it with `rm -r`.",
	.examples = {"branch /srv/data/pg /srv/data/pg-test",
		     "branch /srv/data/pg /srv/data/pg-monday --snapshot monday"},
	.options = branch_options,
	.arguments = FIELD(branch_args, slots[0]),
	.check = check_arguments,
	.run = branch_main,
};
