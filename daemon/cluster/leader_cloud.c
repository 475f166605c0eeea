/*
 * Every new leader asks the bucket, because another member may have taken it back. Without an answer,
 * the cluster stays as it was: writable, or fenced.
 */
#include "daemon/cluster/leader_cloud.h"

#include <errno.h>

#include "base/clock.h"
#include "cloud/cloud.h"
#include "daemon/state/notify.h"
#include "engine/engine.h"
#include "fs/fs.h"
#include "status/cloud.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/remote/cloud.h"

constexpr int ANSWER_MS = 250; /* delays a failover */
constexpr int ANSWER_IF_FENCED_MS = 10000;
constexpr int POLL_MS = 5;

/* The fence of a superseded leader ends with its role. A sole voter has no leader to follow. */
static void fence(void *arg, const struct reterr *reason, bool superseded)
{
	struct leader_cloud *leader = arg;
	struct cluster_config config;

	atomic_store(&leader->fenced, true);
	engine_fence(leader->store->engine, reason);
	cluster_get_config(leader->cluster, &config);
	if (!superseded || cluster_config_voters(&config) == 1)
		cluster_set_fenced(leader->cluster, reason->text);
}

/* Whether the uploader has accepted the bucket within WAIT_MS. */
static bool owns_bucket(const struct leader_cloud *leader, uint64_t wait_ms)
{
	const struct fs_cloud *cloud = store_cloud_fs(leader->store->cloud);
	const uint64_t until_ms = clock_now_ms() + wait_ms;
	struct cloud_status status;

	do {
		cloud->status(cloud->arg, &status);
		if (status.state != CLOUD_BUSY && status.state != CLOUD_IDLE)
			return false;
	} while (status.manifest == 0 && clock_now_ms() < until_ms && notify_sleep(POLL_MS));
	return status.manifest > 0;
}

/* A leader that asks for the bucket and does not get it is read-only. */
static bool gets_bucket(struct leader_cloud *leader, uint64_t wait_ms)
{
	struct reterr why = {}, reason;

	const int r = acquire_for_leader(leader->store, notify_sleep, &why);
	if (r == 0)
		return owns_bucket(leader, wait_ms);
	if (r > 0)
		leader->take_over = leader->take_back = false;
	if (r < 0 && !atomic_load(&leader->fenced)) {
		(void)reterr_set(&reason, -EROFS,
				 "the leader could not take the bucket, and must be mounted again "
				 "with take_back once this is fixed: %s",
				 store_why(&why, r));
		fence(leader, &reason, false);
	}
	return r > 0;
}

int leader_cloud_start(struct leader_cloud *leader, struct reterr *err)
{
	struct cluster_status status;
	struct reterr reason;

	cluster_status(leader->cluster, &status);
	/* If already deposed, status.term is the successor's and must not be uploaded. */
	if (!leader->store->cloud || status.role != CLUSTER_LEADER)
		return 0;
	const struct uploader_member member = {.cluster = *leader->id,
					       .term = status.term,
					       .alone = leader->alone,
					       .isolated_ms = cluster_barrier_isolated_ms,
					       .majority = cluster_barrier(leader->cluster),
					       .fence = fence,
					       .fence_arg = leader};
	/* A member's journal cannot show whether another member has owned the bucket. */
	const bool take_over = leader->take_over && leader->alone && !status.fenced[0];
	notify_queue_reports(); /* the uploader may fail before there is a .ctl/errors */
	int r = store_cloud_start_member(leader->store->cloud, leader->store->engine, &member,
					 take_over, leader->take_back, notify_report, err);
	if (r < 0)
		return r;
	const bool owns = gets_bucket(leader, status.fenced[0] ? ANSWER_IF_FENCED_MS : ANSWER_MS);
	if (!status.fenced[0] || atomic_load(&leader->fenced))
		return 0;
	if (owns)
		cluster_set_fenced(leader->cluster, "");
	/* The uploader may have been fenced since the test above. */
	if (!owns || atomic_load(&leader->fenced)) {
		(void)reterr_set(&reason, -EROFS, "%s", status.fenced);
		fence(leader, &reason, false);
	}
	return 0;
}

/* ---- Forced promotion ------------------------------------------------------------------------ */

/* All that an elected member needs. It also keeps an outage from blocking the comparison. */
static int check_term(const struct leader_cloud *leader, uint64_t term, uint64_t *ret_found,
		      struct reterr *err)
{
	struct attach_bucket bucket;
	struct attach_store self = store_attach_writer(&leader->store->opened);

	self.cluster = *leader->id;
	self.term = term;
	store_attach_survey(leader->settings, &self, &bucket);
	if (bucket.content == ATTACH_NOTHING)
		return 0;
	int r = attach_explain(&self, &bucket, attach_decide(&self, &bucket, ATTACH_WRITE), err);
	if (r == 0 && uuid_equal(&bucket.newest.cluster, leader->id))
		*ret_found = bucket.newest.term;
	return r;
}

int leader_cloud_approve_force(const struct leader_cloud *leader, uint64_t *term, bool elected,
			       struct reterr *err)
{
	uint64_t found = 0;
	char id[UUID_TEXT_LENGTH + 1];
	struct reterr why = {};

	if (!leader->store->cloud)
		return 0;
	int r = check_term(leader, *term, &found, &why);
	if (!elected &&
	    *term < found + CLUSTER_FORCE_SKIPS_TERMS) /* the other voter was forced, too */
		*term = found + CLUSTER_FORCE_SKIPS_TERMS;
	const struct store_attach_candidate candidate = {
		.intent = ATTACH_WRITE, .cluster = *leader->id, .term = *term, .claim = true};
	if (r == 0 && !elected)
		r = store_attach_check(leader->store, &candidate, &why);
	if (r == -EROFS)
		return reterr_set(
			err, r,
			"the bucket is ahead of this member, so nothing was changed: %s. To continue without a loss, mount the other member instead, or stop this one and run `protofs cluster start` with `--recover %s`",
			why.text, uuid_format(leader->id, id));
	if (r < 0)
		return reterr_set(
			err, -EAGAIN,
			"the bucket may have data that this member lacks, and cannot be claimed: %s. Fix that, and try again",
			store_why(&why, r));
	return 0;
}
