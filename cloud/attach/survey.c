/* Collects what attach_decide() needs to know of a bucket. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "cloud/attach/attach.h"
#include "cloud/manifest/timeline.h"

static void set_unreadable(struct attach_bucket *bucket, int r)
{
	bucket->content = ATTACH_UNREADABLE;
	if (bucket->detail.text[0] == '\0')
		(void)reterr_set(&bucket->detail, r, "%s", strerror(-r));
	bucket->detail.code = r;
}

static int note_object(void *arg, const char *, uint64_t)
{
	struct attach_bucket *bucket = arg;

	bucket->content = ATTACH_REMAINS;
	return -EEXIST; /* one is enough */
}

/* An interrupted creation leaves a key object, which stands only against a plain filesystem. */
static int find_remains(struct block_store *remote, const struct attach_store *store,
			struct attach_bucket *bucket)
{
	int r = block_store_list(remote, BLOCK_KEY_SEGMENTS, "", note_object, bucket,
				 &bucket->detail);
	if (r == 0 && !store->encrypts)
		r = block_store_list(remote, BLOCK_KEY_KEYS, "", note_object, bucket,
				     &bucket->detail);
	return bucket->content == ATTACH_REMAINS ? 0 : r;
}

void attach_survey_from(struct block_store *remote, const struct attach_store *store,
			const struct manifest *newest, const struct hash *hash,
			struct attach_bucket *ret)
{
	*ret = (struct attach_bucket){.content = ATTACH_FILESYSTEM,
				      .newest = manifest_head(newest),
				      .hash = *hash,
				      .has_losses = newest->lost.count > 0};
	if (store->position.n == 0)
		return;
	int r = timeline_includes(remote, newest, hash, &store->position, &ret->detail);
	ret->broken = r == TIMELINE_BROKEN;
	ret->diverged = r == TIMELINE_DIVERGED || ret->broken;
	if (r < 0)
		set_unreadable(ret, r);
}

/* Without a store there may be no key yet, so no manifest is read. */
static int survey_names(struct block_store *remote, const struct attach_store *store,
			struct attach_bucket *ret)
{
	uint64_t first = 0;

	int r = manifest_find_next(remote, 0, &ret->detail, &first);
	if (first > 0)
		ret->content = ATTACH_FILESYSTEM;
	return r < 0 || first > 0 ? r : find_remains(remote, store, ret);
}

bool attach_has_remains(struct block_store *remote)
{
	struct attach_bucket bucket = {.content = ATTACH_NOTHING};

	(void)find_remains(remote, &(struct attach_store){.encrypts = true}, &bucket);
	return bucket.content == ATTACH_REMAINS;
}

static int survey_newest(struct block_store *remote, const struct attach_store *store,
			 struct attach_bucket *ret)
{
	struct manifest newest;
	struct hash hash;
	uint64_t n = 0;

	int r = manifest_find_last(remote, store->position.n ? store->position.n : store->seen,
				   &ret->detail, &n);
	if (r == 0 && n == 0 && store->role != ATTACH_NEW_STORE)
		ret->has_remains = attach_has_remains(remote);
	if (r < 0 || n == 0)
		return r;
	r = manifest_get(remote, n, &ret->detail, &newest, &hash, nullptr);
	if (r < 0)
		return r == -ENOENT ? -EAGAIN : r;
	attach_survey_from(remote, store, &newest, &hash, ret);
	manifest_done(&newest);
	return 0;
}

void attach_survey(struct block_store *remote, const struct attach_store *store,
		   struct attach_bucket *ret)
{
	*ret = (struct attach_bucket){.content = ATTACH_NOTHING};
	int r = store->role == ATTACH_NO_STORE ? survey_names(remote, store, ret)
					       : survey_newest(remote, store, ret);
	if (r < 0)
		set_unreadable(ret, r);
}

int attach_identify(struct block_store *remote, const struct attach_store *store, unsigned refusals,
		    struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest valid = {};
	struct attach_bucket bucket = {.content = ATTACH_NOTHING};
	struct hash hash;
	uint64_t n = 0;

	int r = refusals & REFUSE_EMPTY ? cloud_check_remote(remote, err) : 0;
	if (r < 0 ||
	    (store->lineage.count == 0 && !(refusals & (REFUSE_UNIDENTIFIED | REFUSE_LATER_STATE))))
		return r;
	r = manifest_find_newest(remote, &bucket.detail, &n);
	if (r == 0)
		r = manifest_get_until(remote, n, &bucket.detail, &valid, &hash, nullptr);
	if (r == -ENOENT)
		return n > 0 && refusals & REFUSE_UNIDENTIFIED ? attach_explain_unidentified(err)
							       : 0;
	if (r < 0)
		set_unreadable(&bucket, r);
	else if (refusals & REFUSE_LATER_STATE && !attach_may_roll_forward(store, &valid))
		return reterr_set(
			err, -EROFS,
			"manifest %" PRIu64 " is corrupt, and follows one of another store, on "
			"host %s. Check the URL and the endpoint, or run the repair there",
			n, valid.host);
	else if (store->lineage.count == 0 || lineage_is_related(&store->lineage, &valid.lineage))
		return 0;
	else
		attach_survey_from(remote, store, &valid, &hash, &bucket);
	if (bucket.content == ATTACH_UNREADABLE)
		return reterr_set(err, bucket.detail.code, "%s", bucket.detail.text);
	return attach_is_stranger(store, &bucket) ? attach_explain_stranger(&valid, err) : 0;
}

int cloud_check_remote(struct block_store *remote, struct reterr *err)
{
	const struct attach_store store = {.role = ATTACH_WRITER};
	struct attach_bucket empty = {.content = ATTACH_NOTHING};
	struct block_store_status status;
	uint64_t first = 0;

	block_store_status(remote, &status);
	if (!status.anonymous)
		return 0;
	int r = manifest_find_next(remote, 0, err, &first);
	if (r < 0 || first > 0)
		return r;
	empty.has_remains = attach_has_remains(remote);
	return attach_explain(&store, &empty, attach_decide(&store, &empty, ATTACH_WRITE), err);
}
