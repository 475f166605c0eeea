/* Asks attach_decide() (cloud/attach/attach.h) before a store is created, mounted or promoted. */
#ifndef PROTOFS_STORE_ATTACH_ATTACH_H
#define PROTOFS_STORE_ATTACH_ATTACH_H

#include "cloud/attach/attach.h"

struct restore_point;
struct settings;
struct store;
struct store_description;

/*
 * For a machine without a store: returns VERDICT_CREATE or VERDICT_CLONE, else as attach_explain().
 * ENCRYPTS tells whether a new filesystem would be encrypted. Writes nothing.
 */
[[nodiscard]] int store_attach_new(const struct settings *settings, enum attach_intent intent,
				   bool encrypts, struct reterr *err);

/*
 * For a member of CLUSTER that is to get a bucket. Writes nothing. -EEXIST the bucket has the objects of
 * another filesystem; otherwise the reason why it cannot be read or written.
 */
[[nodiscard]] int store_attach_check_unused(const struct settings *settings,
					    const struct uuid *cluster, struct reterr *err);

/* Logs a warning if the URL lies in the prefix of a filesystem, as if it named a subdirectory. */
void store_attach_warn_of_outer(const struct settings *settings);
/* For a new filesystem: the same, and also if its prefix has objects of another program. */
void store_attach_warn_of_foreign(const struct settings *settings);

/* Checks that the server has the conditional writes that a claim needs. -ENOTSUP it does not. */
[[nodiscard]] int store_attach_check_server(struct block_store *remote, struct reterr *err);
/* Likewise, before a store is created or changed. Other failures are left to the claim, which tests again. */
[[nodiscard]] int store_attach_precheck_server(const struct settings *settings, struct reterr *err);
/* Explains and returns that -ENOTSUP. */
int store_attach_refuse_server(struct reterr *err);

/* attach_survey() of the bucket in SETTINGS. Gives up retrying within a second. */
void store_attach_survey(const struct settings *settings, const struct attach_store *store,
			 struct attach_bucket *ret);
/* Fails if a writer cannot read that bucket. Retries for as long as an upload does. */
[[nodiscard]] int store_attach_reach(const struct settings *settings, struct reterr *err);

enum store_attach_purpose {
	STORE_ATTACH_INIT,
	STORE_ATTACH_MOUNT,  /* the mount itself reports missing credentials and invalid options */
	STORE_ATTACH_SHARED, /* likewise, and another owner is expected: a take-over or a cluster */
};

/*
 * Logs a warning, while the user still sees stderr, if the unopened store at PATH cannot upload. Writes
 * nothing, and gives up after three seconds. The process must be single-threaded. A READ_ONLY mount
 * needs no permission to write. Returns whether the bucket is unreachable.
 */
bool store_attach_warn(const char *path, const struct settings *settings,
		       enum store_attach_purpose purpose, bool read_only);

/*
 * Whether the verdict for that store is DEPOSED. It is bounded in the same way, and false without an
 * answer: the uploader then finds out, and fences the store.
 *
 * TAKE_BACK waits for the answer. It also counts a writer of the bucket that has lost its position, since
 * acquire_replace() then decides by the store's contents.
 */
bool store_attach_is_deposed(const char *path, const struct settings *settings, bool take_back);
/*
 * Whether the bucket has a later state than the unopened store at PATH, which is its former writer or,
 * with CLONES, any clone. It is bounded in the same way, and false without an answer.
 */
bool store_attach_is_behind(const char *path, bool clones);
/*
 * Whether the filesystem of a clone has claim=always. The newest manifest decides, or without an answer the
 * store's own copy of the properties. Unless it WAITS, it is bounded in the same way.
 */
bool store_attach_claims_always(struct settings *settings, bool waits);
/* For a write without an uploader: -EROFS if that holds, or its journal has a fence. The open reports all else. */
[[nodiscard]] int store_attach_refuse_deposed(const char *path, struct reterr *err);

/*
 * Decides for ATTACH_CLAIM. CLAIM_FROM is as in struct attach_store. Returns
 * as attach_explain(), and always sets RET. Writes nothing.
 */
[[nodiscard]] int store_attach_claim(const struct store *store, uint64_t claim_from,
				     struct attach_bucket *ret_bucket, struct attach_decision *ret,
				     struct reterr *err);
/* The position that such a decision starts from. Its number is 0 if the store has none. */
[[nodiscard]] int store_attach_position(const struct store *store, struct cloud_position *ret,
					struct reterr *err);
/* A store as a writer without a position, such as a member, whose journal may be stale. */
struct attach_store store_attach_writer(const struct store_description *found);
/* STORE as the owner that its upload journal describes, also after a release. Always sets RET. */
[[nodiscard]] int store_attach_journal(const struct store *store, struct attach_store *ret,
				       struct reterr *err);

/* Whether the error R may end without the operator's help. */
bool store_attach_is_outage(int r);
/* Warns unless the writer of NEWEST, whom the store SELF deposes, had uploaded everything. */
void store_attach_warn_of_loss(const struct manifest *newest, const struct uuid *self);

struct store_attach_candidate {
	enum attach_intent intent;
	struct uuid cluster; /* zero: none */
	uint64_t term;       /* in which it would lead */
	bool claim;          /* if it may write, fence the present writer now */
	bool needs_history;  /* an empty bucket does not qualify it */
	bool checked;        /* it has the mark of cloud/attach/checked.h */
};

/*
 * Whether STORE, which is open with its cloud and has no uploader, may write to the bucket without the
 * proof of an election. -EROFS it lacks something, or the bucket is another's; as
 * upload_check_candidate().
 */
[[nodiscard]] int store_attach_check(const struct store *store,
				     const struct store_attach_candidate *candidate,
				     struct reterr *err);

/* As attach_identify(). A member's cluster decides for it. */
[[nodiscard]] int store_attach_identify(const struct store *store, struct block_store *remote,
					unsigned refusals, struct reterr *err);
/* Fails if REMOTE cannot be read, or its history lacks the state of that clone. Damage is left to fsck. */
[[nodiscard]] int store_attach_check_history(const struct store *store, struct block_store *remote,
					     struct reterr *err);
/* Whether POINT is the last state that STORE has written or, as a clone, shown. */
bool store_attach_is_own_state(const struct store *store, const struct restore_point *point);
/* Whether the next mount of an open owner would be fenced, as WHY explains. False if that is unknown. */
bool store_attach_is_outdated(const struct store *store, struct block_store *remote,
			      struct reterr *why);

#endif
