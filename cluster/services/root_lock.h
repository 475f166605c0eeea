/* The cluster-wide root lock, which is a queue on the leader. */
#ifndef PROTOFS_CLUSTER_SERVICES_ROOT_LOCK_H
#define PROTOFS_CLUSTER_SERVICES_ROOT_LOCK_H

#include "cluster/runtime/running.h"

/* Under LOCK, which is released while waiting. -EAGAIN after WAIT_MS. */
MUST_CHECK int root_lock_take(struct cluster *cluster, struct locker *locker, uint64_t wait_ms);
/* Under LOCK. No effect if LOCKER does not have it. */
void root_lock_release(struct cluster *cluster, const struct locker *locker);

#endif
