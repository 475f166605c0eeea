/* The state of a cluster, as seen from one member's machine. */
#ifndef PROTOFS_CMD_CLUSTER_SURVEY_H
#define PROTOFS_CMD_CLUSTER_SURVEY_H

#include "base/reterr.h"
#include "cluster/cluster.h"
#include "status/locks.h"

enum reach {
	REACH_NONE,
	REACH_ANSWERS,
	REACH_FOREIGN, /* responds with a certificate from another CA */
	REACH_BLANK,   /* a peer without a store has its address */
};

struct survey {
	struct cluster_status status;
	bool mounted;                  /* the local member replied */
	uint64_t own_config;           /* if so, its configuration number */
	bool complete;                 /* STATUS came from the leader */
	enum reach reach[MEMBERS_MAX]; /* of each member of STATUS */
};

/* Authenticates as IDENTITY. Fails as control_call_any(); -EACCES: the member was removed. */
[[nodiscard]] int survey_make(const struct identity *identity, struct survey *ret,
			      struct reterr *err);
/* Queries the member at index AT. False if it does not reply. */
bool survey_member(const struct identity *identity, const struct survey *survey, unsigned at,
		   struct cluster_version *ret_version, enum cluster_writers *ret_writers);
/* Reads the locks from the mount of WHERE. They stay unknown if that is not visible, or has none to show. */
void survey_locks(const char *where, struct locks_status *ret);
/* The number of voters with the given REACH. */
unsigned survey_voters(const struct survey *survey, enum reach reach);

#endif
