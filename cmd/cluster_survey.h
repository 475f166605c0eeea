/* What the members of a cluster say of it, as one of them can find out. */
#ifndef PROTOFS_CMD_CLUSTER_SURVEY_H
#define PROTOFS_CMD_CLUSTER_SURVEY_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/cluster.h"

enum reach {
	REACH_NONE,
	REACH_ANSWERS,
	REACH_FOREIGN, /* somebody is there whose certificate comes from another authority */
};

struct survey {
	struct cluster_status status;
	bool mounted;                  /* the member that asks has answered itself */
	uint64_t own_list;             /* the number of the list that it has then */
	bool complete;                 /* STATUS is the writer's */
	enum reach reach[MEMBERS_MAX]; /* of each member of STATUS */
};

/* Asks as the member IDENTITY. The errors of control_ask_any; -EACCES it was removed. */
MUST_CHECK int survey_make(const struct identity *identity, struct survey *ret, struct reterr *err);
/* What the member AT of SURVEY runs, as it says itself. False: it does not answer. */
bool survey_version(const struct identity *identity, const struct survey *survey, unsigned at,
		    struct cluster_version *ret);
/* How many members that vote are reached so. */
unsigned survey_voters(const struct survey *survey, enum reach reach);

#endif
