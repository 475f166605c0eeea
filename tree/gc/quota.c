/*
 * The quota. Usage is the sum of four counters, none of which is stored:
 *
 *   file_table.growth   admitted, and not yet in one of the others
 *   gc.promised         holes that fallocate has granted
 *   log.allocated       the logged data of all inodes
 *   quota.atoms_*       the segments of atoms
 *
 * Bytes only move down this list, and enter a counter before they leave the previous one. Read in
 * this order, the sum is an upper bound. quota_retry() recounts before a refusal becomes final.
 */
#include <errno.h>

#include "base/text_size.h"
#include "base/waiting.h"
#include "tree/gc/collector.h"

bool quota_is_set(const struct collector *gc)
{
	return atomic_load(&gc->quota.limit) > 0;
}

static uint64_t used(const struct collector *gc)
{
	uint64_t sum = atomic_load(&gc->files->growth);

	sum += atomic_load(&gc->promised);
	sum += atomic_load(&gc->log->allocated);
	sum += atomic_load(&gc->quota.atoms_base);
	return sum + atomic_load(&gc->quota.atoms_appended);
}

/* An append during the census counts twice until the next one. */
void quota_recount_atoms(struct collector *gc)
{
	const uint64_t appended = atomic_load(&gc->quota.atoms_appended);

	atomic_store(&gc->quota.atoms_base, census_others(gc) - appended);
}

static bool fits(const struct collector *gc, uint64_t size)
{
	const uint64_t limit = atomic_load(&gc->quota.limit);

	return limit == 0 || (atomic_load(&gc->quota.counted) && allocated_is_known(gc->log) &&
			      size <= size_minus(limit, used(gc)));
}

int quota_take(struct collector *gc, uint64_t size, enum quota_mode mode)
{
	if (size == 0)
		return 0;
	(void)pthread_mutex_lock(&gc->quota.lock);
	const bool granted = mode == QUOTA_FORCE || fits(gc, size);
	if (granted)
		atomic_fetch_add(&gc->files->growth, size);
	(void)pthread_mutex_unlock(&gc->quota.lock);
	return granted ? 0 : -EDQUOT;
}

void quota_release(struct collector *gc, uint64_t size)
{
	if (size > 0)
		atomic_fetch_sub(&gc->files->growth, size);
}

int quota_end_txn(struct collector *gc, struct transaction *txn, uint64_t growth, int r)
{
	if (r == 0)
		r = quota_take(gc, growth, QUOTA_ENFORCE);
	if (r < 0)
		return txn_end(txn, r);
	r = txn_finish(txn, 0);
	quota_release(gc, growth);
	(void)pthread_mutex_unlock(&gc->log->lock);
	return r;
}

/* The text has no usage in it, so that the log recognizes a repetition. */
static int refuse(struct collector *gc)
{
	char limit[TEXT_SIZE_LENGTH];
	struct reterr event = {0};

	reterr_set(&event, -EDQUOT,
		   "a write would exceed the quota of %s: delete files, or raise it with "
		   "`protofs config set MNT quota=SIZE`",
		   text_size(atomic_load(&gc->quota.limit), limit));
	report_event(gc->log, &event);
	return -EDQUOT;
}

MUST_CHECK static int recount(struct collector *gc)
{
	waiting_begin();
	int r = allocated_count(gc->log);
	if (r != -EINTR)
		report_failure(
			gc->log, r, "cannot count the usage for the quota",
			"Nothing can grow until the metadata is readable, or the quota is removed");
	if (r < 0)
		return r;
	/* Drops the dirty pages of deleted files, and counts those that predate the quota. */
	(void)!writeback_all(gc->files, false);
	if (atomic_load(&gc->promised) > 0)
		promises_recount(gc, false);
	quota_recount_atoms(gc);
	atomic_store(&gc->quota.counted, true);
	return waiting_is_abandoned() ? -EINTR : 0;
}

bool quota_retry(struct collector *gc, bool *retried, int *result)
{
	if (*result != -EDQUOT)
		return false;
	*result = *retried ? refuse(gc) : recount(gc);
	*retried = true;
	return *result == 0;
}

static int begin_append(void *arg, uint64_t size)
{
	bool retried = false;
	int r;

	do
		r = quota_take(arg, size, QUOTA_ENFORCE);
	while (quota_retry(arg, &retried, &r));
	return r;
}

static void end_append(void *arg, uint64_t size)
{
	struct collector *gc = arg;

	atomic_fetch_add(&gc->quota.atoms_appended, size);
	quota_release(gc, size);
}

void quota_set(struct collector *gc, uint64_t limit)
{
	if (!quota_is_set(gc))
		atomic_store(&gc->quota.counted, false);
	atomic_store(&gc->quota.limit, limit);
	if (limit == 0 || gc->log->read_only || gc->quota.appends.arg)
		return;
	gc->quota.appends = (struct engine_quota){begin_append, end_append, gc};
	engine_set_quota(gc->engine, &gc->quota.appends);
}

void quota_detach(struct collector *gc)
{
	if (gc->quota.appends.arg)
		engine_set_quota(gc->engine, NULL);
}

int quota_get(struct collector *gc, struct tree_quota *ret)
{
	const uint64_t limit = atomic_load(&gc->quota.limit);
	uint64_t files;

	if (limit == 0)
		return -ENODATA;
	if (gc->log->read_only) { /* replay keeps no counters */
		int r = usage_allocated(gc, &files);
		if (r == 0)
			*ret = (struct tree_quota){.limit = limit,
						   .used = files + census_others(gc)};
		return r;
	}
	if (!allocated_is_known(gc->log) && index_is_remote(gc->index))
		return -EREMOTE;
	int r = allocated_count(gc->log);
	if (r < 0)
		return r;
	quota_recount_atoms(gc);
	*ret = (struct tree_quota){.limit = limit, .used = used(gc)};
	return 0;
}

int quota_check(struct collector *gc, uint64_t size)
{
	struct tree_quota quota;
	bool retried = false;
	int r;

	if (gc->log->read_only)
		return quota_get(gc, &quota) == 0 && size > size_minus(quota.limit, quota.used)
			       ? refuse(gc)
			       : 0;
	do
		r = fits(gc, size) ? 0 : -EDQUOT;
	while (quota_retry(gc, &retried, &r));
	return r;
}
