/*
 * Promises, from which a leader derives the lease of its commands. process/run/README.md has the
 * rules L1 to L5, and why no two members hold a lease at once. Elections and data do not depend on them.
 *
 *   message            its time_ms
 *   from a leader      the leader's clock
 *   from a follower    the end of its promise, on the leader's clock
 *   VOTED              for how long the voter's promises still last
 *   TIMEOUT_NOW        for how long the leader itself would still have to wait
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_PROMISE_H
#define PROTOFS_CLUSTER_CONSENSUS_PROMISE_H

#include "cluster/consensus/core.h"

constexpr int PROMISE_MARGIN_MS = 1000; /* from the end of all promises to the successor's start */

/* A member that starts may have forgotten a promise that it made with the election timeout TIMEOUT_MS. */
void promise_assume(struct core *core, uint64_t timeout_ms);

/* Takes the time of a REQUEST from the current leader. */
void promise_take_request(struct core *core, const struct message *request);
/* Makes a promise to the leader on CONNECTION, if it still is one. Returns the time of the reply. */
uint64_t promise_give(struct core *core, uint64_t connection);
/* The time of a VOTED to a candidate of protocol VERSION. */
uint64_t promise_disclose(const struct core *core);

/* Sets the time of a REQUEST to PEER. */
void promise_stamp(const struct core *core, struct message *request);
void promise_take_reply(struct core *core, struct peer *peer, const struct message *reply);
/* This member has just won its election. Sets promises.start_ms. */
void promise_begin_term(struct core *core);

/* Whether this member leads, and no other can without its vote. */
bool promise_is_unrivalled(const struct core *core);
/*
 * Until when no successor starts commands, not counting the margin; 0: one may have. PAIRED_MS is the
 * end of the etcd lease that keeps a partner from going on alone, or 0.
 */
uint64_t promise_renew(struct core *core, uint64_t paired_ms);

#endif
