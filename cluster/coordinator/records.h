/*
 * What a cluster keeps in etcd, below /protofs/CLUSTER-UUID/. All of it is text, and the members
 * write it again if etcd loses it.
 *
 *   leader    member=ID term=TERM [evicts=LEASE]     on that member's lease
 *   term      term=TERM                              the last term that etcd has given out
 *   config    ID voter|learner ADDRESS               one line for each member
 *   alive/ID  lease=LEASE config=TERM list=NUMBER    on that member's lease; its configuration
 */
#ifndef PROTOFS_CLUSTER_COORDINATOR_RECORDS_H
#define PROTOFS_CLUSTER_COORDINATOR_RECORDS_H

#include "cluster/consensus/config.h"
#include "cluster/coordinator/etcd.h"

struct leader_record {
	uint32_t member; /* 0: the key is vacant */
	uint64_t term;
	uint64_t evicts; /* a lease that its owner is asked to give up, or 0 */
};

struct alive_record {
	uint64_t lease; /* 0: there is no such key */
	uint64_t config_term, config_number;
};

void record_write_leader(const struct leader_record *leader, uint64_t lease,
			 struct etcd_entry *ret);
void record_write_term(uint64_t term, struct etcd_entry *ret);
void record_write_config(const struct cluster_config *config, struct etcd_entry *ret);
void record_write_alive(uint32_t node, const struct alive_record *alive, struct etcd_entry *ret);

/* A key that is missing or malformed reads as zero. */
struct leader_record record_read_leader(const struct etcd_snapshot *snapshot);
uint64_t record_read_term(const struct etcd_snapshot *snapshot);
struct alive_record record_read_alive(const struct etcd_snapshot *snapshot, uint32_t node);
/* Whether there is a key `config`, and NODE is not in it. */
bool record_omits_member(const struct etcd_snapshot *snapshot, uint32_t node);

/* Whether SNAPSHOT has exactly ENTRY. */
bool record_is_stored(const struct etcd_snapshot *snapshot, const struct etcd_entry *entry);
/* Makes REQUEST depend on KEY being as in SNAPSHOT. */
void record_expect(const struct etcd_snapshot *snapshot, const char *key,
		   struct etcd_request *request);

#endif
