/*
 * A thread that keeps a member in touch with the others, outside the consensus protocol. It
 * resolves their names ahead of an election, announces this member's address, fetches the leader's
 * view of the members, and logs who is lost or behind.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_MONITOR_H
#define PROTOFS_CLUSTER_ADMIN_MONITOR_H

#include "base/reterr.h"
#include "base/slice.h"
#include "cluster/cluster.h"

struct monitor;

/* Borrows CLUSTER and IDENTITY. */
[[nodiscard]] int monitor_start(struct cluster *cluster, const struct identity *identity,
				const struct cluster_options *options, struct monitor **ret,
				struct reterr *err);
/* Both accept nullptr. The first does not wait for the thread. */
void monitor_stop(struct monitor *monitor);
void monitor_free(struct monitor *monitor);

/* Follower: fetches the leader's view now. Waits for a few seconds at most. */
void monitor_refresh(struct cluster *cluster, const struct identity *identity);

/* Takes the address and offer that the monitor of PEER has put into the status request PAYLOAD. */
void monitor_heard(struct cluster *cluster, uint32_t peer, struct slice payload);

#endif
