/* protofs flush: waits until everything written to a mount is in its cloud. */
#include "admin/target/flush.h"

#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/store.h"

static error_t parse_flush(int key, char *arg, struct argp_state *state)
{
	return args_positional(state, key, arg, state->input, 1);
}

static int flush_main(int argc, char **argv)
{
	const char *path = NULL;
	struct reterr err = {0};
	CLEANUP(location_done) struct location at = {0};

	args_parse(&command_flush, argc, argv, (void *)&path);
	int r = locate_mounted(path, &at, &err);
	if (r < 0) {
		log_error("cannot flush '%s': %s", path, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	return flush_mount(at.mount.mountpoint, FLUSH_ONLY);
}

const struct command command_flush = {
	.name = "flush",
	.summary = "wait until all writes are in the bucket",
	.usage = "MNT",
	.doc = "Wait until everything written to MNT so far is in the bucket.\v"
	       "MNT may also be a path in it, or the directory or URL of its store. Interrupting the "
	       "command does not stop the upload.",
	.examples = {"flush /srv/data"},
	.parser = parse_flush,
	.run = flush_main,
};
