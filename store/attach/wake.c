/*
 * Makes a released store the owner, so that fsck repairs it and its bucket as it does for any owner.
 *
 * If the bucket has lost its last manifests, no claim can follow them. The store is then in the state of
 * an owner with such a bucket, and the repair's first manifest is the conditional write that decides.
 * That manifest needs the repaired store, so the store must become writable first. The superblock's repair
 * bit keeps all other writers out until then, and tells a repeated repair that it owes the release.
 */
#include <errno.h>

#include "base/model/errors.h"
#include "engine/meta/superblock.h"
#include "process/log.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/attach/release.h"
#include "store/config/settings.h"
#include "store/follow/dormant.h"
#include "store/follow/position.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct wake {
	struct store *store;
	struct block_store *remote;
	struct attach_store owner; /* as its journal has it */
	struct attach_bucket bucket;
	struct attach_decision decision;
};

static int decide(struct wake *wake, struct reterr *err)
{
	return store_attach_claim(wake->store, 0, &wake->bucket, &wake->decision, err);
}

/* Returns as upload_resume(). */
static int follow_claims(const struct wake *wake, enum upload_resumption how, struct reterr *err)
{
	struct attach_store at_end = wake->owner;

	at_end.position = manifest_position(&wake->bucket.newest, &wake->bucket.hash);
	int r = dormant_resume(wake->store->disk, wake->remote, &at_end, how, err);
	if (r <= 0)
		return r;
	r = position_save(wake->store->path, &at_end.position, err);
	return r < 0 ? r : 1;
}

static int make_owner(struct disk *disk, bool for_repair, struct reterr *err)
{
	struct superblock superblock;

	const int r = superblock_read(disk, &superblock, err);
	if (r < 0)
		return r;
	superblock.flags &= ~SUPERBLOCK_CLONE;
	if (for_repair)
		superblock.flags |= SUPERBLOCK_REPAIR;
	else
		superblock.flags &= ~SUPERBLOCK_REPAIR;
	return superblock_write(disk, &superblock, err);
}

static int promote(const struct wake *wake, struct reterr *err)
{
	const int r = make_owner(wake->store->disk, true, err);

	return r < 0 ? r : 1;
}

/* The claim may be in the bucket, where it would keep other machines waiting. */
static void withdraw(const struct wake *wake)
{
	struct reterr why = {};

	const int r = release_closed(wake->store, &why);
	if (r < 0)
		log_error(
			"'%s' may still hold its bucket: %s. Once that is fixed, run `protofs release '%s'`",
			wake->store->path, store_why(&why, r), wake->store->path);
}

static int claim(struct wake *wake, struct reterr *err)
{
	int r = follow_claims(wake, UPLOAD_RESUME_CHECK, err);
	if (r <= 0)
		return r;
	r = release_put_mark(wake->store->settings, &wake->bucket, MARK_HELD, err);
	if (r == 0)
		r = decide(wake, err);
	if (r == -EEXIST || r == -ERR_BUCKET_HELD)
		return 0;
	if (r == 0)
		r = follow_claims(wake, UPLOAD_RESUME_SAVE, err);
	if (r > 0)
		r = promote(wake, err);
	if (r <= 0)
		withdraw(wake);
	return r;
}

/* Returns 1 if the bucket has lost its end in a way that SCOPE allows the owner to repair. */
static int may_refill(const struct wake *wake, enum acquire_scope scope, struct reterr *err)
{
	struct cloud_position shown;

	if (scope == ACQUIRE_INTACT)
		return 0;
	/* An old store may have kept the journal while a replica follows a later owner. */
	const int r = store_attach_position(wake->store, &shown, err);
	if (r < 0 || shown.epoch != wake->owner.position.epoch)
		return r;
	if (wake->decision.found == CASE_EMPTIED)
		return scope == ACQUIRE_EMPTY || cloud_check_remote(wake->remote, nullptr) == 0;
	return wake->decision.found == CASE_ROLLED_BACK &&
	       attach_may_roll_forward(&wake->owner, &wake->bucket.newest);
}

/* Returns 1 if the store has become the owner. */
static int take_bucket(struct wake *wake, enum acquire_scope scope, struct reterr *err)
{
	int r = scope == ACQUIRE_INTACT
			? 0
			: acquire_clear_corrupt_end(wake->store, wake->remote, scope, err);
	if (r < 0)
		return r;
	r = decide(wake, err);
	if (r == 0)
		return claim(wake, err);
	if (wake->decision.found == CASE_UNREADABLE)
		return r;
	r = may_refill(wake, scope, err);
	if (r <= 0)
		return r;
	log_warning(
		"'%s' writes its own state to the bucket. If another machine has had the filesystem "
		"since this one released it, those changes are only in that machine's store",
		wake->store->path);
	return promote(wake, err);
}

int acquire_for_repair(struct store *store, enum acquire_scope scope, struct reterr *err)
{
	struct wake wake = {.store = store};
	struct store_description description;

	int r = store_describe(store, &description, err);
	if (r < 0 || description.moved)
		return r;
	if (description.role != STORE_RELEASED)
		return description.in_repair;
	r = store_attach_journal(store, &wake.owner, err);
	if (r < 0 || wake.owner.position.n == 0)
		return r;
	r = settings_check_uploads(store->settings, store->path, err);
	if (r == 0)
		r = store_cloud_open_remote(store->settings, STORE_CLOUD_AWAIT, err, &wake.remote);
	if (r < 0)
		return r;
	r = take_bucket(&wake, scope, err);
	block_store_free(wake.remote);
	return r;
}

static bool holds_bucket(const struct store *store)
{
	struct attach_decision decision;
	struct attach_bucket bucket;

	return store->settings->cloud &&
	       store_attach_claim(store, 0, &bucket, &decision, nullptr) == 0 &&
	       decision.found == CASE_OURS &&
	       uuid_equal(&bucket.newest.owner, &store->opened.uuid) &&
	       bucket.newest.mark != MARK_RELEASED;
}

int acquire_after_repair(struct store *store, const struct acquire *how, struct reterr *err)
{
	struct store_description description;

	/* Opening the store reports a failure. */
	if (store_describe(store, &description, nullptr) < 0 || !description.in_repair)
		return 0;
	const int r = store_lock(store, true, err);
	if (r < 0 || !store->opened.in_repair) /* the repair may have ended before the lock */
		return r;
	/* A take-back and a copy write nothing before their own claim. */
	if (how->take_back || store->opened.moved || holds_bucket(store))
		return make_owner(store->disk, false, err);
	return 0;
}
