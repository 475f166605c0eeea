/* Follows, extends and preserves the claims. An old bucket may have none. */
#include "cloud/manifest/timeline.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cloud/backend/block_list.h"
#include "cloud/manifest/carried.h"

/* Reads manifest N without its lists. Returns 1, or 0 if it is missing or damaged. */
static int read_head(struct block_store *store, uint64_t n, struct manifest *ret,
		     struct hash *ret_hash, struct reterr *err)
{
	struct reterr why = {};

	int r = manifest_get(store, n, &why, ret, ret_hash, nullptr);
	if (r == 0)
		manifest_done(ret);
	else if (r == -ENOENT || r == -EBADMSG)
		return 0;
	else if (err)
		*err = why;
	return r < 0 ? r : 1;
}

/* Moves CLAIM back to the one that was in force at manifest N. Returns 1, or 0 if one is lost. */
static int claim_at(struct block_store *store, uint64_t n, struct cloud_claim *claim,
		    struct reterr *err)
{
	while (claim->n > n) {
		struct manifest manifest;
		struct hash hash;
		int r = read_head(store, claim->n, &manifest, &hash, err);
		if (r <= 0 || !manifest.is_claim || manifest.session != claim->session)
			return r < 0 ? r : 0;
		*claim = manifest.last_claim;
	}
	return 1;
}

static int included_if(bool same)
{
	return same ? TIMELINE_INCLUDED : TIMELINE_DIVERGED;
}

int timeline_includes(struct block_store *store, const struct manifest *newest,
		      const struct hash *hash, const struct cloud_position *position,
		      struct reterr *err)
{
	struct cloud_claim claim = newest->last_claim;
	struct manifest manifest;
	struct hash there;

	if (newest->n <= position->n)
		return included_if(hash_equal(hash, &position->hash));
	if (newest->n == position->n + 1)
		return included_if(hash_equal(&newest->previous, &position->hash));
	const int whole = claim_at(store, position->n, &claim, err);
	if (whole < 0)
		return whole;
	if (whole && claim.n > 0 && position->claim.n > 0)
		return included_if(claim.n == position->claim.n &&
				   claim.session == position->claim.session);

	int r = read_head(store, position->n, &manifest, &there, err);
	if (r != 0)
		return r < 0 ? r : included_if(hash_equal(&there, &position->hash));
	if (!whole)
		return TIMELINE_BROKEN;
	/* A version without claims wrote here, and the manifest has expired. Only epochs remain. */
	return included_if(newest->epoch >= position->epoch);
}

/* By rule 1, no claim lies between a pruned manifest and the next one that exists. */
int timeline_has_passed(struct block_store *store, const struct timeline_point *point,
			struct reterr *err)
{
	struct manifest manifest;
	struct hash hash;
	uint64_t next = 0;

	int r = read_head(store, point->n, &manifest, &hash, err);
	if (r != 0)
		return r < 0 ? r : manifest.session == point->session;
	r = manifest_find_next(store, point->n, err, &next);
	if (r < 0 || next == 0)
		return r;
	r = read_head(store, next, &manifest, &hash, err);
	return r <= 0 ? r : manifest.last_claim.session == point->session;
}

struct lineage timeline_lineage(const struct manifest *manifest)
{
	const struct uuid *writer = uuid_is_zero(&manifest->cluster) ? &manifest->owner
								     : &manifest->cluster;
	struct lineage lineage = manifest->lineage;
	uint64_t own_ns = 0;
	bool inherited = false; /* the point is dated by the clock of an earlier writer */

	for (size_t i = 0; i < lineage.count; i++) {
		if (uuid_equal(&lineage.writers[i].id, writer))
			own_ns = lineage.writers[i].until_ns;
		else
			inherited |= lineage.writers[i].until_ns == manifest->point_ns;
	}
	lineage_advance(&lineage, writer, inherited ? own_ns : manifest->point_ns);
	if (manifest->point_ns == 0) /* the bucket is still being filled */
		lineage_disclaim(&lineage);
	return lineage;
}

static uint64_t digest_of(const struct manifest_chain *chain)
{
	const struct source_root *root = &chain->newest.root;
	uint64_t digest = root->seq ? lineage_digest_term(&root->segment, root->offset) : 0;

	for (size_t i = 0; i < chain->count; i++)
		digest += lineage_digest_term(&chain->segments[i].segment.uuid,
					      chain->segments[i].segment.length);
	return digest;
}

struct lineage timeline_lineage_for(const struct manifest_chain *chain,
				    const struct uuid *successor)
{
	struct lineage lineage = timeline_lineage(&chain->newest);
	const size_t earlier =
		lineage.count - (successor && lineage_ends_with(&lineage, successor));

	if (earlier > 0 && lineage.writers[earlier - 1].digest == 0)
		lineage.writers[earlier - 1].digest = digest_of(chain);
	return lineage;
}

int timeline_check_end(struct block_store *store, uint64_t n, struct reterr *err)
{
	uint64_t next = 0;

	int r = manifest_find_next(store, n, err, &next);
	if (r < 0 || next == 0)
		return r;
	return reterr_set(err, -EEXIST, "manifest %" PRIu64 " follows manifest %" PRIu64, next, n);
}

struct neighbours {
	uint64_t n;
	bool before, after;
};

static int note_neighbour(void *arg, const struct block_object *manifest)
{
	struct neighbours *found = arg;

	found->before |= manifest->key.position < found->n;
	found->after = manifest->key.position > found->n;
	return found->after ? -EEXIST : 0;
}

int timeline_check_claim(struct block_store *store, uint64_t n, struct reterr *err)
{
	struct neighbours found = {.n = n, .before = n == 1};
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	int r = block_list_manifests(store, n > 2 ? block_key_of_manifest(n - 2, key) : "",
				     note_neighbour, &found, err);
	if (found.after)
		return reterr_set(err, -EEXIST, "another manifest follows manifest %" PRIu64, n);
	if (r < 0 || found.before)
		return r;
	/* The listings of some servers lag. */
	r = block_store_head(store, block_key_of_manifest(n - 1, key), &head, err);
	if (r != -ENOENT)
		return r;
	r = block_store_delete(store, block_key_of_manifest(n, key), err);
	return r < 0 ? r : reterr_set(err, -EEXIST, "the filesystem was destroyed meanwhile");
}

const char *timeline_host(char ret[static MANIFEST_HOST_MAX + 1])
{
	const char *given = getenv("PROTOFS_HOSTNAME");

	if (given && *given)
		(void)snprintf(ret, MANIFEST_HOST_MAX + 1, "%s", given);
	else if (gethostname(ret, MANIFEST_HOST_MAX + 1) < 0)
		ret[0] = '\0';
	for (char *c = ret; *c != '\0'; c++)
		if (*c <= ' ' || *c > '~')
			*c = '?';
	return ret;
}

int timeline_append(struct block_store *store, const struct cloud_position *last,
		    const struct manifest *content, const struct timeline_writer *writer,
		    struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = MANIFEST_SIZE_MAX};
	char key[BLOCK_KEY_MAX + 1];
	struct manifest claim = *content;
	struct uuid random;

	int r = uuid_random(&random);
	if (r < 0)
		return reterr_set(err, r, "cannot generate a random session ID");
	claim.session = hash64_of(&random, sizeof(random));
	claim.n = last->n + 1;
	claim.epoch = last->epoch;
	claim.previous = last->hash;
	claim.is_claim = true;
	claim.last_claim = last->claim;
	claim.owner = writer->store;
	claim.cluster = writer->cluster;
	claim.term = writer->term;
	claim.mark = writer->mark;
	(void)snprintf(claim.host, sizeof(claim.host), "%s", writer->host);
	r = manifest_print(&claim, &text);
	if (r < 0)
		return reterr_set(err, r, "out of memory for a manifest");
	r = block_store_put(store, block_key_of_manifest(claim.n, key), text.data, text.size,
			    BLOCK_NO_FRAME, err);
	if (r < 0)
		return r;
	/* A full list repairs a chain, whose last manifest may be lost. */
	return claim.since == 0 ? timeline_check_end(store, claim.n, err)
				: timeline_check_claim(store, claim.n, err);
}

int timeline_claim(struct block_store *store, const struct manifest *last, const struct hash *hash,
		   const struct timeline_writer *writer, struct reterr *err)
{
	const struct cloud_position position = manifest_position(last, hash);
	struct manifest content = *last;

	/* A claim outlives bucket_keep, so it must not carry the contents of files. */
	for (size_t i = 0; i < last->carried_count; i++) {
		int r = carried_put(store, &last->carried[i], err);
		if (r < 0)
			return r == -EEXIST ? -EBADMSG : r;
	}
	content.segment_count = content.carried_count = 0;
	content.history.records = (struct buf){};
	content.since = last->n;
	content.lineage = timeline_lineage(last);
	return timeline_append(store, &position, &content, writer, err);
}

/* Returns 1 if manifest N is of the session of LATER, which names no claim; else 0. */
static int is_same_session(struct block_store *store, uint64_t n, const struct manifest *later,
			   struct reterr *err)
{
	struct manifest manifest;
	struct hash hash;

	int r = read_head(store, n, &manifest, &hash, err);
	return r <= 0 ? r
		      : manifest.session == later->session && manifest.last_claim.n == 0 &&
				!manifest.is_claim;
}

int timeline_find_claims(struct block_store *store, const uint64_t *numbers, size_t count,
			 bool *ret_keep, struct reterr *err)
{
	uint64_t unknown = UINT64_MAX; /* no manifest above this one, and left to do, is a claim */

	for (size_t i = count; i-- > 0;) {
		struct manifest manifest;
		struct hash hash;
		ret_keep[i] = false;
		if (numbers[i] > unknown)
			continue;
		int r = read_head(store, numbers[i], &manifest, &hash, err);
		if (r < 0)
			return r;
		ret_keep[i] = r == 0 || manifest.is_claim;
		if (ret_keep[i])
			continue;
		r = manifest.last_claim.n > 0 ? 1
					      : is_same_session(store, numbers[0], &manifest, err);
		if (r < 0)
			return r;
		if (r > 0)
			unknown = manifest.last_claim.n;
	}
	return 0;
}
