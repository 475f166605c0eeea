/*
 * What the daemon needs to place the commands of `protofs run`. A follower's *offer* is a text that
 * its monitor sends with each status request. Thread-safe.
 */
#ifndef PROTOFS_CLUSTER_OFFERS_H
#define PROTOFS_CLUSTER_OFFERS_H

#include "cluster/cluster.h"

constexpr int CLUSTER_OFFER_SIZE = 2049;
constexpr int CLUSTER_LEASE_MARGIN_MS = 1000;

/* Records the offer of member NODE, which may be this one. One that is too long counts as empty. */
void cluster_set_offer(struct cluster *cluster, uint32_t node, struct slice text);
/* RET is empty unless NODE has made an offer lately, and in this term. */
void cluster_get_offer(struct cluster *cluster, uint32_t node, char ret[static CLUSTER_OFFER_SIZE]);

/* Whether this member leads, and its own offer has a line that the current one of NODE lacks. */
bool cluster_offers_more_than(struct cluster *cluster, uint32_t node);

/* When this member may run commands. process/run/README.md has the rules. */
struct cluster_lease {
	uint64_t from_ms;  /* the commands of all earlier leaders have ended by then */
	uint64_t until_ms; /* a successor waits CLUSTER_LEASE_MARGIN_MS longer; 0: no lease */
	bool unrivalled;   /* no other member can lead without this one's vote */
};

void cluster_renew_lease(struct cluster *cluster, struct cluster_lease *ret);
/* Begins a leadership transfer to NODE. False: NODE is not eligible, or another transfer has begun. */
bool cluster_yield_to(struct cluster *cluster, uint32_t node);

#endif
