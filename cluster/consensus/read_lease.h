/*
 * Read leases, by which a member reads its own copy and never misses an acknowledged change.
 * docs/internals/writers.md has the argument.
 *
 *  R1  A member serves files only under a lease. It counts the lease from its request.
 *  R2  A change is acknowledged once every enlisted follower has it, or that follower's lease has ended.
 *  R3  A follower gets its first lease once it has flushed all that was committed when it was enlisted.
 *  R4  No lease outlasts that of the leader (promise.h), nor READ_LEASE_MS.
 *  R5  A new leader acknowledges no change until the leases of its predecessors have ended.
 *
 * On the leader, each follower is in one of these states (struct peer_lease):
 *
 *   unlisted   changes do not wait for it
 *   enlisted   each change since then has waited for it, so its requests are granted
 *   expiring   it has lagged or reconnected. Changes wait for it, but its lease is not renewed
 *
 * A follower becomes unlisted when its lease ends. From any state, R3 enlists it again.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_READ_LEASE_H
#define PROTOFS_CLUSTER_CONSENSUS_READ_LEASE_H

#include "cluster/consensus/core.h"

constexpr int READ_LEASE_MS = 1500; /* the longest lease, and the pause when a follower dies */
constexpr int READ_LEASE_LAG_MS =
	750; /* a follower that delays a change this long is not renewed */
constexpr int READ_LEASE_DELAY_MS = 100; /* and from this delay on, the status names it */
constexpr int SILENCE_MS =
	10000; /* after which a member's file locks and removed files are given up */
constexpr int RECONNECT_MS = 3000; /* but its locks no earlier than this after an election */

/* R1. Until when this member may serve files. A time that has passed: it has no lease. */
uint64_t read_lease_end(struct core *core);

/* The follower. Returns whether to send the request RET with its reply to a heartbeat. */
bool read_lease_request(const struct core *core, struct message *ret);
/* Takes a GRANT from the current leader. -EBADMSG. */
[[nodiscard]] int read_lease_take_grant(struct core *core, const struct message *grant);

/* The leader. If it grants the REQUEST of NODE, core_next() sends the grant. */
void read_lease_take_request(struct core *core, uint32_t node, const struct message *request);

/* A change that a majority has. The caller sets the first three fields, and zeroes the rest. */
struct read_lease_wait {
	const struct remote_length *lengths; /* as passed to core_want() */
	size_t count;
	uint32_t point; /* a recovery point that the change needs, or 0 */
	uint64_t began_ms;
	unsigned awaited; /* a bit for each slot of core.peers */
};

/*
 * R2 and R5, on a leader whose store is writable. Returns 0 if the change may be acknowledged.
 * Otherwise call again after each reply of a follower, and by the returned time.
 */
uint64_t read_lease_await(struct core *core, struct read_lease_wait *wait);
/* A hint, which changes nothing: whether a holder has not acknowledged LENGTHS yet. */
bool read_lease_is_awaited(struct core *core, const struct remote_length *lengths, size_t count);

/* On the leader: whether NODE is no member, or has been silent for so long that it loses its locks. */
bool read_lease_is_silent(struct core *core, uint32_t node);

#endif
