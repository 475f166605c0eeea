/*
 * Replicates one store across several machines, with one leader and automatic failover.
 * docs/internals/replication.md gives the protocol and its safety argument.
 *
 * The daemon calls cluster_open. For each role it opens the store, calls cluster_attach, serves,
 * calls cluster_detach and closes the store. cluster_close is the last call.
 *
 * All other functions are thread-safe.
 */
#ifndef PROTOFS_CLUSTER_CLUSTER_H
#define PROTOFS_CLUSTER_CLUSTER_H

#include <stdint.h>

#include <protofs/remote.h>
#include <protofs/request.h>
#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "base/model/majority_room.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "cluster/consensus/config.h"
#include "cluster/transport/identity.h"

struct cluster;
struct departure_answer;
struct secret;

enum cluster_role {
	CLUSTER_FOLLOWER, /* replicates the leader, or waits for one; read-only */
	CLUSTER_LEADER,   /* elected, and holds all acknowledged data */
};

/* The steps that add a bucket (admin/bucket.h). The values pass between members. */
enum cluster_bucket_step : uint32_t {
	CLUSTER_BUCKET_CHECK,
	CLUSTER_BUCKET_SAVE,
	CLUSTER_BUCKET_USE, /* -EINPROGRESS until the store is reopened */
	CLUSTER_BUCKET_STEPS,
};

struct cluster_options {
	const char *cloud;    /* its URL, which the members compare; borrowed. nullptr: none */
	const char *store;    /* its directory; borrowed */
	uint32_t format;      /* of that store; see cluster_format() */
	uint64_t election_ms; /* election timeout; 0: 1.5 s */
	bool evicts;          /* it has a disk_max, so it does not copy what the cloud has */
	struct slice key_id;  /* of an encrypted bucket, or empty; a peer with another is refused */
	struct slice settings;        /* passed to joining members; opaque and borrowed */
	struct slice shared_settings; /* the same for while read leases are in use */
	/* Lets blank peers join (admin/secret.h); borrowed. nullptr: only join tokens do. */
	const struct secret *secret;
	/* Asks to reopen the store for cluster_role(). Any thread, no lock held; must not block. */
	void (*role_changed)(void *arg);
	/* Replicated data, roots or deletions were applied. Same calling rules. */
	void (*replicated)(void *arg);
	/* Reports a background error. Same calling rules. */
	void (*report)(void *arg, const struct reterr *event);
	/* Logs that a member, the quorum or the leader is lost or back. Same rules; may be nullptr. */
	void (*log)(void *arg, const struct reterr *event);
	/*
	 * Approves cluster_force(), after which this member leads in *TERM. ELECTED: it does already.
	 * If not, *TERM is raised to CLUSTER_FORCE_SKIPS_TERMS above that of the bucket.
	 * The store is attached and no lock is held. May block; may be nullptr.
	 */
	int (*approve_force)(void *arg, uint64_t *term, bool elected, struct reterr *err);
	/* Answers a member that is stopping (admin/departure.h). No lock is held; may be nullptr. */
	void (*departure)(void *arg, struct departure_answer *ret);
	/* Takes STEP for the bucket in SETTINGS, which are opaque. No lock is held; may block, or be nullptr. */
	int (*add_bucket)(void *arg, struct cluster *cluster, enum cluster_bucket_step step,
			  struct slice settings, struct reterr *err);
	void *arg;
};

/* Starts the member. Fails as identity_read() and listener_open(). */
[[nodiscard]] int cluster_open(const struct cluster_options *options, struct reterr *err,
			       struct cluster **ret);
/* Accepts nullptr. The store must be detached. */
void cluster_close(struct cluster *cluster);

enum cluster_role cluster_role(struct cluster *cluster);
/* Returns cluster_options.settings, or shared_settings. */
struct slice cluster_settings(struct cluster *cluster);
/* For a member that has had no bucket: replaces these three of its options. All stay borrowed. */
void cluster_set_bucket(struct cluster *cluster, const char *cloud, struct slice settings,
			struct slice shared_settings);
/* Returns cluster_options.secret. */
const struct secret *cluster_secret(const struct cluster *cluster);

/* Lends the store, opened for ROLE, until cluster_detach(). SINK is nullptr on the leader. */
void cluster_attach(struct cluster *cluster, enum cluster_role role, struct segment_source *source,
		    struct segment_sink *sink);
/*
 * Called on the leader once writes have stopped and are durable locally. Waits until a majority has
 * all data, or returns false. Then transfers leadership to the promoted member or, if this member
 * LEAVES, to any that can be elected without it. A member that stays mounted first waits CACHED_MS,
 * so that its kernel's cached entries expire before they can change elsewhere.
 */
bool cluster_drain(struct cluster *cluster, bool leaves, uint64_t cached_ms);
/* Waits until no thread uses the store. Quorum waits fail with -ECANCELED. */
void cluster_detach(struct cluster *cluster);

/* The durability barrier "quorum", for the leader's fsync. Lives as long as CLUSTER. */
struct remote_keeper *cluster_barrier(struct cluster *cluster);
/* For how long no majority has followed, if there may be a successor by now; else 0. */
uint64_t cluster_barrier_isolated_ms(struct remote_keeper *barrier);
/*
 * Call before the leader accepts a change. Waits while its majority is silent and could elect another.
 * -EROFS: it is deposed, or the wait has timed out; -EINTR; -ECANCELED.
 */
[[nodiscard]] int cluster_admit_change(struct cluster *cluster, const struct remote_caller *caller,
				       struct reterr *err);
/* How much more a majority can store, as a majority_room_fn. Unlimited on a follower. */
void cluster_room(struct cluster *cluster, bool waits, struct majority_room *ret);
/* Waits until all locally durable data and all removals are committed. Fails as the barrier does. */
[[nodiscard]] int cluster_commit_point(struct cluster *cluster, const struct remote_caller *caller,
				       struct reterr *err);
/*
 * Any member: waits up to 5 s until the leader's data is committed on two or more members.
 * Returns this member's term, or 0 if that is not confirmed.
 */
uint64_t cluster_confirm(struct cluster *cluster);
/* The newest root that is known to be committed. UINT64_MAX: all are, or the leader is too old. */
uint64_t cluster_visible_root(struct cluster *cluster);
/* Leader: waits until its newest root is committed, for 5 s at most. */
void cluster_await_root(struct cluster *cluster);
/* Reads locally corrupt ranges from peers. Implements only READ; lives as long as CLUSTER. */
struct remote_reader *cluster_peer_reader(struct cluster *cluster);
/* The same for evicted ranges, which peers have on their disks or in their caches. */
struct remote_reader *cluster_peer_cache(struct cluster *cluster);

/* ---- Forwarding ------------------------------------------------------------------------------ */

/* Leader: SERVER, borrowed until cluster_detach(), serves forwarded requests. nullptr stops that. */
void cluster_serve(struct cluster *cluster, struct request_server *server);

/*
 * Follower: forwards REQUEST, and returns once its result is replicated locally. Like the next two,
 * requires an attached store. Fails as the server does, or -EROFS: no leader for 10 s; -EIO:
 * outcome unknown; -EINTR: CALLER was interrupted; -ECANCELED: the barrier was stopped.
 */
[[nodiscard]] int cluster_forward(struct cluster *cluster, const struct request *request,
				  const struct remote_caller *caller, uint64_t *ret_seq,
				  struct reterr *err);

/* Leader: passes calls to SERVER, which is copied. With nullptr, it stops that, and waits for those in progress. */
void cluster_serve_calls(struct cluster *cluster, const struct call_server *server);
/*
 * Follower: has the leader run CALL, for as long as that takes, and sets its results. If CALLER leaves,
 * the leader cancels it. Fails as cluster_forward(), with -EROFS also if the leader is of the previous release.
 */
[[nodiscard]] int cluster_call(struct cluster *cluster, struct forwarded_call *call,
			       const struct remote_caller *caller, struct reterr *err);

/*
 * Takes the root lock; the newest root is then available locally. One caller at a time. The lock
 * can be lost silently, and is granted while there is no leader, so publish by compare-and-swap.
 * -EAGAIN: held elsewhere, and WAIT is false; -EINTR; -ECANCELED.
 */
[[nodiscard]] int cluster_lock(struct cluster *cluster, bool wait,
			       const struct remote_caller *caller);
void cluster_unlock(struct cluster *cluster);

/* ---- Members -------------------------------------------------------------------------------- */

struct cluster_member_status {
	struct member member;
	bool connected;
	bool in_sync;      /* it has caught up, and lacks at most the newest point */
	uint64_t behind;   /* replication lag in bytes, as the leader sees it */
	uint64_t heard_ms; /* since its last reply; UINT64_MAX: never */
	/* With writers=any: the last time that it held up a change, if within a minute; or 0. */
	uint32_t delay_ms;
};

constexpr int CLUSTER_PROGRAM_SIZE = 32;

/* A member's software. */
struct cluster_version {
	char program[CLUSTER_PROGRAM_SIZE];
	uint32_t protocol; /* highest supported version */
};

/* The values pass between members. */
enum cluster_writers {
	CLUSTER_WRITERS_LEADER,
	CLUSTER_WRITERS_ANY,
	CLUSTER_WRITERS_PENDING, /* the setting is any, but the mount began before that */
};

struct cluster_status {
	struct cluster_version version; /* of the reporting member */
	enum cluster_writers writers;   /* likewise */
	uint32_t format;                /* likewise: cluster_format() */
	enum cluster_role role;
	uint64_t term;
	uint32_t leader;  /* member id, or 0 */
	bool majority;    /* the leader reaches a quorum, so fsync can succeed */
	bool catching_up; /* elected, but still fetching data; not sent to other members */
	bool joining;     /* was never in sync; not sent either */
	bool removed;     /* the other members have removed this one; not sent either */
	bool etcd;        /* it is the coordinator; not sent, as NO_FAILOVER */
	char no_failover[RETERR_TEXT_SIZE]; /* why etcd could not replace a leader, or empty */
	char fenced[RETERR_TEXT_SIZE];      /* why the cluster has lost its bucket, or empty */
	struct leader_upload upload;        /* only in a status that the leader has sent */
	uint64_t config_number;
	unsigned count;
	struct cluster_member_status members[MEMBERS_MAX];
};

void cluster_status(struct cluster *cluster, struct cluster_status *ret);
/* Asks the mount that serves calls, if there is one. */
void cluster_get_upload(struct cluster *cluster, struct leader_upload *ret);
/* Leader: sets cluster_status.fenced, durably. The followers copy it within seconds. */
void cluster_set_fenced(struct cluster *cluster, const char *reason);
/* Takes note of the STATUS that another member has reported. */
void cluster_heard_status(struct cluster *cluster, const struct cluster_status *status);
/*
 * The format that the cluster may write. It rises on the leader once all members run this version, and
 * on the others when they hear of that. From then on, members of the previous version are refused.
 */
uint32_t cluster_format(struct cluster *cluster);
/* The status that the current leader has reported to this follower. False: none is recent. */
bool cluster_leader_view(struct cluster *cluster, struct cluster_status *ret);
/* Member NODE, if it is one, is now at ADDRESS. A leader waits until that is committed. */
void cluster_set_address(struct cluster *cluster, uint32_t node, const char *address);
/* Closes all incoming connections but EXCEPT, so that the peers authenticate again. */
void cluster_disconnect_peers(struct cluster *cluster, const struct link *except);
/* This member's current membership configuration. */
void cluster_get_config(struct cluster *cluster, struct cluster_config *ret);

/*
 * Adds MEMBER as a learner with a new id; it becomes a voter once it has caught up. Returns the
 * committed configuration. -ERR_NOT_LEADER: not the leader, which ERR names; -EEXIST: store or address in
 * use; -ENOSPC: MEMBERS_MAX reached; -EAGAIN: another change is pending, or no quorum.
 */
[[nodiscard]] int cluster_add(struct cluster *cluster, const struct member *member,
			      struct cluster_config *ret, struct reterr *err);
/*
 * Removes NODE permanently. Fails as cluster_add(), or -ENOENT; -EBUSY: NODE is the leader; -EAGAIN
 * also if the members that are left would lack a quorum.
 */
[[nodiscard]] int cluster_remove(struct cluster *cluster, uint32_t node, struct reterr *err);
/*
 * Transfers leadership to NODE. 0: this member is NODE and leads. -ERR_NOT_LEADER: repeat the call on the
 * leader, which may now be NODE. -ENOENT; -EAGAIN: NODE is not eligible, and ERR says why.
 */
[[nodiscard]] int cluster_promote(struct cluster *cluster, uint32_t node, struct reterr *err);
/* Begins a leadership transfer to any member that has all data. Returns that member, or 0. */
uint32_t cluster_yield(struct cluster *cluster);
/* While the recovery of its store lacks disk space, a member resigns and stands for no election. */
void cluster_set_needs_room(struct cluster *cluster, bool needs_room);
/*
 * If a voter that cluster_force() has removed had gone on alone and returns, it elects itself, one
 * term per start. It must never reach the term in the bucket, or it would replace that state.
 */
constexpr int CLUSTER_FORCE_SKIPS_TERMS = 1000000;
/*
 * Makes NODE, which is this member and one of two voters, the leader, and removes the other voter.
 * Data that the other one has acknowledged alone is lost. -EINVAL; -EBUSY: the other one answers;
 * or as cluster_options.approve_force.
 */
[[nodiscard]] int cluster_force(struct cluster *cluster, uint32_t node, struct reterr *err);
/* Changes the coordinator. -ERR_NOT_LEADER; -EAGAIN: a member is missing or too old, as ERR says. */
[[nodiscard]] int cluster_set_coordinator(struct cluster *cluster, const struct etcd_settings *etcd,
					  struct reterr *err);

#endif
