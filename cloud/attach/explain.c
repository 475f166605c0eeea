/* Says why a store may not use a bucket, and what the operator can do. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "cloud/attach/attach.h"
#include "cloud/manifest/chain.h"

#define CLONE_REPLACE "To accept the bucket as it is, rename the store and mount the URL again"
#define CLONE_RESCUE                                                                               \
	"A clone cannot refill it: `protofs backup STORE DIR` and "                                \
	"`protofs restore DIR NEW` recover its local data. To start anew, delete the store"

#define REFILL                                                                                     \
	"To upload everything again, run `protofs fsck --cloud --repair --attach-bucket STORE`"
#define ON_LAST_OWNER " on the last machine that had the filesystem mounted"

/* A clone's path comes last, so that a long one cannot cut off the advice. */
static int tell(const struct attach_store *store, int r, const char *text, struct reterr *err)
{
	if (store->role == ATTACH_CLONE && store->path)
		return reterr_set(err, r, "%s. The store is '%s'", text, store->path);
	return reterr_set(err, r, "%s", text);
}

int attach_explain_unmounted(const struct attach_store *clone, struct reterr *err)
{
	char text[RETERR_TEXT_SIZE];

	(void)snprintf(
		text, sizeof(text),
		"the bucket is missing: is its filesystem mounted? If so, it was lost or destroyed. %s",
		clone->released ? REFILL ON_LAST_OWNER : CLONE_RESCUE);
	return tell(clone, -EIO, text, err);
}

int attach_explain_unidentified(struct reterr *err)
{
	return reterr_set(err, -ENOMEDIUM,
			  "no valid manifest shows whose the bucket is. If it is this store's, run "
			  "`protofs fsck --cloud --repair --attach-bucket STORE`");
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
	return reterr_set(err, -EIDRM,
			  "host %s has begun to destroy this filesystem. If that was "
			  "interrupted, repeat `protofs destroy URL`",
			  tombstone->host);
}

/*
 * A wrong endpoint can lead to an empty bucket of the same name. Filling it would send all data to
 * a foreign server, and the journal would forget the real one.
 */
static int explain_emptied(const struct attach_store *store, struct reterr *err)
{
	const char *text =
		"the bucket is empty, though this store was uploaded: it may be a bucket of the "
		"same name on another server. Correct the endpoint, the region or the profile, or "
		"restore its contents, and the upload resumes. To upload everything again instead, "
		"run `echo 1 > MOUNTPOINT/.ctl/attach-bucket`, or without a mount "
		"`protofs fsck --cloud --repair --attach-bucket STORE`";

	if (store->released)
		text = "the bucket was emptied or destroyed, or the endpoint is wrong. " REFILL
			ON_LAST_OWNER;
	else if (store->role == ATTACH_CLONE)
		text = "the bucket was emptied or destroyed, or the endpoint is wrong. " CLONE_RESCUE;
	else if (!uuid_is_zero(&store->cluster))
		text = "the bucket is empty, though members of this cluster may have uploaded: "
		       "check that all members use the same bucket and can reach it. If it is new, "
		       "or to upload everything again, run `echo 1 > MOUNTPOINT/.ctl/attach-bucket`";
	(void)tell(store, -ENOMEDIUM, text, err);
	if (err)
		err->answered = true;
	return -ENOMEDIUM;
}

static int explain_rolled_back(const struct attach_store *store, const struct manifest *newest,
			       struct reterr *err)
{
	if (store->role == ATTACH_CLONE &&
	    !(store->released && attach_may_roll_forward(store, newest)))
		return tell(
			store, -EBADMSG,
			"the bucket was rolled back to an older copy, or replaced. This store may have files that it lacks: `protofs export STORE --to DIR` saves them. " CLONE_REPLACE,
			err);
	return reterr_set(
		err, -EBADMSG,
		"the bucket was rolled back to an older copy: manifest %" PRIu64
		", the newest of this store, is missing there. Restore it, run `protofs fsck "
		"--cloud --repair`, or upload to a new, empty bucket (`cloud =` in cloud.conf)%s",
		store->position.n,
		store->released
			? ". If its journal was damaged, the store cannot upload: save it with `protofs backup`, and restore that"
			: "");
}

static int explain_other_owner(const struct attach_store *store, const struct manifest *newest,
			       struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(&newest->owner, uuid);
	if (!uuid_is_zero(&store->cluster))
		return reterr_set(
			err, -EROFS,
			"another owner writes to this bucket: store %s on host %s wrote manifest "
			"%" PRIu64
			". This cluster has stopped uploading and is read-only. If the other owner "
			"is no longer in use, mount the leader once with take_back, or move all "
			"stores away and follow the advice of `protofs cluster start`",
			uuid, newest->host, newest->n);
	if (store->role == ATTACH_NEW_STORE && !attach_has_written(store, newest))
		return reterr_set(
			err, -EROFS,
			"this bucket belongs to another store, %s on host %s. None of this store's "
			"data is uploaded: mount it with an empty bucket of its own (-o "
			"cloud=URL). To use the other store here, run `protofs clone URL STORE`",
			uuid, newest->host);
	if (uuid_equal(&newest->owner, &store->uuid))
		return reterr_set(err, -EROFS,
				  "this store's directory was rolled back to an older copy, or a "
				  "copy of it writes to this bucket: its manifest %" PRIu64
				  " from host %s is newer than this store's. " ATTACH_FENCED_ADVICE,
				  newest->n, newest->host);
	return reterr_set(
		err, -EROFS,
		"another owner writes to this bucket: store %s on host %s wrote manifest %" PRIu64
		". " ATTACH_FENCED_ADVICE,
		uuid, newest->host, newest->n);
}

static int explain_diverged(const struct attach_store *store, const struct manifest *newest,
			    struct reterr *err)
{
	char text[RETERR_TEXT_SIZE];

	if (store->role == ATTACH_NEW_STORE)
		return explain_other_owner(store, newest, err);
	(void)snprintf(
		text, sizeof(text),
		"the bucket was replaced, or rolled back and written again: manifest %" PRIu64
		" from host %s does not continue this store's history. %s",
		newest->n, newest->host,
		store->role == ATTACH_CLONE
			? CLONE_REPLACE
			: "This store is read-only, and may have files that the bucket lacks. "
			  "Compare it with a new clone (`protofs clone URL NEW`), or upload it to "
			  "a new, empty bucket (`cloud =` in cloud.conf)");
	return tell(store, -EROFS, text, err);
}

static int explain_refilled(const struct attach_store *store, const struct manifest *newest,
			    struct reterr *err)
{
	if (store->role != ATTACH_CLONE)
		return explain_other_owner(store, newest, err);
	return tell(
		store, -EROFS,
		"another store has filled the bucket anew, or an old manifest is lost, so this store cannot catch up. A mount with --claim or --take-over replaces it. For a replica, rename the store and mount the URL again",
		err);
}

static int explain_holder(const struct manifest *newest, struct reterr *err)
{
	const char *advice = "Unmount it there, or run `protofs release STORE` there.";

	if (!uuid_is_zero(&newest->cluster))
		advice = "It leads a cluster, which never releases its bucket.";
	else if (newest->mark == MARK_STOPPED)
		advice = "Run `protofs release STORE` there, with its directory or URL.";
	return reterr_set(err, -EUSERS,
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
	case CASE_UNREADABLE:
	case CASE_UNCOVERED:
		if (fsck_can_repair(store, bucket))
			return reterr_set(err, -EBADMSG,
					  "%.350s; run `protofs fsck --cloud --repair STORE`%s",
					  bucket->detail.text,
					  store->released ? ON_LAST_OWNER : "");
		if (err)
			*err = bucket->detail;
		return bucket->detail.code;
	case CASE_VACANT:
	case CASE_UNUSED:
		return reterr_set(err, -ENOENT, "no store was ever uploaded there: check the URL");
	case CASE_REMAINS:
		return reterr_set(
			err, -ENOMEDIUM,
			"it holds objects of a filesystem, but no manifest (roots/). Restore "
			"the manifests; for a new filesystem, choose an empty prefix");
	case CASE_EMPTIED:
		return explain_emptied(store, err);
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
