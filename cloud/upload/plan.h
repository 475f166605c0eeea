/*
 * The uploader's protocol as a step machine: what is known -> what to do next -> what came of it.
 * Pure: it does no I/O, reads no clock and takes no lock. Whoever drives it (uploader.c with
 * threads, a simulation with two of them and a seed) asks for steps, has them done by upload_exec,
 * and tells the results; it guards the plan by one lock and calls without I/O in between.
 *
 * Serial steps come one at a time: the owner of the one under way alone touches source.scan, draft, journal.record,
 * journal.records, chain_read, coverage and room. Transfers come as many at a time as there are threads.
 *
 * Each part of the plan has an owner, which alone writes its fields; README.md has the table. Others read the fields,
 * and tell the owner what has happened. Each file calls only those above it in this list:
 *   upload_step      what is asked for, and told
 *   upload_table     what is known of each segment
 *   upload_trouble   failures, and when to try again
 *   upload_room      parts that leave this disk
 *   upload_remove    what leaves the place
 *   upload_snapshot  the source, and the round under way
 *   upload_draft     the next manifest, and the chain that it continues
 *   upload_memory    the journal, and recovery without it
 *   upload_outcome   what follows from the result of a step
 *   upload_plan      the next step
 *
 * A session, which is the time from start to stop or kill:
 *   RECOVER  no journal, or other members of a cluster have had their turn: learn from the place who we are there
 *   VERIFY   the place still ends with the manifest that the journal says
 *   CLAIM    put a manifest of this session before any object: another session of the same store,
 *            which may run in a copy of it, cannot put its next one
 *   RUN      blocks as they fill up; each interval deltas up to the newest lengths, and a manifest of what
 *            is there; when all of a snapshot is (root, then lengths), its root goes with that
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/restore_point.h"
#include "cloud/upload/backoff.h"
#include "cloud/upload/draft.h"
#include "cloud/upload/eviction.h"
#include "cloud/upload/journal.h"
#include "cloud/upload/remove.h"
#include "cloud/upload/snapshot.h"
#include "cloud/upload/state.h"
#include "cloud/upload/step.h"
#include "cloud/upload/table.h"

enum {
	UPLOAD_VERIFY_MS = 30000, /* without a manifest so long, the place is looked at first */
	UPLOAD_AFAR_TRIES = 5,    /* for bytes that only the place has; then the others go on */
};

enum upload_phase { PHASE_RECOVER, PHASE_VERIFY, PHASE_CLAIM, PHASE_RUN };

/* What it means that nothing at all is in the place, though something was put there. */
enum upload_emptiness {
	EMPTY_IS_LOST, /* what was there: all goes up anew */
	EMPTY_IS_ASKED, /* perhaps that it is another place: nothing goes there before somebody says so */
	EMPTY_IS_MEANT, /* somebody has; until this store has put its first manifest there */
};

struct upload_plan {
	/* Options. */
	struct uuid store;
	struct hash place;
	char host[MANIFEST_HOST_MAX + 1];
	uint64_t interval_ms, session;
	bool take_over, take_back, conditional, believe_cut;
	struct uploader_member member;
	struct cloud_policy policy;

	/* The session. upload_plan.c and upload_outcome.c own this, and the steps and counters at the end. */
	enum upload_phase phase;
	enum upload_emptiness emptiness;
	uint64_t verified_ms; /* when the chain was last seen to end with ours */
	bool look; /* that is to be seen now, whatever there is to put: a session begins, or somebody asks */
	bool verify_alone; /* the place seems empty: to be looked at without transfers */
	bool place_empty;  /* there was nothing in it when this session began */
	bool recovered;    /* this session began without a journal */
	bool overtaken; /* another member has put a manifest: the session begins anew when no transfer is out */
	bool owner_fresh; /* the owner object was ours after the last manifest */
	bool owner_mine;  /* ... and of this session */

	/* What is known. */
	struct upload_table table;
	/* Until the place has been read, what the journal said before that: segments that were put there, or lost, long ago. */
	struct upload_table remembered;
	struct upload_chain chain;
	uint64_t since_run; /* segments that the manifests behind the newest run list */

	/* What is under way. */
	struct upload_source source;
	struct upload_round round;
	struct upload_draft draft;
	struct upload_memory journal;
	struct upload_room room;
	struct upload_removals removals;
	struct upload_trouble trouble;
	struct manifest_chain chain_read; /* RECOVER */
	struct restore_coverage *coverage;

	/* Steps that are out. */
	bool serial_out;
	unsigned transfers_out;
	size_t cursor;
	bool no_transfer; /* none was found since the last change */

	uint64_t bytes_uploaded, blocks_uploaded, deltas_uploaded, manifests;
};

struct upload_plan_options {
	struct uuid store;
	struct hash place; /* sum of its name; all zero: unknown */
	const char *host;
	uint64_t block_size, interval_ms, session, disk_max;
	uint64_t keep_ms; /* what was removed stays in the place for so long */
	/*
	 * TAKE_OVER continues another store's manifests, unless this store wrote here before: then it was
	 * done, and whoever has taken over from it since is not robbed by an option that stands in a table of
	 * mounts. TAKE_BACK does that as well.
	 */
	bool take_over, take_back, conditional;
	bool believe_cut; /* a journal that a repair has cut counts as far as it goes */
	bool anonymous;   /* the place: see struct block_store_status */
	struct uploader_member member;
	struct cloud_policy policy;
};

static inline bool upload_is_member(const struct upload_plan *plan)
{
	return plan->member.majority != NULL;
}

/* -ENOMEM. Done accepts one that init failed for, or a zeroed one. */
MUST_CHECK int upload_plan_init(struct upload_plan *plan,
				const struct upload_plan_options *options);
void upload_plan_done(struct upload_plan *plan);

/*
 * Takes a record of the journal, in order; then LOADED once. -EBADMSG it is none, or of another
 * store or block size.
 */
MUST_CHECK int upload_plan_load(struct upload_plan *plan, struct slice record, struct reterr *err);
MUST_CHECK int upload_plan_loaded(struct upload_plan *plan, struct reterr *err);

/* The source changed. */
void upload_plan_changed(struct upload_plan *plan, uint64_t now_ms);
/* The number of a snapshot that has all that is durable now; done when plan->round.closed reaches it. */
uint64_t upload_plan_want(struct upload_plan *plan, uint64_t now_ms);

/* What was put may be gone: the place is looked at, even if there is nothing to put. */
void upload_plan_doubt(struct upload_plan *plan);

/* An empty place is to be filled. -ENOENT: nobody has asked whether it is. */
MUST_CHECK int upload_plan_accept_empty(struct upload_plan *plan, uint64_t now_ms);

/* The place has lost objects of SEGMENT. -ENOENT: nothing was put of it, or it is not here. */
MUST_CHECK int upload_plan_note_gaps(struct upload_plan *plan, const struct uuid *segment);

/* True: RET is to be done, and told. False: nothing to do before upload_plan_wake_ms or an event. */
bool upload_plan_serial(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret);
bool upload_plan_transfer(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret);
void upload_plan_done_step(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_step *step, const struct upload_result *result);
/*
 * When to ask again without an event; UINT64_MAX never. NOW_MS is the one that the plan was last asked with: a
 * later one would pass over what was due in between.
 */
uint64_t upload_plan_wake_ms(const struct upload_plan *plan, uint64_t now_ms);

#endif
