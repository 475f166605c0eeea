/* protofs release: uploads an unmounted store, and lets any machine claim its bucket. */
#include "store/attach/release.h"

#include <errno.h>
#include <stdlib.h>

#include "cluster/transport/identity.h"
#include "cmd/common/args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct release {
	const char *name;
	struct settings settings;
};

static error_t parse_release(int key, char *arg, struct argp_state *state)
{
	struct release *release = state->input;

	if (settings_flag(state, key, arg, &release->settings) == 0)
		return 0;
	return args_positional(state, key, arg, &release->name, 1);
}

static int run(const char *path, struct settings *settings, struct reterr *err)
{
	if (!store_exists(path))
		return reterr_set(
			err, -ENOENT,
			"it is not a store; name the directory or URL of an unmounted one");
	if (identity_exists(path))
		return reterr_set(err, -EINVAL,
				  "a cluster keeps its bucket, and elects the writer");
	const int r = settings_resolve(path, store_is_in_cloud, settings, err);
	if (r < 0)
		return r;
	return settings->cloud ? release_store(path, settings, err)
			       : reterr_set(err, -EINVAL, "it has no bucket");
}

static int release_main(int argc, char **argv)
{
	struct release release = {0};
	struct reterr err = {0};
	char *path = NULL;

	args_parse(&command_release, argc, argv, &release);
	int r = locate_path(release.name, &path, &err);
	if (r == 0)
		r = run(path, &release.settings, &err);
	if (r < 0)
		log_error("cannot release '%s': %s", release.name, store_why(&err, r));
	free(path);
	settings_done(&release.settings);
	return exit_code_of(r);
}

const struct command command_release = {
	.name = "release",
	.summary = "upload everything, and let another machine claim",
	.usage = "STORE",
	.doc = "Upload the unmounted STORE, and release its bucket.\v"
	       "Any machine can then mount the bucket with -o claim. STORE is read-only until it "
	       "claims again. The exit status is 4 if another store has taken over.",
	.examples = {"release /srv/store", "release s3://bucket/data"},
	.rows = ROWS_CONNECTION,
	.common = "credentials",
	.parser = parse_release,
	.run = release_main,
};
