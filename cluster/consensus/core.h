/*
 * The rules of docs/internals/replication.md, without threads, clocks, connections or files: what happens is a call with the time in it, and
 * what is to be done is an answer. The threads of the cluster use it (cluster.c), and so does a simulator with virtual time.
 *
 * A member is in one of five phases:
 *
 *   FOLLOWS   it copies what a writer writes, or waits for one
 *   ASKS      it has heard of no writer for a while, and asks the others whether they would elect it
 *   RUNS      it has begun a term, and asks for votes
 *   GATHERS   it is elected, and copies what others have and it lacks
 *   LEADS     it is the writer
 *
 *   FOLLOWS -> ASKS -> RUNS -> GATHERS -> LEADS; each goes back to FOLLOWS when somebody knows a newer term, and
 *   LEADS when it hands over.
 *
 * From ASKS on it has a connection to each of the others, which is in one of these phases:
 *
 *   AWAY      there is no connection
 *   NEW       nothing was asked in this phase of the member
 *   ASKED     a VOTE or LEAD is sent, and the answer has not come
 *   MET       the writer knows what the other one has
 *   COPIES    the other one is sent what it lacks
 *
 * Threads: the caller serializes all calls. SOURCE is called from here, and never waits for the caller's lock.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_CORE_H
#define PROTOFS_CLUSTER_CONSENSUS_CORE_H

#include <protofs/remote.h>
#include <protofs/segment_source.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/hash_table.h"
#include "cluster/consensus/config.h"
#include "cluster/consensus/message.h"
#include "cluster/consensus/state.h"

enum {
	CORE_ELECTION_MS = 1500, /* the default of core.election_ms */
	CORE_PING_MS = 250,
	CORE_LOOK_MS = 20,       /* between two looks at the store for what nobody waits for */
	CORE_LOOK_ALL_MS = 1000, /* ... at all of it: that finds what was removed */
	CORE_LATER_MS = 50,      /* before a member is asked again whose store is being opened */
	CORE_MARKS_AHEAD = 4,    /* without an answer, behind which urgent bytes gather */
	CORE_HOLD_MS = 3,        /* for which they do, at most */
	CORE_REST_MAX_MS =
		5, /* between two pieces for a member that fills: it gets 50 MiB/s at least */
	CORE_PIECE_MAX = 1 << 20,
	CORE_PIECE_BACKGROUND = 256 << 10, /* so that what somebody waits for is soon next */
	CORE_FLIGHT_MAX =
		8 << 20, /* bytes on the way to a member that it has not said to be durable */
	CORE_FLIGHTS_MAX = 512,
	CORE_UNMARKED_MAX = 2 << 20, /* bytes after which a member is asked to make them durable */
	CORE_ROOTS_PIECE = 256,
};

enum core_phase { CORE_FOLLOWS, CORE_ASKS, CORE_RUNS, CORE_GATHERS, CORE_LEADS };
enum peer_phase { PEER_AWAY, PEER_NEW, PEER_ASKED, PEER_MET, PEER_COPIES };

/* What is still to be sent to a member, or to be asked of it, in order. */
enum work_kind { WORK_BYTES, WORK_GONE, WORK_CUT, WORK_ROOTS, WORK_LEVEL };
struct work {
	enum work_kind kind;
	uint32_t segment;
	uint64_t root;
};
struct work_queue {
	struct work *items;
	size_t first, count, capacity;
};

/* Something that was sent, and counts when MARK is answered. */
struct flight {
	uint32_t segment; /* SEGMENT_NONE: roots */
	uint32_t size;
	uint64_t end; /* of the bytes, or the newest root */
	uint64_t mark;
};

struct peer {
	uint32_t node; /* 0: this slot is free */
	enum peer_phase phase;
	uint64_t version;  /* of the protocol on its connection */
	bool voted;        /* for this member, in this phase */
	bool level;        /* it counts for an fsync */
	uint64_t heard_ms; /* UINT64_MAX: never */
	uint64_t sent_ms;
	uint64_t ask_ms; /* not before this time, since its store was being opened */

	uint64_t followed; /* the term of its list: that of the last writer with which it was level */
	struct message_root_sum roots[MESSAGE_ROOT_SUMS_MAX]; /* its newest ones, the newest first */
	unsigned root_count;

	struct work_queue work, urgent;
	uint64_t holds_until_ms; /* while CORE_MARKS_AHEAD are not answered, urgent bytes gather until then. 0: that is over */
	unsigned syncs;          /* of programs, since the last piece for it, while it fills */
	uint64_t rests_until_ms; /* for each of them it gets nothing for 1 ms. 0: it does not rest */
	bool waits;              /* GATHERS: it was asked for something */
	bool press;              /* somebody waits for what was sent without a mark */
	uint64_t mark;           /* the newest one */
	uint64_t answered;       /* the newest one that DONE has named */
	uint64_t unmarked;       /* bytes after MARK */
	bool marks_due;          /* something was sent after MARK */
	struct flight *flights;  /* a ring of CORE_FLIGHTS_MAX */
	size_t flight_first, flight_count;
	uint64_t flight_bytes;
	uint64_t root_sent, root_has;
	bool roots_queued;
	bool roots_unknown; /* it has dropped the roots that it named, and is to be asked for older ones */
	bool again;         /* the store was opened anew while it told what it has */
	uint64_t level_mark,
		level_list; /* the newest LEVEL: its mark, and the number of its list */
	uint64_t list_has;  /* the number of the newest list that it has */
};

#define SEGMENT_NONE UINT32_MAX

struct segment_at {
	uint64_t sent, has; /* HAS is durable there */
	bool queued, queued_urgent;
};

struct segment {
	struct source_segment info;
	uint64_t here; /* bytes that this member has; 0: it was removed, or only others have it */
	uint64_t durable; /* of these, as the writer */
	uint64_t wanted;  /* somebody waits for these; at most HERE */
	uint64_t safe;    /* a majority has these */
	struct hash_link link;
	uint32_t look;                     /* the newest look at the store that has found it */
	struct segment_at at[MEMBERS_MAX]; /* by slot */
};

struct core {
	uint32_t node;
	struct member_state state; /* as it is on the disk */
	/* Makes the state durable. Below 0: what depends on it does not happen. */
	int (*save)(void *arg, const struct member_state *state);
	void *save_arg;
	uint64_t random;
	uint64_t election_ms; /* without a writer, before the others are asked; up to twice that, at random */

	enum core_phase phase;
	uint64_t now_ms;
	uint64_t alarm_ms;  /* when the next step of an election is due */
	uint64_t term_seen; /* the newest of which anybody has told */
	uint64_t term_asked;
	bool removed; /* somebody has said that this is no member any more */
	uint32_t heir; /* who is to be the next writer. LEADS: another member; ASKS, RUNS: this one. 0: nobody */

	/* As a follower. */
	uint32_t writer; /* 0: there is none */
	uint64_t heard_ms;
	uint64_t connection; /* of the writer, on which it sends */

	struct peer peers[MEMBERS_MAX];

	/* The store. */
	struct segment_source *source; /* NULL: it is not open */
	bool writable;                 /* it is open for the writer */
	bool changed;                  /* since the last look */
	uint64_t looked_ms, looked_all_ms;
	struct work_queue growing; /* segments that were not final at the last look */
	bool partial;              /* there was a look since that did not see removals */
	uint32_t last_number;      /* the greatest number of a segment so far */
	struct source_root root;   /* as at the last look */

	struct segment *segments;
	uint32_t segment_count, segment_capacity;
	struct hash_table by_uuid;
	uint32_t look;

	/* GATHERS. */
	bool planned;         /* the peers' work has all bytes that are lacking */
	uint32_t pieces_left; /* segments of which bytes are lacking */
};

/* STATE is what the disk has. -ENOMEM */
MUST_CHECK int core_init(struct core *core, uint32_t node, const struct member_state *state,
			 uint64_t election_ms, uint64_t random, uint64_t now_ms);
void core_done(struct core *core);

/* ---- Time ------------------------------------------------------------------------------------ */

/* Whatever is due. The next call is due at RET at the latest. */
void core_tick(struct core *core, uint64_t now_ms, uint64_t *ret);

/* ---- The store ------------------------------------------------------------------------------- */

/* NULL: it is closed. */
void core_attach(struct core *core, struct segment_source *source, bool writable);
/* Whether it still takes what it has asked for. */
bool core_gathers(const struct core *core);
/* GATHERS: whether everything is here. If so, make it durable and call core_gathered(). */
bool core_has_gathered(struct core *core);
void core_gathered(struct core *core);

/* ---- Connections to the others --------------------------------------------------------------- */

/* Whether this member wants to talk to NODE. */
bool core_wants(const struct core *core, uint32_t node);
void core_connected(struct core *core, uint32_t node, uint64_t version, uint64_t now_ms);
void core_disconnected(struct core *core, uint32_t node);

enum core_action {
	CORE_WAIT,  /* until UNTIL_MS, or until something happens */
	CORE_SEND,  /* MESSAGE, with the list as its tail if it is a LEVEL */
	CORE_BYTES, /* MESSAGE, with SIZE bytes of the segment from message.segment.length on */
	CORE_ROOTS, /* MESSAGE, with the roots from message.from on, and without message.to */
	CORE_CLOSE, /* the connection is not wanted any more */
};
struct core_step {
	enum core_action action;
	uint64_t until_ms;
	struct message message;
	size_t size;
};
/* What to do next on the connection to NODE. What it says counts as sent. */
void core_next(struct core *core, uint32_t node, uint64_t now_ms, struct core_step *ret);
/* Whether something waits for room on the connection to NODE. */
bool core_has_work(struct core *core, uint32_t node);
/* An answer of NODE. -EBADMSG, -ENOMEM, -ESTALE: the connection is of no use any more. */
MUST_CHECK int core_answered(struct core *core, uint32_t node, const struct message *message,
			     uint64_t now_ms);
/* GATHERS: bytes up to END of SEGMENT, or the roots up to END (SEGMENT is NULL), have come from NODE, and are in the store. */
void core_copied(struct core *core, uint32_t node, const struct uuid *segment, uint64_t end);

/* ---- Connections from the others ------------------------------------------------------------- */

void core_vote(struct core *core, uint32_t from, const struct message *message, uint64_t now_ms,
	       struct message *ret);
/* FROM is the writer of this term, on CONNECTION. -ESTALE: there is a newer term, state.term. */
MUST_CHECK int core_led(struct core *core, uint32_t from, uint64_t term, uint64_t connection,
			uint64_t now_ms);
/* Whether the writer still is the one on CONNECTION: what it sends counts, and it may be answered. */
bool core_follows(struct core *core, uint64_t connection, uint64_t now_ms);
/* The writer has stopped, and wants this member to succeed it. */
void core_succeed(struct core *core);
/* Everything that the writer had is durable here. -ESTALE, or the error of SAVE. */
MUST_CHECK int core_is_level(struct core *core, uint64_t connection,
			     const struct member_list *list);

/* ---- The writer ------------------------------------------------------------------------------ */

/*
 * Somebody waits until these are safe, or will as soon as they are DURABLE here. They are sent at once: a member that has more than a
 * writer that has crashed does no harm. -ENOMEM
 */
MUST_CHECK int core_want(struct core *core, const struct remote_length *lengths, size_t count,
			 bool durable);
void core_want_root(struct core *core);
/* 0: a majority has nothing of it, or it was removed. */
uint64_t core_safe_length(struct core *core, const struct uuid *segment);
/* The same, also where nobody has waited for it: it looks how much is durable here. */
uint64_t core_look_safe(struct core *core, const struct uuid *segment);
uint64_t core_safe_root(const struct core *core);
/* Bytes that PEER lacks, as far as this member knows. */
uint64_t core_behind(const struct core *core, const struct peer *peer);
/* Whether PEER has all bytes and roots that the last look has found, and the newest list. */
bool core_has_all(const struct core *core, const struct peer *peer);
/* Whether PEER was heard lately. */
bool core_hears(const struct core *core, const struct peer *peer);
/* The next message to NODE asks it to succeed this member, which follows from then on. */
void core_hand_over(struct core *core, uint32_t node);
/* Whether a majority can be reached. */
bool core_has_majority(const struct core *core);
/* Whether those that can be reached are a majority without this member. */
bool core_others_can_elect(const struct core *core);

/* Whether a majority has the newest list. */
bool core_list_agreed(const struct core *core);
/* Makes NEXT the list; its term and number are set here. -EAGAIN the last one is not agreed; or the error of SAVE. */
MUST_CHECK int core_set_list(struct core *core, const struct member_list *next);

/* ---- Shared by the files of the core --------------------------------------------------------- */

struct peer *core_peer(struct core *core, uint32_t node);
bool core_is_voter(const struct core *core, uint32_t node);
MUST_CHECK int core_save(struct core *core, const struct member_state *next);
/* Gives each member of the list a slot. */
void core_place_peers(struct core *core);
void core_step_down(struct core *core);
/* Forgets what was sent to PEER, and what it has. */
void core_forget(struct core *core, struct peer *peer);
/* Whatever went wrong with PEER's work: it is asked again what it has. */
void core_meet_again(struct core *core, struct peer *peer);
MUST_CHECK int core_push(struct work_queue *queue, const struct work *work);

struct segment *core_segment(struct core *core, const struct uuid *uuid);
/*
 * The segment of INFO, which is added if there is none of its UUID. If there is one that was begun by somebody else or at another
 * time, the newer one counts, unless OURS: then INFO does. RET is NULL if INFO does not count.
 */
MUST_CHECK int core_add_segment(struct core *core, const struct source_segment *info, bool ours,
				struct segment **ret);
void core_forget_segments(struct core *core);
/* Looks at the store, and gives every peer its work. */
void core_look(struct core *core);

/* Puts what the store has into the table. -ENOMEM */
MUST_CHECK int core_see_store(struct core *core);
void core_peer_is_level(struct core *core, struct peer *peer);
/* Who copies and is level by now gets a vote. */
void core_promote(struct core *core);
/* The newest list, and that everything was sent. */
void core_push_level(struct core *core, struct peer *peer);

void core_next_gather(struct core *core, struct peer *peer, struct core_step *ret);
void core_next_copy(struct core *core, struct peer *peer, struct core_step *ret);
void core_done_mark(struct core *core, struct peer *peer, uint64_t mark);

#endif
