/*
 * What the uploader knows of each segment, and the arithmetic of which object comes next. Pure: no
 * I/O, no clock, no lock of its own (the plan's).
 *
 * Invariants
 *  1. Objects cover [0, upload_covered()) without a gap, and all of them were confirmed by the place.
 *  2. FULL is a multiple of the block size, or the length of a segment that ended.
 *  3. Deltas are of one chain: each begins where the one before ends, or after UPLOAD_DELTAS_MAX of them with the
 *     block, and takes their place; only of the block at TAIL_AT, and only when all blocks before it are
 *     confirmed.
 *  4. A block is handed out only within UPLOAD_AHEAD blocks behind SAVED, the FULL that the journal
 *     knows: what may be in the place without the journal knowing it is bounded.
 *  5. LISTED never exceeds upload_covered(), and never shrinks.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_TABLE_H
#define PROTOFS_CLOUD_UPLOAD_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "base/attr.h"
#include "base/hash.h"
#include "base/hash_table.h"
#include "base/uuid.h"

enum {
	UPLOAD_WINDOW = 64, /* blocks of a segment that may be on their way at once */
	UPLOAD_AHEAD = 128,
	UPLOAD_DELTAS_MAX = 2000, /* of a block: a reader asks for each of them */
};

/* More are not carried: a restore has to know them all. */
#define UPLOAD_SEGMENTS_MAX ((size_t)1 << 19)
#define UPLOAD_NONE UINT64_MAX

/* Whether the place has lost objects of a segment, whatever the journal says. */
enum upload_gaps {
	GAPS_UNKNOWN, /* nobody has said so */
	GAPS_TOLD,    /* a check has: they are to be looked for, and put again */
	GAPS_SOUGHT,  /* that is under way */
	GAPS_LEFT,    /* they are not on this disk either */
};

/*
 * What became of a removed segment in the place. A manifest lists it as gone after a round that began after the removal and
 * brought all that was here then: what took its place is there.
 */
enum upload_gone {
	GONE_NOT,     /* no manifest says so */
	GONE_LISTED,  /* one does. Clones of earlier ones may still read its objects */
	GONE_DUE,     /* that was long ago: they are being deleted */
	GONE_DELETED, /* nothing is left of it */
	GONE_BACK,    /* it is here again, and will be listed as a segment that is there */
};

struct upload_segment {
	/* As the source said last. HERE is false for what only the place has. */
	struct uuid uuid;
	uint32_t number;
	uint8_t class;
	bool here, foreign, final, inherited;
	uint64_t durable;
	/* The journal knows it. 0: it was never here; UPLOAD_NONE: an older program did not note it. */
	uint64_t created_ns;

	/* Objects. */
	uint64_t full;       /* whole blocks cover [0, full) */
	uint64_t done_mask;  /* bit i: the block at full + i * block size is there */
	uint64_t sent_mask;  /* ... is there or on its way */
	uint64_t tail_at;    /* the block that the deltas are of */
	uint64_t tail_to;    /* they cover [tail_at, tail_to); 0: there are none */
	uint64_t tail_count; /* so many; the journal knows */
	uint64_t joined_to;  /* the last one that took the place of others ends here; 0: none */
	uint64_t intent_from, intent_to; /* the delta that the journal knows; to 0: none */
	bool intent_saved;               /* it does know it */
	bool intent_sent;                /* it is on its way */
	bool intent_tried;               /* it may be in the place, whatever became of it */
	uint64_t saved;                  /* FULL as the journal has it */
	uint64_t saved_next;             /* ... as it has it when the record under way is there */
	uint64_t doubt; /* objects that begin below it may be there already: look first */
	uint64_t trash; /* superfluous deltas may be left of blocks from here on; UPLOAD_NONE: none */
	uint64_t trash_sent; /* ... from here are being deleted; UPLOAD_NONE: none */
	bool unsaved;        /* the journal is to know more of it */
	bool recorded;       /* it is in the record under way */
	bool known; /* the journal knows it: objects of it may be in the place, and none was put before */

	/* What the newest confirmed manifest says, and which manifest said it. */
	uint64_t listed, listed_n;
	bool listed_ended, summed;
	struct hash sum;

	uint64_t target; /* how far the next delta reaches */

	/* The snapshot under way. */
	uint64_t goal; /* what it needs of this one */
	bool pending;  /* it is not there yet */

	uint64_t behind_ms;       /* since when bytes are not listed; 0: all are */
	bool broken;              /* it could not be read here, and is left alone ... */
	uint64_t broken_until_ms; /* ... until then */
	unsigned afar_failures;   /* so often in a row the place did not give what is only there */
	/*
	 * The place has more of it than there was here: what follows here from LOST_AT on does not go with
	 * what is there, and nothing of it is put any more. The journal knows. LOST_AT 0: it was removed and
	 * came back, perhaps with other bytes; it is compared before anything else is done with it.
	 */
	bool lost;
	uint64_t lost_at;
	bool compare_sent; /* that is under way */
	enum upload_gaps gaps;
	uint64_t left_in; /* the scan in which it was seen to be removed; 0: it is here, or never was in this session */
	enum upload_gone gone;
	bool removal_sent; /* objects of it are being deleted */
	bool vacant;       /* there is no such segment: the entry is free */
	bool active;       /* in the table's list of those with something left to do */
};

struct upload_table {
	uint64_t block_size;
	struct upload_segment *segments; /* never reordered; an index is a segment's name */
	size_t count, capacity;
	size_t vacant; /* entries below COUNT that are free; VACANT_AT is at or before the first */
	size_t vacant_at;
	struct hash_table by_uuid;
	struct hash_link *links; /* parallel to SEGMENTS, which callers copy by value */
	uint32_t *active;        /* indexes */
	size_t active_count;
};

void upload_table_init(struct upload_table *table, uint64_t block_size);
/* Forgets all segments. The table can be used again. */
void upload_table_done(struct upload_table *table);

/* NULL: there is none. Pointers live until the next upload_table_add. */
struct upload_segment *upload_table_find(const struct upload_table *table, const struct uuid *uuid);
/* -ENOMEM; -E2BIG more than UPLOAD_SEGMENTS_MAX. One that is there is returned as it is. */
MUST_CHECK int upload_table_add(struct upload_table *table, const struct uuid *uuid,
				struct upload_segment **ret);
/* Puts it on the list of active ones. */
void upload_table_wake(struct upload_table *table, struct upload_segment *segment);
/* Takes those off the list that have nothing left to do, ever; and forgets removed ones of which nothing was put. */
void upload_table_settle(struct upload_table *table);
/* Nobody has to know of SEGMENT any more. It is not active. */
void upload_table_forget(struct upload_table *table, struct upload_segment *segment);

/* Takes over what the source says, at NOW_MS. Sets LOST if it says less than was put. */
void upload_segment_see(struct upload_segment *segment, const struct source_segment *seen,
			uint64_t now_ms);

/* Bytes from 0 that objects cover. */
uint64_t upload_covered(const struct upload_segment *segment);
/*
 * It ended, and all of it is there: as blocks, but for one that another store ended or clients wrote.
 */
bool upload_ended(const struct upload_segment *segment);
/* How far it got towards TARGET and GOAL. */
uint64_t upload_progress(const struct upload_segment *segment);
/* Bytes from 0 that are here, and that the newest manifest has. */
uint64_t upload_safe(const struct upload_segment *segment);
/* A manifest has something new to say of it. */
bool upload_unlisted(const struct upload_segment *segment);

/* SEEN was created at another time than the one that the journal knows under this name. */
bool upload_is_another(const struct upload_segment *segment, const struct source_segment *seen);
/*
 * It is gone, or another one of its name may have taken its place: what the place has of it is to be compared. If that was
 * to be deleted, some of it may be missing: it is put anew.
 */
void upload_segment_returned(struct upload_segment *segment);
/* It was removed, which the next manifest that can is to say. */
bool upload_leaves(const struct upload_segment *segment);
/* Nothing of it is on its way to the place, or being done there. */
bool upload_is_quiet(const struct upload_segment *segment);
/* That is its next step. */
bool upload_next_compare(const struct upload_segment *segment);

/* The next block to put; false: none now. */
bool upload_next_block(const struct upload_table *table, const struct upload_segment *segment,
		       uint64_t *ret_position, uint64_t *ret_end);
void upload_block_sent(const struct upload_table *table, struct upload_segment *segment,
		       uint64_t position);
/* It failed. */
void upload_block_back(const struct upload_table *table, struct upload_segment *segment,
		       uint64_t position);
void upload_block_done(const struct upload_table *table, struct upload_segment *segment,
		       uint64_t position);

/*
 * Deltas from TRASH on that end at or below it are superfluous: a block or a later delta has their bytes. They may go
 * when a manifest lists that.
 */
uint64_t upload_superfluous(const struct upload_segment *segment);
bool upload_may_delete(const struct upload_segment *segment);

/* Sets the intent of the delta that its target needs; false: none is needed, or one is under way. */
bool upload_intend(const struct upload_table *table, struct upload_segment *segment);
/* The intended delta may be put now. Drops an intent that a block has made superfluous. */
bool upload_next_delta(const struct upload_table *table, struct upload_segment *segment);
void upload_delta_done(const struct upload_table *table, struct upload_segment *segment);

#endif
