/*
 * The quota. Usage is the sum of four counters:
 *
 *   file_table.growth   admitted, and not yet in one of the others
 *   gc.promised         holes that fallocate has granted
 *   log.allocated       the logged data of all inodes; the only one that is stored
 *   quota.atoms_*       the segments of atoms
 *
 * Bytes only move down this list, and enter a counter before they leave the previous one. Read in
 * this order, the sum is an upper bound. Before a refusal becomes final, quota_retry() recounts, and
 * waits until removed files are deleted.
 *
 * Until the collector thread has counted a large tree of an earlier version, a generous estimate
 * admits writes. Only a write that it would refuse waits for the count.
 */
#include <errno.h>

#include "base/text/text_size.h"
#include "base/thread/waiting.h"
#include "tree/gc/collector.h"

bool quota_is_set(const struct collector *gc)
{
	return atomic_load(&gc->quota.limit) > 0;
}

/* ESTIMATE, unless nullptr, stands in for log.allocated. */
static uint64_t used(const struct collector *gc, const uint64_t *estimate)
{
	uint64_t sum = atomic_load(&gc->files->growth);

	sum += atomic_load(&gc->promised);
	sum += estimate ? *estimate : atomic_load(&gc->log->allocated);
	sum += atomic_load(&gc->quota.atoms_base);
	return sum + atomic_load(&gc->quota.atoms_appended);
}

/* An append during the census counts twice until the next one. */
void quota_recount_atoms(struct collector *gc)
{
	const uint64_t appended = atomic_load(&gc->quota.atoms_appended);

	atomic_store(&gc->quota.atoms_base, census_others(gc) - appended);
}

/* Under quota.lock. */
static bool fits(struct collector *gc, uint64_t size)
{
	const uint64_t limit = atomic_load(&gc->quota.limit);

	if (limit == 0 || !atomic_load(&gc->quota.counted))
		return limit == 0;
	if (allocated_is_known(gc->log)) {
		gc->quota.provisional = 0;
		return size <= size_minus(limit, used(gc, nullptr));
	}
	return gc->quota.provisional > 0 &&
	       size <= size_minus(limit, used(gc, &gc->quota.provisional));
}

int quota_take(struct collector *gc, uint64_t size, enum quota_mode mode)
{
	if (size == 0)
		return 0;
	mutex_lock(&gc->quota.lock);
	const bool granted = mode == QUOTA_FORCE || fits(gc, size);
	if (granted)
		atomic_fetch_add(&gc->files->growth, size);
	if (granted && gc->quota.provisional > 0)
		gc->quota.provisional += size;
	mutex_unlock(&gc->quota.lock);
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
	mutex_unlock(&gc->log->lock);
	return r;
}

/* The text has no usage in it, so that the log recognizes a repetition. */
static int refuse(struct collector *gc)
{
	char limit[TEXT_SIZE_LENGTH];
	struct reterr event = {};

	reterr_set(&event, -EDQUOT,
		   "a write would exceed the quota of %s: delete files, or raise it with "
		   "`protofs config set MNT quota=SIZE`",
		   text_size(atomic_load(&gc->quota.limit), limit));
	report_event(gc->log, &event);
	return -EDQUOT;
}

static bool is_estimated(const struct collector *gc)
{
	return !allocated_is_known(gc->log) && gc_is_large(gc);
}

static void set_provisional(struct collector *gc)
{
	const uint64_t stored = census_stored(gc);
	const struct totals totals = estimate_census(gc, stored).totals;

	mutex_lock(&gc->quota.lock);
	gc->quota.provisional = max_u64(stored, totals.allocated) + totals.files * PAGE_SIZE_;
	mutex_unlock(&gc->quota.lock);
}

[[nodiscard]] static int recount(struct collector *gc, bool exactly)
{
	waiting_begin();
	int r = exactly ? allocated_count(gc->log) : 0;
	if (r != -EINTR)
		report_failure(
			gc->log, r, "cannot count the usage for the quota",
			"Nothing can grow until the metadata is readable, or the quota is removed");
	if (r < 0)
		return r;
	/* Drops the dirty pages of deleted files, and counts those that predate the quota. */
	(void)writeback_all(gc->files, false);
	if (atomic_load(&gc->promised) > 0)
		promises_recount(gc, false);
	quota_recount_atoms(gc);
	if (!exactly)
		set_provisional(gc);
	atomic_store(&gc->quota.counted, true);
	return waiting_is_abandoned() ? -EINTR : 0;
}

bool quota_retry(struct collector *gc, enum quota_remedy *tried, int *result)
{
	if (*result != -EDQUOT)
		return false;
	if (*tried == QUOTA_AWAITED || (*tried == QUOTA_RECOUNTED && !orphan_rounds_await(gc))) {
		*result = refuse(gc);
		return false;
	}
	const bool exactly = !is_estimated(gc) || atomic_load(&gc->quota.counted);
	*result = recount(gc, exactly);
	if (*tried == QUOTA_RECOUNTED)
		*tried = QUOTA_AWAITED;
	else if (exactly)
		*tried = QUOTA_RECOUNTED;
	return *result == 0;
}

static int begin_append(void *arg, uint64_t size)
{
	enum quota_remedy tried = QUOTA_UNTRIED;
	int r;

	do
		r = quota_take(arg, size, QUOTA_ENFORCE);
	while (quota_retry(arg, &tried, &r));
	if (r < 0)
		return r;
	r = free_space_take_atoms(arg, size);
	if (r < 0)
		quota_release(arg, size);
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
	if (limit > 0)
		quota_attach(gc);
}

void quota_attach(struct collector *gc)
{
	if (gc->log->read_only || gc->quota.appends.arg)
		return;
	gc->quota.appends = (struct engine_quota){begin_append, end_append, gc};
	engine_set_quota(gc->engine, &gc->quota.appends);
}

void quota_detach(struct collector *gc)
{
	if (gc->quota.appends.arg)
		engine_set_quota(gc->engine, nullptr);
}

int quota_get(struct collector *gc, struct tree_quota *ret)
{
	const uint64_t limit = atomic_load(&gc->quota.limit);
	uint64_t files;

	if (limit == 0)
		return -ENODATA;
	if (gc->log->read_only) { /* replay keeps only the totals */
		int r = usage_allocated(gc, &files);
		if (r == 0)
			*ret = (struct tree_quota){.limit = limit,
						   .used = files + census_others(gc)};
		return r;
	}
	quota_recount_atoms(gc);
	if (is_estimated(gc)) {
		files = estimate_census(gc, UINT64_MAX).totals.allocated;
		*ret = (struct tree_quota){.limit = limit, .used = used(gc, &files)};
		return 0;
	}
	if (!allocated_is_known(gc->log) && index_is_remote(gc->index))
		return -EREMOTE;
	int r = allocated_count(gc->log);
	if (r < 0)
		return r;
	*ret = (struct tree_quota){.limit = limit, .used = used(gc, nullptr)};
	return 0;
}

static bool exceeds_replayed(struct collector *gc, uint64_t size)
{
	struct tree_quota quota;

	return quota_get(gc, &quota) == 0 && size > size_minus(quota.limit, quota.used);
}

int quota_check(struct collector *gc, uint64_t size)
{
	enum quota_remedy tried = QUOTA_UNTRIED;
	int r;

	/* A guess must refuse nothing. The leader checks each write again. */
	if (gc->log->read_only && !allocated_is_known(gc->log) &&
	    estimate_metadata(gc->index).runs >= gc->large_size)
		return 0;
	if (gc->log->read_only)
		return exceeds_replayed(gc, size) &&
				       (!orphan_rounds_await(gc) || exceeds_replayed(gc, size))
			       ? refuse(gc)
			       : 0;
	do {
		mutex_lock(&gc->quota.lock);
		r = fits(gc, size) ? 0 : -EDQUOT;
		mutex_unlock(&gc->quota.lock);
	} while (quota_retry(gc, &tried, &r));
	return r;
}
