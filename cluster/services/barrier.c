/* The durability barrier: makes an fsync on the leader wait until a quorum has its data. */
#include "cluster/services/services.h"

#include <errno.h>

#include "base/compare.h"
#include "base/thread/waiting.h"
#include "cluster/consensus/coordination.h"
#include "cluster/consensus/read_lease.h"
#include "cluster/runtime/waiters.h"
#include "cluster/runtime/wake.h"

constexpr int ASK_CALLER_MS = 1000;
/* For so long, one sleep covers the quorum and the holders of leases. Then a lag is timed. */
constexpr int AWAIT_READERS_MS = 10;
constexpr int ADMIT_POLL_MS = 50;
constexpr int ADMIT_TIMEOUTS =
	20; /* election timeouts; check-quorum normally ends the wait after three */

static struct cluster *cluster_of(struct remote_keeper *keeper)
{
	return (struct cluster *)keeper;
}

struct remote_keeper *cluster_barrier(struct cluster *cluster)
{
	return &cluster->keeper;
}

/* ---- Under LOCK ------------------------------------------------------------------------------ */

/*
 * If the next segment was removed meanwhile, its data may live on in a replacement, so WAITER must
 * wait for a whole point. Returns whether it has just begun to.
 */
static bool switch_to_point(struct cluster *cluster, struct waiter *waiter)
{
	struct segment_source *source = cluster->core.source;
	struct source_segment info;

	if (waiter->point != 0 || waiter->done == waiter->count)
		return false;
	const struct remote_length *length = &waiter->lengths[waiter->done];
	if (source->ops->find(source, &length->segment, &info) && info.length >= length->length)
		return false;
	waiter->point = core_want_point(&cluster->core);
	cluster_wake_clients(cluster);
	return true;
}

static int deposed(const struct cluster *cluster, struct reterr *err)
{
	const struct core *core = &cluster->core;
	const struct member *leader = cluster_config_find(&core->state.config, core->leader);

	if (!leader)
		return reterr_set(
			err, -EROFS,
			"this member is no longer the leader of its cluster, so this data may "
			"be lost. The others are electing a new leader");
	return reterr_set(err, -EROFS,
			  "this member is no longer the leader of its cluster, so this data may "
			  "be lost. The leader is member %u, %s",
			  leader->node, leader->address);
}

/* 0 if the leadership in which WAITER began goes on. */
static int check_role(struct cluster *cluster, const struct waiter *waiter, struct reterr *err)
{
	if (cluster->barrier_stopped || !cluster->attached)
		return reterr_set(err, -ECANCELED, "the store is being closed");
	if (!cluster_accepts_writes(cluster) || cluster->core.state.term != waiter->term)
		return deposed(cluster, err);
	return 0;
}

static int interrupted(struct reterr *err)
{
	return reterr_set(err, -EINTR, "the caller was interrupted");
}

/* Waits until the holders of read leases have the committed data too. Releases LOCK while it sleeps. */
static int await_readers(struct cluster *cluster, const struct waiter *waiter, struct reterr *err)
{
	const struct remote_caller *caller = waiter->caller;
	struct read_lease_wait wait = {.lengths = waiter->lengths,
				       .count = waiter->point ? 0 : waiter->count,
				       .point = waiter->point};
	uint64_t due_ms;
	int r = 0;

	while (r == 0 && (due_ms = read_lease_await(&cluster->core, &wait)) != 0) {
		if (caller && caller->gone(caller->arg))
			return interrupted(err);
		cluster_wake_clients(cluster);
		wait_until(&cluster->progress, &cluster->lock,
			   min_u64(due_ms, clock_now_ms() + ASK_CALLER_MS));
		core_set_time(&cluster->core, clock_now_ms());
		r = check_role(cluster, waiter, err);
	}
	return r;
}

/* The result of a finished wait: 0 if the data is committed. Leases do not cover roots. */
static int outcome(struct cluster *cluster, struct waiter *waiter, struct reterr *err)
{
	const int r = check_role(cluster, waiter, err);
	if (r < 0)
		return r;
	if (!waiter_is_committed(cluster, waiter))
		return interrupted(err);
	return waiter->root ? 0 : await_readers(cluster, waiter, err);
}

static void leave(struct cluster *cluster, struct waiter *waiter)
{
	struct waiter **next = &cluster->waiters;

	while (*next != waiter)
		next = &(*next)->next;
	*next = waiter->next;
}

/* Releases LOCK while it sleeps. */
static void sleep_a_while(struct cluster *cluster, struct waiter *waiter)
{
	const unsigned wait_ms = waiter->awaits_readers ? AWAIT_READERS_MS : ASK_CALLER_MS;

	waiter->woken = false;
	mutex_unlock(&cluster->lock);
	bool woken = sleeper_sleep_for(&waiter->sleeper, wait_ms);
	mutex_lock(&cluster->lock);
	waiter->awaits_readers = false;
	/* A waker is already under way, without the lock. WAITER must outlive that call. */
	if (waiter->woken && !woken)
		sleeper_sleep(&waiter->sleeper);
}

static int wait_for(struct cluster *cluster, struct waiter *waiter, struct reterr *err)
{
	const struct remote_caller *caller = waiter->caller;

	waiter->term = cluster->core.state.term;
	if (waiter_is_over(cluster, waiter))
		return outcome(cluster, waiter, err);
	waiter->awaits_readers = cluster->core.reads.enabled && waiter->count > 0;
	sleeper_init(&waiter->sleeper);
	waiter->next = cluster->waiters;
	cluster->waiters = waiter;
	while (!waiter_is_over(cluster, waiter) && !(caller && caller->gone(caller->arg))) {
		if (!switch_to_point(cluster, waiter))
			sleep_a_while(cluster, waiter);
	}
	leave(cluster, waiter);
	sleeper_done(&waiter->sleeper);
	return outcome(cluster, waiter, err);
}

int cluster_commit_point(struct cluster *cluster, const struct remote_caller *caller,
			 struct reterr *err)
{
	struct waiter waiter = {.caller = caller};

	mutex_lock(&cluster->lock);
	if (cluster_accepts_writes(cluster))
		waiter.point = core_want_point(&cluster->core);
	cluster_wake_clients(cluster);
	int r = wait_for(cluster, &waiter, err);
	mutex_unlock(&cluster->lock);
	return r;
}

/* ---- Admitting changes ----------------------------------------------------------------------- */

/* Under LOCK. Without etcd, one of two voters is never replaced, so its changes are not in danger. */
static uint64_t admits_until_ms(const struct core *core, uint64_t now_ms)
{
	const uint64_t silence_ms = max_u64(core->election_ms / 2, 3 * (uint64_t)CORE_PING_MS);
	unsigned others = 0;

	if (core->phase != CORE_LEADER)
		return 0;
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		others += core_is_voter(core, core->peers[i].node);
	if (others < cluster_config_majority(&core->state.config) && !core_is_paired(core))
		return now_ms + silence_ms;
	return core_majority_followed_ms(core, now_ms) + silence_ms;
}

/* Under LOCK. Why a change can wait no longer, or 0. */
static int refuse_change(const struct cluster *cluster, const struct remote_caller *caller,
			 uint64_t waited_ms, struct reterr *err)
{
	if (cluster->core.phase != CORE_LEADER)
		return reterr_set(err, -EROFS,
				  "this member is no longer the leader of its cluster: "
				  "`protofs cluster status` shows which is");
	if (cluster->barrier_stopped)
		return reterr_set(err, -ECANCELED, "the store is being closed");
	if (waited_ms >= ADMIT_TIMEOUTS * cluster->core.election_ms)
		return reterr_set(err, -EROFS,
				  "this leader accepts no changes until it reaches a majority: "
				  "see `protofs cluster status`");
	return caller->gone(caller->arg) ? interrupted(err) : 0;
}

int cluster_admit_change(struct cluster *cluster, const struct remote_caller *caller,
			 struct reterr *err)
{
	const uint64_t began_ms = clock_now_ms();
	uint64_t until_ms;
	int r = 0;

	if (began_ms < atomic_load(&cluster->admit_until_ms))
		return 0;
	mutex_lock(&cluster->lock);
	for (;;) {
		const uint64_t now_ms = clock_now_ms();
		until_ms = admits_until_ms(&cluster->core, now_ms);
		if (now_ms < until_ms ||
		    (r = refuse_change(cluster, caller, now_ms - began_ms, err)) < 0)
			break;
		mutex_unlock(&cluster->lock);
		waiting_begin();
		clock_sleep_ms(ADMIT_POLL_MS);
		mutex_lock(&cluster->lock);
	}
	atomic_store(&cluster->admit_until_ms, until_ms);
	mutex_unlock(&cluster->lock);
	return r;
}

/* ---- The remote_keeper interface ------------------------------------------------------------- */

static void expect(struct remote_keeper *keeper, const struct remote_length *lengths, size_t count)
{
	struct cluster *cluster = cluster_of(keeper);

	mutex_lock(&cluster->lock);
	/* If memory is short, wait_bytes() sends the data instead. */
	if (cluster_accepts_writes(cluster) &&
	    core_want(&cluster->core, lengths, count, false) == 0)
		cluster_wake_clients(cluster);
	mutex_unlock(&cluster->lock);
}

static int wait_bytes(struct remote_keeper *keeper, const struct remote_length *lengths,
		      size_t count, const struct remote_caller *caller, struct reterr *err)
{
	struct cluster *cluster = cluster_of(keeper);
	struct waiter waiter = {.lengths = lengths, .count = count, .caller = caller};
	int r = 0;

	mutex_lock(&cluster->lock);
	if (cluster_accepts_writes(cluster))
		r = core_want(&cluster->core, lengths, count, true);
	if (r == 0) {
		cluster_wake_clients(cluster);
		r = wait_for(cluster, &waiter, err);
	}
	mutex_unlock(&cluster->lock);
	return r;
}

static int wait_root(struct remote_keeper *keeper, uint64_t seq, const struct remote_caller *caller,
		     struct reterr *err)
{
	struct cluster *cluster = cluster_of(keeper);
	struct waiter waiter = {.root = seq, .caller = caller};

	mutex_lock(&cluster->lock);
	if (cluster_accepts_writes(cluster))
		core_want_root(&cluster->core);
	cluster_wake_clients(cluster);
	int r = wait_for(cluster, &waiter, err);
	cluster_wake_clients(cluster); /* to send COMMIT */
	mutex_unlock(&cluster->lock);
	if (r == 0)
		recorder_save(cluster, false); /* so that the root is still visible after a crash */
	return r;
}

static void caller_left(struct remote_keeper *keeper)
{
	struct cluster *cluster = cluster_of(keeper);

	mutex_lock(&cluster->lock);
	struct sleeper *woken = waiters_take_all(cluster);
	mutex_unlock(&cluster->lock);
	sleepers_wake(woken);
}

static uint64_t safe_length(struct remote_keeper *keeper, const struct uuid *segment)
{
	struct cluster *cluster = cluster_of(keeper);

	mutex_lock(&cluster->lock);
	uint64_t length = cluster_accepts_writes(cluster)
				  ? core_refresh_committed(&cluster->core, segment)
				  : 0;
	mutex_unlock(&cluster->lock);
	return length;
}

static uint64_t safe_root(struct remote_keeper *keeper)
{
	struct cluster *cluster = cluster_of(keeper);

	mutex_lock(&cluster->lock);
	struct segment_source *source = cluster_accepts_writes(cluster) ? cluster->source : nullptr;
	if (source &&
	    cluster_config_majority(&cluster->core.state.config) == 1) /* no peer triggers a scan */
		source->ops->root(source, &cluster->core.root);
	uint64_t seq = source ? core_committed_root(&cluster->core) : 0;
	mutex_unlock(&cluster->lock);
	return seq;
}

static void stop(struct remote_keeper *keeper)
{
	struct cluster *cluster = cluster_of(keeper);

	mutex_lock(&cluster->lock);
	cluster->barrier_stopped = true;
	(void)pthread_cond_broadcast(&cluster->progress);
	waiters_wake_finished(cluster);
	mutex_unlock(&cluster->lock);
}

uint64_t cluster_barrier_isolated_ms(struct remote_keeper *barrier)
{
	struct cluster *cluster = cluster_of(barrier);

	mutex_lock(&cluster->lock);
	const uint64_t now_ms = clock_now_ms();
	const uint64_t silent_ms = now_ms - core_majority_followed_ms(&cluster->core, now_ms);
	const bool isolated = cluster->core.phase != CORE_LEADER ||
			      silent_ms >= cluster->core.election_ms;
	mutex_unlock(&cluster->lock);
	return isolated ? silent_ms : 0;
}

void barrier_init(struct cluster *cluster)
{
	static const struct remote_keeper_ops ops = {
		.level = "quorum",
		.expect = expect,
		.wait_bytes = wait_bytes,
		.wait_root = wait_root,
		.caller_left = caller_left,
		.safe_length = safe_length,
		.safe_root = safe_root,
		.stop = stop,
	};

	cluster->keeper.ops = &ops;
}
