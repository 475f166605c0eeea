/* Background errors on their way to cluster_options.report. */
#ifndef PROTOFS_CLUSTER_RUNTIME_EVENTS_H
#define PROTOFS_CLUSTER_RUNTIME_EVENTS_H

#include "cluster/runtime/running.h"

/* Queues WHAT for the report callback. Any lock but CLOCK_LOCK may be held. */
void cluster_report(struct cluster *cluster, const struct reterr *what);
/* Reports why LINK ended, unless it was a routine disconnect. */
void cluster_lost(struct cluster *cluster, const struct link *link, int r, struct reterr *err);
/* Passes the queued events to the callback. No lock may be held. */
void cluster_deliver_events(struct cluster *cluster);

#endif
