/* Persists the upload state in the journal, and rebuilds it from the remote if that is lost. */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_STATE_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_STATE_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"

struct upload_plan;

/* What the record being written makes durable. */
enum upload_saving { SAVING_NOTHING, SAVING_INTENTS, SAVING_DRAFT, SAVING_CONFIRM, SAVING_SOME };

struct upload_state {
	struct buf record; /* being written */
	enum upload_saving saving;
	bool has_chain;      /* replay found a manifest chain */
	bool gap;            /* records are missing, so the state is stale */
	struct reterr fence; /* the journaled reason for fencing; code 0: none */
	bool fence_noted;    /* FENCED, and needs no further record */
	bool newcomer;       /* no journal: this store has never uploaded */
	/*
	 * Losses journaled so far. Each must be, before new bytes can be mistaken for the lost
	 * ones.
	 */
	uint64_t losses;
	bool compact;   /* compaction is required */
	uint64_t bytes; /* appended since the last compaction */
	struct buf *records;
	size_t record_count;
};

/* Ends replay. Returns 1 if the session can resume from the journal, 0 if it must RECOVER. */
[[nodiscard]] int upload_state_loaded(struct upload_plan *plan, struct reterr *err);

bool upload_some_due(const struct upload_plan *plan);
/* Makes the record for SAVING. 1: it is to be appended; 0: there are no intents; -ENOMEM, -EFBIG. */
[[nodiscard]] int upload_save_prepare(struct upload_plan *plan, enum upload_saving saving);
/* The uploader is fenced. Returns true if the caller must append the fence record. */
bool upload_fence_prepare(struct upload_plan *plan);
void upload_saved(struct upload_plan *plan);

bool upload_compact_due(const struct upload_plan *plan);
[[nodiscard]] int upload_compact_prepare(struct upload_plan *plan);
/* RECORDS have replaced the journal. If that fails, they are only freed. */
void upload_compacted(struct upload_plan *plan);
void upload_records_done(struct upload_state *journal);

/* Applies what RECOVER read from the remote; upload_read_done() frees it. */
[[nodiscard]] int upload_recovered(struct upload_plan *plan);
void upload_read_done(struct upload_plan *plan);
/* Clears all state that describes the remote. The caller decides on the next phase. */
void upload_forget_remote(struct upload_plan *plan);
/*
 * Adds a segment that has objects, but is in no manifest. Unless the next scan finds it, it is marked
 * as gone and deleted like any other. The errors of upload_table_add().
 */
[[nodiscard]] int upload_learn_unlisted(struct upload_plan *plan, const struct uuid *uuid);

#endif
