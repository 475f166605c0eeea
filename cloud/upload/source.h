/* Access to the local store for the uploader and the checks: segment bytes and the journal. */
#ifndef PROTOFS_CLOUD_UPLOAD_SOURCE_H
#define PROTOFS_CLOUD_UPLOAD_SOURCE_H

#include <protofs/block_store.h>
#include <protofs/segment_source.h>

#include "cloud/upload/plan/plan.h"

/* Reads exactly [FROM, TO). -EIO fewer are there. */
[[nodiscard]] int upload_read(struct segment_source *source, const struct uuid *segment,
			      uint64_t from, uint64_t to, uint8_t *buffer, struct reterr *err);
/* The offset of the first frame in [FROM, TO), counted from FROM, or BLOCK_NO_FRAME. */
uint64_t upload_first_frame(struct segment_source *source, const struct uuid *segment,
			    uint64_t from, uint64_t to);
/* Uploads BYTES, the range [FROM, TO) of SEGMENT, as object KEY, with its first frame's offset. */
[[nodiscard]] int upload_put(struct segment_source *source, const struct uuid *segment,
			     uint64_t from, uint64_t to, const uint8_t *bytes,
			     struct block_store *remote, const char *key, struct reterr *err);

/* Adds the lost ranges of SOURCE to RET. -ENOMEM. */
[[nodiscard]] int upload_read_lost(struct segment_source *source, struct segment_ranges *ret);
/*
 * For an object KEY whose checksum is not that of BYTES, the source's RANGE: returns 1 if it differs
 * only in lost ranges, else 0. Downloads it if RANGE is partly lost.
 */
[[nodiscard]] int upload_equals_but_lost(struct segment_source *source,
					 const struct segment_range *range, const uint8_t *bytes,
					 struct block_store *remote, const char *key,
					 struct reterr *err);
/* Adds the parts of RANGE that are not on this disk to RET. -ENOMEM, -E2BIG. */
[[nodiscard]] int upload_find_absent(struct segment_source *source,
				     const struct segment_range *range, struct segment_ranges *ret);

constexpr int UPLOAD_TAILS_MAX = 4;

/* The running checksum of a segment's incomplete last MiB, so that a commit hashes only its own bytes. */
struct upload_tail {
	uint32_t number; /* of the segment: unlike a UUID, it is not reused within a session */
	uint64_t to;     /* STREAM has the MiB's bytes below this offset; 0: none */
	struct hash_stream *stream;
};

struct upload_tails {
	struct upload_tail items[UPLOAD_TAILS_MAX];
	unsigned next; /* the item to replace */
};

void upload_tails_done(struct upload_tails *tails);
/* XXH3-128 of the XXH3-128s of each MiB of [0, LENGTH) of SEGMENT. TAILS starts zeroed. */
[[nodiscard]] int upload_sum(struct segment_source *source, struct upload_tails *tails,
			     const struct uuid *segment, uint64_t length, uint8_t *buffer,
			     size_t size, struct hash *ret, struct reterr *err);

#define UPLOAD_STOPPED_ADVICE                                                                      \
	"so its upload has stopped and its objects are kept; `protofs export` of the bucket has the files as they were uploaded"

/*
 * -EBADMSG the local bytes of a segment contradict the checksum in its manifest entry LISTED. Returns
 * 1 if they match it, and 0 if that cannot be decided. Reads or fetches less than a MiB of data.
 */
[[nodiscard]] int upload_check_listed(struct segment_source *source,
				      const struct manifest_segment *listed, uint8_t *buffer,
				      size_t size, struct reterr *err);

/* Whether SOURCE has inherited segments, and so belongs to the remote that it was cloned from. */
bool upload_is_from_remote(struct segment_source *source);

/* Replays the journal into PLAN. -EBADMSG, -ENOMEM; the errors of SOURCE. */
[[nodiscard]] int upload_replay_journal(struct segment_source *source, struct upload_plan *plan,
					struct reterr *err);
/* The same, and for a take-over it journals the inherited segments. */
[[nodiscard]] int upload_load_journal(struct segment_source *source, struct upload_plan *plan,
				      struct reterr *err);
/*
 * Initializes PLAN and replays the journal, without an uploader. Call upload_plan_done() even after
 * a failure.
 *
 * journal.gap is set if a repair has truncated the journal. TRUST_TRUNCATED keeps the remaining
 * records: they are stale, but the bytes that they mention were durable.
 */
[[nodiscard]] int upload_open_journal(struct segment_source *source, const struct uuid *store,
				      uint64_t block_size, struct upload_plan *plan,
				      bool trust_truncated, struct reterr *err);
/* Replaces the journal by the records of upload_compact_prepare(). */
[[nodiscard]] int upload_replace_journal(struct segment_source *source,
					 const struct upload_plan *plan, struct reterr *err);

#endif
