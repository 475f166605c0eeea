/* protofs init and protofs create: make a filesystem. Only create can mount it. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/target.h"
#include "base/model/backend.h"
#include "cmd/common/args.h"
#include "cmd/common/layout_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/mount/mount.h"
#include "cmd/subcommand.h"
#include "process/child.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/config/cloud_url.h"
#include "store/locate/locate.h"
#include "store/locate/state_dir.h"

/* -EALREADY with is_create: the bucket holds a filesystem. */
static int make_store(void *arg, struct reterr *err)
{
	struct mount *mount = arg;
	struct settings *settings = &mount->options.settings;
	struct store_recipe recipe = mount_recipe(mount);
	CLEANUP(destination_close) struct destination to = {};

	recipe.awaits_bucket = true;
	if (!settings->cloud && mount->keys.encrypt)
		return reterr_set(err, -EINVAL,
				  "only a bucket is encrypted, not the local store: specify "
				  "one with --cloud URL");
	if (settings->cloud)
		cloud_url_warn_of_escapes(settings->cloud);
	int r = store_create_check(&recipe, err);
	if (r == 0 && mount->is_create && settings->cloud &&
	    store_attach_new(settings, ATTACH_WRITE, true, nullptr) == VERDICT_CLONE)
		return -EALREADY;
	if (r == 0)
		r = destination_open_in_place(mount->slots[0], &to, err);
	if (r == 0)
		r = key_args_create(&mount->keys, settings, err);
	if (r == 0)
		r = store_create(&recipe, &to, err);
	destination_close(&to);
	if (r == 0 && !mount->slots[1]) /* a mount warns itself */
		(void)store_attach_warn(mount->slots[0], settings, STORE_ATTACH_INIT, false);
	if (r == 0 && mount->keys.encrypt)
		key_args_advise(mount->slots[0]);
	return r;
}

/* ---- init ------------------------------------------------------------------------------------ */

static error_t parse_init(int key, char *arg, struct argp_state *state)
{
	struct mount *mount = state->input;

	if (key == ARGP_KEY_END)
		mount_end_options(mount, state);
	if (key == ARGP_KEY_INIT || key == ARGP_KEY_ARG || key == ARGP_KEY_END)
		return args_positional(state, key, arg, mount->slots, 1);
	if (settings_flag(state, key, arg, &mount->options.settings) == 0)
		return 0;
	return mount_parse(mount, key, arg, state);
}

static int init_main(int argc, char **argv)
{
	CLEANUP(mount_done) struct mount mount = {};
	struct reterr err = {};

	options_init(&mount.options);
	args_parse(&command_init, argc, argv, &mount);
	if (store_is_memory(mount.slots[0])) {
		log_error("a mem: store needs no init: it starts empty at each mount");
		return EXIT_CODE_USAGE;
	}
	int r = make_store(&mount, &err);
	if (r < 0)
		return command_exit_code("create a store in", mount.slots[0], r, &err);
	log_info("created the store '%s'; mount it with `protofs mount`", mount.slots[0]);
	return EXIT_CODE_DONE;
}

static const struct command_option init_options[] = {
	GEOMETRY_OPTIONS, LAYOUT_OPTION, PORTABLE_OPTION, RECOMMENDED_OPTION, KEY_OPTIONS, {},
};

const struct command command_init = {
	.name = "init",
	.summary = "create a filesystem without mounting it",
	.usage = "STORE",
	.doc = "Create a filesystem in the directory STORE, which must be empty or missing. It has the defaults of `protofs create`.\v"
	       "The block size cannot be changed later. Bucket options are saved in "
	       "STORE/cloud.conf, and mount options override them.",
	.examples = {"init /srv/store", "init /srv/store --cloud s3://bucket/data --encrypt"},
	.options = init_options,
	.rows = ROWS_STORE,
	.common = "cloud endpoint credentials encrypt disk-max layout block-size",
	.parser = parse_init,
	.run = init_main,
};

/* ---- create ---------------------------------------------------------------------------------- */

static error_t parse_create(int key, char *arg, struct argp_state *state)
{
	struct mount *mount = state->input;

	if (key == ARGP_KEY_ARG && strcmp(arg, "always") == 0 &&
	    mount->options.claim_given == OPTION_YES && access(arg, F_OK) < 0)
		argp_error(state, "write --claim=always, or ./always for a directory of that name");
	if (key != ARGP_KEY_END || state->arg_num != 1)
		return mount_parse(mount, key, arg, state);
	mount_end_options(mount, state);
	return 0;
}

/* Prints a space and WORD, as a shell would need it. */
static void print_word(const char *word)
{
	const char *quote = strpbrk(word, " \t\n'\"\\$`&|;<>()[]{}*?!#~") ? "'" : "";

	(void)printf(" %s", quote);
	for (; *word; word++)
		(void)printf(*word == '\'' ? "'\\%c'" : "%c", *word);
	(void)fputs(quote, stdout);
}

static void print_flag(const char *name, const char *value)
{
	if (!value || !*value)
		return;
	(void)printf(" --%s", name);
	print_word(value);
}

/* Without a local store, the mount needs the bucket's URL, and what reaches and opens that. */
static void print_mount_command(const struct mount *mount)
{
	const struct options *options = &mount->options;
	const bool is_local = store_exists(mount->store);
	const char *mountpoint = mount->slots[1] ? mount->slots[1] : "MNT";
	char value[OPTION_LINE_MAX + 1];

	if (mount->slots[1] && access(mountpoint, F_OK) < 0 && errno == ENOENT) {
		(void)fputs("mkdir", stdout);
		print_word(mountpoint);
		(void)fputs(" && ", stdout);
	}
	(void)fputs("protofs mount", stdout);
	print_word(is_local ? mount->slots[0] : options->settings.cloud);
	print_word(mountpoint);
	print_flag("store",
		   is_local || locate_is_url(mount->slots[0]) ? options->store : mount->store);
	for (const struct option_row *row = option_table; !is_local && row->name; row++) {
		if (!(row->traits & TRAIT_CONNECTS) || row->kind == OPTION_CLOUD)
			continue;
		if (row->argument)
			print_flag(row->name, option_show(row, &options->settings, value));
		else if (*option_show(row, &options->settings, value))
			(void)printf(" -o %s=%s", row->name, value);
	}
	print_flag("key-file", is_local ? nullptr : mount->keys.file);
	(void)puts(!is_local && mount->keys.encrypt && !mount->keys.file ? " --encrypt" : "");
}

static void print_undo(const struct settings *settings)
{
	const struct property *undo = &settings->options.of[PROPERTY_UNDO];
	const char *given = settings->options.of[PROPERTY_UNDO_KEEP].value;
	const char *keep = *given ? given : property_default(PROPERTY_UNDO_KEEP);

	if (undo->stamp && strcmp(undo->value, "yes") != 0)
		return;
	(void)printf(
		"  undo       `protofs undo` takes a command back, from a journal that lasts %s.\n"
		"             Five-minute snapshots thin out to hours and days, and last %s.\n"
		"             Both give way when space is short%s.\n",
		property_ms(PROPERTY_UNDO_KEEP, keep) < 86400000 ? keep : "1d", keep,
		settings->cloud ? ", and both are uploaded" : "");
}

static void print_places(const struct mount *mount)
{
	const char *top = mount->slots[1] ? mount->slots[1] : "MNT";

	(void)printf("Created a filesystem in %s.\n", mount->slots[0]);
	(void)printf("  records    %s/%satoms/by-name\n", top,
		     mount->layout == LAYOUT_FILES ? LAYOUT_DIRECTORY "/" : "");
	(void)printf("  snapshots  %s/" LAYOUT_DIRECTORY "/snap\n", top);
	print_undo(&mount->options.settings);
	if (!mount->slots[1]) {
		(void)fputs("Mount it with: ", stdout);
		print_mount_command(mount);
	}
	(void)fflush(stdout); /* before the daemon is forked */
}

static int find_new_store(struct mount *mount, struct reterr *err)
{
	if (store_is_memory(mount->slots[0]))
		return reterr_set(err, -EINVAL,
				  "a mem: store starts empty at each `protofs mount`");
	int r = mount_check_combination(mount, err);
	if (r == 0)
		r = locate_is_url(mount->slots[0])
			    ? mount_url_locate(mount, err)
			    : mount_url_resolve_store(mount->slots[0], &mount->store, err);
	return r == 0 && store_exists(mount->store) ? -EALREADY : r;
}

/* Creates nothing unless the mountpoint is usable. -EALREADY the filesystem exists. */
static int create(struct mount *mount, struct reterr *err)
{
	const char *mountpoint = mount->slots[1];

	int r = find_new_store(mount, err);
	if (r < 0)
		return r;
	const bool made = mountpoint && mkdir(mountpoint, 0755) == 0;
	if (mountpoint && !made && errno != EEXIST)
		return reterr_set(err, -errno, "cannot create the mountpoint '%.300s': %s",
				  mountpoint, strerror(errno));
	if (mountpoint)
		r = mount_find_mountpoint(mount, err);
	if (r == 0 && mountpoint)
		r = mount_check_apart(mount, mount->store, err);
	if (r == 0) /* either works in a child: the daemon must inherit no passphrase */
		r = locate_is_url(mount->slots[0]) ? mount_url_prepare(mount, err)
						   : child_call(make_store, mount, 0, err);
	if (r < 0 && made)
		(void)rmdir(mountpoint);
	return r;
}

static void warn_of_mount_options(const struct options *options)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->scope == SCOPE_MOUNT && row->kind != OPTION_PATH &&
		    options_count(options, row->name))
			log_warning("option %s is not saved: give it to each mount", row->name);
	if (options->claim)
		log_warning(
			"option claim is not saved: give it to each mount, or use --claim=always");
}

/* With claim=always, a store that is not mounted leaves the bucket to the first machine that mounts. */
static int release_new(const struct mount *mount)
{
	struct reterr err = {};

	if (mount->options.claim_given != OPTION_ALWAYS || !locate_is_url(mount->slots[0]))
		return EXIT_CODE_DONE;
	const int r = target_change_owner(mount->store, nullptr, release_locked, &err);
	return command_finish("release", mount->store, r, &err);
}

static int create_main(int argc, char **argv)
{
	CLEANUP(mount_done) struct mount mount = {.is_create = true, .foreground = getpid() == 1};
	struct reterr err = {};

	options_init(&mount.options);
	args_parse(&command_create, argc, argv, &mount);
	const int r = create(&mount, &err);
	if (r == -EALREADY) {
		log_error("the filesystem exists already, and is unchanged. To mount it, run:");
		print_mount_command(&mount);
		return EXIT_CODE_FAILED;
	}
	if (r < 0) {
		log_error("cannot create '%s': %s",
			  cloud_url_has_password(mount.slots[0]) ? "URL" : mount.slots[0],
			  store_why(&err, r));
		return exit_code_of(r);
	}
	if (mount.options.store || !locate_is_url(mount.slots[0]))
		state_dir_remember(mount.store);
	print_places(&mount);
	if (mount.slots[1])
		return mount_run(&mount);
	warn_of_mount_options(&mount.options);
	return release_new(&mount);
}

static const struct command_option create_options[] = {
	{nullptr, 'o', "OPTION,...", 0, "Mount options: the long options without their dashes", 0},
	{"foreground", 'f', nullptr, 0, "With MNT: stay in the foreground", 0},
	GEOMETRY_OPTIONS,
	LAYOUT_OPTION,
	KEY_OPTIONS,
	{},
};

const struct command command_create = {
	.name = "create",
	.summary = "create a filesystem, and mount it",
	.usage = "STORE|URL [MNT]",
	.doc = "Create a filesystem in the directory STORE, or in a bucket. Given MNT, make that "
	       "directory and mount the filesystem there.\v"
	       "URL is " BUCKET_URL_FORMS
	       " or file:///DIR. Records keep their names, any copy of the mount is a "
	       "backup, and `protofs revert` brings back what was deleted, truncated or replaced. The options are those of init and mount.",
	.examples = {"create /srv/store /srv/data", "create s3://bucket/data /srv/data --encrypt",
		     "create s3://bucket/data /srv/data --claim=always"},
	.options = create_options,
	.rows = ROWS_ALL,
	.common =
		"foreground allow-other cloud store endpoint credentials encrypt disk-max private-views durability claim",
	.parser = parse_create,
	.run = create_main,
};
