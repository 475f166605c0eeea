/* protofs warm: fetches files of a mount from its cloud into its cache. */
#include "admin/target/warm.h"

#include "cmd/common/args.h"
#include "cmd/subcommand.h"

static error_t parse_warm(int key, char *arg, struct argp_state *state)
{
	char ***paths = state->input;

	(void)arg;
	if (key == ARGP_KEY_NO_ARGS)
		argp_error(state, "name a file or directory of a mount");
	if (key != ARGP_KEY_ARGS)
		return ARGP_ERR_UNKNOWN;
	*paths = state->argv + state->next;
	state->next = state->argc;
	return 0;
}

int subcommand_warm(int argc, char **argv)
{
	static const struct argp argp = {
		.parser = parse_warm,
		.args_doc = "PATH...",
		.doc = "Fetch files and directories of a mount from its cloud into its cache.\v"
		       "Nothing is fetched if their blocks exceed the mount's cache_max. Later reads "
		       "of other data can evict them. A terminal shows a progress bar.",
	};
	char **paths = NULL;

	args_parse(&argp, argc, argv, (void *)&paths);
	return warm_paths(paths);
}
