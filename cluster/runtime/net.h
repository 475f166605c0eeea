/* The transport of a running member: TLS in production, memory in tests. */
#ifndef PROTOFS_CLUSTER_RUNTIME_NET_H
#define PROTOFS_CLUSTER_RUNTIME_NET_H

#include "cluster/consensus/config.h"
#include "cluster/link.h"

struct cluster;

struct net {
	int (*dial)(void *arg, const struct member *to, struct link **ret, struct reterr *err);
	/* Waits for an incoming connection. -ECANCELED after SHUT. */
	int (*accept)(void *arg, struct link **ret, struct reterr *err);
	void (*shut)(void *arg);
	/*
	 * Serves a first frame that is not a consensus message. False: unknown type. May be nullptr.
	 */
	bool (*serve)(void *arg, struct cluster *cluster, struct link *link, uint8_t type,
		      struct slice payload);
	void (*free)(void *arg); /* after the last call */
	void *arg;
};

#endif
