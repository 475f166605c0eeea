/* The lifecycle of a member's lease; lease.h has its states. */
#include "cluster/coordinator/lease.h"

#include "cluster/consensus/coordination.h"
#include "cluster/coordinator/records.h"

constexpr int RENEW_MS = 500;
constexpr int TTL_LEAST_S = 1; /* etcd raises it to its floor */
constexpr int TRUSTED_MS_PER_S =
	900; /* the clocks of etcd and of this machine may differ in rate */

static bool may_be_paired(const struct core *core)
{
	return cluster_config_voters(&core->state.config) <= 2;
}

/*
 * 2 s by default. One of two voters gets 5 s: its lease must outlast an election within etcd, whose
 * leader may fail together with the other voter. That takes up to two of etcd's election timeouts,
 * and more after a split vote. The floor is one and a half of them.
 */
uint64_t lease_ttl_s(const struct lease *lease, const struct core *core)
{
	const uint64_t thirds = may_be_paired(core) ? 10 : 4;
	const uint64_t own_s = (core->election_ms * thirds / 3 + 999) / 1000;
	const uint64_t etcd_s = may_be_paired(core) ? (lease->floor_s * 5 + 1) / 2 : 0;

	return own_s > etcd_s ? own_s : etcd_s;
}

void lease_end(struct lease *lease)
{
	if (lease->state != LEASE_NONE)
		*lease = (struct lease){.spent = lease->id, .floor_s = lease->floor_s};
}

void lease_check(struct lease *lease, const struct core *core)
{
	if (core->now_ms >= lease->until_ms || lease->ttl_s != lease_ttl_s(lease, core))
		lease_end(lease);
}

bool lease_next(struct lease *lease, const struct core *core, struct etcd_request *ret)
{
	/* A revocation lets the partner go on alone, and start its commands. */
	if (lease->spent != 0 && core->now_ms >= core->promises.paired_ms) {
		ret->call = ETCD_REVOKE;
		ret->lease = lease->spent;
		lease->spent = 0; /* if this attempt fails, the lease expires */
	} else if (lease->state == LEASE_NONE) {
		/* A lease that only measures the floor has the wrong time to live, and ends at once. */
		const bool measures = lease->floor_s == 0 && may_be_paired(core);
		ret->call = ETCD_GRANT;
		ret->ttl_s = lease->ttl_s = measures ? TTL_LEAST_S : lease_ttl_s(lease, core);
	} else if (core->now_ms >= lease->renew_ms) {
		ret->call = ETCD_KEEPALIVE;
		ret->lease = lease->id;
	} else {
		return false;
	}
	return true;
}

bool lease_next_write(const struct lease *lease, const struct core *core,
		      const struct etcd_snapshot *snapshot, struct etcd_request *ret)
{
	const struct alive_record alive = {.lease = lease->id,
					   .config_term = core->state.config.term,
					   .config_number = core->state.config.number};

	record_write_alive(core->node, &alive, &ret->writes[0]);
	if (record_is_stored(snapshot, &ret->writes[0]))
		return false;
	ret->write_count = 1;
	record_expect(snapshot, ret->writes[0].key, ret); /* a delayed write must not apply */
	return true;
}

static void extend(struct lease *lease, const struct core *core, uint64_t sent_ms, uint64_t ttl_s)
{
	lease->until_ms = sent_ms + ttl_s * TRUSTED_MS_PER_S;
	lease->renew_ms = core->now_ms + RENEW_MS;
	/* A new floor replaces the lease, which a failover that is under way still needs. */
	if ((lease->ttl_s == TTL_LEAST_S || ttl_s > lease->ttl_s) &&
	    (lease->state != LEASE_HELD || core_hears_leader(core)))
		lease->floor_s = ttl_s;
}

void lease_handle_reply(struct lease *lease, const struct core *core, enum etcd_call call,
			uint64_t sent_ms, const struct etcd_reply *reply)
{
	if (call == ETCD_GRANT) {
		lease->state = LEASE_GRANTED;
		lease->id = reply->lease;
		extend(lease, core, sent_ms, reply->ttl_s);
	}
	if (lease->state == LEASE_NONE)
		return;
	if (call == ETCD_KEEPALIVE && reply->ttl_s == 0)
		*lease = (struct lease){.floor_s = lease->floor_s};
	else if (call == ETCD_KEEPALIVE)
		extend(lease, core, sent_ms, reply->ttl_s);
	else if (call == ETCD_TXN &&
		 record_read_alive(&reply->snapshot, core->node).lease == lease->id)
		lease->state = LEASE_HELD;
	else if (call == ETCD_TXN && lease->state == LEASE_HELD)
		lease_end(lease);
}
