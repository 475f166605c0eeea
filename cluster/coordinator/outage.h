/*
 * Whether etcd takes writes. One that is over its quota, or denies this member the permission, still
 * answers reads and renews leases. An idle cluster writes nothing, so each member probes.
 *
 *   NONE -> SUSPECTED -> CONFIRMED
 *
 *   NONE        no request has failed since etcd last took a write
 *   SUSPECTED   one has, perhaps only on one server
 *   CONFIRMED   requests have failed for two seconds
 *
 * Only a write that etcd takes leads back to NONE.
 */
#ifndef PROTOFS_CLUSTER_COORDINATOR_OUTAGE_H
#define PROTOFS_CLUSTER_COORDINATOR_OUTAGE_H

#include "cluster/coordinator/etcd.h"

enum outage_state { OUTAGE_NONE, OUTAGE_SUSPECTED, OUTAGE_CONFIRMED };

struct outage {
	enum outage_state state;
	uint64_t began_ms; /* of the first failure */
	uint64_t probe_ms; /* when the next probe is due */
};

/* A transaction that etcd checks and commits as a write, but that changes nothing. */
void outage_make_probe(struct etcd_request *ret);
/* Notes the outcome of a request, which WRITES or not. */
void outage_note(struct outage *outage, bool writes, bool failed, uint64_t now_ms);

#endif
