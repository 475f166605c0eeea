/* The bucket of a cluster's leader: starts the uploader, and makes the leader read-only if it is fenced. */
#ifndef PROTOFS_DAEMON_CLUSTER_LEADER_CLOUD_H
#define PROTOFS_DAEMON_CLUSTER_LEADER_CLOUD_H

#include <stdatomic.h>

#include "cluster/cluster.h"
#include "store/store.h"

/* Must outlive the uploader. */
struct leader_cloud {
	struct cluster *cluster;
	const struct uuid *id; /* of the cluster */
	struct store *store;
	const struct settings *settings;
	bool take_over, take_back; /* cleared once they have worked */
	bool alone;                /* no other member had a vote when the current role began */
	atomic_bool fenced; /* the bucket, not the disk, has made the current engine read-only */
};

/* Call before the leader accepts writes. Does nothing without a cloud. Fails as store_cloud_start(). */
[[nodiscard]] int leader_cloud_start(struct leader_cloud *leader, struct reterr *err);

/* As cluster_options.approve_force. Claims the bucket, or refuses if that may have newer data. */
[[nodiscard]] int leader_cloud_approve_force(const struct leader_cloud *leader, uint64_t *term,
					     bool elected, struct reterr *err);

#endif
