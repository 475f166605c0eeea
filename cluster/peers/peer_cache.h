/* Reads of evicted bytes from the disks and block caches of other members. Private to this module. */
#ifndef PROTOFS_CLUSTER_PEERS_PEER_CACHE_H
#define PROTOFS_CLUSTER_PEERS_PEER_CACHE_H

#include <protofs/remote.h>
#include <pthread.h>

#include "cluster/consensus/config.h"
#include "cluster/consensus/message.h"
#include "cluster/link.h"

struct cluster;

enum { PEER_CACHE_LINKS = 4 }; /* concurrent reads from one member */

/* A pooled connection. The thread that set TAKEN owns the other fields. */
struct cache_link {
	bool taken;
	struct link *link; /* NULL: not connected */
	uint32_t node;
	uint64_t used_ms;
};

/* The member at one index of the configuration. */
struct cache_peer {
	uint32_t node;
	uint64_t retry_ms; /* it has failed, and is not asked before this time */
	struct cache_link links[PEER_CACHE_LINKS];
};

struct peer_cache {
	struct remote_reader reader;
	struct cluster *cluster;
	pthread_mutex_t lock; /* of the rest; a leaf */
	pthread_cond_t released;
	unsigned first; /* index of the member that had the last bytes */
	struct cache_peer peers[MEMBERS_MAX];
};

void peer_cache_init(struct peer_cache *cache, struct cluster *cluster);
/* No read may be running. */
void peer_cache_done(struct peer_cache *cache);
/* Answers the READ that arrived on LINK. After an error, close the connection. */
MUST_CHECK int peer_cache_serve(struct cluster *cluster, struct link *link,
				const struct message *read, struct reterr *err);

#endif
