/*
 * How a standalone store becomes the owner of its bucket. release.h is the way back.
 *
 *      store               bucket
 *   1. OWNER               held by it
 *   2. RELEASED or CLONE   held by it   after a crash, this store alone may claim or release
 *   3. RELEASED or CLONE   another's, or released
 *
 *   step     commit point                                before it
 *   1 -> 2   the superblock gains the clone bit          everything is uploaded, and the position saved
 *   2 -> 3   a claim with the mark "released"
 *   3 -> 2   a claim that changes nothing                the store catches up
 *   2 -> 1   the superblock loses the clone bit          it catches up again, and advances its journal
 *
 * The clone bit keeps every program from writing. A RELEASED store becomes a
 * CLONE only when it applies another store's manifest (follow/dormant.h).
 */
#ifndef PROTOFS_STORE_ATTACH_ACQUIRE_H
#define PROTOFS_STORE_ATTACH_ACQUIRE_H

#include "cloud/attach/attach.h"

struct engine_options;
struct settings;
struct store;

/* The pointers are borrowed. */
struct acquire {
	const char *path; /* with SETTINGS: only for the functions that take no store */
	struct settings *settings;
	enum attach_intent intent;
	bool take_back;      /* with ATTACH_TAKE_OVER */
	bool no_create;      /* with ATTACH_CLAIM: refuse an empty bucket */
	bool repair;         /* with ATTACH_CLAIM: CLAIM_FROM may replace an outdated holder */
	bool damaged;        /* with REPAIR: refuse to resume, since a repair would lose data */
	uint64_t claim_from; /* as in struct attach_store */
	bool checked;        /* the clone was made a moment ago, which has checked the bucket */

	/* All are optional. */
	int (*clone)(const struct acquire *how, const char *path,
		     struct reterr *err); /* makes a replacement store */
	int (*opened)(const void *arg, struct store *store,
		      struct reterr *err); /* before the uploader starts */
	bool (*wait)(uint64_t ms);         /* as for store_cloud_claim() */
	const void *arg;
};

/*
 * A mount with ATTACH_CLAIM repeats these two before it forks its daemon. The first puts nothing in the
 * bucket, and returns 1 if the second, step 3 -> 2, is needed. Either may replace the store.
 * -ERR_BUCKET_HELD another store holds the bucket; -EBADMSG the holder is DAMAGED; as attach_explain().
 */
[[nodiscard]] int acquire_decide(const struct acquire *how, struct reterr *err);
[[nodiscard]] int acquire_put_claim(const struct acquire *how, struct reterr *err);
/* Before a clone takes over: replaces it if its bucket was refilled. acquire_open() judges all else. */
[[nodiscard]] int acquire_replace_refilled(const struct acquire *how, struct reterr *err);

/*
 * Takes the remaining steps, opens STORE, and starts its uploader. With ATTACH_WRITE
 * the role stays, and nothing waits for the bucket. A take-over that finds itself fenced is read-only.
 */
[[nodiscard]] int acquire_open(struct store *store, const struct acquire *how,
			       const struct engine_options *options, struct reterr *err);

/*
 * All steps of a claim for a locked store, in one attempt that may be repeated. It never creates a
 * filesystem or replaces the store: -ESTALE only a mount can claim.
 */
[[nodiscard]] int acquire_locked(struct store *store, struct reterr *err);

/* Uploads the first manifest of the new store at PATH, so that the next machine finds the bucket taken. */
[[nodiscard]] int acquire_new_bucket(const char *path, struct reterr *err);

/*
 * For a leader whose uploader has started. If it takes over or back, waits for its claim and returns 1.
 * Otherwise returns 0 at once. WAIT and the errors are those of store_cloud_claim().
 */
[[nodiscard]] int acquire_for_leader(const struct store *store, bool (*wait)(uint64_t ms),
				     struct reterr *err);

/* Returns 1 if STORE is standalone and was cloned, so that a take-over may begin or continue there. */
[[nodiscard]] int acquire_can_continue(const struct store *store, struct reterr *err);

/* Explains that no_create forbids a claim of an empty bucket. Returns -ENOENT. */
int acquire_refuse_creation(struct reterr *err);

/* ---- replace.c ---- */

enum acquire_cause {
	ACQUIRE_DEPOSED,
	ACQUIRE_COPIED,
	ACQUIRE_REFILLED,  /* the bucket has begun a new timeline */
	ACQUIRE_LAST_COPY, /* it has bytes that a later owner has given up */
	ACQUIRE_OUTDATED,  /* it holds the bucket, and stays unless it lacks something there */
	ACQUIRE_UNUSABLE,  /* it is damaged, and stays unless its replacement may claim */
};

/*
 * Puts a new clone in the store's place, and keeps the store as PATH.deposed-TIME unless it has no data.
 * A store that takes back and lacks nothing stays as it is, with its unsent changes.
 */
[[nodiscard]] int acquire_replace(const struct acquire *how, enum acquire_cause cause,
				  struct reterr *err);

/* ---- wake.c ---- */

/* Each includes those before it. */
enum acquire_scope {
	ACQUIRE_INTACT,  /* a bucket that ends with the store's release */
	ACQUIRE_DAMAGED, /* one that has lost that end */
	ACQUIRE_EMPTY,   /* an empty one that may be on the wrong server */
};

/*
 * Makes a locked, RELEASED store the owner for a repair, without opening its engine. Returns 1 if it or an
 * unfinished repair did, and the caller ends with release_locked(). Returns 0 if another store has written
 * since, or if the bucket is beyond SCOPE.
 */
[[nodiscard]] int acquire_for_repair(struct store *store, enum acquire_scope scope,
				     struct reterr *err);
/* Makes a store whose repair has claimed the bucket, but has not finished, an ordinary owner. */
[[nodiscard]] int acquire_after_repair(struct store *store, const struct acquire *how,
				       struct reterr *err);

/* ---- corrupt_end.c ---- */

/*
 * For a locked OWNER or RELEASED store without an uploader: moves its corrupt manifests from the end of
 * REMOTE to lost+found/. -EROFS they follow another store's; -ERR_BUCKET_EMPTY no manifest is valid, which only
 * ACQUIRE_EMPTY accepts.
 */
[[nodiscard]] int acquire_clear_corrupt_end(const struct store *store, struct block_store *remote,
					    enum acquire_scope scope, struct reterr *err);

#endif
