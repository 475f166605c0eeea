/*
 * Computes how much of each segment a remote's objects cover, for restores and upload recovery.
 *
 * Listing everything takes 210 requests per TiB. A *bounded* search does so only if the remote is small.
 * Of a large one it lists a sample, and trusts the manifests for the other segments. The sample has:
 *
 *   1. the newest segments that have not ended, in which two owners may have collided;
 *   2. the tree's newest logs and runs, without which nothing can be read;
 *   3. the oldest segment, which a lifecycle rule expires first;
 *   4. segments spread from the first key to the last, of which an unfinished copy lacks some.
 *
 * Reading a trusted byte that is missing fails, and the owner's audit finds it.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_COVERAGE_H
#define PROTOFS_CLOUD_MANIFEST_COVERAGE_H

#include "cloud/manifest/chain.h"

constexpr int COVERAGE_SMALL_MAX = 8192; /* objects of a small remote */

struct restore_coverage {
	uint64_t length; /* blocks, deltas and lost ranges cover [0, length) */
	uint64_t blocks; /* ... blocks alone, including wholly lost ones */
	uint64_t deltas; /* the first block that has deltas; UINT64_MAX: none */
	bool has_hole;   /* LENGTH passes over listed bytes that are missing, and not lost */
	bool trusted; /* not checked: LENGTH is the manifest's, and BLOCKS and DELTAS are unknown */
	/*
	 * Set by the uploader: the local segment conflicts from LOST_AT on (cloud/upload/plan/table.h).
	 */
	bool lost;
	uint64_t lost_at;
	uint64_t created_ns; /* ... of the one that was compared; 0: none is here */
};

enum coverage_scope {
	COVERAGE_ALL,
	COVERAGE_BOUNDED,       /* and the wanted segments */
	COVERAGE_WANTED,        /* only those */
	COVERAGE_WANTED_SAMPLE, /* only a sample of those */
};

enum coverage_holes {
	COVERAGE_FIRST_HOLE, /* ends the search */
	COVERAGE_SOME_HOLES, /* those within the scope */
	COVERAGE_EVERY_HOLE, /* one within the scope widens it to COVERAGE_ALL */
};

struct coverage_query {
	enum coverage_scope scope;
	enum coverage_holes holes;
	bool check_tails; /* sends a HEAD for each object beyond the listed length */
	bool (*wants)(void *arg, const struct manifest_segment *segment); /* optional */
	void *arg;
};

struct coverage {
	struct restore_coverage *segments; /* as in the chain; each has at least the listed length */
	size_t trusted;
	struct segment_ranges missing;
	struct reterr damage;  /* names the first missing or invalid object; code 0: none */
	uint64_t omitted;      /* as in struct restore_point */
	struct uuid *unlisted; /* segments that have objects, and are in no manifest */
	size_t unlisted_count;
	bool saw_all; /* UNLISTED is complete */
};

/* The caller releases RET, even after an error. -EBADMSG overlapping deltas differ. */
[[nodiscard]] int coverage_find(struct block_store *store, const struct manifest_chain *chain,
				const struct coverage_query *query, struct reterr *err,
				struct coverage *ret);
void coverage_done(struct coverage *coverage);

/* restore_point.c: the restore points of earlier manifests. cloud.h has those of the newest. */

/* Exactly the state that CHAIN lists, without later bytes; otherwise as restore_point_find_holes(). */
[[nodiscard]] int restore_point_of(struct block_store *store, const struct manifest_chain *chain,
				   const struct coverage_query *query, struct reterr *err,
				   struct restore_point *ret);

#endif
