/* What the options of `protofs cluster start` say about a cluster, and whether the cluster agrees. */
#ifndef PROTOFS_CLUSTER_ADMIN_EXPECTED_H
#define PROTOFS_CLUSTER_ADMIN_EXPECTED_H

#include "cluster/admin/peer_list.h"
#include "cluster/cluster.h"

struct expected {
	const struct peer_list *peers; /* nullptr: they are in etcd */
	unsigned members;
	bool etcd;
};

/* ADDRESS is this member's. -EINVAL: the operator must act; -EAGAIN: peers have yet to join. Pure. */
[[nodiscard]] int expected_check(const struct expected *expected, const char *address,
				 const struct cluster_status *status, struct reterr *err);

#endif
