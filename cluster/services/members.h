/* What other services need of the membership; the rest is in cluster.h. */
#ifndef PROTOFS_CLUSTER_SERVICES_MEMBERS_H
#define PROTOFS_CLUSTER_SERVICES_MEMBERS_H

#include "cluster/runtime/running.h"

/* Under LOCK. 0 on the leader; -EREMCHG, and ERR names the leader; -EAGAIN: there is none. */
MUST_CHECK int cluster_check_leader(struct cluster *cluster, struct reterr *err);

#endif
