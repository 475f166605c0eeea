/* protofs mount: parses the options, validates store and mountpoint, and starts the daemon. */
#include "cmd/mount/mount.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/model/backend.h"
#include "base/os/home.h"
#include "base/text/text_size.h"
#include "cluster/admin/control_client.h"
#include "cmd/common/args.h"
#include "cmd/common/flags.h"
#include "cmd/common/layout_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "daemon/cluster/rehost.h"
#include "daemon/daemon.h"
#include "daemon/http/http.h"
#include "daemon/mountpoint.h"
#include "daemon/serve.h"
#include "daemon/watcher.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/store_link.h"
#include "store/attach/attach.h"
#include "store/config/cloud_url.h"
#include "store/config/effective.h"
#include "store/locate/locate.h"

constexpr int OPTION_CHECK_OPTIONS = 256;

/* Treats -o encrypt, key_file and compression like their flags. */
static void take_key_options(struct mount *mount, struct argp_state *state)
{
	struct options *options = &mount->options;

	if (options->encrypt)
		(void)key_args_parse(KEY_ARG_ENCRYPT, nullptr, state, &mount->keys);
	if (options->key_file)
		(void)key_args_parse(KEY_ARG_FILE, options->key_file, state, &mount->keys);
	if (options->compression)
		(void)key_args_parse(KEY_ARG_COMPRESSION, options->compression, state,
				     &mount->keys);
}

static void take_environment(struct mount *mount, struct argp_state *state)
{
	const char *timeout = getenv("PROTOFS_STOP_TIMEOUT");
	struct reterr err = {};

	if (timeout && *timeout && options_set(&mount->options, "stop_timeout", timeout, &err) < 0)
		argp_error(state, "PROTOFS_STOP_TIMEOUT: %s", err.text);
}

/* The name that the flag KEY has after -o, or nullptr. */
static const char *option_of(int key)
{
	const struct option_row *option = flags_row(key);

	if (key == LAYOUT_KEY)
		return "layout";
	if (key == BLOCK_SIZE_KEY)
		return "block_size";
	if (key == PORTABLE_KEY)
		return "portable";
	if (key == RECOMMENDED_KEY)
		return "recommended";
	if (key == NODE_KEY)
		return "node";
	return option ? option->name : nullptr;
}

void mount_end_options(struct mount *mount, struct argp_state *state)
{
	mount->options.claim = mount->options.claim_given == OPTION_YES;
	if (mount->options.layout)
		mount->layout = layout_argument(state, mount->options.layout);
	else if (!mount->has_layout)
		mount->layout = LAYOUT_RECORDS;
}

struct store_recipe mount_recipe(struct mount *mount)
{
	struct options *options = &mount->options;

	return (struct store_recipe){.settings = &options->settings,
				     .block_size = options->block_size,
				     .node = (uint32_t)options->node,
				     .layout = mount->layout,
				     .claims = options->claim_given == OPTION_ALWAYS,
				     .undo = true};
}

error_t mount_parse(struct mount *mount, int key, char *arg, struct argp_state *state)
{
	const char *name = option_of(key);
	struct reterr err = {};

	if (key == ARGP_KEY_INIT)
		take_environment(mount, state);
	if (key == 'f') {
		mount->foreground = true;
		return 0;
	}
	if (key == 'o') {
		if (options_parse(&mount->options, arg, &err) < 0)
			argp_error(state, "%s", err.text);
		take_key_options(mount, state);
		return 0;
	}
	if (key_args_parse(key, arg, state, &mount->keys))
		return 0;
	if (name) {
		if (options_set(&mount->options, name, arg, &err) < 0)
			argp_error(state, "%s", err.text);
		return 0;
	}
	if (key == ARGP_KEY_END)
		mount_end_options(mount, state);
	if (key == ARGP_KEY_ARG && *arg == '\0')
		argp_error(state, "an argument is empty");
	return args_positional(state, key, arg, mount->slots, 2);
}

static error_t parse_mount(int key, char *arg, struct argp_state *state)
{
	struct mount *mount = state->input;

	if (key != OPTION_CHECK_OPTIONS)
		return mount_parse(mount, key, arg, state);
	mount->only_checks = true;
	return 0;
}

/* ---- Checks --------------------------------------------------------------------------------- */

int mount_check_combination(const struct mount *mount, struct reterr *err)
{
	const struct options *options = &mount->options;
	const char *given = mount->slots[0];

	if (options->store && !locate_is_url(given))
		return reterr_set(err, -EINVAL, "option store applies only to a mount by URL");
	if (options->reconfigure && !locate_is_url(given))
		return reterr_set(err, -EINVAL,
				  "option reconfigure applies only to a mount by URL");
	if (options->memory_size && !store_is_memory(given))
		return reterr_set(err, -EINVAL, "option size applies only to a mem: store");
	if (options->idmap && !options->allow_other)
		return reterr_set(err, -EINVAL, "option idmap needs allow_other");
	if (options->force_owner && options->fuse.size > 0 &&
	    ~mountinfo_flags_with(MS_NOSUID | MS_NODEV, (const char *)options->fuse.data) &
		    (MS_NOSUID | MS_NODEV))
		return reterr_set(err, -EINVAL, OPTIONS_FORCED_PRIVILEGES);
	if (options->take_over && options->read_only)
		return reterr_set(err, -EINVAL, "options ro and take_over are mutually exclusive");
	if (options->take_back && options->read_only)
		return reterr_set(err, -EINVAL, "options ro and take_back are mutually exclusive");
	if (options->follow && (options->take_over || options->take_back))
		return reterr_set(err, -EINVAL,
				  "option follow cannot be combined with take_over or take_back");
	const int r = options->http ? http_check_address(options->http, options->http_public, err)
				    : 0;
	return r < 0 ? r : mount_claim_check(mount, err);
}

static int resolve_store(struct mount *mount, struct reterr *err)
{
	const char *given = mount->slots[0];

	if (store_is_memory(given)) {
		mount->store = strdup(given);
		return mount->store ? 0 : -ENOMEM;
	}
	if (locate_is_url(given))
		return mount_url_locate(mount, err);
	int r = mountinfo_resolve(given, &mount->store);
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "no such directory; create a store with `protofs create`");
	return r;
}

/* A directory that is not a store is reported later, when it is opened. */
static int describe(struct mount *mount, struct reterr *err)
{
	struct store_description found = {};

	const int r = store_exists(mount->store) ? store_describe_at(mount->store, &found, err) : 0;
	mount->found = found;
	return r;
}

/* Only the leader stores the option writers=any. Without a leader, this member may become it. */
static int check_cluster_writers(const struct mount *mount, struct reterr *err)
{
	const struct settings *settings = &mount->options.settings;
	const struct control_request request = {.type = CONTROL_STATUS};
	CLEANUP(buf_done) struct buf answer = {};
	struct cluster_status status;
	struct identity identity;
	uint32_t node;

	if (!property_set_is_shared(&settings->options) ||
	    property_set_is_shared(&settings->saved.values) ||
	    identity_read(mount->store, &identity, nullptr) < 0 ||
	    control_call_any(&identity, &request, &node, &answer, nullptr) < 0 ||
	    control_read_status(buf_slice(&answer), &status) < 0 || status.leader == 0 ||
	    status.writers != CLUSTER_WRITERS_LEADER)
		return 0;
	return reterr_set(
		err, -EINVAL,
		"the cluster has writers=leader, which a follower's option does not change. Mount it without "
		"that option, or first run `protofs config set MNT writers=any` on a mounted member");
}

static int resolve_settings(struct mount *mount, struct reterr *err)
{
	struct settings *settings = &mount->options.settings;
	const bool is_member = mount->found.role == STORE_MEMBER;

	int r = store_resolve_settings(mount->store, settings, err);
	if (store_is_memory(mount->store)) {
		const struct store_recipe recipe = mount_recipe(mount);
		store_recipe_properties(&recipe, &settings->saved.values);
	}
	if (r == 0)
		r = settings_check_pause(
			settings,
			effective_durability(settings, &settings->saved.values, is_member),
			is_member, err);
	if (r == 0 && is_member)
		r = effective_check_writers(settings, &settings->saved.values,
					    mount->options.fence_programs, err);
	if (r == 0 && is_member)
		r = check_cluster_writers(mount, err);
	return r < 0 ? r : settings_check_member(settings, is_member, err);
}

/* A new clone or member has not read them yet. */
static bool knows_properties(const struct mount *mount)
{
	return mount->found.role == STORE_LOCAL || mount->found.role == STORE_OWNER;
}

static bool has_layout(const struct mount *mount)
{
	const struct property_set *saved = &mount->options.settings.saved.values;

	if (mount->layout == LAYOUT_RECORDS && !saved->of[PROPERTY_LAYOUT].stamp &&
	    !knows_properties(mount))
		return true;
	return property_set_layout(saved, layout_of(&mount->found.uuid)) == mount->layout;
}

/* Refuses options that contradict a permanent choice of the filesystem. */
static int check_permanent(const struct mount *mount, struct reterr *err)
{
	char size[TEXT_SIZE_LENGTH];

	if (store_is_memory(mount->store) && (mount->options.block_size || mount->options.node))
		return reterr_set(err, -EINVAL,
				  "options block_size and node do not apply to a mem: store");
	if (uuid_is_zero(&mount->found.uuid))
		return 0;
	if (mount->options.layout && !has_layout(mount))
		return reterr_set(
			err, -EINVAL,
			"the filesystem exists, and its layout is not %s. Mount it without that option, or "
			"convert it with `protofs config set STORE layout=%s`",
			mount->options.layout, mount->options.layout);
	if (mount->options.block_size && mount->options.block_size != mount->found.block_size)
		return reterr_set(
			err, -EINVAL,
			"the filesystem exists, and its block size is %s. Mount it without that option",
			text_size(mount->found.block_size, size));
	if (mount->options.node && mount->options.node != mount->found.node)
		return reterr_set(err, -EINVAL,
				  "the store exists, and is node %" PRIu32
				  ". Mount it without that option",
				  mount->found.node);
	return 0;
}

/* Warns of settings that are valid but probably unintended. */
static void warn(const struct mount *mount)
{
	const struct settings *settings = &mount->options.settings;

	struct reterr paused = {};

	mount_boot_warn(mount);
	mount_unused_warn(mount);
	settings_warn(settings, mount->found.role == STORE_MEMBER);
	if (!mount->options.read_only && !store_role_follows(mount->found.role) &&
	    settings_check_uploads(settings, mount->store, &paused) < 0)
		log_warning("%s", paused.text);
	if (!settings->cloud && !mount->options.read_only && mount->found.in_cloud)
		log_warning(
			"'%s' had a bucket, but none is configured now, so nothing is uploaded; "
			"set `cloud = URL` in its " SETTINGS_FILE ", or pass --cloud URL",
			mount->store);
}

int mount_find_mountpoint(struct mount *mount, struct reterr *err)
{
	const char *given = mount->slots[1];
	struct stat st;

	int r = mountinfo_resolve(given, &mount->mountpoint);
	if (r == -ENOENT && locate_is_url(given))
		return reterr_set(
			err, r,
			"the mountpoint '%.300s' is a URL; it must be a directory, and comes last",
			given);
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "the mountpoint '%.300s' does not exist; create it with mkdir",
				  given);
	if (r < 0)
		return reterr_set(err, r, "the mountpoint '%.300s': %s", given, strerror(-r));
	r = mountpoint_state(mount->mountpoint, err);
	if (r != MOUNTPOINT_VACANT)
		return r < 0 ? r : 0;
	if (stat(mount->mountpoint, &st) < 0)
		return reterr_set(err, -errno, "the mountpoint '%.300s': %s", given,
				  strerror(errno));
	if (!S_ISDIR(st.st_mode))
		return reterr_set(err, -ENOTDIR, "the mountpoint '%.300s' is not a directory",
				  given);
	if (store_exists(mount->mountpoint) && !store_is_memory(mount->slots[0]) &&
	    !store_exists(mount->slots[0]))
		return reterr_set(err, -ENOTEMPTY,
				  "the mountpoint '%.300s' is a store. Are the arguments swapped? "
				  "STORE comes before MNT",
				  given);
	return 0;
}

int mount_check_apart(const struct mount *mount, const char *store, struct reterr *err)
{
	const char *given = mount->slots[1];
	const char *bucket = backend_url_directory(mount->options.settings.cloud);

	if (bucket && mountinfo_is_below(bucket, mount->mountpoint))
		return reterr_set(err, -EINVAL, "the mount at '%.300s' would hide its own bucket",
				  given);
	if (mountinfo_is_below(store, mount->mountpoint))
		return reterr_set(err, -EINVAL, "the mount at '%.300s' would hide its own store",
				  given);
	if (mountinfo_is_below(mount->mountpoint, store))
		return reterr_set(err, -EINVAL, "the mountpoint '%.300s' is inside the store",
				  given);
	return 0;
}

/* ---- The subcommand -------------------------------------------------------------------------- */

/* Where the mount table shows another source than fstab, `mount -a` mounts a URL again. */
static bool is_repeated(const struct mount *mount)
{
	CLEANUP(location_done) struct location at = {};

	return mount->is_helper && locate(mount->slots[1], &at, nullptr) == 0 &&
	       at.kind == LOCATION_MOUNTPOINT && at.mount.user == geteuid() &&
	       strcmp(at.store, mount->store) == 0 && !locate_is_dead(&at.mount);
}

/* Creates nothing until the mountpoint is known to be usable. */
static int prepare_url(struct mount *mount, struct reterr *err)
{
	int r = is_repeated(mount) ? -EALREADY : mount_find_mountpoint(mount, err);
	if (r == 0)
		r = mount_check_apart(mount, mount->store, err);
	if (r < 0)
		return r;
	return mount->options.claim ? mount_claim_await(mount, mount_url_prepare, err)
				    : mount_url_prepare(mount, err);
}

/* An owner may have take_over in its fstab, where it has no effect. */
static bool takes_over(const struct mount *mount)
{
	return mount->options.take_back ||
	       (mount->options.take_over &&
		(store_role_follows(mount->found.role) || mount->found.moved));
}

/* A claim or a take-over writes to the bucket. */
static int check_pause(const struct mount *mount, struct reterr *err)
{
	const struct options *options = &mount->options;
	const char *store = options_count(options, "upload") ? nullptr : mount->store;
	struct reterr why = {};

	if (!options->claim && !takes_over(mount))
		return 0;
	const int r = settings_check_uploads(&options->settings, store, &why);
	if (r == 0)
		return 0;
	return reterr_set(err, r,
			  "it must first claim the bucket, but %s. To read only, mount with %s",
			  why.text, store_role_follows(mount->found.role) ? "--follow" : "--ro");
}

/* -EALREADY there is nothing to do. */
static int check(struct mount *mount, struct reterr *err)
{
	int r = mount_boot_prepare(mount, err);
	if (r == 0)
		r = mount_check_combination(mount, err);
	if (r == 0 && !mount->is_create)
		r = resolve_store(mount, err);
	if (r == 0 && mount->options.repair)
		r = mount_claim_await(mount, mount_claim_repair, err);
	if (r == 0)
		r = describe(mount, err);
	if (r == 0) /* again, now that the role is known */
		r = mount_claim_check(mount, err);
	if (r == 0 && locate_is_url(mount->slots[0]) && !mount->is_create)
		r = prepare_url(mount, err);
	if (r == 0)
		r = resolve_settings(mount, err);
	if (r == 0)
		r = check_permanent(mount, err);
	if (r == 0)
		r = mount_claim_choose(mount, err);
	if (r == 0)
		r = check_pause(mount, err);
	if (r == 0 && locate_is_url(mount->slots[0]))
		mount_url_choose_replica(mount);
	if (r == 0)
		r = mount_boot_resume(mount);
	if (r == 0)
		r = key_args_check_store(&mount->keys, mount->store, err);
	if (r == 0 && !mount->mountpoint)
		r = mount_find_mountpoint(mount, err);
	if (r == 0 && !store_is_memory(mount->store))
		r = mount_check_apart(mount, mount->store, err);
	if (r == 0)
		warn(mount);
	return r;
}

/* A daemon logs upload errors where the user does not look. In the foreground they go to stderr. */
static void probe(const struct mount *mount)
{
	const struct options *options = &mount->options;
	const bool shared = options->take_over || options->take_back ||
			    mount->found.role == STORE_MEMBER;

	if (options->follow || options->claim) /* a replica uploads nothing, and a claim fails */
		return;
	if (store_attach_warn(mount->store, &options->settings,
			      shared ? STORE_ATTACH_SHARED : STORE_ATTACH_MOUNT,
			      options->read_only) &&
	    takes_over(mount))
		log_warning("the take-over waits for the bucket; interrupt this to cancel it");
}

static int run_remount(struct mount *mount)
{
	struct reterr err = {};
	int r = mountinfo_resolve(mount->slots[1], &mount->mountpoint);

	mount_unused_warn(mount);
	r = r < 0 ? reterr_set(&err, r, "%s", strerror(-r))
		  : remount(mount->mountpoint, &mount->options, &err);
	if (r == 0)
		return EXIT_CODE_DONE;
	log_error("cannot remount '%s': %s", mount->slots[1], store_why(&err, r));
	return EXIT_CODE_FAILED;
}

int mount_run(struct mount *mount)
{
	if (mount_privileges_apply(mount) < 0) {
		log_error("too many mount options");
		return EXIT_CODE_USAGE;
	}
	if (mount->options.remount)
		return run_remount(mount);

	struct daemon daemon = {.pipe_fd = -1};
	struct reterr err = {};
	mount->began_ms = clock_now_ms();
	int r = check(mount, &err);
	if (r == 0 && mount->options.claim)
		r = mount_claim_await(mount, mount_claim_try, &err);
	else if (r == 0 && mount->options.take_over)
		r = mount_claim_prepare_take_over(mount, &err);
	if (r == -EALREADY)
		return EXIT_CODE_DONE;
	if (r < 0) {
		log_error("cannot mount '%s': %s",
			  cloud_url_has_password(mount->slots[0]) ? "URL" : mount->slots[0],
			  store_why(&err, r));
		return mount->damaged && r == -EBADMSG ? EXIT_CODE_DAMAGED : exit_code_of(r);
	}

	rehost_store(mount->store, &mount->options);
	const bool shows_url = mount->is_helper && locate_is_url(mount->slots[0]) &&
			       store_link_prepare();
	struct serve serve = {
		.store = mount->store,
		.mountpoint = mount->mountpoint,
		.url = shows_url ? mount->slots[0] : nullptr,
		.options = &mount->options,
		.is_created = mount->is_create,
		.layout = mount->layout,
		.secret = mount->secret,
		.registry = mount->registry,
		.expected = mount->expected,
		.daemon = mount->foreground || mount->options.debug ? nullptr : &daemon,
	};
	if (serve.daemon) {
		probe(mount);
		r = daemon_fork(serve.daemon);
		if (watcher_is_restart())
			log_to_background(mount->options.log_path);
		if (r < 0) {
			log_error("cannot mount '%s': cannot fork: %s", mount->store, strerror(-r));
			return EXIT_CODE_FAILED;
		}
	}
	/* A read-only mount of a member's store does not join the cluster. */
	bool is_member = !mount->options.read_only && !mount->options.follow &&
			 mount->found.role == STORE_MEMBER;
	int code = is_member ? member_run(&serve) : standalone_run(&serve);
	daemon_fail(&daemon, code);
	return code;
}

void mount_done(struct mount *mount)
{
	free(mount->store);
	free(mount->mountpoint);
	options_done(&mount->options);
}

/* The parser has checked each value. This checks their combination, as for a new filesystem. */
static int check_options(struct mount *mount)
{
	struct options *options = &mount->options;
	struct reterr err = {};

	int r = locate_is_url(mount->slots[0])
			? settings_set(&options->settings, "cloud", mount->slots[0], &err)
			: reterr_set(&err, -EINVAL,
				     "--check-options applies only to a mount by URL");
	if (r == 0)
		r = mount_check_combination(mount, &err);
	if (r == 0)
		r = store_create_check(&(struct store_recipe){.settings = &options->settings,
							      .block_size = options->block_size},
				       &err);
	if (r < 0)
		log_error("%s", store_why(&err, r));
	return exit_code_of(r);
}

static int parse_and_run(int argc, char **argv, bool is_helper)
{
	/* A container ends with its first process, and would take a background daemon with it. */
	struct mount mount = {.is_helper = is_helper, .foreground = getpid() == 1};

	options_init(&mount.options);
	args_parse(&command_mount, argc, argv, &mount);
	for (size_t i = 0; i < ARRAY_SIZE(mount.slots); i++)
		if (mount.slots[i])
			mount.slots[i] = home_expand(mount.slots[i], mount.expanded[i]);
	int code = mount.only_checks ? check_options(&mount) : mount_run(&mount);
	mount_done(&mount);
	return code;
}

static int mount_main(int argc, char **argv)
{
	return parse_and_run(argc, argv, false);
}

int mount_helper_main(int argc, char **argv)
{
	return parse_and_run(argc, argv, true);
}

static const struct command_option mount_options[] = {
	{nullptr, 'o', "OPTION,...", 0, "Mount options: the long options without their dashes", 0},
	{"foreground", 'f', nullptr, 0, "Stay in the foreground; messages go to stderr", 0},
	{"check-options", OPTION_CHECK_OPTIONS, nullptr, 0,
	 "With URL: check the values of the options, and mount nothing", 0},
	GEOMETRY_OPTIONS,
	LAYOUT_OPTION,
	KEY_OPTIONS,
	{},
};

const struct command command_mount = {
	.name = "mount",
	.summary = "mount a store or a bucket",
	.usage = "STORE|URL MNT",
	.doc = "Mount a store or a bucket at MNT.\v"
	       "STORE is a directory, or mem: for a temporary store in memory. URL is " BUCKET_URL_FORMS
	       " or file:///DIR, and its local store is created if "
	       "necessary. A bucket that another machine owns is mounted as a read "
	       "replica.\n\n"
	       "-o also takes noexec, noatime, nodiratime and strictatime, and for root dev and suid. With dirsync, every "
	       "change except a write is durable at once; with sync, a write is too. In fstab, the "
	       "filesystem type is fuse.protofs.",
	.examples = {"mount /srv/store /srv/data", "mount s3://bucket/data /srv/data",
		     "mount s3://bucket/data /srv/data --encrypt --disk-max 20G",
		     "mount /srv/store /srv/data -o allow_other,snapshot_interval=1h"},
	.options = mount_options,
	.rows = ROWS_ALL,
	.common =
		"foreground ro read-only allow-other store endpoint credentials encrypt disk-max  durability claim take-over",
	.parser = parse_mount,
	.run = mount_main,
};
