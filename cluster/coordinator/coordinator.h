/*
 * The etcd coordinator of one member (docs/internals/coordination.md), without threads, clocks or
 * I/O. It watches the core, asks its caller to send one request at a time, and passes etcd's
 * decisions to the core through consensus/coordination.h. The caller serializes all calls with
 * those of the core.
 *
 *   WATCHING -> CAMPAIGNING -> APPOINTED -> LEADING
 *                                  |
 *                                  +-----> EVICTING
 *
 *   WATCHING      does not hold the key `leader`, or deletes it
 *   CAMPAIGNING   has sent the transaction that creates the key and raises the term
 *   APPOINTED     holds the key, while the members vote
 *   EVICTING      was not elected, and asks its partner to give up its lease
 *   LEADING       is elected, and keeps the keys `leader`, `term` and `config` up to date
 *
 * Any failure leads back to WATCHING. A member that is elected without etcd, as after a leadership
 * transfer, is LEADING too.
 */
#ifndef PROTOFS_CLUSTER_COORDINATOR_COORDINATOR_H
#define PROTOFS_CLUSTER_COORDINATOR_COORDINATOR_H

#include "cluster/consensus/core.h"
#include "cluster/coordinator/etcd.h"
#include "cluster/coordinator/lease.h"
#include "cluster/coordinator/outage.h"
#include "cluster/coordinator/pair.h"

constexpr int COORDINATOR_POLL_MS = 100; /* the longest pause between calls of coordinator_next() */

enum coordinator_state {
	COORDINATOR_WATCHING,
	COORDINATOR_CAMPAIGNING,
	COORDINATOR_APPOINTED,
	COORDINATOR_EVICTING,
	COORDINATOR_LEADING,
};

/* A zeroed struct is a coordinator that has not yet talked to etcd. */
struct coordinator {
	enum coordinator_state state;
	struct lease lease;
	struct pair pair;
	struct outage outage;
	uint64_t term;              /* of the campaign */
	uint64_t evict_until_ms;    /* EVICTING ends */
	uint64_t campaign_after_ms; /* other members go first */
	unsigned failures;          /* of campaigns, since there last was a leader */
	uint64_t known_term;        /* the member's own, when last seen */
	uint64_t vacant_ms;         /* when it first saw no key `leader`; 0: there is one */

	/* The last request. */
	enum etcd_call call;
	bool puts; /* it stores a key. A full etcd still deletes them */
	uint64_t sent_ms, retry_ms;
	uint64_t partner_lease; /* as the configuration named it then */

	bool has_snapshot; /* no request has failed since it was read */
	uint64_t read_ms;
	struct etcd_snapshot snapshot;
};

/* Whether a request is due. If so, send RET, and report the outcome before the next call. */
bool coordinator_next(struct coordinator *coordinator, struct core *core, uint64_t now_ms,
		      struct etcd_request *ret);
/* REPLY is nullptr if the request has failed, or its outcome is unknown. */
void coordinator_handle_reply(struct coordinator *coordinator, struct core *core,
			      const struct etcd_reply *reply, uint64_t now_ms);

enum coordinator_readiness {
	COORDINATOR_READY,
	COORDINATOR_NO_ETCD,  /* etcd takes no writes, so this member cannot be appointed */
	COORDINATOR_UNPAIRED, /* one of two voters could not go on without the other */
};
enum coordinator_readiness coordinator_readiness(const struct coordinator *coordinator,
						 const struct core *core);

#endif
