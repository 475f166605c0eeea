/*
 * Decides when the usage is counted. A request counts a small tree itself. For any other it gets an
 * estimate, and causes no work. The collector thread renews the census behind that estimate
 *
 *  - if there is none;
 *  - when the changes since then exceed the tolerance, which is a share of the live bytes;
 *  - after a time in proportion to the metadata, if more garbage may hide than the scan reads.
 *
 * Under both rules, the work of a day does not grow with the tree. Followers get each census from
 * the log.
 */
#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "tree/gc/collector.h"

constexpr int RECOUNT_SHARE = 50; /* counts take at most one part in this many of the time */
constexpr int TOLERANCE_SHARE = 32;
constexpr int SCANNED_PER_S =
	32 << 10; /* of the runs, on average, by the last rule: 2.6 GiB a day */
constexpr int RETRY_MS = 60 * 1000;
constexpr int STEPS_AT_ONCE = 16;

/* Changes whenever the counts may have. */
static uint64_t generation(struct collector *gc)
{
	return 1 + atomic_load(&gc->index->changes) + engine_segments_removed(gc->engine);
}

static struct usage last_count(struct collector *gc)
{
	mutex_lock(&gc->usage_lock);
	const struct usage usage = gc->usage;
	mutex_unlock(&gc->usage_lock);
	return usage;
}

static uint64_t next_after(uint64_t start_ms)
{
	return start_ms + RECOUNT_SHARE * (clock_now_ms() - start_ms);
}

[[nodiscard]] static int recount(struct collector *gc, int (*pause)(struct collector *gc),
				 struct census *ret)
{
	const uint64_t start_ms = clock_now_ms(), before = generation(gc);
	const uint64_t collections = atomic_load(&gc->collections);

	const int r = census_take(gc, &(struct census_request){.pause = pause}, ret);
	const struct census_record result = log_census(gc->log);
	mutex_lock(&gc->usage_lock);
	gc->usage.generation = r == 0 ? before : 0;
	gc->usage.result = result;
	gc->usage.collections = collections;
	gc->usage.next_ms = next_after(start_ms) + (r < 0 ? RETRY_MS : 0);
	mutex_unlock(&gc->usage_lock);
	return r;
}

/* ---- Requests -------------------------------------------------------------------------------- */

/* Such a tree is always counted: a scan that was slow there has only been preempted. */
static bool is_tiny(const struct collector *gc, struct metadata_size size)
{
	return size.runs + size.memtables < gc->large_size / 4;
}

[[nodiscard]] static int refresh(struct collector *gc)
{
	const struct metadata_size size = estimate_metadata(gc->index);
	const bool has_totals = allocated_is_known(gc->log);
	const struct census_record census = log_census(gc->log);
	const struct usage last = last_count(gc);
	struct census unused;

	/* Without the totals, an estimate would miss all that the memtables hold. */
	if (size.runs + (has_totals ? size.memtables : 0) >= gc->large_size)
		return 0;
	if (index_is_remote(gc->index))
		return has_totals || census.time_s != 0 ? 0 : -EREMOTE;
	/* On a follower, a log header may have replaced the result by an older one. */
	if (last.generation == 0 || memcmp(&last.result, &census, sizeof(census)) != 0)
		return recount(gc, nullptr, &unused);
	if (last.generation == generation(gc) ||
	    (!is_tiny(gc, size) && last.collections == atomic_load(&gc->collections) &&
	     clock_now_ms() < last.next_ms))
		return 0;
	return recount(gc, nullptr, &unused);
}

int usage_get(struct collector *gc, struct tree_usage *ret)
{
	int64_t unused;

	int r = refresh(gc);
	if (r < 0)
		return r;
	const uint64_t stored = census_stored(gc);
	const struct census_record census = estimate_census(gc, stored);
	*ret = (struct tree_usage){.files = census.totals.files,
				   .snapshots = snapshots_count(gc->index, &unused),
				   .live = census.live,
				   .only_snapshots = census.only_snapshots,
				   .garbage = stored - census.live,
				   .promised = atomic_load(&gc->promised)};
	return 0;
}

/* Replay does not track promises. Their sum takes a scan of the files that have one. */
[[nodiscard]] static int refresh_promised(struct collector *gc)
{
	const uint64_t start_ms = clock_now_ms();
	uint64_t promised;

	if (index_is_remote(gc->index) || (start_ms < last_count(gc).promised_next_ms &&
					   !is_tiny(gc, estimate_metadata(gc->index))))
		return 0;
	int r = promises_sum(gc, &promised);
	if (r < 0)
		return r;
	mutex_lock(&gc->usage_lock);
	gc->usage.promised = promised;
	gc->usage.promised_next_ms = next_after(start_ms);
	mutex_unlock(&gc->usage_lock);
	return 0;
}

int usage_allocated(struct collector *gc, uint64_t *ret)
{
	int r = allocated_is_known(gc->log) ? 0 : refresh(gc);
	if (r == 0)
		r = refresh_promised(gc);
	if (r == 0)
		*ret = estimate_census(gc, UINT64_MAX).totals.allocated + last_count(gc).promised;
	return r;
}

/* ---- The collector thread -------------------------------------------------------------------- */

uint64_t usage_tolerance(const struct collector *gc, uint64_t live)
{
	return live / TOLERANCE_SHARE + gc->garbage_min / 8;
}

static uint64_t distance(uint64_t a, uint64_t b)
{
	return a > b ? a - b : b - a;
}

static bool census_is_due(struct collector *gc, uint64_t size)
{
	const struct census_record last = log_census(gc->log);
	const struct totals now = log_totals(gc->log);
	const uint64_t freed = distance(atomic_load(&gc->log->garbage), last.freed);

	if (last.time_s == 0 || !totals_are_known(now))
		return true;
	if (max_u64(freed, distance(now.allocated, last.totals.allocated)) >
	    usage_tolerance(gc, last.live))
		return true;
	/* One deleted snapshot may have held far more than its share. */
	return freed > 0 && freed + last.only_snapshots > size &&
	       distance((uint64_t)inode_now_ns() / SECOND_NS, last.time_s) > size / SCANNED_PER_S;
}

/* A thread that holds gc.lock writes the checkpoints itself. */
static int keep_up(struct collector *gc)
{
	if (!mutex_trylock(&gc->lock))
		return gc_is_interrupted(gc) ? -ECANCELED : 0;
	const int r = gc_keep_up(gc);
	mutex_unlock(&gc->lock);
	/* A new owner's first flush waits for this checkpoint. */
	return r == 0 && atomic_load(&gc->locality) == METADATA_REMOTE ? localize_log(gc) : r;
}

/* Sleeps now and then, because log.lock is not fair to the writers that wait for it. */
[[nodiscard]] static int count_totals(struct collector *gc)
{
	int r = 0;

	for (unsigned step = 1; r == 0 && !allocated_is_known(gc->log); step++) {
		r = allocated_count_some(gc->log);
		if (r == 0 && step % STEPS_AT_ONCE == 0) {
			clock_sleep_ms(1);
			r = keep_up(gc);
		}
	}
	return r;
}

int usage_save(struct collector *gc)
{
	int r = 0;

	mutex_assert_held(&gc->lock);
	if (!gc_is_large(gc) || !checkpoint_is_ours(gc))
		return 0;
	mutex_lock(&gc->log->lock);
	const bool rotates = !gc->log->segment || !checkpoint_has_changes(gc);
	if (rotates) {
		r = log_prepare_rotation(gc->log);
		r = r < 0 ? r : log_rotate(gc->log);
	}
	mutex_unlock(&gc->log->lock);
	return r == 0 && rotates ? log_flush(gc->log) : r;
}

int usage_update(struct collector *gc, struct census *ret)
{
	const struct metadata_size size = estimate_metadata(gc->index);

	if (size.runs + size.memtables < gc->large_size ||
	    clock_now_ms() < last_count(gc).next_ms ||
	    !census_is_due(gc, size.runs + size.memtables) || index_is_remote(gc->index))
		return 0;
	int r = recount(gc, keep_up, ret);
	if (r == 0)
		r = count_totals(gc);
	if (r < 0)
		return r;
	mutex_lock(&gc->lock);
	r = usage_save(gc);
	mutex_unlock(&gc->lock);
	return r < 0 ? r : 1;
}
