/* protofs warm: fetches files of a mount from its cloud into its cache. */
#include "admin/target/cache.h"

#include "cmd/common/args.h"
#include "cmd/subcommand.h"

static error_t parse_warm(int key, char *, struct argp_state *state)
{
	char ***paths = state->input;

	if (key == ARGP_KEY_NO_ARGS)
		argp_error(state, "an argument is missing: a file or directory in a mount");
	if (key != ARGP_KEY_ARGS)
		return ARGP_ERR_UNKNOWN;
	*paths = state->argv + state->next;
	state->next = state->argc;
	return 0;
}

static int warm_main(int argc, char **argv)
{
	char **paths = nullptr;

	args_parse(&command_warm, argc, argv, (void *)&paths);
	return warm_paths(paths);
}

const struct command command_warm = {
	.name = "warm",
	.summary = "download files into the cache",
	.usage = "PATH...",
	.doc = "Download files and directories of a mount from the bucket into the cache.\v"
	       "Nothing is downloaded if they exceed the cache. Later reads of other data can "
	       "evict them; `protofs cache pin` keeps them.",
	.examples = {"warm /srv/data/models /srv/data/index.db"},
	.parser = parse_warm,
	.run = warm_main,
};
