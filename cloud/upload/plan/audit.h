/*
 * The audit: compares a listing of the remote with the table, and schedules the repairs. Pure. The
 * census (usage.h) supplies the listing and reads the manifests, at a session's start and daily.
 *
 *   1. Only objects that were confirmed before the listing, and not superseded since, are expected.
 *   2. A manifest precedes the repairs. It proves that this store still owns the remote.
 *   3. A finding only schedules a repair (exec_repair.c), which looks again before it acts.
 *   4. Findings are not journaled: the next session audits too, unless there were none.
 *   5. Archived objects are only reported. The lifecycle rule would archive their replacements too.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_AUDIT_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_AUDIT_H

#include "base/reterr.h"
#include "base/segment_ranges.h"

struct block_entry;
struct block_object;
struct upload_plan;

constexpr int UPLOAD_AUDIT_MS = 86400000;
constexpr int UPLOAD_REPAIRS_MAX = 2 /* segments at once */;

/* Whether readers can follow the manifests back to a full one. */
enum upload_chain_state {
	CHAIN_INTACT,
	CHAIN_BROKEN,      /* the next manifest is full, and uploads wait for it */
	CHAIN_PARTLY_READ, /* so the table lacks segments: no manifest is full until a round is whole */
	CHAIN_RESTARTING, /* the full list has more slices to come, and uploads wait for them */
};

struct upload_audit {
	bool enabled;
	enum upload_chain_state chain;
	bool needs_manifest;      /* rule 2 */
	uint64_t ended_ns;        /* of the last complete audit; 0: none */
	uint64_t problems;        /* upload_audit_unrepaired() at that time */
	uint64_t archived;        /* needed objects that it found in an archive storage class */
	uint64_t archived_so_far; /* likewise, in the running audit */
};

void upload_audit_begin(struct upload_plan *plan);
/* Whether ENTRY, of an encoded remote, is a last block whose stored size does not show it whole. */
bool upload_audit_needs_header(const struct upload_plan *plan, const struct block_entry *entry);
/*
 * The listing's next object, with its size as stored, or 0 if its header contradicts that. ENCODED: as
 * in struct block_store_status. Returns whether it is a block or a delta, which RET then describes.
 */
bool upload_audit_object(struct upload_plan *plan, const struct block_entry *entry, bool encoded,
			 struct block_object *ret);
void upload_audit_end(struct upload_plan *plan, uint64_t now_ns);

/* A manifest that readers need is missing or corrupt. */
void upload_audit_note_broken(struct upload_plan *plan);
/* A listing lacks an object of SEGMENT. */
void upload_audit_note_missing(struct upload_plan *plan, const struct uuid *segment);
/* A scrub has found a bad object in RANGE. Returns as upload_plan_note_gaps(). */
[[nodiscard]] int upload_audit_note_corrupt(struct upload_plan *plan,
					    const struct segment_range *range);
/* A manifest was confirmed. */
void upload_audit_listed(struct upload_audit *audit, bool full);

/*
 * Counts the segments with missing or corrupt objects. A broken chain counts as one more, and so do
 * archived objects. Says WHY (may be nullptr).
 */
uint64_t upload_audit_unrepaired(const struct upload_plan *plan, struct reterr *why);
/* Whether a repair is pending or running. */
bool upload_audit_repairs(const struct upload_plan *plan);

#endif
