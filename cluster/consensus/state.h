/*
 * What a member must remember of elections: STORE/cluster/state. It is written, flushed and renamed before anything depends on
 * it. `protofs cluster` writes the first one, with the list that the new member got; without the file, a store is no member.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_STATE_H
#define PROTOFS_CLUSTER_CONSENSUS_STATE_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/consensus/config.h"

#define STATE_FILE "state"

struct member_state {
	uint64_t term;
	uint32_t vote; /* the node that it elected in TERM; 0: none yet */
	/*
	 * The newest one that it got when it was level with the writer. Its term says which writer that was; 0: none, as in a new
	 * member.
	 */
	struct member_list list;
};

/* DIRECTORY is STORE/cluster. -ENOENT it has no state; -EBADMSG it is damaged. ERR names the file. */
MUST_CHECK int state_read(const char *directory, struct member_state *ret, struct reterr *err);
/* Durable on return. After an error, the old state or the new one is there. */
MUST_CHECK int state_write(const char *directory, const struct member_state *state,
			   struct reterr *err);

#endif
