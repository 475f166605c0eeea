/* Matches the objects of one segment with its manifest entry. */
#ifndef PROTOFS_CLOUD_MANIFEST_SEGMENT_COVER_H
#define PROTOFS_CLOUD_MANIFEST_SEGMENT_COVER_H

#include "cloud/backend/block_list.h"
#include "cloud/manifest/coverage.h"

struct segment_cover {
	/* Set by the caller. */
	struct block_store *store;
	struct reterr *err;
	uint64_t block_size;
	const struct segment_ranges *lost; /* these need no object */
	struct segment_ranges *missing;    /* optional: collects the holes */
	bool check_tails;

	const struct manifest_segment *said;
	struct restore_coverage coverage;
	struct block_key delta; /* the last delta that extended the coverage; to 0: none */
	uint64_t hidden;        /* readers find an invalid block, not the deltas below this byte */
	struct reterr cause;    /* of its first hole */
};

/* Objects must come in the order of a listing. -EBADMSG overlapping ones differ. */
void segment_cover_begin(struct segment_cover *cover, const struct manifest_segment *said);
[[nodiscard]] int segment_cover_take(void *cover, const struct block_object *object);
[[nodiscard]] int segment_cover_end(struct segment_cover *cover);

/* All three, with a listing of its own. Returns 1 if LOOKS listings in a row had a hole, else 0. */
[[nodiscard]] int segment_cover_list(struct segment_cover *cover,
				     const struct manifest_segment *said, unsigned looks);

/* Explains the error R of a function of base/segment_ranges.h, and returns it. */
int segment_cover_refuse_ranges(int r, struct reterr *err);

#endif
