/* A member's view of its cluster, as plain data. The daemon fills it through struct fs_cluster. */
#ifndef PROTOFS_STATUS_MEMBERS_H
#define PROTOFS_STATUS_MEMBERS_H

#include <stdint.h>

#include <protofs/request.h>

#include "base/buf.h"
#include "base/reterr.h"

struct json_writer;

constexpr int MEMBERS_SHOWN_MAX = 7;
constexpr int MEMBER_ADDRESS_SIZE = 256;

struct member_status {
	uint32_t node;
	char address[MEMBER_ADDRESS_SIZE];
	bool votes;
	bool relayed; /* this follower has the rest from its leader, a few seconds ago */
	/* Valid on the leader, or if RELAYED: */
	bool connected;
	bool in_sync;      /* it has caught up, and counts towards the quorum of an fsync */
	uint64_t behind;   /* replication lag in bytes */
	uint64_t heard_ms; /* age of its last message; UINT64_MAX: none yet */
	uint32_t delay_ms; /* by which it held up a change in the last minute, or 0 */
};

struct members_status {
	bool is_leader;
	uint32_t node; /* this member's id */
	uint64_t term;
	uint32_t leader;        /* member id; 0: there is no leader */
	bool majority;          /* on the leader: a majority is connected */
	uint64_t config_number; /* version of the membership configuration */
	bool joining;           /* this member was never in sync */
	bool removed;           /* the other members have removed this one */
	bool lagging;           /* this member is not in sync with a leader now */
	bool fences;            /* this member is mounted with fence_programs */
	bool sends_updates;     /* it has writers=any, and so can change files as a follower */
	bool needs_remount;     /* it was mounted before it had that setting */
	uint64_t updates;       /* that this mount has sent, with writers=any */
	bool etcd;              /* it is the coordinator */
	char no_failover[RETERR_TEXT_SIZE]; /* why etcd could not replace a leader, or empty */
	char fenced[RETERR_TEXT_SIZE];      /* why the cluster has lost its bucket, or empty */
	struct reterr mismatch;             /* with the options of `cluster start`, or code 0 */
	struct leader_upload upload;        /* on a follower, as of a few seconds ago */
	unsigned count;
	struct member_status members[MEMBERS_SHOWN_MAX];
};

/* nullptr if there is no leader, or it is not in the membership configuration. */
const struct member_status *members_leader(const struct members_status *status);
/* Whether this member has yet to catch up and become a voter. */
bool members_is_learner(const struct members_status *status);

/* Each appends to OUT or W. -ENOMEM; -EFBIG. */
[[nodiscard]] int members_status_as_text(const struct members_status *status, struct buf *out);
/* Writes the member "cluster" of the open map; null if STATUS is nullptr. */
[[nodiscard]] int members_status_as_json(const struct members_status *status,
					 struct json_writer *w);
[[nodiscard]] int members_status_as_metrics(const struct members_status *status, struct buf *out);

#endif
