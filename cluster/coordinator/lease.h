/*
 * A member's lease in etcd, and its key alive/ID.
 *
 *   NONE -> GRANTED -> HELD -> NONE
 *
 *   NONE      the member has no lease, and asks for one
 *   GRANTED   it renews the lease, and writes its key
 *   HELD      every read has shown that key
 *
 * A lease ends for good when etcd denies it, or when the member's own clock says that it may have
 * expired. A restored etcd revives expired leases, but never in the eyes of their owners.
 */
#ifndef PROTOFS_CLUSTER_COORDINATOR_LEASE_H
#define PROTOFS_CLUSTER_COORDINATOR_LEASE_H

#include "cluster/consensus/core.h"
#include "cluster/coordinator/etcd.h"

enum lease_state { LEASE_NONE, LEASE_GRANTED, LEASE_HELD };

struct lease {
	enum lease_state state;
	uint64_t id;       /* 0 in NONE */
	uint64_t ttl_s;    /* as requested */
	uint64_t until_ms; /* it cannot expire before this time */
	uint64_t renew_ms; /* when the next keepalive is due */
	uint64_t spent;    /* an ended lease that is still to be revoked, or 0 */
	uint64_t floor_s;  /* the shortest time to live that etcd grants; 0: not known yet */
};

/* The time to live that the configuration of CORE and etcd's own timeouts call for. */
uint64_t lease_ttl_s(const struct lease *lease, const struct core *core);
void lease_end(struct lease *lease);
/* Ends LEASE if it may have expired, or has the wrong time to live. Call it before all others. */
void lease_check(struct lease *lease, const struct core *core);
/* Whether a grant, a keepalive or a revocation is due. If so, RET is that request. */
bool lease_next(struct lease *lease, const struct core *core, struct etcd_request *ret);
/* Whether the member's key differs from SNAPSHOT. If so, adds its write to the transaction RET. */
bool lease_next_write(const struct lease *lease, const struct core *core,
		      const struct etcd_snapshot *snapshot, struct etcd_request *ret);
/* Handles the REPLY to any CALL, which was sent at SENT_MS. */
void lease_handle_reply(struct lease *lease, const struct core *core, enum etcd_call call,
			uint64_t sent_ms, const struct etcd_reply *reply);

#endif
