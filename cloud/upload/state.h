/* What the uploader remembers in its journal, and what it learns from the place when that is lost. */
#ifndef PROTOFS_CLOUD_UPLOAD_STATE_H
#define PROTOFS_CLOUD_UPLOAD_STATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"

struct upload_plan;

/* What becomes true when the record is in the journal. */
enum upload_saving { SAVING_NOTHING, SAVING_INTENTS, SAVING_DRAFT, SAVING_CONFIRM, SAVING_SOME };

struct upload_memory {
	struct buf record; /* under way */
	enum upload_saving saving;
	bool has_chain;      /* a record that was loaded tells of the place */
	bool gap;            /* records are missing: what it says of the place is old */
	struct reterr fence; /* why it says that this store is fenced; code 0: it does not */
	bool fence_noted; /* the uploader is FENCED, and no record about that is to be made any more */
	bool newcomer;    /* there is none yet: nothing of this store was put to any place */
	/* Of the source's losses, so many are in a record. It has to know of one before what comes instead can be taken for the rest. */
	uint64_t losses;
	bool compact;   /* that is to be done */
	uint64_t bytes; /* appended since it was compact */
	struct buf *records;
	size_t record_count;
};

/* All records are loaded. 1: the session goes on from what they say; 0: it has to read the place. */
MUST_CHECK int upload_memory_loaded(struct upload_plan *plan, struct reterr *err);

bool upload_some_due(const struct upload_plan *plan);
/* Makes the record for SAVING. 1: it is to be appended; 0: there are no intents; -ENOMEM, -EFBIG. */
MUST_CHECK int upload_save_prepare(struct upload_plan *plan, enum upload_saving saving);
/* The uploader is fenced. True: a record says so, and is to be appended. */
bool upload_fence_prepare(struct upload_plan *plan);
void upload_saved(struct upload_plan *plan);

bool upload_compact_due(const struct upload_plan *plan);
MUST_CHECK int upload_compact_prepare(struct upload_plan *plan);
/* RECORDS have replaced the journal. If that fails, they are only freed. */
void upload_compacted(struct upload_plan *plan);
void upload_records_done(struct upload_memory *journal);

/* RECOVER has read the place: what follows from that. Then it is not needed any more. */
MUST_CHECK int upload_recovered(struct upload_plan *plan);
void upload_read_done(struct upload_plan *plan);
/* Every part forgets what it knew of the place. The caller decides on the next phase. */
void upload_forget_place(struct upload_plan *plan);

#endif
