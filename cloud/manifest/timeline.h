/*
 * The timeline of a remote: the sequence of sessions that wrote its manifests. A *claim* is the
 * first manifest of a session, and every manifest names the last claim before it.
 *
 * Three rules fence a writer, however long it was paused:
 *
 * 1. A claim is never deleted. It occupies the number that the previous writer needs next.
 * 2. A claim counts only if no manifest follows it once it is there. Otherwise its number was free
 *    because it had been pruned.
 * 3. It counts only if its predecessor is still there. Otherwise the filesystem was destroyed.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_TIMELINE_H
#define PROTOFS_CLOUD_MANIFEST_TIMELINE_H

#include "cloud/manifest/chain.h"

enum timeline_verdict {
	TIMELINE_DIVERGED,
	TIMELINE_INCLUDED,
	TIMELINE_BROKEN, /* a claim is lost, and the position's manifest is gone too */
};

/*
 * Whether NEWEST, whose bytes have HASH, is POSITION or descends from it. Sends no request if both are of
 * one session. Returns a timeline_verdict, or an error of the store.
 */
[[nodiscard]] int timeline_includes(struct block_store *store, const struct manifest *newest,
				    const struct hash *hash, const struct cloud_position *position,
				    struct reterr *err);

/* Manifest N, as SESSION wrote it. */
struct timeline_point {
	uint64_t n, session;
};

/*
 * For a reader without the newest manifest. Returns 1 if the remote proves to have passed POINT, else 0.
 * Reads one manifest. The errors of the store.
 */
[[nodiscard]] int timeline_has_passed(struct block_store *store, const struct timeline_point *point,
				      struct reterr *err);

/* The lineage of the state that MANIFEST describes. Unlike the timeline, it outlasts the bucket. */
struct lineage timeline_lineage(const struct manifest *manifest);
/* The same for the whole CHAIN, with its digest as the state that SUCCESSOR (may be nullptr) was handed. */
struct lineage timeline_lineage_for(const struct manifest_chain *chain,
				    const struct uuid *successor);

/* -EEXIST there is a manifest after N. */
[[nodiscard]] int timeline_check_end(struct block_store *store, uint64_t n, struct reterr *err);
/* Rules 2 and 3 for the claim N that was just put. -EEXIST; under rule 3 the claim is also deleted. */
[[nodiscard]] int timeline_check_claim(struct block_store *store, uint64_t n, struct reterr *err);

struct timeline_writer {
	struct uuid store;
	const char *host;
	struct uuid cluster; /* zero: none */
	uint64_t term;
	enum manifest_mark mark;
};

/* This machine's name in manifests: $PROTOFS_HOSTNAME or the host's, in printable ASCII. Returns RET. */
const char *timeline_host(char ret[static MANIFEST_HOST_MAX + 1]);

/*
 * Appends a claim of WRITER that changes nothing to LAST, whose bytes have HASH. -EEXIST another
 * manifest follows LAST; the errors of a put.
 */
[[nodiscard]] int timeline_claim(struct block_store *store, const struct manifest *last,
				 const struct hash *hash, const struct timeline_writer *writer,
				 struct reterr *err);
/* The same for a claim after LAST that has the lists, the root and the settings of CONTENT. */
[[nodiscard]] int timeline_append(struct block_store *store, const struct cloud_position *last,
				  const struct manifest *content,
				  const struct timeline_writer *writer, struct reterr *err);

/*
 * Rule 1: sets RET_KEEP for each of the ascending manifest NUMBERS that is a claim, or is too damaged
 * to tell. Reads two manifests per session.
 */
[[nodiscard]] int timeline_find_claims(struct block_store *store, const uint64_t *numbers,
				       size_t count, bool *ret_keep, struct reterr *err);

/* feed.c: reads a remote's manifests as they appear, and cuts into them. For clones; not thread-safe. */

/*
 * Returns 0, for one request, if manifest APPLIED is the newest. Otherwise returns 1, and RET has what
 * changed after it; if its SINCE is 0, it has the whole state instead. RET may be older than APPLIED,
 * and is zeroed for a remote without a manifest. The errors of manifest_chain_read().
 */
[[nodiscard]] int manifest_feed_poll(struct block_store *store, uint64_t applied,
				     struct reterr *err, struct manifest_chain *ret);

/*
 * Fences the remote's owner with a claim of WRITER. N is a recent manifest. -EBUSY the owner was faster
 * every time; -ERR_BUCKET_HELD the newest manifest is not of SESSION (0: any); the errors of manifest_get()
 * and of a put.
 */
[[nodiscard]] int manifest_feed_fence(struct block_store *store, uint64_t n, uint64_t session,
				      const struct timeline_writer *writer, struct reterr *err);

#endif
