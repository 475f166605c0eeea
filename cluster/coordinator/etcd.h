/*
 * The part of etcd's API that a cluster uses, as plain data. etcd_client.h sends these requests to
 * a server, and the simulator to a model. Keys are relative to the cluster's prefix.
 */
#ifndef PROTOFS_CLUSTER_COORDINATOR_ETCD_H
#define PROTOFS_CLUSTER_COORDINATOR_ETCD_H

#include <stdint.h>

constexpr int ETCD_KEY_SIZE = 24;
constexpr int ETCD_VALUE_SIZE = 2048;
constexpr int ETCD_ENTRIES_MAX = 24; /* removed members that still run have a key too */
constexpr int ETCD_COMPARES_MAX = 2;
constexpr int ETCD_WRITES_MAX = 3;

struct etcd_entry {
	char key[ETCD_KEY_SIZE];
	bool exists;    /* false: a comparison expects no such key, and a write deletes it */
	uint64_t lease; /* 0: none. It is not compared */
	char value[ETCD_VALUE_SIZE];
};

/* All keys of the cluster, at one revision. */
struct etcd_snapshot {
	unsigned count;
	struct etcd_entry entries[ETCD_ENTRIES_MAX];
};

enum etcd_call {
	ETCD_GRANT,     /* a lease of TTL_S */
	ETCD_KEEPALIVE, /* renews LEASE */
	ETCD_REVOKE,    /* ends LEASE, and deletes its keys */
	ETCD_TXN,       /* applies WRITES if all COMPARES hold, and then reads all keys */
};

/* Values are compared, never revisions: etcd counts those anew after a restore. */
struct etcd_request {
	enum etcd_call call;
	uint64_t lease, ttl_s;
	unsigned compare_count, write_count;
	struct etcd_entry compares[ETCD_COMPARES_MAX], writes[ETCD_WRITES_MAX];
};

struct etcd_reply {
	uint64_t lease;                /* GRANT */
	uint64_t ttl_s;                /* GRANT, KEEPALIVE; 0: the lease has ended */
	bool succeeded;                /* TXN: the comparisons held */
	struct etcd_snapshot snapshot; /* TXN */
};

#endif
