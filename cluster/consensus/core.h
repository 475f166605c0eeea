/*
 * The consensus core: a variant of Raft (docs/internals/replication.md) without threads, clocks or
 * I/O. Events are calls that carry the time, and actions are return values. The running member
 * (cluster.c) and a deterministic simulator both drive it.
 *
 *   FOLLOWER -> PRE_CANDIDATE -> CANDIDATE -> CATCH_UP -> LEADER
 *
 *   FOLLOWER       replicates the leader, or waits for one
 *   PRE_CANDIDATE  its election timer has expired; asks for pre-votes
 *   CANDIDATE      has started a term; asks for votes
 *   CATCH_UP       is elected; fetches the data that it lacks
 *   LEADER         accepts writes
 *
 * A newer term, a leadership transfer or a resignation returns a member to FOLLOWER. In every other
 * phase it connects to each peer, which is in one of these states:
 *
 *   DISCONNECTED   no connection
 *   NEW            no request was sent in the member's current phase
 *   PROBING        VOTE or LEAD awaits its reply
 *   PROBED         the peer's inventory is known
 *   REPLICATING    the peer is sent what it lacks
 *   DIVERGED       the peer holds committed data that this member lacks, and is left as it is
 *
 * The caller serializes all calls. The core calls SOURCE, which must not take the caller's lock.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_CORE_H
#define PROTOFS_CLUSTER_CONSENSUS_CORE_H

#include <protofs/remote.h>
#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash_table.h"
#include "cluster/consensus/commit_record.h"
#include "cluster/consensus/config.h"
#include "cluster/consensus/message.h"
#include "cluster/consensus/state.h"

constexpr int CORE_ELECTION_MS = 1500; /* the default of core.election_ms */
constexpr int CORE_PING_MS = 250;
constexpr int CORE_SCAN_MS = 20;        /* interval of scans for data that no fsync waits for */
constexpr int CORE_LATER_MS = 50;       /* retry interval while a peer reopens its store */
constexpr int CORE_BARRIERS_AHEAD = 4;  /* unacknowledged; then urgent data is batched */
constexpr int CORE_BATCH_MS = 3;        /* longest delay of such a batch */
constexpr int CORE_THROTTLE_MAX_MS = 5; /* throttling leaves a lagging peer 50 MiB/s */
constexpr int CORE_CHUNK_MAX = 1 << 20;
constexpr int CORE_CHUNK_BACKGROUND = 256 << 10; /* small, so that urgent data waits little */
constexpr int CORE_INFLIGHT_BYTES_MAX = 8 << 20; /* unacknowledged bytes per peer */
constexpr int CORE_INFLIGHTS_MAX = 512;
constexpr int CORE_UNFLUSHED_MAX = 2 << 20; /* bytes between two flush barriers */
constexpr int CORE_ROOTS_CHUNK = 256;
constexpr int CORE_REMOVED_MAX = 4096;     /* fewer removed segments stay in the table */
constexpr int CORE_POINTS_MAX = 1 << 30;   /* per term; then an election restarts the count */
constexpr int CORE_SPACE_FULL = 16 << 20;  /* with less free space, a disk is full */
constexpr int CORE_SPACE_AMPLE = 64 << 20; /* with this much, it can relieve a full one */

constexpr uint64_t CORE_SPACE_UNKNOWN = UINT64_MAX;

enum core_phase { CORE_FOLLOWER, CORE_PRE_CANDIDATE, CORE_CANDIDATE, CORE_CATCH_UP, CORE_LEADER };
enum peer_phase {
	PEER_DISCONNECTED,
	PEER_NEW,
	PEER_PROBING,
	PEER_PROBED,
	PEER_REPLICATING,
	PEER_DIVERGED
};

/* Why an elected member has given up. */
enum core_resignation {
	CORE_NOT_RESIGNED,
	CORE_NO_QUORUM,    /* no majority follows it */
	CORE_STALLED,      /* catch-up makes no progress */
	CORE_CANNOT_STORE, /* the data of catch-up could not be written */
	CORE_NEEDS_ROOM,   /* see core.needs_room */
};

/* An entry in a peer's ordered queue of things to send or to request. */
enum work_kind { WORK_BYTES, WORK_DELETE, WORK_TRUNCATE, WORK_ROOTS, WORK_IN_SYNC };
struct work {
	enum work_kind kind;
	uint32_t segment;
	uint64_t root;
};
struct work_queue {
	struct work *items;
	size_t first, count, capacity;
};

/* Data in flight. It is durable on the peer once BARRIER is acknowledged. */
struct inflight {
	uint32_t segment; /* SEGMENT_NONE: roots */
	uint32_t size;
	uint64_t end; /* end offset, or number of the last root */
	uint64_t barrier;
};

/* A follower's read lease, as its leader keeps it; see read_lease.h. */
struct peer_lease {
	uint64_t until_ms; /* changes wait for it until then */
	/* The rest lasts as long as the progress of replication. */
	bool enlisted;
	uint64_t first_barrier;              /* no grant is sent before it is acknowledged */
	uint64_t grant_from_ms, grant_to_ms; /* on its clock; 0: there is no grant to send */
	uint64_t probe_barrier, probe_ms;    /* an earlier barrier, and when it was outstanding */
};

/* How far a follower had come at one of its reports of free space; see room.h. */
struct room_mark {
	uint64_t serial; /* of that report, among those of all peers; 0: there was none */
	uint64_t grown;  /* it had stored this much of core.grown */
	uint32_t point;  /* and had made the removals up to this point */
};

struct peer {
	uint32_t node; /* 0: this slot is free */
	enum peer_phase phase;
	uint64_t version;  /* protocol version of its last connection, or 0 */
	bool voted;        /* for this member, in this phase */
	bool in_sync;      /* has the current point, so it counts for an fsync */
	uint64_t heard_ms; /* UINT64_MAX: never */
	uint64_t sent_ms;
	uint64_t followed_ms;      /* its last reply as a follower, in any term */
	uint64_t follows_until_ms; /* its last reply as a follower, plus the election timeout */
	uint64_t promised_ms;      /* the end of its last promise (promise.h) */
	bool inventoried;          /* its inventory has arrived at least once in this term */
	uint64_t probe_ms;         /* no probe before this time: the peer is reopening its store */

	struct peer_lease lease;
	/* How long its lease last held up a change beyond READ_LEASE_DELAY_MS, and when. For the status. */
	uint64_t delay_ms, delayed_at_ms;

	uint64_t config_term;        /* term of the last leader that it was in sync with */
	uint64_t config_number;      /* as of its inventory */
	bool full;                   /* its disk */
	uint64_t space;              /* free bytes on it, as last reported */
	struct room_mark reported;   /* what SPACE covers */
	struct room_mark stored;     /* what the next report will cover */
	struct commit_record commit; /* as of its inventory */
	struct message_root_digest
		roots[MESSAGE_ROOT_DIGESTS_MAX]; /* its latest roots, newest first */
	unsigned root_count;

	uint64_t held; /* how much of core.local_bytes is durable there */
	struct work_queue work, urgent;
	uint64_t batch_until_ms;    /* deadline of the current batch of urgent data, or 0 */
	unsigned syncs;             /* fsyncs since its last chunk, while it is not in sync */
	uint64_t throttle_until_ms; /* each of them delays its next chunk by 1 ms; or 0 */
	bool waits;                 /* CATCH_UP: a request is outstanding */
	bool flush_urgent;          /* an fsync waits for data sent without a barrier */
	uint64_t barrier;           /* last flush barrier sent */
	uint64_t acked;             /* last flush barrier acknowledged */
	uint64_t unflushed;         /* bytes sent after BARRIER */
	bool barrier_due;           /* data was sent after BARRIER */
	struct inflight *inflights; /* a ring of CORE_INFLIGHTS_MAX */
	size_t inflight_first, inflight_count;
	uint64_t inflight_bytes;
	uint64_t root_sent, root_acked;
	uint64_t root_pruned; /* it was told to drop the roots up to this one */
	bool roots_queued;
	bool roots_unknown; /* all roots it reported diverged; probe again for older ones */
	bool probe_again;   /* the local store was reopened during the probe */
	uint64_t sync_barrier, sync_config; /* barrier and configuration of the last IN_SYNC */
	uint64_t config_acked;              /* number of the last configuration it acknowledged */

	uint64_t commit_root,
		commit_ms; /* of the last COMMIT, and of the last one as a heartbeat */

	/* What it acknowledged last, on any connection. */
	struct source_segment last_acked;
	uint64_t last_config_term, last_config_number;

	bool round_due;                     /* it needs the current configuration */
	bool adopts;                        /* it takes summaries of uploaded parts (parts.h) */
	struct source_point pinned;         /* of the round in progress, if any */
	struct cluster_config round_config; /* as of the start of the last round */
	struct source_segment inherited[SINK_INHERIT_MAX]; /* of the last CORE_INHERITED */
};

constexpr uint32_t SEGMENT_NONE = UINT32_MAX;

struct segment_progress {
	uint64_t sent, match; /* lengths: sent to the peer, and durable there */
	uint64_t pinned;      /* length in the pinned point; sent even after a removal */
	bool obsolete;        /* the peer holds a removed generation of this UUID */
	bool queued, queued_urgent;
};

struct segment {
	struct source_segment info;
	uint64_t local;     /* local length; 0: deleted, or only on peers */
	uint64_t durable;   /* length that is durable on the leader */
	uint64_t wanted;    /* length that an fsync waits for; at most LOCAL */
	uint64_t committed; /* length that is durable on a quorum */
	uint32_t born;      /* nothing of it is committed before this point */
	uint32_t removed;   /* the point that records its removal, or 0 */
	struct hash_link link;
	uint32_t scan;                           /* core.scan while it is in the store, or 0 */
	struct segment_progress at[MEMBERS_MAX]; /* by slot */
};

/* A membership change that waits for the coordinator; see coordination.h. */
struct proposal {
	enum { PROPOSAL_NONE, PROPOSAL_PENDING } state;
	uint64_t number;    /* counts the proposals of this member */
	uint64_t withdrawn; /* number of the last one that was not installed */
	uint64_t made_ms;
	struct cluster_config config;
};

/* See promise.h. */
struct promises {
	uint64_t stamp_ms, stamped_ms; /* the leader's clock, and this one on its arrival */
	uint64_t given_ms;      /* the end of all promises of this member and of its voters */
	uint64_t start_ms;      /* as the leader, it starts no command before this time */
	uint64_t transfer_term; /* the term for which TIMEOUT_NOW has set START_MS */
	uint64_t paired_ms;     /* until then, its commands rely on its lease in etcd */
};

/* See read_lease.h. */
struct reads {
	bool enabled;      /* the caller sets it */
	uint64_t until_ms; /* the end of this member's lease */
	uint64_t start_ms; /* as the leader, it acknowledges no change before this time */
	uint64_t elected_ms;
};

struct core {
	uint32_t node;
	struct member_state state; /* as persisted */
	/* Persists STATE. On failure the transition that needed it is abandoned. */
	int (*save)(void *arg, const struct member_state *state);
	/* Optional: takes over POINT, whose release may delete files. Also gets SAVE_ARG. */
	int (*defer_release)(void *arg, struct segment_source *source,
			     const struct source_point *point);
	void *save_arg;
	uint64_t random;
	uint64_t election_ms; /* election timeout, randomized up to twice this value */

	enum core_phase phase;
	uint64_t now_ms;
	uint64_t election_due_ms; /* when the election timer expires */
	uint64_t term_seen;       /* highest term reported by any peer */
	uint64_t pre_vote_term;
	bool removed;    /* a peer reported that this member was removed */
	uint32_t target; /* of a leadership transfer: a peer, this candidate, or 0 */
	struct promises promises;
	struct reads reads;

	enum core_resignation resigned; /* for the caller to report and to clear */
	uint32_t gone_back;          /* likewise: a peer that has less than it acknowledged, or 0 */
	struct commit_record commit; /* the caller loads and saves it */
	uint64_t space;              /* free bytes on its disk, as the caller measures them */
	bool needs_room;             /* its store is read-only until recovery gets disk space */

	/* With etcd. */
	struct proposal proposal;
	bool pair_agreed;      /* the partner holds no other pairing than that of state.config */
	bool coordinator_down; /* it can appoint nobody now */

	/* As a follower. */
	uint32_t leader; /* 0: there is none */
	uint64_t heard_ms;
	uint64_t connection; /* id of the leader's connection */
	bool synced;         /* IN_SYNC has arrived since the last LEAD */
	bool full;           /* a write has met ENOSPC since the last IN_SYNC */

	/* As the leader. */
	uint64_t serial_flushed; /* followers learn no higher one, so it never forgets what they know */
	uint64_t yield_due_ms;    /* when it yields because of its full disk; 0: it need not */
	uint64_t quorum_due_ms;   /* when it resigns for lack of a quorum; 0: it has one */
	uint64_t room_due_ms;     /* until then, it expects the first reports of free space */
	uint64_t room_reports;    /* counts those reports */
	bool point_due;           /* a removal is not yet recorded by a point */
	uint32_t point_committed; /* newest point that a majority has */
	uint64_t root_committed;  /* newest root committed at earlier points */

	struct peer peers[MEMBERS_MAX];

	/* The store. */
	struct segment_source *source; /* nullptr: it is not open */
	bool writable;                 /* it is open in the leader's role */
	bool changed;                  /* since the last scan */
	uint64_t scanned_ms;
	uint64_t cursor;   /* in the store's change feed; 0: the next scan visits all segments */
	uint64_t removals; /* the store's counter, before the last scan */
	struct source_root root; /* newest root at the last scan */
	uint64_t root_first;     /* the first one of the root log */
	uint64_t root_oldest;    /* the oldest retained one, which may be in a root batch */

	struct segment *segments;
	uint32_t segment_count, segment_capacity;
	uint32_t scanned_count; /* SEGMENT_COUNT after the last scan */
	uint32_t removed_count; /* entries that scans have found removed */
	uint64_t local_bytes;   /* the sum of the local lengths */
	uint64_t grown;         /* the sum of all their increases */
	struct hash_table by_uuid;
	uint32_t scan;

	/* During CATCH_UP. */
	uint64_t serial_gathered;   /* the highest in the peers' commit records */
	bool planned;               /* the peers' queues cover all missing data */
	uint32_t segments_left;     /* segments that are still incomplete */
	uint64_t catch_up_due_ms;   /* when it resigns, unless it makes progress */
	unsigned catch_up_failures; /* since it last led or was in sync */
};

/* STATE is the persisted state. -ENOMEM. */
[[nodiscard]] int core_init(struct core *core, uint32_t node, const struct member_state *state,
			    uint64_t election_ms, uint64_t random, uint64_t now_ms);
void core_done(struct core *core);

/* ---- Time ------------------------------------------------------------------------------------ */

/* Threads read the clock before they get the lock, so an earlier time is ignored. */
void core_set_time(struct core *core, uint64_t now_ms);
/* Runs expired timers. RET is the deadline for the next call. */
void core_tick(struct core *core, uint64_t now_ms, uint64_t *ret);

/* ---- The store ------------------------------------------------------------------------------- */

/* SOURCE is nullptr while the store is closed. Releases the points of the previous source. */
void core_attach(struct core *core, struct segment_source *source, bool writable);
/* Whether the member is in CATCH_UP, and so still accepts the data that it requested. */
bool core_is_catching_up(const struct core *core);
/* Whether catch-up is complete. If so, flush the store and call core_finish_catch_up(). */
bool core_has_caught_up(struct core *core);
void core_finish_catch_up(struct core *core);

/* The newest root that readers may see; UINT64_MAX: all. */
uint64_t core_visible_root(struct core *core);
/* Brings core.commit up to date on the leader. */
void core_update_commit(struct core *core);
/* RECORD, a copy of core.commit, is durable. */
void core_commit_flushed(struct core *core, const struct commit_record *record);
bool core_is_full(const struct core *core);
/* If NEEDS_ROOM, ends this member's candidacy or leadership, and prevents the next. */
void core_set_needs_room(struct core *core, bool needs_room);

/* ---- Outgoing connections -------------------------------------------------------------------- */

/* Whether this member needs a connection to NODE. */
bool core_wants(const struct core *core, uint32_t node);
void core_connected(struct core *core, uint32_t node, uint64_t version, uint64_t now_ms);
void core_disconnected(struct core *core, uint32_t node);

enum core_action {
	CORE_WAIT,      /* until UNTIL_MS or the next event */
	CORE_SEND,      /* MESSAGE; the handler adds the tail of IN_SYNC and of COMMIT */
	CORE_BYTES,     /* MESSAGE, with SIZE bytes from offset message.segment.length */
	CORE_ROOTS,     /* MESSAGE, with the roots [message.from, message.to) */
	CORE_INHERITED, /* MESSAGE, with the first SIZE segments of peer.inherited */
	CORE_CLOSE,     /* the connection is no longer needed */
};
struct core_step {
	enum core_action action;
	uint64_t until_ms;
	struct message message;
	size_t size;
};
/* Returns the next action on the connection to NODE. The core regards it as performed. */
void core_next(struct core *core, uint32_t node, uint64_t now_ms, struct core_step *ret);
/* The last step could not be performed: starts again from the inventory of NODE. */
void core_restart_replication(struct core *core, uint32_t node);
/* Whether anything is ready to be sent to NODE. */
bool core_has_work(struct core *core, uint32_t node);
/* Handles a reply from NODE. On -EBADMSG, -ENOMEM or -ESTALE, close the connection. */
[[nodiscard]] int core_handle_reply(struct core *core, uint32_t node, const struct message *message,
				    uint64_t now_ms);
/* A long message from or to NODE is making progress, which counts as a reply. */
void core_transferring(struct core *core, uint32_t node, uint64_t now_ms);
/* CATCH_UP: SEGMENT (or the root log, if nullptr) was fetched from NODE and stored up to END. */
void core_fetched(struct core *core, uint32_t node, const struct uuid *segment, uint64_t end);

/* ---- Incoming connections -------------------------------------------------------------------- */

void core_vote(struct core *core, uint32_t from, const struct message *message, uint64_t now_ms,
	       struct message *ret);
/* Accepts FROM, on CONNECTION, as the leader of TERM. -ESTALE: state.term is newer. */
[[nodiscard]] int core_accept_leader(struct core *core, uint32_t from, uint64_t term,
				     uint64_t connection, uint64_t now_ms);
/* Whether CONNECTION still belongs to the leader. */
bool core_is_led_by(const struct core *core, uint64_t connection);
/* The same. If so, resets the election timer. */
bool core_follows(struct core *core, uint64_t connection, uint64_t now_ms);
/* Starts an election at once, because the leader is transferring leadership to this member. */
void core_timeout_now(struct core *core);
/* Takes the leader's RECORD. Its root must be in the local root log. */
void core_accept_commit(struct core *core, const struct commit_record *record);
/* Whether the removal of NODE from the cluster is known to be committed. */
bool core_is_removed(const struct core *core, uint32_t node);
/* Adopts CONFIG, once all that the leader sent is durable. -ESTALE, or the error of SAVE. */
[[nodiscard]] int core_accept_config(struct core *core, uint64_t connection,
				     const struct cluster_config *config);

/* ---- The leader ------------------------------------------------------------------------------ */

/*
 * Marks LENGTHS as urgent, because an fsync waits for them. They are sent even if not yet DURABLE
 * locally: a follower may safely hold more than a crashed leader. -ENOMEM.
 */
[[nodiscard]] int core_want(struct core *core, const struct remote_length *lengths, size_t count,
			    bool durable);
void core_want_root(struct core *core);
/* Returns a point that covers all durable data and removals so far; see core.point_committed. */
uint32_t core_want_point(struct core *core);
/* The point of this member's configuration. */
uint32_t core_point(const struct core *core);
/* The length of SEGMENT that is durable on a quorum; 0 if it is unknown. */
uint64_t core_committed_length(struct core *core, const struct uuid *segment);
/*
 * The same, but first refreshes the local length, for data that no fsync has waited for. UINT64_MAX
 * once the segment's removal is committed.
 */
uint64_t core_refresh_committed(struct core *core, const struct uuid *segment);
uint64_t core_committed_root(const struct core *core);
/* Bytes that PEER lacks, as far as this member knows. */
uint64_t core_behind(const struct core *core, const struct peer *peer);
/* Whether PEER has the current configuration, and all data found by the last scan. */
bool core_has_all(const struct core *core, const struct peer *peer);
/* Whether PEER has replied within the election timeout. */
bool core_peer_is_live(const struct core *core, const struct peer *peer);
/* Makes TIMEOUT_NOW the next message to NODE. This member steps down when it is sent. */
void core_transfer(struct core *core, uint32_t node);
/* Whether PEER can store nothing now: its disk is full, or it has diverged. */
bool core_peer_is_stuck(const struct peer *peer);
/* The peer to which a leader with a full disk should now transfer leadership, or 0. */
uint32_t core_take_successor(struct core *core);
/* Whether a majority can be reached. */
bool core_has_majority(const struct core *core);
/* When a majority last followed this member: NOW_MS for a sole voter, 0 if never. */
uint64_t core_majority_followed_ms(const struct core *core, uint64_t now_ms);
/* Whether the reachable peers form a majority without this member. */
bool core_others_can_elect(const struct core *core);

/* Whether a majority has the current configuration. */
bool core_config_committed(const struct core *core);
/*
 * Installs NEXT, with a new term and number. -EAGAIN: the previous configuration is not committed;
 * or the error of SAVE.
 */
[[nodiscard]] int core_install_config(struct core *core, const struct cluster_config *next);
/* The same. With etcd, only makes NEXT the proposal, and returns -EINPROGRESS. */
[[nodiscard]] int core_set_config(struct core *core, const struct cluster_config *next);
bool core_uses_etcd(const struct core *core);

/* ---- Shared by the files of the core --------------------------------------------------------- */

struct peer *core_peer(struct core *core, uint32_t node);
/* Rule R3 of read_lease.h. */
static inline bool core_grant_is_due(const struct peer *peer)
{
	return peer->lease.grant_to_ms != 0 && peer->acked >= peer->lease.first_barrier;
}
/* Whether this member leads, and is connected to every other by MESSAGE_VERSION. */
bool core_all_are_upgraded(const struct core *core);
bool core_is_voter(const struct core *core, uint32_t node);
[[nodiscard]] int core_save(struct core *core, const struct member_state *next);
/* -EINPROGRESS; -EAGAIN: another proposal is pending. */
[[nodiscard]] int core_propose(struct core *core, const struct cluster_config *next);
void core_withdraw(struct core *core);
/* Withdraws a proposal that has waited too long. */
void core_check_proposal(struct core *core);
/* Assigns a slot in core.peers to each member of the configuration. */
void core_assign_slots(struct core *core);
void core_step_down(struct core *core);
/* Steps down. After a failed catch-up, also delays the next candidacy. */
void core_resign(struct core *core, enum core_resignation why);
/* Runs the timers of CATCH_UP and LEADER; core_check_catch_up() only the deadline of CATCH_UP. */
void core_check_leadership(struct core *core);
void core_check_catch_up(struct core *core);
/* How much later than the others this member stands for election. */
uint64_t core_deferral_ms(const struct core *core);
/* Restarts the deadline of catch-up. */
void core_note_progress(struct core *core);
/* PEER has just replied as a follower of this member. */
void core_peer_follows(struct core *core, struct peer *peer);
/* PEER has reported SPACE free bytes; see room.h. */
void core_take_space(struct core *core, struct peer *peer, uint64_t space);
/* Resets the replication progress of PEER. */
void core_reset_peer(struct core *core, struct peer *peer);
/* Resets PEER and requests its inventory again: the recovery from any replication error. */
void core_probe_again(struct core *core, struct peer *peer);
[[nodiscard]] int core_push(struct work_queue *queue, const struct work *work);

struct segment *core_segment(struct core *core, const struct uuid *uuid);
/*
 * Finds or adds the segment INFO. Another creator or creation time means another generation. The
 * local one (OURS) wins, and otherwise the one that was entered first. RET is nullptr if INFO loses.
 */
[[nodiscard]] int core_add_segment(struct core *core, const struct source_segment *info, bool ours,
				   struct segment **ret);
/* Only these change segment.local and segment_progress.match, because they keep the totals. */
void core_set_local(struct core *core, struct segment *segment, uint64_t length);
void core_set_match(struct core *core, struct peer *peer, struct segment *segment, uint64_t length);
void core_forget_segments(struct core *core);
/* Scans the store, and queues work for every peer. */
void core_scan(struct core *core);
/* Scans if the table has grown much. Without a follower nothing else would drop removed segments. */
void core_bound_table(struct core *core);
/* Whether a member that evicts, and speaks VERSION, can be sent SEGMENT as INHERITED. */
bool core_can_inherit(struct segment_source *source, const struct source_segment *segment);

/* Brings the local lengths in the table up to date, and marks the removed segments. -ENOMEM. */
[[nodiscard]] int core_load_segments(struct core *core);
void core_set_in_sync(struct core *core, struct peer *peer);
/* Promotes a learner that has caught up to a voter. */
void core_promote_learner(struct core *core);
void core_advance_committed(struct core *core, struct segment *segment);
/* These do nothing unless PEER is REPLICATING. */
void core_queue(struct core *core, struct peer *peer, enum work_kind kind, uint32_t segment,
		uint64_t root);
void core_queue_bytes(struct core *core, struct peer *peer, uint32_t number);

/* Below 0, 0 or above 0, as the inventory of PEER is of an older, the same or a newer point. */
int core_compare_point(const struct core *core, const struct peer *peer);
/* Notes that the current point is committed, and then begins the next one if that is due. */
void core_advance_point(struct core *core);
bool core_round_is_due(const struct peer *peer);
void core_begin_round(struct core *core, struct peer *peer);
void core_unpin(struct core *core, struct peer *peer);
/* Queues deletions ahead of all data if the disk of PEER is full, and if that is safe. */
void core_free_space(struct core *core, struct peer *peer);
/* Whether catch-up lacks a majority, while a peer with a newer point could lead instead. */
bool core_is_outranked(const struct core *core);

/* Whether a majority is known to have the members of the current configuration. */
bool core_members_committed(const struct core *core);
/* Enter into core.commit: the election of this member with BASE; the committed part of SEGMENT. */
void core_record_election(struct core *core, const struct cluster_config *base);
void core_record_segment(struct core *core, const struct segment *segment);
void core_unrecord_segment(struct core *core, const struct segment *segment);
void core_gather_serial(struct core *core, const struct commit_record *record);
/* Judge the inventory of PEER, whose roots match the local ones up to COMMON_ROOT. */
bool core_has_diverged(struct core *core, const struct peer *peer, uint64_t common_root);
bool core_has_gone_back(struct core *core, const struct peer *peer);
bool core_commit_is_due(const struct core *core, const struct peer *peer);
bool core_next_commit(struct core *core, struct peer *peer, struct core_step *ret);

void core_next_catch_up(struct core *core, struct peer *peer, struct core_step *ret);
void core_next_replication(struct core *core, struct peer *peer, struct core_step *ret);
void core_handle_ack(struct core *core, struct peer *peer, uint64_t barrier);

#endif
