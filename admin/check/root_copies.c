/* Reads the roots of a store's bucket and backup, and searches them. */
#include "admin/check/root_copies.h"

#include <errno.h>

#include "admin/check/backup.h"
#include "admin/check/copies.h"
#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "engine/history.h"
#include "store/adapters/segments.h"
#include "store/attach/attach.h"
#include "store/remote/cloud.h"

void root_copies_done(struct root_copies *roots)
{
	root_history_done(&roots->own.history);
	root_history_done(&roots->other.history);
	root_history_done(&roots->backup.history);
}

static int set_history(struct root_copy *copy, const struct root_history *history,
		       struct reterr *err)
{
	root_history_done(&copy->history);
	const int r = root_history_copy(history, &copy->history);
	return r < 0 ? reterr_set(err, r, "out of memory for the roots") : 0;
}

int root_copies_read_backup(struct root_copies *roots, const struct fsck_copies *copies,
			    const char *path, struct reterr *err)
{
	const struct root_history *history;

	if (!copies->backup)
		return 0;
	const int r = fsck_backup_roots(copies->backup, path, &copies->description,
					&roots->backup.newest, &history, err);
	return r < 0 ? r : set_history(&roots->backup, history, err);
}

/* ---- The bucket ------------------------------------------------------------------------------ */

static bool is_damage(int r)
{
	return r == -ENOENT || r == -EBADMSG || r == -E2BIG;
}

static int set_from_chain(struct root_copy *copy, const struct manifest_chain *chain,
			  struct reterr *err)
{
	struct engine_root newest;

	int r = store_segments_root(&chain->newest.root, &newest, err);
	if (r == 0)
		r = set_history(copy, &chain->newest.history, err);
	if (r == 0)
		copy->newest = newest;
	return r;
}

/* The journal may lack the confirmation of the last manifest, or be lost. */
static bool is_own(const struct manifest_chain *chain, const struct uuid *store,
		   const struct cloud_position *position)
{
	return hash_equal(&chain->hash, &position->hash) ||
	       (uuid_equal(&chain->newest.owner, store) &&
		(position->n == 0 || chain->newest.n <= position->n + 1));
}

static int read_states(struct root_copies *roots, struct block_store *remote,
		       const struct uuid *store, const struct cloud_position *position,
		       struct reterr *err)
{
	CLEANUP(manifest_chain_done) struct manifest_chain newest = {0};
	CLEANUP(manifest_chain_done) struct manifest_chain earlier = {0};

	int r = manifest_chain_read_left(remote, err, &newest);
	if (r < 0)
		return r;
	if (is_own(&newest, store, position))
		return set_from_chain(&roots->own, &newest, err);
	r = set_from_chain(&roots->other, &newest, err);
	if (r < 0 || position->n == 0)
		return r;
	r = manifest_chain_read_at(remote, position->n, err, &earlier);
	if (r < 0 || !hash_equal(&earlier.hash, &position->hash))
		return r;
	return set_from_chain(&roots->own, &earlier, err);
}

int root_copies_read_bucket(struct root_copies *roots, const struct fsck_copies *copies,
			    const struct store *store, const char *path, bool refill,
			    struct reterr *err)
{
	struct cloud_position position = {0};
	struct block_store *remote;
	struct reterr why = {0};

	if (roots->has_read_bucket)
		return 0;
	if (!copies->cloud)
		return settings_exist(path) || !copies->description.in_cloud
			       ? 0
			       : reterr_set(err, -EAGAIN, "its " SETTINGS_FILE " is missing");
	int r = store_attach_position(store, &position, &why);
	if (r == 0 || is_damage(r))
		r = store_cloud_remote(copies->cloud, &why, &remote);
	if (r < 0)
		return reterr_set(err, -EAGAIN, "%s", store_why(&why, r));
	r = store_attach_identify(store, remote, REFUSE_EMPTY, &why);
	if (r == 0)
		r = read_states(roots, remote, &copies->description.uuid, &position, &why);
	if (r == -ENOMEDIUM && !refill)
		return reterr_set(
			err, r,
			"the bucket is empty: check the endpoint, or confirm it with --cloud --attach-bucket");
	if (r < 0 && r != -ENOMEDIUM && !is_damage(r))
		return reterr_set(err, r, "%s", store_why(&why, r));
	roots->has_read_bucket = true;
	return 0;
}

/* ---- Searching ------------------------------------------------------------------------------- */

static bool get(const struct root_copy *copy, uint64_t seq, struct root_entry *ret)
{
	for (struct slice rest = buf_slice(&copy->history.records); root_entry_take(&rest, ret);)
		if (ret->seq >= seq)
			return ret->seq == seq;
	*ret = entry_of_root(&copy->newest);
	return ret->seq == seq;
}

static bool find_in(const struct root_copy *copy, uint64_t seq, const struct engine_root *later,
		    struct engine_root *ret)
{
	struct root_entry entry, proof;

	if (!get(copy, seq, &entry) || !get(copy, later->seq, &proof) ||
	    proof.time_ns != later->time_ns || proof.offset != later->pointer.offset ||
	    !uuid_equal(&proof.segment, &later->pointer.segment))
		return false;
	*ret = root_of_entry(&entry);
	return true;
}

bool root_copies_find(const struct root_copies *roots, uint64_t seq,
		      const struct engine_root *later, struct engine_root *ret)
{
	return find_in(&roots->own, seq, later, ret) || find_in(&roots->other, seq, later, ret) ||
	       find_in(&roots->backup, seq, later, ret);
}
