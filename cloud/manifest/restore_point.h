/* Computes how much of each segment a remote's objects cover, for restores and upload recovery. */
#ifndef PROTOFS_CLOUD_MANIFEST_RESTORE_POINT_H
#define PROTOFS_CLOUD_MANIFEST_RESTORE_POINT_H

#include <stdbool.h>
#include <stdint.h>

#include <protofs/block_store.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cloud/manifest/chain.h"

struct restore_coverage {
	uint64_t length; /* blocks, deltas and lost ranges cover [0, length) */
	uint64_t blocks; /* ... blocks alone, including wholly lost ones */
	uint64_t deltas; /* the first block that has deltas; UINT64_MAX: none */
	bool has_hole;   /* LENGTH passes over listed bytes that are missing, and not lost */
	/*
	 * Set by the uploader: the local segment conflicts from LOST_AT on (cloud/upload/table.h).
	 */
	bool lost;
	uint64_t lost_at;
	uint64_t created_ns; /* ... of the one that was compared; 0: none is here */
};

/*
 * Allocates RET with one entry per segment of CHAIN, each covering at least the listed length.
 * -EBADMSG overlapping deltas differ or, without ALLOW_HOLES, a listed object is missing or has an
 * impossible size; ERR names it.
 */
MUST_CHECK int restore_cover(struct block_store *store, const struct manifest_chain *chain,
			     bool allow_holes, struct reterr *err, struct restore_coverage **ret);

/*
 * Exactly the state that manifest N lists, without later bytes; otherwise as
 * restore_point_find_holes(). The lost ranges of manifest NEWEST apply too, unless that is 0.
 */
MUST_CHECK int restore_point_at(struct block_store *store, uint64_t n, uint64_t newest,
				struct reterr *err, struct restore_point *ret);

#endif
