/* The lifecycle of a member's lease; lease.h has its states. */
#include "cluster/coordinator/lease.h"

#include "cluster/coordinator/records.h"

enum {
	RENEW_MS = 500,
	TRUSTED_MS_PER_S = 900, /* the clocks of etcd and of this machine may differ in rate */
};

/*
 * 2 s by default. One of two voters gets 5 s: its lease must outlast an election within etcd, whose
 * leader may fail together with the other voter.
 */
uint64_t lease_ttl_s(const struct core *core)
{
	const uint64_t thirds = cluster_config_voters(&core->state.config) <= 2 ? 10 : 4;

	return (core->election_ms * thirds / 3 + 999) / 1000;
}

void lease_end(struct lease *lease)
{
	if (lease->state != LEASE_NONE)
		*lease = (struct lease){.spent = lease->id};
}

void lease_check(struct lease *lease, const struct core *core)
{
	if (core->now_ms >= lease->until_ms || lease->ttl_s != lease_ttl_s(core))
		lease_end(lease);
}

bool lease_next(struct lease *lease, const struct core *core, struct etcd_request *ret)
{
	if (lease->spent != 0) {
		ret->call = ETCD_REVOKE;
		ret->lease = lease->spent;
		lease->spent = 0; /* if this attempt fails, the lease expires */
	} else if (lease->state == LEASE_NONE) {
		ret->call = ETCD_GRANT;
		ret->ttl_s = lease->ttl_s = lease_ttl_s(core);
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
		*lease = (struct lease){0};
	else if (call == ETCD_KEEPALIVE)
		extend(lease, core, sent_ms, reply->ttl_s);
	else if (call == ETCD_TXN &&
		 record_read_alive(&reply->snapshot, core->node).lease == lease->id)
		lease->state = LEASE_HELD;
	else if (call == ETCD_TXN && lease->state == LEASE_HELD)
		lease_end(lease);
}
