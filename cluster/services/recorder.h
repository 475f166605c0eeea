/* Keeps the commit record and the election timeout on disk. */
#ifndef PROTOFS_CLUSTER_SERVICES_RECORDER_H
#define PROTOFS_CLUSTER_SERVICES_RECORDER_H

#include "cluster/runtime/running.h"

/* Before the threads start. -ESTALE: the store was restored from a copy. */
MUST_CHECK int recorder_load(struct cluster *cluster, struct reterr *err);
/* The body of the thread. ARG is the cluster. */
void *recorder_run(void *arg);
/* Without LOCK. Writes the commit record if it has changed, and reports a failure. */
void recorder_save(struct cluster *cluster, bool flush);
/* As cluster_await_root(), but under LOCK, which it releases. Returns the newest visible root. */
uint64_t recorder_await_root(struct cluster *cluster);

#endif
