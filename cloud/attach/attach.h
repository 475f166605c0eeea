/*
 * What happens when a store meets a bucket. attach_survey() collects the facts, attach_decide() judges
 * them, and attach_explain() tells the user. docs/reference/ownership.md has the table.
 */
#ifndef PROTOFS_CLOUD_ATTACH_ATTACH_H
#define PROTOFS_CLOUD_ATTACH_ATTACH_H

#include "cloud/manifest/manifest.h"

enum attach_intent {
	ATTACH_READ,      /* clone, follow */
	ATTACH_WRITE,     /* mount, roll back, found or lead a cluster */
	ATTACH_TAKE_OVER, /* to take back is the same, for a store that has dropped its position */
	ATTACH_CLAIM,     /* write, but depose no owner unless it is named */
	ATTACH_INTENTS
};

enum attach_role {
	ATTACH_NO_STORE,
	ATTACH_NEW_STORE, /* has put nothing in the bucket, or the operator has written that off */
	ATTACH_CLONE,
	ATTACH_WRITER, /* has uploaded, or may have */
};

struct attach_store {
	enum attach_role role;
	const char *path; /* for messages; may be nullptr */
	struct uuid uuid;
	struct uuid cluster; /* zero: none */
	uint64_t term;
	uint64_t block_size;
	struct lineage lineage; /* as in its file; may be empty */
	/* The last manifest that it wrote or, as a clone, showed. Its number is 0 if unknown. */
	struct cloud_position position;
	struct hash pending; /* of a manifest after it, whose upload is unconfirmed; zero: none */
	uint64_t seen; /* without a position: a manifest from which to search for the newest, or 0 */
	uint64_t root_seq;   /* of a clone */
	uint64_t claim_from; /* the session that ATTACH_CLAIM may depose; 0: none */
	bool released;       /* a clone that can resume as the owner, and so repair the bucket */
	bool fenced;         /* its journal records a fence, which only a take-back lifts */
	bool encrypts;       /* without a store: a new one would */
};

enum attach_content {
	ATTACH_UNREADABLE, /* no answer, another key or format, or a damaged manifest */
	ATTACH_NOTHING,
	ATTACH_REMAINS, /* objects without a manifest; looked for only without a store */
	ATTACH_FILESYSTEM,
};

struct attach_bucket {
	enum attach_content content;
	struct manifest newest; /* without its lists */
	struct hash hash;       /* of NEWEST */
	bool has_losses;        /* NEWEST lists data that an owner has given up */
	bool has_remains;       /* for a store that has uploaded: no manifest, but other objects */
	bool diverged;          /* its timeline does not include the store's position */
	bool broken;            /* ... or only cannot show that it does */
	/*
	 * It lists something that the store neither has nor has itself removed. That takes a comparison
	 * of all segments, so a caller sets it only after the verdict CLAIM, and decides again.
	 */
	bool uncovered;
	struct reterr detail; /* why it is UNREADABLE or uncovered */
};

/* The rows of the table. The first that matches applies. */
enum attach_case {
	CASE_NEWER, /* a standalone writer finds a newer format, which only a successor can have written */
	CASE_UNREADABLE,
	CASE_VACANT,  /* no store, and nothing in the bucket */
	CASE_REMAINS, /* no store, and objects without a manifest */
	CASE_FOUND,   /* no store, and a filesystem */
	CASE_UNUSED,  /* a new store, and no manifest */
	CASE_EMPTIED, /* any other store, and no manifest */
	CASE_DESTROYING,
	CASE_REFILLED_AVAILABLE,
	CASE_REFILLED, /* another store of its filesystem continues it, on a new or broken timeline */
	CASE_ROLLED_BACK, /* the bucket ends before the store's position */
	CASE_DIVERGED,
	CASE_INTERRUPTED, /* a clone holds the bucket: its claim or its release is unfinished */
	CASE_AVAILABLE,   /* a clone, and the bucket is released, or held by CLAIM_FROM */
	CASE_FOLLOWED,    /* any other clone */
	CASE_LATER_TERM,  /* a later leader of the store's cluster wrote last */
	CASE_UNCOVERED,
	CASE_OURS,
	CASE_OUTDATED,  /* as the next, but the bucket is available */
	CASE_SUCCEEDED, /* another writer has continued from the store's position */
	CASE_FOREIGN,   /* another's, and the store has no position */
	ATTACH_CASES
};

enum attach_verdict {
	VERDICT_REFUSE, /* the command fails, and changes nothing */
	VERDICT_HOLD,   /* serve local state, leave the bucket alone, report it, and retry */
	VERDICT_CREATE,
	VERDICT_CLONE,
	VERDICT_FOLLOW,
	VERDICT_CLAIM,
	VERDICT_WAIT,      /* serve nothing, and decide again later */
	VERDICT_STEP_DOWN, /* stop uploading; the cluster's election does the rest */
	VERDICT_FENCE,     /* become read-only */
	VERDICT_DEPOSED,   /* the same, and a clone of the bucket may replace the store */
};

struct attach_decision {
	enum attach_case found;
	enum attach_verdict verdict;
};

/* Reads only. A failure makes the bucket ATTACH_UNREADABLE. */
void attach_survey(struct block_store *remote, const struct attach_store *store,
		   struct attach_bucket *ret);
/* Whether a bucket without manifests has segments. It changes only the explanation, so an error counts as no. */
bool attach_has_remains(struct block_store *remote);
/* As attach_survey(), for a caller that has read the NEWEST manifest, whose bytes have HASH. */
void attach_survey_from(struct block_store *remote, const struct attach_store *store,
			const struct manifest *newest, const struct hash *hash,
			struct attach_bucket *ret);

/* Buckets that cannot show whose they are. The first two give -ERR_BUCKET_EMPTY. */
enum attach_refusal {
	REFUSE_EMPTY = 1,        /* as cloud_check_remote() */
	REFUSE_UNIDENTIFIED = 2, /* it has manifests, but no valid one */
	REFUSE_LATER_STATE = 4,  /* a corrupt end follows a state that the store lacks: -EROFS */
};

/*
 * -EROFS the last valid manifest is of another filesystem than STORE. Other errors are the remote's: what
 * the bucket lacks must not count as lost then either.
 */
[[nodiscard]] int attach_identify(struct block_store *remote, const struct attach_store *store,
				  unsigned refusals, struct reterr *err);

/* Pure. */
struct attach_decision attach_decide(const struct attach_store *store,
				     const struct attach_bucket *bucket, enum attach_intent intent);

/*
 * Pure. Whether STORE has all of the state in NEWEST, the end of a bucket that was rolled back, so that a
 * repair may continue from there.
 */
bool attach_may_roll_forward(const struct attach_store *store, const struct manifest *newest);
/* Pure. Whether NEWEST names STORE as its writer or an earlier one, which needs no journal. */
bool attach_has_written(const struct attach_store *store, const struct manifest *newest);
/* Pure. Whether BUCKET is known to hold another filesystem than STORE. */
bool attach_is_stranger(const struct attach_store *store, const struct attach_bucket *bucket);

/*
 * Returns 0 if the verdict is CREATE, CLONE, FOLLOW or CLAIM. Otherwise ERR says why not, and what to
 * do: -ENOENT no filesystem; -ERR_BUCKET_EMPTY emptied; -EBADMSG rolled back; -EROFS another's; -ERR_BUCKET_HELD the
 * verdict is WAIT; -ERR_DESTROYED being destroyed; or the error that made the bucket unreadable.
 */
int attach_explain(const struct attach_store *store, const struct attach_bucket *bucket,
		   struct attach_decision decision, struct reterr *err);

/* Tells a CLONE that its bucket's directory is empty or missing. Returns -EIO: that may be an outage. */
int attach_explain_unmounted(const struct attach_store *clone, struct reterr *err);
/* Returns -ERR_BUCKET_EMPTY, for a bucket whose manifests are all corrupt. */
int attach_explain_unidentified(struct reterr *err);
/* Returns -EROFS, for the end of a bucket that attach_is_stranger() has rejected. */
int attach_explain_stranger(const struct manifest *newest, struct reterr *err);

#endif
