/*
 * Makes a released store the owner, so that fsck repairs it and its bucket as it does for any owner.
 *
 * If the bucket has lost its last manifests, no claim can follow them. The store is then in the state of
 * an owner with such a bucket, and the repair's first manifest is the conditional write that decides.
 */
#include <errno.h>

#include "engine/meta/superblock.h"
#include "process/log.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/follow/dormant.h"
#include "store/follow/position.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct wake {
	struct store *store;
	const char *path;
	const struct settings *settings;
	struct block_store *remote;
	struct attach_store owner; /* as its journal has it */
	struct attach_bucket bucket;
	struct attach_decision decision;
};

static int decide(struct wake *wake, struct reterr *err)
{
	return store_attach_claim(wake->store, wake->path, wake->settings, 0, &wake->bucket,
				  &wake->decision, err);
}

/* Returns as upload_resume(). */
static int follow_claims(const struct wake *wake, enum upload_resumption how, struct reterr *err)
{
	struct attach_store at_end = wake->owner;

	at_end.position = manifest_position(&wake->bucket.newest, &wake->bucket.hash);
	int r = dormant_resume(wake->store->disk, wake->remote, &at_end, how, err);
	if (r <= 0)
		return r;
	r = position_save(wake->path, &at_end.position, err);
	return r < 0 ? r : 1;
}

static int claim(struct wake *wake, struct reterr *err)
{
	int r = follow_claims(wake, UPLOAD_RESUME_CHECK, err);
	if (r <= 0)
		return r;
	r = release_put_mark(wake->settings, &wake->bucket, MARK_HELD, err);
	if (r == 0)
		r = decide(wake, err);
	if (r == -EEXIST || r == -EUSERS)
		return 0;
	if (r == 0)
		r = follow_claims(wake, UPLOAD_RESUME_SAVE, err);
	if (r < 0) /* the claim may be in the bucket, and would keep other machines waiting */
		(void)!release_closed(wake->store, wake->path, wake->settings, NULL);
	return r;
}

/* Deletes a corrupt manifest that has the number of this store's release, or a lower one. */
static int remove_corrupt_end(struct wake *wake, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {0};
	char key[BLOCK_KEY_MAX + 1];
	struct hash hash;
	uint64_t n = 0;

	const int r = manifest_find_last(wake->remote, wake->owner.position.n, err, &n);
	if (r < 0 || n == 0 || n > wake->owner.position.n + 1 ||
	    manifest_get(wake->remote, n, NULL, &manifest, &hash, NULL) != -EBADMSG)
		return r;
	log_warning("'%s', cloud: %s is corrupt, and is written again", wake->path,
		    block_key_of_manifest(n, key));
	return block_store_delete(wake->remote, key, err);
}

/* Returns 1 if the bucket has lost its end in a way that SCOPE allows the owner to repair. */
static int may_refill(const struct wake *wake, enum acquire_scope scope, struct reterr *err)
{
	struct cloud_position shown;

	if (scope == ACQUIRE_INTACT)
		return 0;
	/* Version 0.5.0 keeps the journal while a replica follows a later owner. */
	const int r = store_attach_position(wake->store, wake->path, &shown, err);
	if (r < 0 || shown.epoch != wake->owner.position.epoch)
		return r;
	if (wake->decision.found == CASE_EMPTIED)
		return scope == ACQUIRE_EMPTY || cloud_check_remote(wake->remote, NULL) == 0;
	return wake->decision.found == CASE_ROLLED_BACK &&
	       attach_may_roll_forward(&wake->owner, &wake->bucket.newest);
}

/* Returns 1 if the store may become the owner. */
static int take_bucket(struct wake *wake, enum acquire_scope scope, struct reterr *err)
{
	int r = scope == ACQUIRE_INTACT ? 0 : remove_corrupt_end(wake, err);
	if (r < 0)
		return r;
	r = decide(wake, err);
	if (r == 0)
		return claim(wake, err);
	if (wake->decision.found == CASE_UNREADABLE)
		return r;
	r = may_refill(wake, scope, err);
	if (r > 0)
		log_warning(
			"'%s' writes its own state to the bucket. If another machine has had the filesystem "
			"since this one released it, those changes are only in that machine's store",
			wake->path);
	return r;
}

static int promote(const struct wake *wake, struct reterr *err)
{
	struct superblock superblock;

	int r = superblock_read(wake->store->disk, &superblock, err);
	if (r < 0)
		return r;
	superblock.ro_compat &= ~SUPERBLOCK_RO_COMPAT_CLONE;
	r = superblock_write(wake->store->disk, &superblock, err);
	return r < 0 ? r : 1;
}

int acquire_for_repair(struct store *store, const char *path, const struct settings *settings,
		       enum acquire_scope scope, struct reterr *err)
{
	struct wake wake = {.store = store, .path = path, .settings = settings};
	struct store_description description;

	int r = store_describe(store, &description, err);
	if (r < 0 || description.role != STORE_RELEASED || description.moved)
		return r;
	wake.owner = (struct attach_store){.uuid = description.uuid,
					   .block_size = description.block_size};
	r = dormant_read(store->disk, &wake.owner, err);
	if (r == 0)
		r = lineage_load_intact(path, &wake.owner.lineage, err);
	if (r < 0 || wake.owner.position.n == 0)
		return r;
	r = store_cloud_open_remote(settings, STORE_CLOUD_AWAIT, err, &wake.remote);
	if (r < 0)
		return r;
	r = take_bucket(&wake, scope, err);
	block_store_free(wake.remote);
	return r > 0 ? promote(&wake, err) : r;
}
