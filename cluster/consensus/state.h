/*
 * A member's persistent election state, STORE/cluster/state. It is replaced atomically and durably
 * before any message depends on it. `protofs cluster` creates it; every member has one.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_STATE_H
#define PROTOFS_CLUSTER_CONSENSUS_STATE_H

#include <stdint.h>

#include "base/reterr.h"
#include "cluster/consensus/config.h"

#define STATE_FILE "state"

struct member_state {
	uint64_t term;
	uint32_t vote; /* the member voted for in TERM, or 0 */
	/* Its term names the last leader that this member was in sync with; 0 in a new member. */
	struct cluster_config config;
};

/* DIRECTORY is STORE/cluster. -ENOENT; -EBADMSG: corrupt. ERR names the file. */
[[nodiscard]] int state_read(const char *directory, struct member_state *ret, struct reterr *err);
/* Durable on return. After an error, the old state or the new one is there. */
[[nodiscard]] int state_write(const char *directory, const struct member_state *state,
			      struct reterr *err);

#endif
