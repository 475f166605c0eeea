/*
 * Turns successive statuses of a cluster into lines for the log: a member, the quorum or the leader
 * is lost or back. A trouble is logged once it has lasted, so ordinary elections are not. No clock.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_CHANGES_H
#define PROTOFS_CLUSTER_ADMIN_CHANGES_H

#include <stdint.h>

#include "base/reterr.h"
#include "cluster/cluster.h"

constexpr int CHANGES_LOST_MS = 3000;
constexpr int CHANGES_BEHIND_MS = 10000;

enum trouble {
	TROUBLE_NONE,
	TROUBLE_UNREACHABLE,
	TROUBLE_BEHIND,
	TROUBLE_NO_QUORUM,
	TROUBLE_NO_LEADER,
};

struct watched {
	uint32_t node; /* 0: the cluster as a whole */
	enum trouble seen, logged;
	uint64_t since_ms; /* of SEEN */
};

/* Set the first three fields, and zero the rest. */
struct changes {
	uint32_t self;
	void (*log)(void *arg, const struct reterr *event); /* may be nullptr */
	void *arg;
	struct watched cluster, members[MEMBERS_MAX];
};

void changes_observe(struct changes *changes, const struct cluster_status *status, uint64_t now_ms);

#endif
