/*
 * Moves corrupt manifests from the end of a bucket to the store's lost+found/. Such a manifest does not
 * say who wrote it, so the last valid one must show that the bucket has a state of this store.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "cloud/manifest/chain.h"
#include "engine/meta/lost_found.h"
#include "process/log.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/store.h"

/* Sets RET to the number of the newest manifest, and returns 1 if that is corrupt and not after LAST. */
static int find_corrupt(struct block_store *remote, uint64_t last, uint64_t *ret,
			struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {};
	struct hash hash;

	const int r = manifest_find_last(remote, last, err, ret);
	if (r < 0 || *ret == 0 || *ret > last)
		return r;
	return manifest_get(remote, *ret, nullptr, &manifest, &hash, nullptr) == -EBADMSG;
}

/* Copies the stored bytes, unverified and still encrypted. An unreadable object leaves an empty copy. */
static int keep_copy(struct disk *disk, struct block_store *remote, uint64_t n,
		     char ret_path[static DISK_PATH_MAX], struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = MANIFEST_SIZE_MAX};
	char key[BLOCK_KEY_MAX + 1], name[sizeof("manifest.") + DECIMAL_SIZE];
	struct reterr why = {};
	size_t size = 0;

	(void)block_key_of_manifest(n, key);
	(void)snprintf(name, sizeof(name), "manifest.%" PRIu64, n);
	int r = buf_reserve(&bytes, bytes.max);
	if (r == 0)
		r = block_store_get_range(codec_stored(remote), key, bytes.data, bytes.max, 0,
					  &size, &why);
	if (r == 0 || r == -EBADMSG)
		r = lost_found_path(disk, name, ret_path);
	if (r == 0)
		r = disk_replace_file(disk, LOST_FOUND, ret_path, bytes.data, size);
	return r < 0 ? reterr_set(err, r, "cannot copy %s to " LOST_FOUND "/: %s", key,
				  store_why(&why, r))
		     : 0;
}

int acquire_clear_corrupt_end(const struct store *store, struct block_store *remote,
			      enum acquire_scope scope, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1], copy[DISK_PATH_MAX];
	struct attach_store owner;
	uint64_t n = 0;

	int r = store_attach_journal(store, &owner, err);
	/* The mark of a release follows the last manifest in the journal. */
	for (uint64_t last = owner.position.n + owner.released;
	     r == 0 && (r = find_corrupt(remote, last, &n, err)) > 0; last = n - 1) {
		r = attach_identify(remote, &owner,
				    REFUSE_LATER_STATE |
					    (scope == ACQUIRE_EMPTY ? 0U : REFUSE_UNIDENTIFIED),
				    err);
		if (r == 0)
			r = keep_copy(store->disk, remote, n, copy, err);
		if (r == 0)
			r = block_store_delete(remote, block_key_of_manifest(n, key), err);
		if (r == 0)
			log_warning("'%s', cloud: %s is corrupt, and was moved to %s", store->path,
				    key, copy);
	}
	return r;
}
