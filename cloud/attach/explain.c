/* Says why a store may not use a bucket, and what the operator can do. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/model/errors.h"
#include "base/model/remedy.h"
#include "cloud/attach/attach.h"
#include "cloud/manifest/chain.h"

static enum remedy_role role_of(const struct attach_store *store)
{
	if (store->released)
		return REMEDY_RELEASED;
	if (store->role == ATTACH_CLONE)
		return REMEDY_CLONE;
	return uuid_is_zero(&store->cluster) ? REMEDY_OWNER : REMEDY_MEMBER;
}

/* A clone is usually named by its URL, so the advice needs its path. That must not displace the advice. */
static int name_clone(const struct attach_store *store, int r, struct reterr *err)
{
	static const char mention[] = ". The store is ''";

	if (err && store->role == ATTACH_CLONE && store->path &&
	    strlen(err->text) + sizeof(mention) + strlen(store->path) <= sizeof(err->text))
		return reterr_set(err, r, "%s. The store is '%s'", err->text, store->path);
	return r;
}

/* Adds REMEDY to the error R. */
static int advise(const struct attach_store *store, int r, enum remedy remedy, struct reterr *err)
{
	remedy_set(err, remedy, role_of(store));
	return name_clone(store, r, err);
}

int attach_explain_unmounted(const struct attach_store *clone, struct reterr *err)
{
	const int r = reterr_set(
		err, -EIO,
		"the bucket is missing: is its filesystem mounted? If so, it was lost or destroyed");
	return advise(clone, r, REMEDY_REFILL, err);
}

int attach_explain_unidentified(struct reterr *err)
{
	const int r =
		reterr_set(err, -ERR_BUCKET_EMPTY, "no valid manifest shows whose the bucket is");
	return remedy_add(err, r, REMEDY_IDENTIFY);
}

int attach_explain_stranger(const struct manifest *newest, struct reterr *err)
{
	return reterr_set(
		err, -EROFS,
		"the bucket holds another filesystem, from host %s. Keep this store, which may be the only "
		"copy. Correct the URL or the endpoint, or upload it to a new, empty bucket (`cloud =` in cloud.conf)",
		newest->host);
}

static int explain_tombstone(const struct manifest *tombstone, struct reterr *err)
{
	if (tombstone->unauthenticated)
		return manifest_refuse_unauthenticated(tombstone->n, err);
	return reterr_set(err, -ERR_DESTROYED,
			  "host %s has begun to destroy this filesystem. If that was "
			  "interrupted, repeat `protofs destroy URL`",
			  tombstone->host);
}

/*
 * A wrong endpoint can lead to an empty bucket of the same name. Filling it would send all data to
 * a foreign server, and the journal would forget the real one.
 */
static int explain_emptied(const struct attach_store *store, bool has_remains, struct reterr *err)
{
	const char *text = "the bucket was emptied or destroyed, or the endpoint is wrong";

	if (has_remains)
		text = "the bucket has objects of a filesystem, but has lost its manifests (roots/)";
	else if (role_of(store) == REMEDY_OWNER)
		text = "the bucket is empty, though this store was uploaded: it may be a bucket of the same name on another server";
	else if (role_of(store) == REMEDY_MEMBER)
		text = "the bucket is empty, though members of this cluster may have uploaded";
	(void)advise(store, reterr_set(err, -ERR_BUCKET_EMPTY, "%s", text), REMEDY_REFILL, err);
	if (err)
		err->answered = true;
	return -ERR_BUCKET_EMPTY;
}

static int explain_rolled_back(const struct attach_store *store, const struct manifest *newest,
			       struct reterr *err)
{
	if (store->role == ATTACH_CLONE &&
	    !(store->released && attach_may_roll_forward(store, newest))) {
		(void)reterr_set(err, -EBADMSG,
				 "the bucket was rolled back to an older copy, or replaced");
		remedy_set(err, REMEDY_ROLL_FORWARD, REMEDY_CLONE);
		return name_clone(store, -EBADMSG, err);
	}
	const int r = reterr_set(err, -EBADMSG,
				 "the bucket was rolled back to an older copy: manifest %" PRIu64
				 ", the newest of this store, is missing there",
				 store->position.n);
	return advise(store, r, REMEDY_ROLL_FORWARD, err);
}

static int explain_other_owner(const struct attach_store *store, const struct manifest *newest,
			       struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(&newest->owner, uuid);
	const bool is_member = !uuid_is_zero(&store->cluster);
	if (!is_member && store->role == ATTACH_NEW_STORE && !attach_has_written(store, newest))
		return reterr_set(
			err, -EROFS,
			"this bucket belongs to another store, %s on host %s. None of this store's "
			"data is uploaded: mount it with an empty bucket of its own (-o "
			"cloud=URL). To use the other store here, run `protofs clone URL STORE`",
			uuid, newest->host);
	if (!is_member && uuid_equal(&newest->owner, &store->uuid))
		(void)reterr_set(err, -EROFS,
				 "this store's directory was rolled back to an older copy, or a "
				 "copy of it writes to this bucket: its manifest %" PRIu64
				 " from host %s is newer than this store's",
				 newest->n, newest->host);
	else
		(void)reterr_set(
			err, -EROFS,
			"another owner writes to this bucket: store %s on host %s wrote manifest %" PRIu64,
			uuid, newest->host, newest->n);
	remedy_set(err, REMEDY_TAKE_BACK, is_member ? REMEDY_MEMBER : REMEDY_OWNER);
	return -EROFS;
}

static int explain_diverged(const struct attach_store *store, const struct manifest *newest,
			    struct reterr *err)
{
	if (store->role == ATTACH_NEW_STORE)
		return explain_other_owner(store, newest, err);
	const int r = reterr_set(
		err, -EROFS,
		"the bucket was replaced, or rolled back and written again: manifest %" PRIu64
		" from host %s does not continue this store's history",
		newest->n, newest->host);
	return advise(store, r, REMEDY_COMPARE, err);
}

static int explain_refilled(const struct attach_store *store, const struct manifest *newest,
			    struct reterr *err)
{
	if (store->role != ATTACH_CLONE)
		return explain_other_owner(store, newest, err);
	const int r = reterr_set(
		err, -EROFS,
		"another store has filled the bucket anew, or an old manifest is lost, so this store cannot catch up. A mount with --claim or --take-over replaces it. For a replica, rename the store and mount the URL again");
	return name_clone(store, r, err);
}

static int explain_holder(const struct manifest *newest, struct reterr *err)
{
	const char *advice = "Unmount it there, or run `protofs release STORE` there.";

	if (!uuid_is_zero(&newest->cluster))
		advice = "It leads a cluster, which never releases its bucket.";
	else if (newest->mark == MARK_STOPPED)
		advice = "Run `protofs release STORE` there, with its directory or URL.";
	return reterr_set(err, -ERR_BUCKET_HELD,
			  "host %s holds the bucket%s. %s If that host is gone for good, add -o "
			  "claim_from=%016" PRIx64 ", which gives up what it has not uploaded",
			  newest->host,
			  newest->mark == MARK_STOPPED ? ", and has stopped without releasing it"
						       : "",
			  advice, newest->session);
}

/* An owner can replace a damaged manifest, whether it has released the bucket or not. */
static bool fsck_can_repair(const struct attach_store *store, const struct attach_bucket *bucket)
{
	return bucket->content == ATTACH_UNREADABLE && bucket->detail.code == -EBADMSG &&
	       (store->released || (store->role == ATTACH_WRITER && uuid_is_zero(&store->cluster)));
}

int attach_explain(const struct attach_store *store, const struct attach_bucket *bucket,
		   struct attach_decision decision, struct reterr *err)
{
	if (decision.verdict == VERDICT_CREATE || decision.verdict == VERDICT_CLONE ||
	    decision.verdict == VERDICT_FOLLOW || decision.verdict == VERDICT_CLAIM)
		return 0;
	if (decision.verdict == VERDICT_WAIT)
		return explain_holder(&bucket->newest, err);
	switch (decision.found) {
	case CASE_NEWER:
		return reterr_set(err, -EROFS, "another owner writes to this bucket: %s",
				  bucket->detail.text);
	case CASE_UNREADABLE:
	case CASE_UNCOVERED:
		if (err)
			*err = bucket->detail;
		if (fsck_can_repair(store, bucket))
			remedy_set(err, REMEDY_REPAIR_BUCKET, role_of(store));
		return bucket->detail.code;
	case CASE_VACANT:
	case CASE_UNUSED:
		return reterr_set(
			err, -ENOENT,
			"no store was ever uploaded there: check the URL. If its objects were deleted from a versioned bucket, see \"Surviving stolen credentials\" in the manual");
	case CASE_REMAINS:
		return reterr_set(
			err, -ERR_BUCKET_EMPTY,
			"it holds objects of a filesystem, but no manifest (roots/). Restore "
			"the manifests; for a new filesystem, choose an empty prefix");
	case CASE_EMPTIED:
		return explain_emptied(store, bucket->has_remains, err);
	case CASE_DESTROYING:
		return explain_tombstone(&bucket->newest, err);
	case CASE_REFILLED_AVAILABLE:
	case CASE_REFILLED:
		return explain_refilled(store, &bucket->newest, err);
	case CASE_ROLLED_BACK:
		return explain_rolled_back(store, &bucket->newest, err);
	case CASE_DIVERGED:
		return explain_diverged(store, &bucket->newest, err);
	case CASE_LATER_TERM:
		return reterr_set(err, -EROFS,
				  "this member has stopped uploading: the member on host %s is now "
				  "the leader",
				  bucket->newest.host);
	case CASE_OUTDATED:
	case CASE_SUCCEEDED:
	case CASE_FOREIGN:
		return explain_other_owner(store, &bucket->newest, err);
	case CASE_FOUND:
	case CASE_INTERRUPTED:
	case CASE_AVAILABLE:
	case CASE_FOLLOWED:
	case CASE_OURS:
	case ATTACH_CASES:
		break;
	}
	return reterr_set(err, -EINVAL, "only a clone can follow a bucket");
}
