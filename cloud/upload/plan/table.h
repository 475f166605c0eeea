/*
 * The upload state of each segment, and the choice of its next object. Pure; guarded by the plan's
 * lock.
 *
 * Invariants
 *   1. Confirmed objects cover [0, upload_covered()) without a gap.
 *   2. FULL is a multiple of the block size, or the length of an ended segment.
 *   3. Deltas belong to the block at TAIL_AT, and all earlier blocks are confirmed. Each starts
 *      where the last one ended; after UPLOAD_DELTAS_MAX, one delta replaces them all. A delta that
 *      has overtaken earlier blocks remains an intent until those are confirmed.
 *   4. No block is sent more than UPLOAD_AHEAD blocks past SAVED, which bounds what the remote
 *      can hold without a journal record.
 *   5. LISTED never exceeds upload_covered(), and never shrinks.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_TABLE_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_TABLE_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "base/hash.h"
#include "base/hash_table.h"
#include "base/uuid.h"

constexpr int UPLOAD_WINDOW = 64; /* blocks of a segment that may be in flight at once */
constexpr int UPLOAD_AHEAD = 128;
constexpr int UPLOAD_DELTAS_MAX = 2000;       /* per block; each costs a reader a request */
constexpr int UPLOAD_DELTA_WORTH = 128 << 10; /* saving that request is worth this much upload */

/* A restore must hold all of them in memory. */
constexpr size_t UPLOAD_SEGMENTS_MAX = 1 << 19;
constexpr uint64_t UPLOAD_NONE = UINT64_MAX;

/* Whether confirmed objects of a segment are missing from the remote, or corrupt. */
enum upload_gaps {
	GAPS_UNKNOWN,   /* none reported */
	GAPS_REPORTED,  /* reported by a check; repair is pending */
	GAPS_REPAIRING, /* repair is running */
	GAPS_LEFT,      /* they are not on this disk either */
};

/* The life cycle of a removed segment in the remote. remove.h has the rules. */
enum upload_gone {
	GONE_NOT,        /* not marked as gone */
	GONE_LISTED,     /* marked in a manifest; older clones may still read it */
	GONE_ARCHIVED,   /* likewise, but the entry may be dropped: see archive.h */
	GONE_DUE,        /* past its retention; being deleted */
	GONE_DELETED,    /* all its objects are deleted */
	GONE_REIMPORTED, /* imported again; to be listed as live */
};

struct upload_segment {
	/* From the last scan. HERE is false if only the remote has the segment. */
	struct uuid uuid;
	uint32_t number;
	uint8_t class;
	bool here, foreign, final, inherited;
	bool settled; /* it cannot grow under this leader, but is not FINAL: it may under another */
	uint64_t durable; /* what may be uploaded */
	uint64_t needed;  /* what a point needs; more while a cluster's majority lags */
	/* Journaled. 0: never on this disk; UPLOAD_NONE: not recorded by an older version. */
	uint64_t created_ns;

	/* Objects. */
	uint64_t full;                   /* whole blocks cover [0, full) */
	uint64_t done_mask;              /* bit i: the block at full + i * block size is there */
	uint64_t sent_mask;              /* ... is there or in flight */
	uint64_t tail_at;                /* the block that the deltas belong to */
	uint64_t tail_to;                /* they cover [tail_at, tail_to); 0: there are none */
	uint64_t tail_count;             /* their number; journaled */
	uint64_t joined_to;              /* end of the last delta that replaced others; 0: none */
	uint64_t intent_from, intent_to; /* the next delta; to 0: none */
	bool intent_saved;               /* it is journaled */
	bool intent_sent;                /* it is in flight */
	bool intent_tried;               /* it was attempted, and may exist */
	bool intent_arrived;             /* it is there, but an earlier block is not */
	bool intent_carried;             /* it is sent by the draft's step (carry.h) */
	uint64_t saved;                  /* FULL as the journal has it */
	uint64_t saved_next;             /* SAVED after the pending record */
	uint64_t doubt;                  /* objects below this may exist: HEAD first */
	uint64_t trash;      /* first block that may have superseded deltas, or UPLOAD_NONE */
	uint64_t trash_sent; /* ... from here are being deleted; UPLOAD_NONE: none */
	bool unsaved;        /* changed since its last record */
	bool recorded;       /* it is in the record in progress */
	bool checked;        /* this session's RECOVER has listed its deltas for a merge */
	bool known;          /* journaled, which precedes its first upload */

	/* What the newest confirmed manifest says, and which manifest said it. */
	uint64_t listed, listed_n;
	bool listed_ended, summed;
	struct hash sum;
	bool sum_checked; /* this session has computed SUM, or checked the store against it */

	uint64_t indexed;     /* the remote's atom index reaches this far (indexer.h) */
	uint64_t index_tried; /* LISTED at the last pass, which may have ended short of it */

	uint64_t target; /* how far the next delta reaches */

	/* The open round. */
	uint64_t goal; /* its length in the round's point */
	bool pending;  /* GOAL is not reached */

	bool broken;                   /* unreadable locally, and skipped ... */
	uint64_t broken_until_ms;      /* ... until then */
	uint64_t broken_to;            /* the end of the last object that could not be read */
	unsigned remote_read_failures; /* consecutive failures to read evicted bytes */
	/*
	 * The remote has bytes that this disk lost. Local bytes from LOST_AT on may conflict with
	 * them, so the segment is no longer uploaded. LOST_AT 0: it was removed and imported again,
	 * and must be compared first. Journaled.
	 */
	bool lost;
	uint64_t lost_at;
	bool compare_sent; /* the comparison is running */
	bool repair_sent;  /* a repair is running; GAPS may have changed since it began */
	bool has_copy;     /* with GAPS_LEFT: this store may have bytes that it could not upload */
	enum upload_gaps gaps;
	uint64_t suspect_from, suspect_to; /* the repair downloads these objects too; to 0: none */
	uint64_t audit_to,
		audit_found; /* the prefix that the running audit expects, and has found */
	uint64_t left_in;    /* the scan that saw its removal; 0: none in this session */
	uint64_t gone_n;     /* the manifest that first marked it as gone */
	enum upload_gone gone;
	bool stays;        /* it is never archived; journaled */
	bool removal_sent; /* its objects are being deleted */
	bool vacant;       /* there is no such segment: the entry is free */
	bool active;       /* in the table's list of segments with pending work */
};

struct upload_table {
	uint64_t block_size;
	struct upload_segment *segments; /* never reordered; an index is a segment's name */
	size_t count, capacity;
	size_t vacant; /* entries below COUNT that are free; VACANT_AT is at or before the first */
	size_t vacant_at;
	size_t dropped; /* entries that were freed since the journal was compacted */
	struct hash_table by_uuid;
	struct hash_link *links; /* parallel to SEGMENTS, which callers copy by value */
	uint32_t *active;        /* indexes */
	size_t active_count;
};

void upload_table_init(struct upload_table *table, uint64_t block_size);
/* Forgets all segments. The table can be used again. */
void upload_table_done(struct upload_table *table);

/* nullptr: there is none. Pointers live until the next upload_table_add. */
struct upload_segment *upload_table_find(const struct upload_table *table, const struct uuid *uuid);
/* Finds or adds an entry. -ENOMEM; -E2BIG more than UPLOAD_SEGMENTS_MAX. */
[[nodiscard]] int upload_table_add(struct upload_table *table, const struct uuid *uuid,
				   struct upload_segment **ret);
/* Adds SEGMENT to the active list. */
void upload_table_wake(struct upload_table *table, struct upload_segment *segment);
/* Deactivates finished segments, and drops removed ones that were never uploaded. */
void upload_table_settle(struct upload_table *table);
/* Frees the entry of an inactive SEGMENT. */
void upload_table_forget(struct upload_table *table, struct upload_segment *segment);

/* Applies a scan result. Sets LOST if the segment is shorter than what was uploaded. */
void upload_segment_update(struct upload_segment *segment, const struct source_segment *seen);

/* The length of the prefix that objects cover. */
uint64_t upload_covered(const struct upload_segment *segment);
/* Whether this store can supply bytes of it that the bucket has never had. */
bool upload_may_advance(const struct upload_segment *segment);
/* Whether it has ended in deltas that are too large to be uploaded again as a block. */
bool upload_keeps_deltas(const struct upload_segment *segment);
/* Whether it has ended and is fully uploaded. Inherited and client segments may end in any deltas. */
bool upload_ended(const struct upload_segment *segment);
/* The segment's progress, for comparison with TARGET and GOAL. */
uint64_t upload_progress(const struct upload_segment *segment);
/* The length of the local prefix that the newest manifest lists. */
uint64_t upload_safe(const struct upload_segment *segment);
/* Whether its manifest entry is outdated. */
bool upload_unlisted(const struct upload_segment *segment);

/* Whether the bucket depends on this store for the bytes of SEEN, as opposed to having supplied them. */
bool upload_is_needed(const struct source_segment *seen);
/* Whether SEEN's creation time differs from the one journaled for this UUID. */
bool upload_is_recreated(const struct upload_segment *segment, const struct source_segment *seen);
/*
 * The segment may have been replaced under the same UUID, so its objects must be compared. If they
 * were being deleted, it is uploaded again.
 */
void upload_segment_reimported(struct upload_segment *segment);
/* Whether the segment was removed locally, but is not yet marked as gone. */
bool upload_removal_unlisted(const struct upload_segment *segment);
/* Whether a removed segment may have an atom index. The tree's have ordered UUIDs, and none. */
bool upload_may_have_index(const struct upload_segment *segment);
/* Whether its deltas are due to become a last block, although they already have all its bytes. */
bool upload_merge_is_optional(const struct upload_segment *segment);
/* How far its complete blocks reach, or the deltas in which it may end for good. */
uint64_t upload_permanent_end(const struct upload_segment *segment);
/* Whether this store has written it, and this session has not yet compared it with SUM. */
bool upload_sum_needs_check(const struct upload_segment *segment);
/* Whether to compute the checksum of LENGTH bytes. For an inherited segment, that takes a download. */
bool upload_may_sum(const struct upload_segment *segment, uint64_t length);
/* Whether the segment has no step in flight. */
bool upload_is_idle(const struct upload_segment *segment);
/* Whether a comparison is its next step. */
bool upload_next_compare(const struct upload_segment *segment);

/* The next block to put; false: none now. */
bool upload_next_block(const struct upload_table *table, const struct upload_segment *segment,
		       uint64_t *ret_position, uint64_t *ret_end);
void upload_block_sent(const struct upload_table *table, struct upload_segment *segment,
		       uint64_t position);
/* Requeues a block whose upload failed. */
void upload_block_requeue(const struct upload_table *table, struct upload_segment *segment,
			  uint64_t position);
void upload_block_done(const struct upload_table *table, struct upload_segment *segment,
		       uint64_t position);

/*
 * A block or a later delta supersedes the deltas between TRASH and the returned offset. They may be
 * deleted once a manifest lists their replacement.
 */
uint64_t upload_superseded_end(const struct upload_segment *segment);
bool upload_may_delete(const struct upload_segment *segment);

/*
 * The size of the delta that its target needs; 0: none is needed or possible, or one is in progress.
 * With AHEAD, it is possible before the earlier blocks are confirmed, and is sent beside the last ones.
 */
uint64_t upload_delta_size(const struct upload_table *table, const struct upload_segment *segment,
			   bool ahead);
/* Sets the intent of that delta; false: there is none. */
bool upload_intend(const struct upload_table *table, struct upload_segment *segment, bool ahead);
/* The intended delta may be put now. Drops an intent that a block has superseded. */
bool upload_next_delta(const struct upload_table *table, struct upload_segment *segment);
void upload_delta_done(const struct upload_table *table, struct upload_segment *segment);

#endif
