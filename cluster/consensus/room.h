/*
 * How much the followers can still store: rule 20 of docs/internals/replication.md.
 *
 * A follower's SPACE is out of date when it arrives, so the leader deducts all bytes that the report
 * may not cover. core.grown counts the bytes of the table, and never shrinks. At each SPACE, the
 * leader notes how many of them the follower has stored. The next SPACE was measured later, and so
 * covers at least those. The space of a removed segment counts only once a report shows it.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_ROOM_H
#define PROTOFS_CLUSTER_CONSENSUS_ROOM_H

#include "base/model/majority_room.h"
#include "cluster/consensus/core.h"

/* As of the last scan. Unlimited unless this member leads, and reaches a majority. */
void room_of_majority(const struct core *core, struct majority_room *ret);

/* What a report must cover to be up to date now. */
struct room_mark room_mark_now(const struct core *core);
/* Whether a follower's report is yet to cover WANTED. If so, its next heartbeat may become due. */
bool room_ask(struct core *core, const struct room_mark *wanted);

#endif
