/*
 * The interface between the core and an external coordinator. The configuration says whether the
 * cluster has one. If not, the election timer and the leader make the same decisions.
 *
 *   decision            embedded                  external coordinator
 *   leader and term     the election timer        core_appoint()
 *   membership          takes effect at once      waits in core.proposal for core_approve()
 *   one of two voters   is never dropped          core_pair(), core_go_alone()
 *
 * The members still vote for an appointed member, and still commit an approved change. A wrong or
 * repeated decision therefore loses nothing, except through core_go_alone().
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_COORDINATION_H
#define PROTOFS_CLUSTER_CONSENSUS_COORDINATION_H

#include "cluster/consensus/core.h"

constexpr int CORE_PROPOSAL_MS = 10000; /* then a proposal that is not approved is withdrawn */

/* ---- Leader and term ------------------------------------------------------------------------- */

/* Whether a leader is alive: this member with a majority, or another that it has just heard. */
bool core_hears_leader(const struct core *core);
/* Whether this member may be a candidate. */
bool core_may_run(const struct core *core);
/* Whether this member is a follower that could be elected, and hears no leader. */
bool core_can_be_appointed(const struct core *core);
/* The lowest term above all that this member knows. */
uint64_t core_next_term(const struct core *core);
/* Runs one election for TERM. If that fails, the member is a follower again. */
void core_appoint(struct core *core, uint64_t term);

/* ---- Membership ------------------------------------------------------------------------------ */

/*
 * Installs the proposal, which the coordinator has recorded. If that gives a sole voter a partner,
 * pairs the two leases. -EAGAIN while the voters are paired; or as core_install_config().
 */
[[nodiscard]] int core_approve(struct core *core, uint64_t own_lease, uint64_t partner_lease);
/* Changes the coordinator, without asking one. Fails as core_install_config(). */
[[nodiscard]] int core_set_coordinator(struct core *core, const struct etcd_settings *etcd);

/* ---- Two voters: rules P1 to P5 of docs/internals/coordination.md ---------------------------- */

/* The other voter, if this member is one of exactly two; else 0. */
uint32_t core_partner(const struct core *core);
/* The lease with which the configuration pairs NODE, or 0. */
uint64_t core_lease_of(const struct core *core, uint32_t node);
bool core_is_paired(const struct core *core);
/* Leader: pairs the two voters, or unpairs them with zeros. Fails as core_install_config(). */
[[nodiscard]] int core_pair(struct core *core, uint64_t own_lease, uint64_t partner_lease);
/*
 * Makes this member the sole voter, without its partner's consent. The partner becomes a learner,
 * or with REMOVES leaves the cluster. A follower then leads TERM. Fails as core.save.
 */
[[nodiscard]] int core_go_alone(struct core *core, uint64_t term, bool removes);

#endif
