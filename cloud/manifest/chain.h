/*
 * Finds a remote's newest manifest, and follows the chain back until every segment is known. The
 * remote is untrusted, so all reading is bounded.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_CHAIN_H
#define PROTOFS_CLOUD_MANIFEST_CHAIN_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/block_store.h>

#include "base/hash.h"
#include "base/reterr.h"
#include "cloud/manifest/manifest.h"

struct manifest_cache;

constexpr int MANIFEST_RUNS_MAX = 128;
constexpr int MANIFEST_STEPS_MAX = 1024; /* manifests that are read to know all segments */

/* The most segments that can be uploaded or restored. */
constexpr size_t MANIFEST_CHAIN_SEGMENTS_MAX = 1 << 19;

/* A run: a manifest whose list covers several rounds, so that readers can skip them. */
struct manifest_run {
	uint64_t n; /* first, as the sort key */
	struct hash hash;
	uint64_t entries;
	uint64_t root_seq; /* its root, if this session wrote it with a history; else 0 */
};

struct chain_segment {
	struct manifest_segment segment; /* first, for compare_uuids() */
	uint64_t n;                      /* the manifest that this entry comes from */
};

struct manifest_chain {
	struct manifest newest; /* of its lists, only LOST, and the HISTORY of the whole chain */
	struct hash hash;       /* of its bytes */
	bool has_metadata;      /* its object has kept its checksum */
	struct chain_segment *segments; /* COUNT live segments, sorted by UUID */
	size_t count, capacity;
	size_t gone;    /* removed segments that follow them, also sorted */
	uint64_t since; /* the segments are those that changed after this manifest; 0: all */
	struct hash since_hash;
	uint64_t gap; /* the newest manifest that was skipped as missing or corrupt; 0: none */
	struct manifest_archive archive; /* as of the oldest manifest that was read */
	unsigned run_count;
	struct manifest_run runs[MANIFEST_RUNS_MAX]; /* the full one first */
};

/*
 * Finds a manifest that was the newest at some time during the call, despite gaps in the numbers.
 * -ENOENT there is none; the errors of the store.
 */
[[nodiscard]] int manifest_find_newest(struct block_store *store, struct reterr *err,
				       uint64_t *ret);
/* Finds the last manifest that is listed; 0 if there is none. One request if that is near HINT. */
[[nodiscard]] int manifest_find_last(struct block_store *store, uint64_t hint, struct reterr *err,
				     uint64_t *ret);
/* Finds the first manifest after N; 0 if there is none. */
[[nodiscard]] int manifest_find_next(struct block_store *store, uint64_t n, struct reterr *err,
				     uint64_t *ret);

/* Explains that tombstone N is unauthenticated, and returns -ERR_DESTROYED. */
int manifest_refuse_unauthenticated(uint64_t n, struct reterr *err);

/* Reads manifest N. -ENOENT; -EBADMSG invalid, or has another number. RET_HEAD may be nullptr. */
[[nodiscard]] int manifest_get(struct block_store *store, uint64_t n, struct reterr *err,
			       struct manifest *ret, struct hash *ret_hash,
			       struct block_head *ret_head);
/* The same for the last valid manifest that is not after N. -ENOENT there is none. */
[[nodiscard]] int manifest_get_until(struct block_store *store, uint64_t n, struct reterr *err,
				     struct manifest *ret, struct hash *ret_hash,
				     struct block_head *ret_head);

/*
 * Reads the newest state. -ENOENT no manifest; -EBADMSG broken chain; -E2BIG beyond the limits;
 * -EPROTONOSUPPORT written by a newer protofs; the errors of the store.
 */
[[nodiscard]] int manifest_chain_read(struct block_store *store, struct reterr *err,
				      struct manifest_chain *ret);
/* Reads the state as of manifest N. */
[[nodiscard]] int manifest_chain_read_at(struct block_store *store, uint64_t n, struct reterr *err,
					 struct manifest_chain *ret);
/* The same for a caller that reads many states. */
[[nodiscard]] int manifest_chain_read_cached(struct block_store *store,
					     struct manifest_cache *cache, uint64_t n,
					     struct reterr *err, struct manifest_chain *ret);
/* The same, but reads no further back than needed by a caller that has the state as of KNOWN. */
[[nodiscard]] int manifest_chain_read_since(struct block_store *store, uint64_t n, uint64_t known,
					    struct reterr *err, struct manifest_chain *ret);
/*
 * Reads the newest state, but skips missing and corrupt manifests. Entries from before GAP may be
 * outdated, and segments may be absent. NEWEST is the newest valid manifest, so GAP may follow it.
 */
[[nodiscard]] int manifest_chain_read_left(struct block_store *store, struct reterr *err,
					   struct manifest_chain *ret);
/* Adds those of the ENTRIES that CHAIN lacks, with manifest number 0, and sorts it again. */
[[nodiscard]] int manifest_chain_add(struct manifest_chain *chain,
				     const struct manifest_segment *entries, size_t count,
				     struct reterr *err);
void manifest_chain_done(struct manifest_chain *chain); /* accepts a zeroed one */

/* nullptr: it is not listed. */
const struct chain_segment *manifest_chain_find(const struct manifest_chain *chain,
						const struct uuid *uuid);
/* Whether it was removed, and its objects may be deleted. Includes what the archive may have. */
bool manifest_chain_is_gone(const struct manifest_chain *chain, const struct uuid *uuid);

#endif
