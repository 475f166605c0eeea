/* Decides whether a filesystem may be destroyed, and puts its tombstone. */
#include <errno.h>
#include <inttypes.h>

#include "base/model/errors.h"
#include "cloud/backend/probe.h"
#include "cloud/destroy/destroy.h"
#include "cloud/manifest/timeline.h"

/* A manifest must name one. */
constexpr int TOMBSTONE_BLOCK_SIZE = 64 << 10;

/* Key objects alone are what an interrupted creation leaves, and count as nothing. */
static int survey_remains(struct destroy *destroy, struct block_store *remote, struct reterr *err)
{
	const struct attach_store none = {.role = ATTACH_NO_STORE, .encrypts = true};
	struct attach_bucket *bucket = &destroy->bucket;

	destroy->n = 0;
	attach_survey(remote, &none, bucket);
	if (bucket->content == ATTACH_UNREADABLE)
		return reterr_set(err, bucket->detail.code, "%s", bucket->detail.text);
	return bucket->content == ATTACH_FILESYSTEM
		       ? reterr_set(err, -ERR_BUCKET_HELD,
				    "another machine is creating a filesystem there")
		       : 0;
}

/* RET is zeros if manifest N is missing or unreadable. */
static int read_stored_hash(struct block_store *stored, uint64_t n, struct hash *ret,
			    struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head = {};

	const int r = n > 0 ? block_store_head(stored, block_key_of_manifest(n, key), &head, err)
			    : 0;
	*ret = head.hash;
	return r == -ENOENT || r == -EBADMSG ? 0 : r;
}

static int survey_newest(struct destroy *destroy, struct block_store *remote, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest newest = {};
	struct attach_bucket *bucket = &destroy->bucket;

	int r = manifest_find_newest(remote, err, &destroy->n);
	if (r < 0)
		return r == -ENOENT ? survey_remains(destroy, remote, err) : r;
	r = read_stored_hash(codec_stored(remote), destroy->n, &destroy->stored_hash, err);
	if (r < 0)
		return r;
	*bucket = (struct attach_bucket){.content = ATTACH_UNREADABLE};
	r = manifest_get(remote, destroy->n, &bucket->detail, &newest, &bucket->hash, nullptr);
	if (r == -EBADMSG || r == -ENOKEY || r == -ERR_WRONG_ENCODING)
		return 0;
	if (r < 0)
		return reterr_set(err, r, "%s", bucket->detail.text);
	bucket->content = ATTACH_FILESYSTEM;
	bucket->newest = manifest_head(&newest);
	return 0;
}

static int note_key(void *arg, const char *, uint64_t)
{
	*(bool *)arg = true;
	return 0;
}

int destroy_survey(struct destroy *destroy, struct block_store *remote, struct reterr *err)
{
	char host[MANIFEST_HOST_MAX + 1];
	uint64_t first = 0;

	destroy->distrusted = false;
	int r = survey_newest(destroy, remote, err);
	if (r == 0)
		r = codec_tombstone_tag(remote, destroy->n + 1, timeline_host(host), &destroy->tag,
					err);
	if (r < 0)
		return r;
	if (!destroy_has_begun(destroy) || (r > 0 && !destroy->bucket.newest.unauthenticated))
		return 0;
	/* The sweep deletes the key objects after the manifests, so the tag can be checked until then. */
	r = manifest_find_next(remote, 0, err, &first);
	if (r < 0 || first == destroy->n)
		return r;
	return block_store_list(remote, BLOCK_KEY_KEYS, "", note_key, &destroy->distrusted, err);
}

bool destroy_has_begun(const struct destroy *destroy)
{
	return destroy->bucket.newest.mark == MARK_DESTROYING;
}

/*
 * The table decides as for the claim of a new clone. An owner that has stopped counts as named, and so
 * does a restore, which has no data of its own.
 */
static int check_holder(const struct destroy *destroy, struct reterr *err)
{
	const struct manifest *newest = &destroy->bucket.newest;
	const bool stopped = newest->mark == MARK_STOPPED && uuid_is_zero(&newest->cluster);
	const struct attach_store clone = {
		.role = ATTACH_CLONE,
		.block_size = newest->block_size,
		.claim_from = stopped || newest->mark == MARK_RESTORING ? newest->session
									: destroy->claim_from,
	};
	const struct attach_decision decision =
		attach_decide(&clone, &destroy->bucket, ATTACH_CLAIM);

	if (decision.verdict == VERDICT_CLAIM && destroy->claim_from &&
	    destroy->claim_from != newest->session)
		return reterr_set(
			err, -ERR_BUCKET_HELD,
			"host %s has used it since the claim that --claim-from names. To destroy it anyway, omit that option",
			newest->host);
	if (decision.verdict == VERDICT_CLAIM || decision.found == CASE_DESTROYING)
		return 0;
	return reterr_set(
		err, -ERR_BUCKET_HELD, "host %s holds it. %s add --claim-from %016" PRIx64,
		newest->host,
		uuid_is_zero(&newest->cluster)
			? "Unmount it there. If it is not mounted, or that host is gone for good,"
			: "Stop all members of its cluster, and then",
		newest->session);
}

int destroy_check(const struct destroy *destroy, struct reterr *err)
{
	const struct attach_bucket *bucket = &destroy->bucket;
	const char *why = bucket->detail.text;

	if (bucket->content == ATTACH_FILESYSTEM && !destroy->distrusted)
		return check_holder(destroy, err);
	if (bucket->content == ATTACH_NOTHING || destroy->force)
		return 0;
	if (bucket->newest.unauthenticated)
		return manifest_refuse_unauthenticated(destroy->n, err);
	if (bucket->content == ATTACH_REMAINS)
		why = "it holds objects of a filesystem, but no manifest (roots/)";
	else if (bucket->detail.code == -ENOKEY || destroy->distrusted)
		why = "it is encrypted, and neither --key-file nor --ask-passphrase was given";
	return reterr_set(err, -EPERM,
			  "%s, so its holder is unknown. If you are sure that it is mounted "
			  "nowhere, add --force",
			  why);
}

/* After the tombstone, a denial would leave the filesystem whole, but unusable. */
static int check_may_delete(struct block_store *stored, struct reterr *err)
{
	struct reterr why = {};

	const int r = probe_delete(stored, &why);
	return r < 0 ? reterr_set(err, r, "%s. Nothing was changed in the filesystem", why.text)
		     : 0;
}

int destroy_mark(struct destroy *destroy, struct block_store *stored, struct reterr *err)
{
	/* Nothing is taken from the last manifest, which may be encrypted. */
	const struct cloud_position last = {.n = destroy->n, .hash = destroy->tag, .epoch = 1};
	const struct manifest content = {.since = destroy->n, .block_size = TOMBSTONE_BLOCK_SIZE};
	char host[MANIFEST_HOST_MAX + 1];
	const struct timeline_writer writer = {.host = timeline_host(host),
					       .mark = MARK_DESTROYING};
	struct hash hash;

	if (destroy_has_begun(destroy))
		return 0;
	int r = check_may_delete(stored, err);
	if (r == 0)
		r = read_stored_hash(stored, destroy->n, &hash, err);
	/* While the user was asked, another filesystem may have reached the same number. */
	if (r == 0 && hash_equal(&hash, &destroy->stored_hash))
		r = timeline_append(stored, &last, &content, &writer, err);
	if (r == 0 || r == -EEXIST) /* another's tombstone is as good */
		r = survey_newest(destroy, stored, err);
	if (r == 0 && !destroy_has_begun(destroy))
		return reterr_set(
			err, -ERR_BUCKET_HELD,
			"another machine has changed it meanwhile, so nothing was deleted: see `protofs owner`");
	return r;
}
