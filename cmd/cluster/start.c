/* protofs cluster start: the one command of every member. It makes the store if there is none. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "cluster/admin/bootstrap.h"
#include "cluster/admin/peer_registry.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/etcd_args.h"
#include "cmd/cluster/recover.h"
#include "cmd/common/args.h"
#include "cmd/common/key_args.h"
#include "cmd/common/layout_args.h"
#include "cmd/mount/mount.h"
#include "daemon/guard/guard.h"
#include "daemon/mountpoint.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/create.h"
#include "store/config/effective.h"
#include "store/store.h"

enum { OPTION_PEERS = 256, OPTION_RECOVER };
constexpr int MEMBERS_DEFAULT = 3;
constexpr int PAUSE_MIN_MS = 50;
constexpr int PAUSE_MAX_MS = 1000;
constexpr int REMIND_MS = 60000;
constexpr int REGISTER_MS = 5000;

struct start {
	struct mount mount;
	struct peer_list peers;
	unsigned members; /* how many peers etcd must list; 0: --peers lists them */
	struct etcd_settings etcd;
	const char *listen, *address, *secret_file;
	struct secret secret;

	/* While the store is missing, or is to be recovered. */
	struct recovery recovery;
	struct settings founder; /* with the key of the cluster, if this peer founds it */
	struct reterr keyless;   /* if set, why this peer can join a cluster, but not found one */
	struct identity addresses;
	struct destination destination;
	struct reterr waits_for; /* as last logged */
	uint64_t logged_ms, pause_ms;
	uint64_t listed_ms;     /* since when etcd has answered with PEERS; 0: it does not */
	struct reterr occupied; /* why etcd's last answer allows no new cluster, or code 0 */
};

static bool recovers(const struct start *start)
{
	return !uuid_is_zero(&start->recovery.id);
}

static void check_arguments(struct start *start, struct argp_state *state)
{
	const struct options *options = &start->mount.options;
	struct reterr err = {};

	if (start->peers.count == 0 && !start->etcd.urls[0])
		argp_error(state, "--peers or --etcd is missing");
	if (start->peers.count > 0 && start->members)
		argp_error(state, "--peers and --members are mutually exclusive");
	if (start->peers.count == 0 && !start->members)
		start->members = MEMBERS_DEFAULT;
	if (!start->secret_file)
		argp_error(state, "--secret-file is missing");
	if (start->address && !start->members && peer_list_find(&start->peers, start->address) < 0)
		argp_error(state, "--address %s is not one of --peers", start->address);
	if (options->settings.key_path)
		argp_error(
			state,
			"a member receives its key in the store: set key_path in cloud.conf later");
	if ((start->mount.keys.encrypt || start->mount.keys.compress) && !options->settings.cloud)
		argp_error(
			state,
			"only a bucket is encrypted or compressed: specify one with --cloud URL");
	if (options->read_only || options->remount || options->store)
		argp_error(state, "store, ro and remount are options of `protofs mount`");
	if (options->node)
		argp_error(state, "option node does not apply: the cluster numbers its members");
	if (settings_check_member(&options->settings, true, &err) < 0 ||
	    effective_check_writers(&options->settings, &options->settings.saved.values,
				    options->fence_programs, &err) < 0)
		argp_error(state, "%s", err.text);
}

static error_t parse_start(int key, char *arg, struct argp_state *state)
{
	struct start *start = state->input;
	struct reterr err = {};

	if (etcd_args_parse(key, arg, state, &start->etcd))
		return 0;
	switch (key) {
	case OPTION_PEERS:
		if (peer_list_add(&start->peers, arg, &err) < 0)
			argp_error(state, "--peers: %s", err.text);
		return 0;
	case OPTION_RECOVER: /* empty, as from an unset variable in a unit: none */
		if (*arg && (uuid_parse_typed(arg, &start->recovery.id) < 0 || !recovers(start)))
			argp_error(state, "--recover needs the cluster ID from the log, not '%s'",
				   arg);
		return 0;
	case LAYOUT_KEY: /* it concerns only a founder, so it is not compared with the store */
		start->mount.layout = layout_argument(state, arg);
		start->mount.has_layout = true;
		return 0;
	case ARGP_KEY_SUCCESS:
		check_arguments(start, state);
		return 0;
	default:
		return mount_parse(&start->mount, key, arg, state);
	}
}

/* ---- Waiting ---------------------------------------------------------------------------------- */

static void exit_at_once(int)
{
	_exit(EXIT_CODE_DONE);
}

/*
 * Until the daemon takes over the signals there is nothing to save, and a name lookup cannot be
 * cancelled. The default action would not do: the kernel ignores it for a container's first process.
 */
static void exit_on_signals(void)
{
	(void)signal(SIGTERM, exit_at_once);
	(void)signal(SIGINT, exit_at_once);
	(void)signal(SIGPIPE, SIG_IGN);
}

/* If R is -EAGAIN, says why, pauses and returns true. */
static bool waits(struct start *start, int r, const struct reterr *why)
{
	if (r != -EAGAIN)
		return false;
	if (strcmp(why->text, start->waits_for.text) != 0 ||
	    clock_now_ms() - start->logged_ms >= REMIND_MS) {
		log_warning("'%s' is waiting to join or create a cluster: %s",
			    start->mount.slots[0], why->text);
		start->waits_for = *why;
		start->logged_ms = clock_now_ms();
	}
	if (start->pause_ms < PAUSE_MAX_MS)
		start->pause_ms += PAUSE_MIN_MS;
	clock_sleep_ms(start->pause_ms);
	return true;
}

/* ---- A blank peer ----------------------------------------------------------------------------- */

static int choose_addresses(struct start *start, struct reterr *err)
{
	char host[HOST_NAME_MAX + 1] = "";
	const char *address = start->address;

	if (!address && start->members) {
		(void)gethostname(host, sizeof(host) - 1);
		address = host;
	} else if (!address) {
		const int own = peer_list_find_local(&start->peers, err);
		if (own < 0)
			return own;
		address = start->peers.addresses[own];
	}
	int r = membership_set_addresses(start->listen ? start->listen : address, address,
					 &start->addresses, err);
	return r == -ENOENT ? -EAGAIN : r; /* DNS may learn a new container's name late */
}

/*
 * Whether the founder may begin empty or, with --recover, continue. A store in the bucket is what
 * remains of a cluster whose members have lost their disks.
 */
static int check_bucket(struct start *start, struct bootstrap **bootstrap, struct reterr *err)
{
	const struct settings *settings = &start->mount.options.settings;
	struct reterr why = {};

	if (start->recovery.survivor)
		return recovery_check(&start->recovery, err);
	int r = settings->cloud
			? store_attach_new(settings, ATTACH_WRITE, start->mount.keys.encrypt, &why)
			: VERDICT_CREATE;
	if (r < 0)
		return reterr_set(err, r == -EINVAL ? r : -EAGAIN,
				  "cannot check whether '%.150s' holds a store: %s",
				  settings->cloud, store_why(&why, r));
	if (r == VERDICT_CREATE && recovers(start))
		return reterr_set(
			err, -EAGAIN,
			"there is nothing to recover: all peers are blank, and no bucket holds a store. Check --cloud, or omit --recover to start empty");
	if (r == VERDICT_CREATE)
		return 0;
	if (recovery_needs_key(&start->recovery)) {
		bootstrap_close(*bootstrap);
		*bootstrap = nullptr;
	}
	return recovery_check(&start->recovery, err);
}

static int found(struct start *start, struct membership *ret, struct reterr *err)
{
	const struct settings *settings = &start->mount.options.settings;
	const uint64_t block_size = start->mount.options.block_size;
	struct uuid store;

	if (start->keyless.code)
		return reterr_set(err, start->keyless.code, "%s", start->keyless.text);
	*ret = (struct membership){.identity = start->addresses};
	int r = layout_new_uuid(start->mount.layout, &store);
	if (r == 0)
		r = membership_found(&store, 1, block_size ? block_size : ENGINE_BLOCK_SIZE_DEFAULT,
				     ret, err);
	ret->state.config.etcd = start->etcd;
	return r < 0 ? r : settings_override(&start->founder, settings);
}

/* Registers this peer in etcd. A new list ends *BOOTSTRAP, which vouches for the old one. */
static int refresh_peers(struct start *start, struct bootstrap **bootstrap, struct reterr *err)
{
	const uint64_t asked_ms = clock_now_ms();
	struct peer_registration now;

	int r = peer_registry_add(&start->etcd, &start->secret, start->addresses.address, &now,
				  err);
	if (r < 0) {
		start->listed_ms = 0;
		return r;
	}
	if (!peer_list_equal(&now.peers, &start->peers)) {
		bootstrap_close(*bootstrap);
		*bootstrap = nullptr;
		start->peers = now.peers;
		start->listed_ms = 0;
	}
	if (start->listed_ms == 0)
		start->listed_ms = clock_now_ms();
	start->occupied = recovers(start) ? (struct reterr){} : now.occupied;
	if (!start->occupied.code && asked_ms < start->listed_ms + PEER_REGISTRY_SETTLE_MS)
		(void)reterr_set(
			&start->occupied, -EAGAIN,
			"all peers are blank. A new cluster is created unless a running member "
			"registers in etcd within %d s",
			PEER_REGISTRY_SETTLE_MS / 1000);
	return 0;
}

/* One attempt, which opens *BOOTSTRAP if it is nullptr. Returns as bootstrap_step(). */
static int attempt(struct start *start, struct bootstrap **bootstrap, struct membership *ret,
		   struct reterr *err)
{
	const struct bootstrap_options options = {
		.secret = &start->secret,
		.peers = &start->peers,
		.peers_min = start->members,
		.addresses = &start->addresses,
		.scratch = start->destination.site,
		.encrypts = start->mount.keys.encrypt || start->recovery.settings.format.encrypted,
		.recovers = recovers(start),
		.survivor = start->recovery.survivor};

	int r = start->members ? refresh_peers(start, bootstrap, err) : 0;
	if (r == 0 && !*bootstrap)
		r = bootstrap_open(&options, bootstrap, err);
	if (r == 0)
		r = bootstrap_step(*bootstrap, ret, err);
	if (r != BOOTSTRAP_FOUNDER)
		return r;
	r = etcd_args_check(&start->recovery.etcd, err);
	if (r == 0)
		r = check_bucket(start, bootstrap, err);
	if (r == 0 && start->occupied.code)
		r = reterr_set(err, -EAGAIN, "%s", start->occupied.text);
	if (r == 0 && !recovers(start))
		r = found(start, ret, err);
	return r < 0 ? r : BOOTSTRAP_FOUNDER;
}

/* Returns the outcome, and the membership in RET unless this peer is to recover the cluster. */
static int await_membership(struct start *start, struct membership *ret, struct reterr *err)
{
	struct bootstrap *bootstrap = nullptr;
	int r;

	do
		r = choose_addresses(start, err);
	while (waits(start, r, err));
	if (r < 0)
		return r;
	do
		r = attempt(start, &bootstrap, ret, err);
	while (waits(start, r, err));
	bootstrap_close(bootstrap);
	return r;
}

static int check_blank(struct start *start, struct reterr *err)
{
	int r = destination_check(start->mount.slots[0], err);
	if (r == -ENOTEMPTY)
		return reterr_set(err, r,
				  "it is neither empty nor a member. If it is a store, `protofs "
				  "cluster create` makes it the first member");
	return r < 0 ? r : settings_check(&start->mount.options.settings, err);
}

static int make_store(struct start *start, struct reterr *err)
{
	CLEANUP(membership_done) struct membership membership = {};
	const char *store = start->mount.slots[0];

	int r = destination_lock(store, &start->destination, err);
	if (r == 0)
		r = destination_clear(&start->destination, err);
	if (r < 0)
		return r;
	const int outcome = await_membership(start, &membership, err);
	if (outcome == BOOTSTRAP_FOUNDER && recovers(start))
		return recovery_run(&start->recovery, &start->addresses, err);
	if (outcome < 0)
		return outcome;
	struct store_recipe first = mount_recipe(&start->mount);
	first.settings = &start->founder;
	first.membership = &membership;
	r = outcome == BOOTSTRAP_FOUNDER
		    ? store_create(&first, &start->destination, err)
		    : cluster_make_store(&membership, &start->destination, err);
	if (r < 0)
		return r;
	log_warning("'%s' has %s cluster, as member %" PRIu32 " at %s", store,
		    outcome == BOOTSTRAP_FOUNDER ? "founded a new" : "joined its",
		    membership.identity.node, membership.identity.address);
	cluster_warn_of_loopback(&membership.identity);
	return 0;
}

/* ---- The action ------------------------------------------------------------------------------- */

/* STORE need not exist yet, but its parent must. */
static int check_store_path(const struct mount *mount, struct reterr *err)
{
	char *store = nullptr;

	if (mount_url_resolve_store(mount->slots[0], &store, nullptr) < 0)
		return 0; /* reported when the store is made */
	const int r = mount_check_apart(mount, store, err);
	free(store);
	return r;
}

static int prepare_mountpoint(struct mount *mount, struct reterr *err)
{
	if (mkdir(mount->slots[1], 0755) < 0 && errno != EEXIST)
		return reterr_set(err, -errno, "cannot create the mountpoint '%.300s': %s",
				  mount->slots[1], strerror(errno));
	int r = mount_find_mountpoint(mount, err);
	if (r == 0)
		r = check_store_path(mount, err);
	if (r == 0) /* the cover of the last start is beneath a dead mount */
		r = mountpoint_clear(mount->mountpoint, err);
	if (r < 0)
		return r;
	char hidden[HIDDEN_TEXT_LENGTH];
	if (*hidden_describe(AT_FDCWD, mount->mountpoint, hidden))
		return reterr_set(err, -ENOTEMPTY,
				  "the mount would hide %s in '%.150s': move them away", hidden,
				  mount->mountpoint);
	return 0;
}

static void cover(const struct mount *mount)
{
	int r = cover_mountpoint(mount->mountpoint);
	if (r < 0)
		log_warning(
			"cannot make '%s' read-only until it is mounted (%s): files written there "
			"before then are not stored",
			mount->mountpoint, r == -EPERM ? "only root can" : strerror(-r));
}

/* A member has the address that its store names. */
static void warn_of_address(const struct start *start, const struct identity *identity)
{
	struct peer_list given = {};

	if (start->address && peer_list_add(&given, start->address, nullptr) == 0 &&
	    peer_list_find(&given, identity->address) < 0)
		log_warning("--address %s is ignored, because this member is at %s. Update the "
			    "option, or change the address with `protofs cluster move`",
			    start->address, identity->address);
	else if (!start->members && peer_list_find(&start->peers, identity->address) < 0)
		log_warning("this member is at %s, which --peers does not list. Update the option "
			    "on all members, or a blank peer will not find this one",
			    identity->address);
}

/* etcd may have lost the list of peers, or the secret may be new. A member runs without it, too. */
static void register_again(const struct start *start, const struct identity *identity)
{
	const uint64_t until_ms = clock_now_ms() + REGISTER_MS;
	const char *store = start->mount.slots[0];
	struct reterr err = {};
	struct peer_registration now;
	int r = -EAGAIN;

	/* Each of the other members can win the compare-and-swap once. */
	for (unsigned i = 0; r == -EAGAIN && i < MEMBERS_MAX && clock_now_ms() < until_ms; i++)
		r = peer_registry_add(&start->etcd, &start->secret, identity->address, &now, &err);
	if (r < 0)
		log_warning("cannot check that etcd lists '%s' as a peer: %s", store, err.text);
}

static int prepare(struct start *start, struct reterr *err)
{
	struct identity identity;
	const int membership = identity_read(start->mount.slots[0], &identity, nullptr);
	const bool known = membership == 0;
	const bool blank = membership == -ENOENT ||
			   (!known && !store_exists(start->mount.slots[0]));
	const bool survivor = known && uuid_equal(&identity.cluster, &start->recovery.id);

	if (start->mount.options.claim_given >= OPTION_YES)
		return reterr_set(err, -EINVAL, "option claim does not apply to a cluster");
	if (start->mount.options.no_create && !store_exists(start->mount.slots[0]))
		return reterr_set(
			err, -ENOENT,
			"there is no store, and no_create forbids creating one. Is its disk mounted?");
	int r = secret_read(start->secret_file, &start->secret, err);
	if (r == 0)
		r = prepare_mountpoint(&start->mount, err);
	if (r == 0 && blank)
		r = check_blank(start, err);
	if (r == 0 && (blank || survivor))
		r = recovery_init(&start->recovery, survivor ? &identity : nullptr,
				  &start->mount.options.settings, &start->etcd, err);
	if (r == 0 && blank && !recovers(start))
		r = key_args_try_create(&start->mount.keys, &start->founder, &start->keyless, err);
	if (r < 0)
		return r;
	secret_args_warn(start->secret_file);
	cover(&start->mount);
	if (blank || survivor)
		return make_store(start, err);
	if (!known)
		return 0; /* the mount reports it */
	if (recovers(start))
		log_warning(
			"--recover has no effect, because this member belongs to the cluster %s",
			uuid_format(&identity.cluster, (char[UUID_TEXT_LENGTH + 1]){}));
	warn_of_address(start, &identity);
	if (start->members)
		register_again(start, &identity);
	return 0;
}

static int start_main(int argc, char **argv)
{
	struct start start = {.mount.foreground = true};
	struct reterr err = {};

	exit_on_signals();
	options_init(&start.mount.options);
	args_parse(&command_cluster_start, argc, argv, &start);
	start.mount.secret = &start.secret;
	start.mount.registry = start.members ? &start.etcd : nullptr;
	start.mount.expected =
		(struct expected){.peers = start.members ? nullptr : &start.peers,
				  .members = start.members ? start.members : start.peers.count,
				  .etcd = start.etcd.urls[0] != '\0'};
	start.recovery.store = start.mount.slots[0];
	start.recovery.keys = &start.mount.keys;
	int r = prepare(&start, &err);
	destination_close(&start.destination);
	recovery_done(&start.recovery);
	settings_done(&start.founder);
	int code = r < 0 ? command_exit_code("start the member", start.mount.slots[0], r, &err)
			 : mount_run(&start.mount);
	mount_done(&start.mount);
	return code;
}

static const struct command_option start_options[] = {
	{"peers", OPTION_PEERS, "HOST:PORT,...", 0,
	 "The addresses of all members, including this one", 0},
	ETCD_OPTIONS,
	{"members", 0, "N", 0,
	 "Without --peers: how many members must register in etcd to create a cluster (default 3)",
	 NUMBER_FIELD(start, members, VALUE_COUNT, 1, MEMBERS_MAX)},
	{"secret-file", 0, "FILE", 0, "At least 32 random characters, the same on all members",
	 FIELD(start, secret_file)},
	{"address", 'a', "HOST:PORT", 0,
	 "This member's address (default: the local one in --peers, or else the host name)",
	 FIELD(start, address)},
	{"listen", 'l', "HOST:PORT", 0, "Address to listen on, if it differs",
	 FIELD(start, listen)},
	{"recover", OPTION_RECOVER, "ID", 0,
	 "Replace the lost cluster ID, from its last store or its bucket; harmless afterwards", 0},
	LAYOUT_OPTION,
	KEY_OPTIONS,
	{nullptr, 'o', "OPTION,...", 0, "Mount options: the long options without their dashes", 0},
	{},
};

const struct command command_cluster_start = {
	.name = "start",
	.summary = "run a member; create or join its cluster as needed",
	.usage = "STORE MNT",
	.doc = "Run a cluster member in the foreground, mounted at MNT. The command is the "
	       "same on every member and at every start.\v"
	       "If STORE is missing or empty, it joins its peers' cluster, and replaces the "
	       "member that had its address. A new cluster is created only if all peers report "
	       "that they have no store. Keep the secret file private: it grants access to "
	       "all data.",
	.examples = {("cluster start /srv/store /srv/data \\\n"
		      "        --peers a,b,c --secret-file /etc/protofs/secret"),
		     ("cluster start /srv/store /srv/data \\\n"
		      "        --etcd https://etcd:2379 --secret-file /etc/protofs/secret")},
	.options = start_options,
	.rows = ROWS_ALL,
	.common = "peers etcd secret-file address listen recover writers cloud allow-other",
	.hidden = "ro read-only key-path size store node",
	.parser = parse_start,
	.run = start_main,
};
