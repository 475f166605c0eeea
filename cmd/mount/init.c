/* protofs init: creates an empty store. */
#include <errno.h>

#include "cmd/common/args.h"
#include "cmd/common/key_args.h"
#include "cmd/common/layout_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/create.h"
#include "store/config/cloud_url.h"
#include "store/config/options.h"
#include "store/config/settings.h"
#include "store/store.h"

struct init {
	const char *store;
	struct store_recipe recipe;
	struct settings settings;
	struct key_args keys;
};

/* Parses TEXT as the numeric mount option NAME. */
static uint64_t parse_number(struct argp_state *state, const char *name, const char *text)
{
	const struct option_row *option = option_find(name);
	struct options options = {0};
	struct reterr err = {0};

	if (option_set(option, &options, text, &err) < 0)
		argp_error(state, "%s", err.text);
	return option_number(option, &options);
}

static error_t parse_init(int key, char *arg, struct argp_state *state)
{
	struct init *init = state->input;

	switch (key) {
	case BLOCK_SIZE_KEY:
		init->recipe.block_size = parse_number(state, "block_size", arg);
		return 0;
	case LAYOUT_KEY:
		init->recipe.layout = layout_argument(state, arg);
		return 0;
	case PORTABLE_KEY:
		init->recipe.portable = true;
		return 0;
	case NODE_KEY:
		init->recipe.node = (uint32_t)parse_number(state, "node", arg);
		return 0;
	default:
		if (key_args_parse(key, arg, state, &init->keys) ||
		    settings_flag(state, key, arg, &init->settings) == 0)
			return 0;
		return args_positional(state, key, arg, &init->store, 1);
	}
}

static int create(struct init *init, struct reterr *err)
{
	CLEANUP(destination_close) struct destination to = {0};

	if (!init->settings.cloud && (init->keys.encrypt || init->keys.compress))
		return reterr_set(
			err, -EINVAL,
			"only a bucket is encrypted or compressed, not the local store: specify "
			"one with --cloud URL");
	if (init->settings.cloud)
		cloud_url_warn_of_escapes(init->settings.cloud);
	int r = store_create_check(&init->recipe, err);
	if (r == 0)
		r = destination_open_in_place(init->store, &to, err);
	if (r == 0)
		r = key_args_create(&init->keys, &init->settings, err);
	return r < 0 ? r : store_create(&init->recipe, &to, err);
}

static int run(struct init *init)
{
	struct reterr err = {0};

	if (store_is_memory(init->store)) {
		log_error("a mem: store needs no init: it starts empty at each mount");
		return EXIT_CODE_USAGE;
	}
	int r = create(init, &err);
	if (r < 0) {
		log_error("cannot create a store in '%s': %s", init->store, store_why(&err, r));
		return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
	}
	store_attach_warn(init->store, &init->settings, STORE_ATTACH_INIT, false);
	if (init->keys.encrypt)
		key_args_advise(init->store);
	log_info("created the store '%s'; mount it with `protofs mount`", init->store);
	return EXIT_CODE_DONE;
}

static int init_main(int argc, char **argv)
{
	struct init init = {.recipe = {.settings = &init.settings, .awaits_bucket = true}};

	args_parse(&command_init, argc, argv, &init);
	int code = run(&init);
	settings_done(&init.settings);
	return code;
}

static const struct argp_option init_options[] = {
	GEOMETRY_OPTIONS, LAYOUT_OPTION, PORTABLE_OPTION, KEY_OPTIONS, {0},
};

const struct command command_init = {
	.name = "init",
	.summary = "create an empty store",
	.usage = "STORE",
	.doc = "Create a store in the directory STORE, which must be empty or missing.\v"
	       "The block size cannot be changed later. Bucket options are saved in "
	       "STORE/cloud.conf, and mount options override them.",
	.examples = {"init /srv/store", "init /srv/store --cloud s3://bucket/data --encrypt"},
	.options = init_options,
	.rows = ROWS_STORE,
	.common = "cloud endpoint credentials encrypt disk-max layout portable block-size",
	.parser = parse_init,
	.run = init_main,
};
