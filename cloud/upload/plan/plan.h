/*
 * The upload protocol as a pure state machine, without I/O, clock or lock. Its driver (uploader.c,
 * or a seeded simulation) asks for a step, runs it with upload_exec(), and reports the result. The
 * driver guards the plan with one lock, which it releases for I/O.
 *
 * Transfers run in parallel. Serial steps run one at a time, and the running one has exclusive use
 * of source.scan, draft, journal.record, journal.records, chain_read, coverage and
 * eviction. Every other field is written by one file, named in cloud/README.md.
 *
 * A session lasts from start to stop or crash, and has these phases:
 *    RECOVER  read the state from the remote: the journal is missing, or another leader has written
 *    VERIFY   check that the remote still ends with the journaled manifest
 *    CLAIM    upload a manifest before any other object, which fences copies of this store
 *    RUN      upload blocks as they fill; each interval, upload deltas and then a manifest
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_PLAN_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_PLAN_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"
#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/coverage.h"
#include "cloud/upload/journal.h"
#include "cloud/upload/plan/archive.h"
#include "cloud/upload/plan/audit.h"
#include "cloud/upload/plan/backoff.h"
#include "cloud/upload/plan/carry.h"
#include "cloud/upload/plan/draft.h"
#include "cloud/upload/plan/eviction.h"
#include "cloud/upload/plan/lost_ranges.h"
#include "cloud/upload/plan/remove.h"
#include "cloud/upload/plan/round.h"
#include "cloud/upload/plan/state.h"
#include "cloud/upload/plan/step.h"
#include "cloud/upload/plan/table.h"

constexpr int UPLOAD_VERIFY_MS = 30000;     /* idle time after which the chain is verified again */
constexpr int UPLOAD_REMOTE_READ_TRIES = 5; /* reads of evicted bytes before a segment is skipped */

enum upload_phase { PHASE_RECOVER, PHASE_VERIFY, PHASE_CLAIM, PHASE_RUN };

/* How to treat a remote that is unexpectedly empty. */
enum upload_emptiness {
	EMPTY_REFILL,      /* upload everything again */
	EMPTY_UNCONFIRMED, /* it may be the wrong one: wait for the operator */
	EMPTY_CONFIRMED,   /* the operator confirmed; lasts until the first manifest */
};

struct upload_plan {
	/* Options. */
	struct uuid store;
	struct hash remote_id;
	char host[MANIFEST_HOST_MAX + 1];
	uint64_t interval_ms, session;
	bool take_over, take_back, claim, restoring, conditional, trust_truncated;
	struct cloud_position expected; /* see uploader_expect() */
	struct uploader_member member;
	struct cloud_policy policy;

	/* The session. plan.c and outcome.c own this, and the steps and counters at the end. */
	enum upload_phase phase;
	enum upload_emptiness emptiness;
	uint64_t last_round;     /* the ticket from which the source changes no more; 0: none */
	enum manifest_mark mark; /* of the newest manifest, as far as this store knows */
	uint64_t verified_ms;    /* when the chain was last seen to end with ours */
	bool look;               /* verify now, even with nothing to upload */
	bool verify_alone;       /* the remote seems empty: verify with no transfer in flight */
	bool remote_empty;       /* the remote was empty when this session began */
	bool recovered;          /* this session began without a journal */
	bool overtaken;          /* another member wrote a manifest: restart once transfers end */
	bool owner_fresh;        /* the owner object was ours after the last manifest */
	bool owner_mine;         /* ... and of this session */

	/* What is known. */
	struct upload_table table;
	/* The journal's old table, kept until RECOVER has read the remote. */
	struct upload_table remembered;
	struct source_root remembered_root; /* the last that the loaded journal confirms */
	struct upload_chain chain;
	struct upload_lost_ranges lost;
	uint64_t since_run; /* segments listed since the newest run */

	/* What is in progress. */
	struct upload_source source;
	struct upload_round round;
	struct upload_carry carry;
	struct upload_draft draft;
	struct upload_state journal;
	struct upload_eviction eviction;
	struct upload_removals removals;
	struct upload_expired expired; /* the running REMOVE step has exclusive use of it */
	struct upload_backoff backoff;
	struct upload_audit audit;
	struct manifest_chain chain_read; /* RECOVER */
	struct coverage coverage;
	struct lineage lineage; /* only serial steps use these two: see exec_lineage.c */
	bool lineage_saved;

	/* Steps in flight. */
	bool serial_out;
	unsigned transfers_out, repairs_out;
	size_t cursor;
	bool no_transfer; /* none was found since the last change */

	uint64_t bytes_uploaded, blocks_uploaded, deltas_uploaded, manifests;
};

struct upload_plan_options {
	struct uuid store;
	struct hash remote_id; /* hash of the remote's name; all zero: unknown */
	const char *host;
	uint64_t block_size, interval_ms, session, disk_max;
	uint64_t keep_ms; /* retention of removed segments */
	/*
	 * TAKE_OVER continues another store's manifests, unless this store has owned the remote
	 * before; so an option left in fstab cannot depose a later owner. TAKE_BACK overrides that.
	 */
	bool take_over, take_back, claim, restoring, conditional;
	bool trust_truncated; /* trust the remaining records of a truncated journal */
	bool carry;           /* see carry.h */
	bool audit;           /* see audit.h */
	bool anonymous;       /* the remote: see struct block_store_status */
	struct uploader_member member;
	struct cloud_policy policy;
};

static inline bool upload_is_member(const struct upload_plan *plan)
{
	return !uuid_is_zero(&plan->member.cluster);
}

/* -ENOMEM. upload_plan_done() also accepts a zeroed or partly initialized plan. */
[[nodiscard]] int upload_plan_init(struct upload_plan *plan,
				   const struct upload_plan_options *options);
void upload_plan_done(struct upload_plan *plan);

/*
 * Replay: pass each journal record in order, then call upload_plan_loaded(). -EBADMSG an invalid
 * record, or one of another store or block size.
 */
[[nodiscard]] int upload_plan_load(struct upload_plan *plan, struct slice record,
				   struct reterr *err);
[[nodiscard]] int upload_plan_loaded(struct upload_plan *plan, struct reterr *err);

/* The source changed. */
void upload_plan_changed(struct upload_plan *plan, uint64_t now_ms);
/* Requests a round for all that is durable now. It is done when round.closed reaches the result. */
uint64_t upload_plan_want(struct upload_plan *plan, uint64_t now_ms);

/* Enters PHASE_RUN, which eviction needs, even with nothing to upload. */
void upload_plan_claim(struct upload_plan *plan);
/* As upload_plan_want(), for a source that will change no more. Its manifest has MARK_STOPPED. */
uint64_t upload_plan_finish(struct upload_plan *plan, uint64_t now_ms);
/* Forces a verification of the remote. */
void upload_plan_reverify(struct upload_plan *plan);

/* Confirms that the empty remote may be filled. -ENOENT no confirmation is pending. */
[[nodiscard]] int upload_plan_accept_empty(struct upload_plan *plan, uint64_t now_ms);

/* The remote has lost objects of SEGMENT. -ENOENT: it was never uploaded, or is not local. */
[[nodiscard]] int upload_plan_note_gaps(struct upload_plan *plan, const struct uuid *segment);

/* True: execute RET and report its result. False: idle until an event or upload_plan_wake_ms(). */
bool upload_plan_serial(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret);
bool upload_plan_transfer(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret);
void upload_plan_done_step(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_step *step, const struct upload_result *result);
/*
 * Returns the next timer, or UINT64_MAX. Pass the NOW_MS of the last call: a later time would skip
 * timers that expired in between.
 */
uint64_t upload_plan_wake_ms(const struct upload_plan *plan, uint64_t now_ms);

#endif
