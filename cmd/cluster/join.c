/* protofs cluster create and join: a store becomes a member. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "cluster/admin/membership.h"
#include "cluster/coordinator/etcd_client.h"
#include "cluster/transport/address.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/etcd_args.h"
#include "cmd/cluster/own_ca.h"
#include "cmd/common/args.h"
#include "cmd/common/layout_args.h"
#include "engine/engine.h"
#include "process/child.h"
#include "process/log.h"
#include "store/attach/create.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct joining {
	const char *slots[2]; /* STORE, TOKEN */
	char token_text[CLUSTER_TOKEN_SIZE];
	const char *listen, *address;
	const char *mountpoint; /* nullptr: the new member is not mounted */
	bool made_mountpoint;
	bool mounted; /* by an earlier run of the same command */
	bool leave;   /* --leave: abandon the previous cluster */
	bool moved;   /* STORE was a member already, and has a new address */
	bool has_layout;
	bool retired; /* an option without an effect was given */
	enum layout layout;
	struct own_ca own_ca;
	struct etcd_settings etcd; /* of a new cluster */
	struct membership membership;
	const char *directory; /* where the store is built */
};

#define ADDRESS_OPTIONS                                                                            \
	{"listen",                                                                                 \
	 'l',                                                                                      \
	 "HOST:PORT",                                                                              \
	 0,                                                                                        \
	 "Address to listen on (default: a free port of 127.0.0.1, for members "                   \
	 "on this machine)",                                                                       \
	 FIELD(joining, listen)},                                                                  \
	{                                                                                          \
		"address", 'a', "HOST:PORT", 0, "Address to advertise, if it differs",             \
			FIELD(joining, address)                                                    \
	}

static error_t parse_create(int key, char *arg, struct argp_state *state)
{
	struct joining *joining = state->input;

	if (key != LAYOUT_KEY)
		return etcd_args_parse(key, arg, state, &joining->etcd) ? 0 : ARGP_ERR_UNKNOWN;
	joining->layout = layout_argument(state, arg);
	joining->has_layout = true;
	return 0;
}

static error_t parse_join(int key, char *arg, struct argp_state *state)
{
	struct joining *joining = state->input;

	if (key == ARGP_KEY_ARG && state->arg_num == 1)
		cluster_hide_token(arg, joining->token_text);
	if (key == ARGP_KEY_END)
		own_ca_check(state, &joining->own_ca);
	return ARGP_ERR_UNKNOWN;
}

/* Debian's /etc/hosts maps the host name to 127.0.1.1, which other machines cannot reach. */
void cluster_warn_of_loopback(const struct identity *identity)
{
	const char *address = identity->address;

	if (!address_is_loopback(identity->listen) ||
	    strncmp(address, "localhost:", strlen("localhost:")) == 0 ||
	    strspn(address, "0123456789.:[]") == strlen(address))
		return;
	log_warning("%s resolves to a loopback address (see /etc/hosts), so only this machine "
		    "can reach it; use --listen '*:%s' --address %s",
		    identity->listen, strrchr(identity->listen, ':') + 1, address);
}

/* ---- create ----------------------------------------------------------------------------------- */

/* -EEXIST there is a store already. */
static int create_new(struct joining *joining, struct reterr *err)
{
	CLEANUP(settings_done) struct settings none = {.format.compressed = true};
	const struct store_recipe recipe = {.settings = &none,
					    .layout = joining->layout,
					    .undo = true,
					    .membership = &joining->membership};
	struct uuid uuid;
	CLEANUP(destination_close) struct destination to = {};

	int r = layout_new_uuid(recipe.layout, &uuid);
	if (r < 0)
		return r;
	r = membership_found(&uuid, 1, ENGINE_BLOCK_SIZE_DEFAULT, &joining->membership, err);
	if (r < 0)
		return r;
	joining->membership.state.config.etcd = joining->etcd;
	r = destination_open_in_place(joining->directory, &to, err);
	return r < 0 ? r : store_create(&recipe, &to, err);
}

/* STORE is open and locked. */
static int found(struct joining *joining, struct store *store, struct reterr *err)
{
	const struct identity *addresses = &joining->membership.identity;
	const struct store_description *opened = &store->opened;

	if (opened->role == STORE_MEMBER && !joining->leave) {
		if (joining->etcd.urls[0])
			return reterr_set(
				err, -EBUSY,
				"it is already a member of a cluster. Mount it, and switch to etcd with "
				"`protofs cluster coordinator`");
		/* Without --listen, a member would move to loopback. */
		int r = membership_move(joining->directory, addresses, !joining->listen, err);
		joining->moved = r == 0;
		return r != -EBUSY
			       ? r
			       : reterr_set(
					 err, r,
					 "it is already a member of a cluster. `protofs cluster move` changes its "
					 "address. If the other members are permanently lost, use --leave to "
					 "create a new cluster");
	}
	if (store_role_follows(opened->role))
		return reterr_set(
			err, -EROFS,
			"it is a clone and read-only. Once no other machine writes to its bucket, "
			"mount it with --take-over, unmount it, and repeat this. With claim=always, add -o claim=no");
	int r = engine_check_writable(store->engine, err);
	if (r == 0)
		r = store_load_settings(store, err);
	if (r == 0)
		r = settings_check_member(store->settings, true, err);
	if (r == 0)
		r = settings_check_pause(store->settings, DURABILITY_QUORUM, true, err);
	if (r == 0)
		r = membership_found(&opened->uuid, opened->node, opened->block_size,
				     &joining->membership, err);
	joining->membership.state.config.etcd = joining->etcd;
	return r < 0 ? r : membership_write(&joining->membership, joining->directory, err);
}

static int check_choices(const struct joining *joining, const struct store *store,
			 struct reterr *err)
{
	struct property_file saved = {};

	property_file_load(joining->directory, &saved);
	if (joining->has_layout &&
	    property_set_layout(&saved.values, layout_of(&store->opened.uuid)) != joining->layout)
		return reterr_set(
			err, -EINVAL,
			"it has a different layout, which `protofs config set` can change");
	return 0;
}

static int create_of_existing(struct joining *joining, struct reterr *err)
{
	struct store store;

	int r = store_begin(joining->directory, nullptr, STORE_FOR_LOOK, err, &store);
	if (r < 0)
		return r;
	/* Adopt a moved store, unless it uploads or is a member: its original may still run. */
	const bool moves = !store.opened.in_cloud &&
			   (joining->leave || store.opened.role != STORE_MEMBER);
	const struct engine_options options = {.take_over = moves, .report = log_event};
	r = store_open(&store, &options, err);
	if (r == -EBUSY)
		(void)reterr_set(err, r, "it is in use: unmount it first");
	if (r == 0)
		r = check_choices(joining, &store, err);
	if (r == 0)
		r = found(joining, &store, err);
	return store_end(&store, r, err);
}

static int create_main(int argc, char **argv)
{
	struct joining joining = {.layout = LAYOUT_RECORDS};
	struct reterr err = {};
	CLEANUP(location_done) struct location at = {};

	args_parse(&command_cluster_create, argc, argv, &joining);
	/* A mountpoint stands for its store, which then is in use. */
	struct reterr why = {};
	int r = locate(joining.slots[0], &at, &why);
	if (r < 0 && locate_is_url(joining.slots[0]))
		return command_exit_code("create a cluster from", joining.slots[0], r, &why);
	joining.directory = r == 0 && at.kind != LOCATION_INSIDE ? at.store : joining.slots[0];
	r = store_is_memory(joining.directory)
		    ? reterr_set(&err, -EINVAL, "a mem: store cannot be a member")
		    : membership_set_addresses(joining.listen, joining.address,
					       &joining.membership.identity, &err);
	if (r == 0)
		r = etcd_args_check(&joining.etcd, &err);
	if (r == 0) /* with --leave, a mistyped path must not create an empty store */
		r = joining.leave ? -EEXIST : create_new(&joining, &err);
	if (r == -EEXIST) {
		membership_done(&joining.membership);
		r = create_of_existing(&joining, &err);
	}
	if (r == 0) {
		(void)printf("'%s' is %s member of a cluster, and listens at %s\n",
			     joining.slots[0], joining.moved ? "still a" : "the first",
			     joining.membership.identity.listen);
		if (joining.listen)
			cluster_warn_of_loopback(&joining.membership.identity);
	}
	membership_done(&joining.membership);
	return command_exit_code("create a cluster from", joining.slots[0], r, &err);
}

static const struct command_option create_options[] = {
	ADDRESS_OPTIONS,
	LAYOUT_OPTION,
	{.name = "portable", .field = FIELD(joining, retired)},
	{.name = "recommended", .field = FIELD(joining, retired)},
	ETCD_OPTIONS,
	{"leave", 0, nullptr, 0,
	 "Leave a cluster whose other members are permanently lost, and keep the "
	 "data",
	 FIELD(joining, leave)},
	{},
};

const struct command command_cluster_create = {
	.name = "create",
	.summary = "make a store the first member of a new cluster",
	.usage = "STORE",
	.doc = "Make STORE the first member of a new cluster. An existing store keeps its "
	       "data, and must be unmounted. A missing store is created.\v"
	       "If STORE is already a member, --listen changes its address, like `protofs "
	       "cluster move`.",
	.examples = {"cluster create /srv/store --listen a.example.com:7420"},
	.options = create_options,
	.common = "listen address layout",
	.arguments = FIELD(joining, slots[0]),
	.parser = parse_create,
	.run = create_main,
};

/* ---- join ------------------------------------------------------------------------------------- */

int cluster_make_store(const struct membership *membership, struct destination *to,
		       struct reterr *err)
{
	CLEANUP(bucket_format_done) struct bucket_format format = {};
	CLEANUP(settings_done) struct settings settings = {};
	const struct store_recipe recipe = {
		.settings = &settings, .membership = membership, .is_previous = true};
	struct slice text = buf_slice(&membership->settings);

	int r = text.size > 0 ? bucket_format_take(&text, &format, err) : 0;
	if (r == 0)
		r = settings_parse(text, &settings, err);
	settings.format = format;
	/* It is saved like an option, also without a bucket. Being undated, it yields to the tree. */
	settings.options.of[PROPERTY_WRITERS] = settings.lines.of[PROPERTY_WRITERS];
	settings.lines.of[PROPERTY_WRITERS] = settings.saved.values.of[PROPERTY_WRITERS] =
		settings.saved.lines.of[PROPERTY_WRITERS] = (struct property){};
	settings_yield(&settings);
	return r < 0 ? r : store_create(&recipe, to, err);
}

/* Creates the store of a member that the cluster has already added. */
static int build(const struct joining *joining, struct destination *destination, struct reterr *err)
{
	const struct identity *identity = &joining->membership.identity;
	struct reterr cause = {};

	const int r = cluster_make_store(&joining->membership, destination, &cause);
	if (r == 0)
		return 0;
	destination_keep(destination);
	return reterr_set(
		err, r,
		"%s. Its cluster expects it as member %" PRIu32
		": repeat this command, or remove that member with `protofs cluster remove`",
		store_why(&cause, r), identity->node);
}

static bool is_mounted(const char *path)
{
	CLEANUP(location_done) struct location at = {};

	return locate(path, &at, nullptr) == 0 && at.kind == LOCATION_MOUNTPOINT;
}

/* Runs before the token is consumed. `mount` makes the remaining checks. */
static int make_mountpoint(struct joining *joining, struct reterr *err)
{
	const char *path = joining->mountpoint;
	struct stat st;

	joining->made_mountpoint = mkdir(path, 0700) == 0;
	if ((!joining->made_mountpoint && errno != EEXIST) || stat(path, &st) < 0)
		return reterr_set(err, -errno, "the mountpoint '%.300s': %s", path,
				  strerror(errno));
	if (is_mounted(path))
		return reterr_set(err, -EBUSY, "a store is already mounted at '%.300s'", path);
	return S_ISDIR(st.st_mode) ? 0
				   : reterr_set(err, -ENOTDIR,
						"the mountpoint '%.300s' is not a directory", path);
}

/* Spawns `protofs mount`, so that ps(1) shows the daemon under that name. */
static int mount_member(const struct joining *joining, struct reterr *err)
{
	char *program = realpath("/proc/self/exe", nullptr);
	const char *const argv[] = {program, "mount", "--", joining->slots[0], joining->mountpoint,
				    nullptr};

	(void)fflush(stdout);
	int r = program ? spawn_and_wait(argv) : -errno;
	free(program);
	if (r == 0)
		return 0;
	return reterr_set(err, r,
			  "it has joined, but is not mounted: %s. Mount it with `protofs "
			  "mount`; `protofs cluster wait` then shows its progress",
			  r == -EIO ? "see above" : strerror(-r));
}

static bool is_mounted_there(const struct joining *joining)
{
	CLEANUP(location_done) struct location at = {};
	struct stat ours, theirs;

	return locate(joining->mountpoint, &at, nullptr) == 0 && at.kind == LOCATION_MOUNTPOINT &&
	       stat(at.store, &theirs) == 0 && stat(joining->slots[0], &ours) == 0 &&
	       ours.st_dev == theirs.st_dev && ours.st_ino == theirs.st_ino;
}

/* Accepts only the store that the same token has made. */
static int join_existing(struct joining *joining, struct reterr *err)
{
	const char *store = joining->slots[0];
	struct store_description description;
	struct destination leftover;
	struct join_token token;

	if (store_describe_at(store, &description, nullptr) < 0 ||
	    description.role != STORE_MEMBER ||
	    cluster_take_token(joining->token_text, &token, err) < 0 ||
	    !membership_has_joined(store, &token, &joining->membership))
		return reterr_set(
			err, -ENOTEMPTY,
			"the directory is not empty: a new member needs a new directory. To give "
			"an existing member a new certificate, use `protofs cluster renew`");
	if (destination_lock(store, &leftover, nullptr) == 0)
		destination_close(&leftover);
	if (!joining->mountpoint)
		return 0;
	joining->mounted = is_mounted_there(joining);
	return joining->mounted ? 0 : make_mountpoint(joining, err);
}

static bool may_have_lost_reply(int r)
{
	return r == -ETIMEDOUT || r == -ECONNRESET || r == -EPIPE;
}

static int join(struct joining *joining, struct reterr *err)
{
	CLEANUP(destination_close) struct destination destination = {};
	struct join_token token;
	struct uuid attempt;

	int r = destination_open(joining->slots[0], &destination, err);
	if (r == -ENOTEMPTY)
		return join_existing(joining, err);
	if (r == 0)
		r = cluster_take_token(joining->token_text, &token, err);
	if (r == 0)
		r = membership_set_addresses(joining->listen, joining->address,
					     &joining->membership.identity, err);
	if (r == 0)
		r = own_ca_load(&joining->own_ca, &joining->membership.own_ca, err);
	if (r == 0 && joining->mountpoint)
		r = make_mountpoint(joining, err);
	if (r == 0)
		r = destination_secret(&destination, &attempt, err);
	if (r == 0)
		r = membership_join(&token, &attempt, &joining->membership, err);
	/* If the token was redeemed, only this attempt can still use it. */
	if (r < 0 && (destination.interrupted || may_have_lost_reply(r)))
		destination_keep(&destination);
	if (r == 0)
		r = build(joining, &destination, err);
	if (r < 0 && joining->mountpoint && joining->made_mountpoint)
		(void)rmdir(joining->mountpoint);
	return r;
}

/* The new member gets data without etcd, but can never be elected. */
static void warn_of_etcd(const struct joining *joining)
{
	const struct etcd_settings *etcd = &joining->membership.state.config.etcd;
	struct reterr err = {};

	secret_args_warn(etcd->password_file);
	secret_args_warn(etcd->key);
	if (etcd->urls[0] && etcd_probe(etcd, &err) < 0)
		log_warning("%s. This member cannot take over until it reaches etcd", err.text);
}

static int join_main(int argc, char **argv)
{
	struct joining joining = {};
	struct reterr err = {};

	args_parse(&command_cluster_join, argc, argv, &joining);
	int r = join(&joining, &err);
	ca_done(&joining.own_ca.ca);
	if (r == 0) {
		(void)printf("'%s' is member %" PRIu32 " of the cluster, and listens at %s\n",
			     joining.slots[0], joining.membership.identity.node,
			     joining.membership.identity.listen);
		if (joining.listen)
			cluster_warn_of_loopback(&joining.membership.identity);
		warn_of_etcd(&joining);
	}
	membership_done(&joining.membership);
	if (r < 0 || !joining.mountpoint)
		return command_exit_code("join a cluster with", joining.slots[0], r, &err);
	r = joining.mounted ? 0 : mount_member(&joining, &err);
	if (r == 0 && isatty(STDERR_FILENO))
		log_warning("it is catching up, and continues after ^C. `protofs cluster wait %s` "
			    "shows its progress",
			    joining.mountpoint);
	if (r == 0)
		r = cluster_await(joining.slots[0], UINT64_MAX, &err);
	return command_exit_code("finish the join of", joining.slots[0], r, &err);
}

static const struct command_option join_options[] = {
	ADDRESS_OPTIONS,
	{"mount", 'm', "MNT", 0, "Also mount it at MNT, and wait until it has caught up",
	 FIELD(joining, mountpoint)},
	OWN_CA_OPTIONS(joining),
	{},
};

const struct command command_cluster_join = {
	.name = "join",
	.summary = "create a member with a join token",
	.usage = "STORE TOKEN",
	.doc = "Create an empty STORE, and add it to a cluster. TOKEN comes from `protofs "
	       "cluster invite`; '-' reads it from standard input, which keeps it out of the "
	       "shell history.\v"
	       "Once mounted, the member catches up as a learner and then becomes a voter. "
	       "With --mount, it keeps catching up if you interrupt the command.",
	.examples = {"cluster join /srv/store - --listen b:7420 --mount /srv/data"},
	.options = join_options,
	.arguments = FIELD(joining, slots[0]),
	.parser = parse_join,
	.run = join_main,
};
