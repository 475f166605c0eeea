/*
 * Connects a store to its cluster. The store lock and the cluster connections last as long as the
 * daemon; the engine is reopened for each role (lifecycle.h). A leader also reopens its engine
 * after a disk error. If errors persist, it exits so that another member can be elected.
 */
#include "daemon/serve.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/thread/periodic.h"
#include "cloud/cloud.h"
#include "cluster/admin/membership.h"
#include "cluster/admin/monitor.h"
#include "cluster/admin/peer_registry.h"
#include "cluster/cluster.h"
#include "cluster/sharing.h"
#include "daemon/cluster/leader_cloud.h"
#include "daemon/cluster/new_bucket.h"
#include "daemon/cluster/placement.h"
#include "daemon/state/lifecycle.h"
#include "daemon/state/notify.h"
#include "daemon/state/space_watch.h"
#include "daemon/stop/member_stop.h"
#include "engine/format.h"
#include "engine/identity.h"
#include "fs/sharing.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "status/members.h"
#include "store/adapters/requests.h"
#include "store/config/options.h"
#include "store/dropped.h"
#include "store/lock_owner.h"
#include "store/remote/cloud.h"
#include "store/remote/downloader.h"
#include "store/remote/properties.h"
#include "store/remote/tier.h"
#include "store/store.h"

constexpr int ROLE_WAIT_MS = 5000; /* for a leader, before mounting without one */
constexpr int POLL_MS = 10;
constexpr int FORMAT_POLL_MS = 200;
constexpr int TICK_MS = 20;          /* by which the kernel's timeouts can be late */
constexpr int DISK_FAILURES_MAX = 3; /* then a leader exits */

struct self {
	struct serve *serve;
	struct identity identity;
	struct cluster *cluster;
	struct peer_registry *registry;  /* or nullptr */
	struct store store;              /* stays locked; its engine is reopened for each role */
	_Atomic(struct engine *) leader; /* the engine, while this member leads */
	atomic_bool disk_failed;         /* in the current role */
	unsigned disk_failures;
	struct leader_cloud cloud;
	struct new_bucket bucket;
	struct member_stop stop;
	struct placement placement;
	struct dropped dropped;
	_Atomic(uint64_t) root_floor; /* see visible_root(); in the current role */
	uint32_t number_last;         /* highest segment number exposed in earlier roles */
	atomic_bool has_admitted;     /* a program's change, in the current role */
	struct backlog backlog;       /* not uploaded when the leader was unmounted */
};

/* A fenced engine is read-only too, but another leader would not do better. */
static int check_disk(struct self *self, struct engine *engine, struct reterr *err)
{
	const int r = engine_check_writable(engine, err);
	return atomic_load(&self->cloud.fenced) ? 0 : r;
}

/* The engine's report callback. A disk error on the leader reopens the engine. */
static void report(void *arg, const struct reterr *event)
{
	struct self *self = arg;
	struct engine *leader = atomic_load(&self->leader);

	notify_report(nullptr, event);
	if (!leader || (event->code != -EIO && check_disk(self, leader, nullptr) == 0))
		return;
	atomic_store(&self->disk_failed, true);
	notify_reopen(nullptr);
}

/* ---- The fs_cluster interface ---------------------------------------------------------------- */

static void show_member(const struct cluster_member_status *from, struct member_status *ret)
{
	*ret = (struct member_status){
		.node = from->member.node,
		.votes = from->member.votes,
		.connected = from->connected,
		.in_sync = from->in_sync,
		.behind = from->behind,
		.heard_ms = from->heard_ms,
		.delay_ms = from->delay_ms,
	};
	static_assert(sizeof(ret->address) >= sizeof(from->member.address), "an address");
	(void)snprintf(ret->address, sizeof(ret->address), "%s", from->member.address);
}

/* Only the leader is connected to every member, so a follower shows what the leader has told it. */
static void show_leader_view(const struct self *self, struct members_status *ret)
{
	struct cluster_status view;

	if (!cluster_leader_view(self->cluster, &view))
		return;
	ret->upload = view.upload;
	for (unsigned i = 0; i < ret->count; i++)
		for (unsigned j = 0; j < view.count; j++) {
			struct member_status *member = &ret->members[i];
			if (view.members[j].member.node != member->node ||
			    member->node == ret->node || member->node == ret->leader)
				continue;
			member->relayed = true;
			member->connected = view.members[j].connected;
			member->in_sync = view.members[j].in_sync;
			member->behind = view.members[j].behind;
			member->heard_ms = view.members[j].heard_ms;
			member->delay_ms = view.members[j].delay_ms;
		}
}

static void show_status(void *arg, struct members_status *ret)
{
	const struct self *self = arg;
	struct cluster_status status;

	static_assert((int)MEMBERS_SHOWN_MAX >= (int)MEMBERS_MAX, "members");
	cluster_status(self->cluster, &status);
	*ret = (struct members_status){
		/* A newly elected leader must first reopen its engine. */
		.is_leader = status.role == CLUSTER_LEADER && self->serve->role == FS_ROLE_LEADER,
		.node = self->identity.node,
		.term = status.term,
		.leader = status.leader,
		.majority = status.majority,
		.joining = status.joining,
		.removed = status.removed,
		.sends_updates = status.writers == CLUSTER_WRITERS_ANY,
		.needs_remount = status.writers == CLUSTER_WRITERS_PENDING,
		.config_number = config_number_membership(status.config_number),
		.etcd = status.etcd,
		.count = status.count,
	};
	memcpy(ret->no_failover, status.no_failover, sizeof(ret->no_failover));
	memcpy(ret->fenced, status.fenced, sizeof(ret->fenced));
	(void)expected_check(&self->serve->expected, self->identity.address, &status,
			     &ret->mismatch);
	for (unsigned i = 0; i < status.count; i++) {
		show_member(&status.members[i], &ret->members[i]);
		if (ret->members[i].node == ret->node)
			ret->lagging = !ret->members[i].in_sync;
	}
	if (status.role != CLUSTER_LEADER && status.leader != 0)
		show_leader_view(self, ret);
}

static uint64_t safe_length(void *arg, const struct uuid *segment)
{
	const struct self *self = arg;
	struct remote_keeper *keeper = cluster_barrier(self->cluster);

	return keeper->ops->safe_length(keeper, segment);
}

static int ask(void *arg, const struct request *request, const struct remote_caller *caller,
	       uint64_t *ret_seq, struct reterr *err)
{
	return cluster_forward(((struct self *)arg)->cluster, request, caller, ret_seq, err);
}

static int lock(void *arg, bool wait, const struct remote_caller *caller)
{
	return cluster_lock(((struct self *)arg)->cluster, wait, caller);
}

static void unlock(void *arg)
{
	cluster_unlock(((struct self *)arg)->cluster);
}

/* The caller's next `status` shows the upload as the call has left it. */
static int call(void *arg, struct forwarded_call *forwarded, const struct remote_caller *caller,
		struct reterr *err)
{
	const struct self *self = arg;
	const int r = cluster_call(self->cluster, forwarded, caller, err);

	if (r == 0 && self->store.cloud)
		monitor_refresh(self->cluster, &self->identity);
	return r;
}

static void serve_calls(void *arg, const struct call_server *server)
{
	cluster_serve_calls(((struct self *)arg)->cluster, server);
}

static int commit_point(void *arg, const struct remote_caller *caller, struct reterr *err)
{
	const struct self *self = arg;

	if (properties_durability(self->store.properties) == DURABILITY_LOCAL)
		return 0;
	return cluster_commit_point(self->cluster, caller, err);
}

static uint64_t confirm(void *arg)
{
	return cluster_confirm(((struct self *)arg)->cluster);
}

static uint32_t yield(void *arg)
{
	return cluster_yield(((struct self *)arg)->cluster);
}

/* With durability=local, the leader acknowledges roots that no majority has. */
static bool hides_roots(const struct self *self)
{
	return properties_durability(self->store.properties) != DURABILITY_LOCAL;
}

/* A root that was visible while none were hidden stays so: a lock's holder may build on it. */
static uint64_t visible_root(void *arg)
{
	struct self *self = arg;
	uint64_t first, last;

	if (!hides_roots(self))
		return UINT64_MAX;
	engine_root_range(self->store.engine, &first, &last);
	const uint64_t limit = cluster_visible_root(self->cluster);
	uint64_t floor = atomic_load(&self->root_floor);
	if (limit != UINT64_MAX)
		return limit > floor ? limit : floor;
	while (floor < last && !atomic_compare_exchange_weak(&self->root_floor, &floor, last))
		;
	return last;
}

static void await_root(void *arg)
{
	const struct self *self = arg;

	if (hides_roots(self))
		cluster_await_root(self->cluster);
}

static bool is_shared(void *arg)
{
	return properties_is_shared(((struct self *)arg)->store.properties);
}

static void room(void *arg, bool waits, struct majority_room *ret)
{
	cluster_room(((struct self *)arg)->cluster, waits, ret);
}

static int admit_change(void *arg, const struct remote_caller *caller, struct reterr *err)
{
	struct self *self = arg;
	const int r = cluster_admit_change(self->cluster, caller, err);

	if (r == 0 && !atomic_load(&self->has_admitted))
		atomic_store(&self->has_admitted, true);
	return r;
}

/* With writers=any, a change is acknowledged only once a majority has it. */
static void followed(void *arg, struct tree *tree)
{
	struct self *self = arg;
	struct reterr event;

	if (self->dropped.former && is_shared(self))
		dropped_cancel(&self->dropped);
	if (dropped_check(&self->dropped, tree, &event) == 0)
		return;
	self->serve->has_set_aside = true;
	notify_report(nullptr, &event);
}

static bool begin_sharing(void *arg)
{
	const struct self *self = arg;
	const bool shares = properties_expect_sharing(self->store.properties);

	if (shares)
		cluster_note_sender(self->cluster);
	return shares;
}

static bool has_lease(void *arg)
{
	return cluster_has_read_lease(((struct self *)arg)->cluster);
}

static int await_lease(void *arg, const struct remote_caller *caller, uint64_t wait_ms)
{
	return cluster_await_read_lease(((struct self *)arg)->cluster, caller, wait_ms);
}

static uint64_t arrivals(void *arg)
{
	return cluster_arrivals(((struct self *)arg)->cluster);
}

static uint64_t lease_end(void *arg)
{
	return cluster_read_lease_end(((struct self *)arg)->cluster);
}

static void prepare_acks(void *arg, void (*prepare)(void *mount), void *mount)
{
	cluster_prepare_acks(((struct self *)arg)->cluster, prepare, mount);
}

static bool is_silent(void *arg, uint32_t node)
{
	return cluster_is_silent(((struct self *)arg)->cluster, node);
}

static uint64_t ask_for_holds(void *arg)
{
	return cluster_ask_for_holds(((struct self *)arg)->cluster);
}

static int report_holds(void *arg, uint64_t round, const uint64_t *inodes, size_t count,
			const struct remote_caller *caller, uint64_t *ret_round)
{
	return cluster_report_holds(((struct self *)arg)->cluster, round, inodes, count, caller,
				    ret_round);
}

static int omit_held(void *arg, uint64_t *inodes, size_t *count)
{
	return cluster_omit_held(((struct self *)arg)->cluster, inodes, count);
}

static void serve_updates(void *arg, update_serve_fn *serve, void *server)
{
	cluster_serve_updates(((struct self *)arg)->cluster, serve, server);
}

static int send_update(void *arg, struct slice bytes, const struct remote_caller *caller,
		       struct update_reply *ret)
{
	return cluster_send_update(((struct self *)arg)->cluster, bytes, caller, ret);
}

static bool syncs_to_bucket(void *arg)
{
	return properties_durability(((struct self *)arg)->store.properties) == DURABILITY_CLOUD;
}

static bool is_stopping(void *)
{
	return lifecycle_state() != LIFECYCLE_DRAINING && lifecycle_state() != LIFECYCLE_CLOSED;
}

static void stop_waiting(void *arg)
{
	const struct self *self = arg;
	struct remote_keeper *keeper = cluster_barrier(self->cluster);

	keeper->ops->stop(keeper);
}

/* ---- One role --------------------------------------------------------------------------------- */

/* Waits briefly for an election, to avoid mounting as a follower only for a moment. */
static void wait_for_role(const struct self *self)
{
	uint64_t start_ms = clock_now_ms();
	struct cluster_status status;

	do {
		cluster_status(self->cluster, &status);
		if (status.leader != 0 || status.catching_up)
			return;
	} while (notify_sleep(POLL_MS) && clock_now_ms() - start_ms < ROLE_WAIT_MS);
	if (!notify_sleep(0))
		return;
	log_warning("'%s' is read-only, as its cluster has no leader: mount the stores of the "
		    "other members, or wait for their election. See `protofs cluster status`",
		    self->serve->store);
}

/*
 * Replicates even unsynced data to a quorum, because a clean unmount must lose nothing. Returns
 * false if this member still leads, and that has failed.
 */
static bool drain(const struct self *self, bool leaves)
{
	(void)engine_sync_here(self->store.engine, nullptr); /* closing the store reports errors */
	if (cluster_drain(self->cluster, leaves, FS_MEMBER_CACHE_MS + TICK_MS))
		return true;
	log_warning("'%s' is stopping, and a majority of its cluster does not have all its "
		    "data: if another member is elected before this one is mounted again, "
		    "unsynced writes are dropped, and set aside at that mount",
		    self->serve->store);
	return false;
}

static void end_leading(struct self *self)
{
	const bool stops = !self->serve->fs, is_last = stops && member_stop_is_last(&self->stop);

	const bool replicated = drain(self, stops && !is_last);
	if (is_last)
		member_stop_upload(&self->stop, replicated);
	if (stops) {
		final_upload_report(&self->serve->upload, &self->backlog);
		self->backlog.waived |= !is_last;
		/* One that was elected while the cluster stopped has written only its own records. */
		self->backlog.unreplicated = !replicated && atomic_load(&self->has_admitted);
	}
	member_stop_set_leading(&self->stop, nullptr);
}

/* A peer can join as soon as the cluster is open, but cannot have led or uploaded before it votes. */
static bool is_sole_voter(const struct self *self)
{
	struct cluster_status status;

	cluster_status(self->cluster, &status);
	for (unsigned i = 0; i < status.count; i++)
		if (status.members[i].member.votes &&
		    status.members[i].member.node != self->identity.node)
			return false;
	return true;
}

/* Makes fsync wait for a quorum, and starts the uploader. */
static int begin_leading(struct self *self, struct reterr *err)
{
	properties_attach_majority(self->store.properties, self->store.engine,
				   cluster_barrier(self->cluster));
	await_root(self); /* its predecessor may have acknowledged the newest root */
	return leader_cloud_start(&self->cloud, err);
}

/*
 * Leader catch-up uses a follower's engine. The first mount skips that role, so that `mount`
 * returns with a writable filesystem. Also true if the daemon is stopping.
 */
static bool skips_role(const struct self *self)
{
	const uint64_t start_ms = clock_now_ms();
	struct cluster_status status;

	do
		cluster_status(self->cluster, &status);
	while (status.catching_up && clock_now_ms() - start_ms < ROLE_WAIT_MS &&
	       notify_sleep(POLL_MS));
	return status.role == CLUSTER_LEADER || !notify_sleep(0);
}

/* Attaches the open engine to the cluster and serves it. Returns as serve_engine(). */
static struct fs_sharing sharing_of(struct self *self)
{
	return (struct fs_sharing){
		.cluster = {.status = show_status,
			    .safe_length = safe_length,
			    .ask = ask,
			    .lock = lock,
			    .unlock = unlock,
			    .call = call,
			    .serve_calls = serve_calls,
			    .commit_point = commit_point,
			    .confirm = confirm,
			    .yield = yield,
			    .visible_root = visible_root,
			    .await_root = await_root,
			    .admit_change = admit_change,
			    .room = room,
			    .followed = followed,
			    .stop = stop_waiting,
			    .arg = self},
		.is_shared = is_shared,
		.begin_sharing = begin_sharing,
		.has_lease = has_lease,
		.await_lease = await_lease,
		.arrivals = arrivals,
		.lease_end = lease_end,
		.prepare_acks = prepare_acks,
		.is_silent = is_silent,
		.ask_for_holds = ask_for_holds,
		.report_holds = report_holds,
		.omit_held = omit_held,
		.serve_updates = serve_updates,
		.send_update = send_update,
		.majority = cluster_barrier(self->cluster),
		.syncs_to_bucket = syncs_to_bucket,
		.is_stopping = is_stopping,
	};
}

/* Runs while the store has the previous format. A failure is retried at the next change of role. */
static uint64_t follow_format(void *arg)
{
	struct self *self = arg;

	if (cluster_format(self->cluster) < FORMAT_CURRENT)
		return FORMAT_POLL_MS;
	store_upgrade_member(&self->store, cluster_role(self->cluster) == CLUSTER_LEADER);
	return PERIODIC_IDLE;
}

static int serve_role(struct self *self, enum cluster_role role, struct reterr *err)
{
	struct serve *serve = self->serve;
	const struct fs_sharing shown = sharing_of(self);
	struct store_tier tier;
	struct store_requests requests;
	struct periodic *upgrader = nullptr;

	store_requests_init(&requests, self->store.engine,
			    self->store.cloud ? store_cloud_fs(self->store.cloud) : nullptr);
	store_tier_init(&tier, self->store.engine, self->store.cloud);
	self->cloud.alone = is_sole_voter(self); /* before replication can promote a learner */
	properties_attach_cluster(self->store.properties, self->cluster,
				  serve->options->fence_programs);
	cluster_attach(self->cluster, role, &tier.segments.source,
		       role == CLUSTER_FOLLOWER ? &tier.segments.sink : nullptr);
	int code = role == CLUSTER_LEADER ? begin_leading(self, err) : 0;
	if (code == 0 && self->store.cloud)
		code = store_cloud_start_tier(self->store.cloud, cluster_peer_cache(self->cluster),
					      err);
	if (code == 0 && self->store.cloud && lifecycle_state() != LIFECYCLE_STOPPING)
		code = downloader_start(self->store.cloud, err);
	/* A member that has unmounted takes a role only to complete the bucket. */
	const bool serves = code == 0 && (serve->fs || lifecycle_state() != LIFECYCLE_STOPPING);
	if (code == 0 && role == CLUSTER_LEADER)
		member_stop_set_leading(&self->stop, &self->store);
	if (serves && role == CLUSTER_LEADER)
		cluster_serve(self->cluster, &requests.server);
	atomic_store(&self->root_floor, 0);
	atomic_store(&self->has_admitted, false);
	if (code == 0 && engine_format_number(self->store.engine) < FORMAT_CURRENT)
		(void)periodic_start("upgrade", follow_format, self, 0, &upgrader); /* as above */
	serve->cluster = &shown.cluster;
	serve->placement = &self->placement;
	serve->role = role == CLUSTER_LEADER ? FS_ROLE_LEADER : FS_ROLE_FOLLOWER;
	if (serves && (role == CLUSTER_LEADER || serve->fs || !skips_role(self)))
		code = serve_engine(serve, &self->store, err);
	periodic_stop(&upgrader);
	serve->cluster = nullptr;
	serve->placement = nullptr;
	cluster_serve(self->cluster, nullptr);
	if (role == CLUSTER_LEADER)
		end_leading(self);
	else if (code == 0 && !serve->fs && member_stop_is_needed(&self->stop))
		member_stop_follow(&self->stop);
	cluster_detach(self->cluster);
	store_tier_done(&tier);
	return code;
}

static int serve_follower(struct self *self, struct reterr *err)
{
	struct space_watch watch = {};

	const int r = dropped_begin(&self->dropped, self->identity.node, err);
	if (r < 0)
		return r;
	if (engine_needs_room(self->store.engine))
		space_watch_start(&watch, self->serve->store);
	const int code = serve_role(self, CLUSTER_FOLLOWER, err);
	dropped_end(&self->dropped);
	space_watch_stop(&watch);
	return code;
}

/*
 * As serve_role(), but a leader that cannot write causes a failover. If its recovery only lacks
 * space, it resigns, and its next role is follower. Otherwise it exits.
 */
static int serve_writable(struct self *self, enum cluster_role role, struct reterr *err)
{
	struct reterr why = {};
	const bool needs_room = engine_needs_room(self->store.engine);
	int code = EXIT_CODE_DONE;

	cluster_set_needs_room(self->cluster, needs_room);
	self->dropped = (struct dropped){.store = self->serve->store, .engine = self->store.engine};
	if (role == CLUSTER_FOLLOWER)
		return serve_follower(self, err);
	dropped_cancel(&self->dropped);
	if (needs_room)
		return EXIT_CODE_DONE;
	int r = engine_check_writable(self->store.engine, &why);
	if (r == 0) {
		atomic_store(&self->disk_failed, false);
		atomic_store(&self->leader, self->store.engine);
		code = serve_role(self, role, err);
		atomic_store(&self->leader, nullptr);
		r = check_disk(self, self->store.engine, &why);
		self->disk_failures += atomic_load(&self->disk_failed);
		if (r == 0 && self->disk_failures >= DISK_FAILURES_MAX)
			r = reterr_set(&why, -EIO, "its disk has failed repeatedly");
	}
	if (r == 0)
		return code;
	log_error("'%s' withdraws from its cluster, as it cannot write: %s. If its disk is bad, or "
		  "the store corrupt, remove this member with `protofs cluster remove`, and let an "
		  "empty store join",
		  self->serve->store, why.text);
	return EXIT_CODE_FAILED;
}

/* A corrupt member may lack data that it acknowledged, so it must not count towards quorums. */
static int check_intact(struct engine *engine, struct reterr *err)
{
	struct engine_stats stats;

	engine_stats(engine, &stats);
	if (!stats.damaged || !stats.read_only)
		return 0;
	return reterr_set(err, -EBADMSG,
			  "this member is corrupt: %s. Remove it with `protofs cluster "
			  "remove`, and let an empty store join. `-o ro` mounts what is left, "
			  "without the cluster",
			  stats.read_only_reason);
}

/* A full or fenced leader hands over without writing back its files. Exiting would not save them. */
static int report_unwritten(int code)
{
	struct reterr event;

	(void)reterr_set(
		&event, code,
		"writes that no fsync has acknowledged are lost, as %s when this member stopped leading",
		code == -ENOSPC ? "the disk was full" : "the store was fenced");
	notify_report(nullptr, &event);
	return EXIT_CODE_DONE;
}

/* If a full disk prevents a clean close between two roles, the next engine recovers as after a crash. */
static int close_engine(struct self *self, struct reterr *err)
{
	struct reterr cause = {}, event;

	self->number_last = engine_number_last(self->store.engine);
	const int r = store_shut(&self->store, 0, &cause);
	if (r == 0)
		return 0;
	if (!self->serve->fs || (r != -ENOSPC && r != -EDQUOT))
		return reterr_set(err, r, "%s", store_why(&cause, r));
	(void)reterr_set(
		&event, r,
		"this member changes its role on a full disk (%s). Acknowledged data is safe. Free space here",
		store_why(&cause, r));
	notify_report(nullptr, &event);
	return 0;
}

/* Opens, serves and closes one engine. Returns the exit code. */
static int run_role(void *arg)
{
	struct self *self = arg;
	const char *store = self->serve->store;
	struct engine_options options = serve_engine_options(self->serve);
	struct reterr err = {};

	enum cluster_role role = cluster_role(self->cluster);
	if (self->serve->fs)
		log_warning("'%s' is reopened, as this member %s now", store,
			    role == CLUSTER_LEADER ? "leads" : "follows");
	options.member = role == CLUSTER_LEADER ? ENGINE_WRITER : ENGINE_FOLLOWER;
	options.take_over = false;  /* for a member, the option concerns only the cloud */
	options.strict_root = true; /* the root lock's next holder would miss a deferred root */
	options.others = cluster_peer_reader(self->cluster);
	options.report = report;
	options.report_arg = self;
	int r = new_bucket_apply(&self->bucket);
	const bool has_new_bucket = r > 0;
	if (r >= 0)
		r = store_open_with_cloud(&self->store, STORE_CLOUD_LOOK, &options, &err);
	if (r == 0 && has_new_bucket) /* the operator has just named it, so it may be empty */
		store_cloud_allow_refill(self->store.cloud);
	if (r == 0)
		r = check_intact(self->store.engine, &err);
	if (r == 0 && self->store.cloud)
		r = settings_remember(store, &self->serve->options->settings, &err);
	if (r < 0) {
		(void)store_shut(&self->store, 0, nullptr);
		log_error("cannot mount '%s': %s", store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	engine_skip_numbers(self->store.engine, self->number_last);
	atomic_store(&self->cloud.fenced, false);
	int code = serve_writable(self, role, &err);
	if (self->serve->fs &&
	    (code == -ENOSPC || (code == -EROFS && atomic_load(&self->cloud.fenced))))
		code = report_unwritten(code);
	r = close_engine(self, code < 0 ? nullptr : &err);
	if (code < 0)
		r = code;
	if (r < 0) {
		log_error("'%s' was not closed cleanly: %s", store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	return code;
}

/* ---- Startup and shutdown -------------------------------------------------------------------- */

/* A copied store may lack acknowledged data, or run beside the original and vote twice. */
static int check_not_copied(const struct store *store, struct reterr *err)
{
	if (!store->opened.moved)
		return 0;
	if (identity_is_rehosted(store->disk))
		return reterr_set(err, -ESTALE,
				  "it may be a copy, and a copy cannot act as a cluster member");
	return reterr_set(err, -ESTALE,
			  "it was copied or moved here, and a copy cannot act as a cluster "
			  "member: remove it with `protofs cluster remove`, and let an empty "
			  "store join");
}

static int take_store(const struct serve *serve, struct store *ret, struct reterr *err)
{
	int r = store_begin(serve->store, &serve->options->settings, STORE_FOR_LOCK, err, ret);
	if (r == 0)
		r = check_not_copied(ret, err);
	if (r == 0)
		serve_renumber(serve, ret);
	if (r < 0)
		store_abandon(ret);
	return r;
}

/* Creates a file:// remote only if no member can have used it; otherwise it may be unmounted. */
static int create_remote(const struct self *self, bool in_cloud, struct reterr *err)
{
	const struct serve *serve = self->serve;
	struct settings stored = {};
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = settings_load(serve->store, &stored, err);
	const bool is_new = !stored.cloud || (is_sole_voter(self) && !in_cloud);
	settings_done(&stored);
	if (r < 0 || !serve->options->settings.cloud || !is_new)
		return r;
	return store_cloud_open_remote(&serve->options->settings, STORE_CLOUD_CREATE, err, &remote);
}

static int approve_force(void *arg, uint64_t *term, bool elected, struct reterr *err)
{
	return leader_cloud_approve_force(&((struct self *)arg)->cloud, term, elected, err);
}

static void answer_departure(void *arg, struct departure_answer *ret)
{
	member_stop_answer(&((struct self *)arg)->stop, ret);
}

static int add_bucket(void *arg, struct cluster *cluster, enum cluster_bucket_step step,
		      struct slice settings, struct reterr *err)
{
	return new_bucket_step(&((struct self *)arg)->bucket, cluster, step, settings, err);
}

/* Peers that have yet to join are normal at first, so only the health shows them. */
static void warn_of_options(const struct self *self)
{
	struct cluster_status status;
	struct reterr why;

	cluster_status(self->cluster, &status);
	if (expected_check(&self->serve->expected, self->identity.address, &status, &why) ==
	    -EINVAL)
		log_warning("%s", why.text);
}

static int open_cluster(struct self *self, struct inherited_settings *inherited, struct reterr *err)
{
	const struct serve *serve = self->serve;
	const struct bucket_format *format = &serve->options->settings.format;
	struct store_description description = {};

	int r = identity_read(serve->store, &self->identity, err);
	if (r == 0)
		r = store_describe(&self->store, &description, err);
	if (r == 0) /* before it can vote */
		r = membership_check_store(&self->identity, &description.uuid, err);
	if (r == 0)
		r = inherited_settings_print(&serve->options->settings, inherited, err);
	self->bucket = (struct new_bucket){
		.store = serve->store,
		.mountpoint = serve->mountpoint,
		.cluster = &self->identity.cluster,
		.has_uploaded = description.in_cloud,
		.lock = MUTEX_INITIALIZER("daemon.member.bucket"),
		.state = serve->options->settings.cloud ? NEW_BUCKET_USED : NEW_BUCKET_NONE,
		.settings = &serve->options->settings};
	const struct cluster_options options = {
		.store = serve->store,
		.cloud = serve->options->settings.cloud,
		.key_id = format->encrypted
				  ? (struct slice){.data = format->id.bytes, .size = KEY_ID_SIZE}
				  : (struct slice){},
		.election_ms = serve->options->election_ms,
		.evicts = settings_disk_size(&serve->options->settings) > 0,
		.settings = buf_slice(&inherited->plain),
		.shared_settings = buf_slice(&inherited->shared),
		.secret = serve->secret,
		.role_changed = notify_reopen,
		.replicated = notify_replicated,
		.report = notify_report,
		.log = log_event,
		.format = description.format,
		.approve_force = approve_force,
		.departure = answer_departure,
		.add_bucket = add_bucket,
		.arg = self,
	};
	if (r == 0)
		r = cluster_open(&options, err, &self->cluster);
	if (r < 0)
		return r;
	if (serve->registry)
		r = peer_registry_keep(serve->registry, serve->secret, &self->identity,
				       &self->registry, err);
	if (r == 0)
		r = create_remote(self, description.in_cloud, err);
	if (r < 0) {
		peer_registry_close(self->registry);
		cluster_close(self->cluster);
	}
	return r;
}

int member_run(struct serve *serve)
{
	CLEANUP(inherited_settings_done) struct inherited_settings inherited = {};
	struct self self = {.serve = serve,
			    .stop = {.identity = &self.identity,
				     .upload = &serve->upload,
				     .lock = MUTEX_INITIALIZER("daemon.member")}};
	struct reterr err = {};

	int code = serve_begin(serve);
	if (code != EXIT_CODE_DONE)
		return code;
	int r = serve_open(serve, take_store, &self.store, &err);
	if (r == 0) {
		notify_queue_reports();
		r = open_cluster(&self, &inherited, &err);
		if (r < 0)
			store_abandon(&self.store);
	}
	if (r < 0) {
		notify_set_fs(nullptr);
		log_error("cannot mount '%s': %s", serve->store, store_why(&err, r));
		return EXIT_CODE_FAILED;
	}
	self.cloud = (struct leader_cloud){.cluster = self.cluster,
					   .id = &self.identity.cluster,
					   .store = &self.store,
					   .settings = &serve->options->settings,
					   .take_over = serve->options->take_over,
					   .take_back = serve->options->take_back};
	self.stop.cluster = self.cluster;
	self.placement =
		(struct placement){.cluster = self.cluster,
				   .node = self.identity.node,
				   .mountpoint = serve->mountpoint,
				   .renewing = MUTEX_INITIALIZER("daemon.member.renewing")};
	warn_of_options(&self);
	wait_for_role(&self);
	code = serve_loop(serve, run_role, &self);
	while (code == EXIT_CODE_DONE && member_stop_is_needed(&self.stop))
		code = run_role(&self);
	notify_set_fs(nullptr);
	cluster_close(self.cluster);
	peer_registry_close(self.registry);
	new_bucket_done(&self.bucket);
	if (code == EXIT_CODE_DONE)
		lock_owner_closed(serve->store, &self.backlog);
	(void)store_end(&self.store, 0, nullptr); /* the disk and its lock: the engine is closed */
	log_info("'%s' is unmounted and closed", serve->store);
	return code == EXIT_CODE_DONE ? backlog_exit_code(&self.backlog) : code;
}
