/* What the uploader and the checks do with the store on this disk: they read its segments, and keep a journal in it. */
#ifndef PROTOFS_CLOUD_UPLOAD_SOURCE_H
#define PROTOFS_CLOUD_UPLOAD_SOURCE_H

#include <protofs/block_store.h>
#include <protofs/segment_source.h>

#include "cloud/upload/plan.h"

/* Reads exactly [FROM, TO). -EIO fewer are there. */
MUST_CHECK int upload_read(struct segment_source *source, const struct uuid *segment, uint64_t from,
			   uint64_t to, uint8_t *buffer, struct reterr *err);
/* Puts BYTES, which are [FROM, TO) of SEGMENT, as the object KEY, and tells PLACE where their first frame begins. */
MUST_CHECK int upload_put(struct segment_source *source, const struct uuid *segment, uint64_t from,
			  uint64_t to, const uint8_t *bytes, struct block_store *place,
			  const char *key, struct reterr *err);
/* XXH3-128 of the XXH3-128s of each MiB of [0, LENGTH) of SEGMENT. */
MUST_CHECK int upload_sum(struct segment_source *source, const struct uuid *segment,
			  uint64_t length, uint8_t *buffer, size_t size, struct hash *ret,
			  struct reterr *err);

/* Gives PLAN all records of the journal. -EBADMSG, -ENOMEM; the errors of SOURCE. */
MUST_CHECK int upload_load_journal(struct segment_source *source, struct upload_plan *plan,
				   struct reterr *err);
/*
 * The same without an uploader: makes PLAN first, for the store STORE. Call upload_plan_done() also after a failure.
 *
 * A repair may have cut records from the journal's end. PLAN's journal.gap tells whether that has happened since the place
 * was last asked. With BELIEVE_CUT, PLAN believes the remaining records: they are old, but what they call durable still has to be.
 */
MUST_CHECK int upload_open_journal(struct segment_source *source, const struct uuid *store,
				   uint64_t block_size, struct upload_plan *plan, bool believe_cut,
				   struct reterr *err);
/* Replaces the journal by the records of upload_compact_prepare(). */
MUST_CHECK int upload_replace_journal(struct segment_source *source, const struct upload_plan *plan,
				      struct reterr *err);

#endif
