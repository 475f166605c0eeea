/* Tells the operator what the core has noticed. cluster_report() drops repetitions. */
#include "cluster/services/services.h"

#include <errno.h>

#include "cluster/consensus/coordination.h"
#include "cluster/runtime/events.h"

static void check_removed(struct cluster *cluster)
{
	struct reterr err;

	if (core_hears_leader(&cluster->core))
		cluster->removed = false;
	if (!cluster->core.removed)
		return;
	cluster->removed = true;
	cluster->core.removed = false; /* each further election attempt sets it again */
	(void)reterr_set(
		&err, -ENOENT,
		"the other members have removed this one from the cluster, so it gets no new data. "
		"To bring this machine back, let an empty store join");
	cluster_report(cluster, &err);
}

static void check_resigned(struct cluster *cluster)
{
	static const char *const reasons[] = {
		[CORE_NO_QUORUM] = "it cannot reach a majority. Check the network and the other "
				   "members with `protofs cluster status`",
		[CORE_STALLED] = "fetching the data of the other members makes no progress. Check "
				 "their disks and the network",
		[CORE_CANNOT_STORE] =
			"it cannot store the data of the other members. Check its disk",
		[CORE_NEEDS_ROOM] = "its disk is too full to recover its store. Free space here",
	};
	const enum core_resignation why = cluster->core.resigned;
	struct reterr err;

	if (why == CORE_NOT_RESIGNED)
		return;
	cluster->core.resigned = CORE_NOT_RESIGNED;
	(void)reterr_set(&err, -EROFS, "this member has given up leadership, because %s",
			 reasons[why]);
	cluster_report(cluster, &err);
}

static void check_diverged(struct cluster *cluster)
{
	const struct core *core = &cluster->core;
	struct reterr err;

	if (core->commit.diverged) {
		(void)reterr_set(&err, -ESTALE,
				 "this member holds acknowledged data that the cluster has lost, "
				 "probably because another member's disk was rolled back to an "
				 "older state. It keeps that data, and no longer follows. Copy "
				 "what you need from this mount, then replace this member");
		cluster_report(cluster, &err);
	}
	for (unsigned i = 0; core->phase == CORE_LEADER && i < MEMBERS_MAX; i++) {
		if (core->peers[i].phase != PEER_DIVERGED)
			continue;
		(void)reterr_set(&err, -ESTALE,
				 "member %u holds acknowledged data that the cluster has lost, "
				 "probably because a disk was rolled back to an older state. Copy "
				 "what you need from its mount, then replace it",
				 core->peers[i].node);
		cluster_report(cluster, &err);
	}
}

static void check_gone_back(struct cluster *cluster)
{
	struct reterr err;

	if (cluster->core.gone_back == 0)
		return;
	(void)reterr_set(&err, -EIO,
			 "member %u has less data than it has acknowledged, and gets it again. Its "
			 "disk was restored from a snapshot, or loses flushed writes: check it",
			 cluster->core.gone_back);
	cluster->core.gone_back = 0;
	cluster_report(cluster, &err);
}

void notices_report(struct cluster *cluster)
{
	mutex_assert_held(&cluster->lock);
	check_removed(cluster);
	check_resigned(cluster);
	check_diverged(cluster);
	check_gone_back(cluster);
}
