/*
 * Admission control. A buffered write is acknowledged before it reaches the disk, so free space is
 * checked first. If space is short, one writer collects garbage while the others wait. If that is
 * not enough, it waits until removed files are deleted, and then deletes victims and undo snapshots
 * (tree/snapshot/undo.h).
 */
#include <errno.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "engine/budget.h"
#include "engine/resident.h"
#include "tree/gc/victims.h"

constexpr int ITEMS_SIZE_MAX =
	128 << 20; /* hard limit on the memtable; a checkpoint is due far earlier */
constexpr int POLL_MS = 2;
/* A futile collection is repeated after this time, or with this much new garbage. */
constexpr int RETRY_MS = 1000;
constexpr int RETRY_GARBAGE = 64 << 10;
constexpr int RETRY_SHARE =
	50; /* in a large tree, the time grows by this many times its duration */

/* Ended segments keep their preallocated tails until they are sealed. */
static void seal_ended(struct collector *gc)
{
	for (const struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		mutex_lock(&gc->log->lock);
		const bool ended = segment != gc->log->data && segment != gc->log->segment;
		mutex_unlock(&gc->log->lock);
		if (ended && segment->engine)
			(void)engine_seal(gc->engine, segment->engine, nullptr);
	}
}

/* Updates the LACK of GOAL. */
static bool is_short(struct collector *gc, struct goal *goal)
{
	if (gc_reaches(gc, goal))
		return false;
	const int64_t spare = free_space_for(gc, goal->use);
	goal->lack = goal->size - (uint64_t)spare;
	return spare < (int64_t)goal->size;
}

static bool is_futile(const struct collector *gc, const struct goal *goal)
{
	return clock_now_ms() < gc->retry_ms && atomic_load(&gc->log->garbage) < RETRY_GARBAGE &&
	       goal->lack > gc->forgone;
}

static void collect_for(struct collector *gc, const struct goal *goal)
{
	const uint64_t start_ms = clock_now_ms();

	const int r = gc_collect(gc, goal);
	if (r == 0 && !gc_reaches(gc, goal))
		seal_ended(gc);
	gc->retry_ms = clock_now_ms() + RETRY_MS;
	/* Any other failure, such as an outage of the bucket, says nothing about the garbage. */
	if (gc_is_large(gc) && (r == 0 || r == -ENOSPC || r == -EBADMSG))
		gc->retry_ms += RETRY_SHARE * (clock_now_ms() - start_ms);
}

/* Under gc.lock: tries the cheapest remedies first. */
[[nodiscard]] static int make_space(struct collector *gc, enum space_use use, uint64_t size)
{
	constexpr int TRIES_MAX = 3; /* a collection stops at its goal, which sealing may undo */
	struct goal goal = {.percent = LIVE_PERCENT_FULL, .use = use, .size = size};

	/* Until it is logged, an overwrite leaves no garbage and a write fulfils no promise. */
	(void)writeback_all(gc->files, false);
	promises_recount(gc, true);
	if (!is_short(gc, &goal))
		return 0;
	if (!atomic_load(&gc->log->owned) || is_futile(gc, &goal))
		return -ENOSPC;
	for (int tries = 1;; tries++) {
		collect_for(gc, &goal);
		if (!is_short(gc, &goal))
			break;
		if (goal.lack > gc->forgone || tries == TRIES_MAX)
			return -ENOSPC;
	}
	gc->retry_ms = 0;
	return 0;
}

int undo_drop(struct collector *gc, uint64_t number)
{
	struct tree_snapshot snapshot;
	struct transaction txn;

	int r = txn_begin(gc->log, &txn);
	if (r < 0)
		return r;
	if (!snapshot_by_number(gc->index, number, &snapshot))
		return txn_end(&txn, 0);
	txn.freed = max_u64(gc_snapshot_garbage(gc, number), RETRY_GARBAGE);
	r = txn_finish(&txn, txn_delete(&txn, key_of(ITEM_SNAPSHOT, 0, number)));
	if (r == 0)
		undo_note_dropped(gc, snapshot.time_ns);
	mutex_unlock(&gc->log->lock);
	return r;
}

static bool drop_snapshots(struct collector *gc, unsigned count)
{
	struct tree_snapshot oldest;
	unsigned dropped = 0;

	while (dropped < count && snapshot_next_undo(gc->index, 0, &oldest) &&
	       undo_drop(gc, oldest.number) == 0)
		dropped++;
	return dropped > 0;
}

/* Deletes the older half of the journal, or all of a short one. */
static bool drop_entries(struct collector *gc)
{
	struct feed_head head;

	if (feed_head_get(gc->index, FEED_JOURNAL, &head) < 0 || head.size < RETRY_GARBAGE)
		return false;
	struct feed_trim trim = {.feed = FEED_JOURNAL,
				 .last = UINT64_MAX,
				 .size_max = head.size / 2,
				 .keep_from_ns = INT64_MIN,
				 .keep_to_ns = INT64_MAX};
	int r;
	while ((r = feed_trim_some(gc->log, &trim)) > 0)
		;
	return r == 0;
}

/*
 * Deletes what costs users least, and more in each ROUND: large victims, undo snapshots, the other
 * victims, and then entries of the journal. Deletes nothing if SIZE bytes would not fit even without all
 * of those and the atoms.
 */
static bool undo_yield(struct collector *gc, uint64_t size, unsigned round)
{
	constexpr struct victim_filter LARGE = {.size_min = 1 << 20};
	constexpr struct victim_filter ALL = {};
	const uint64_t stored = census_stored(gc);
	const struct census_record census = estimate_census(gc, stored);
	const uint64_t wanted = max_u64(size, stored / 16) << min_u64(2 * (round - 1), 6);
	uint64_t total;

	if (size > log_disk_available(gc->log, &total) + census_others(gc) + stored -
			   (census.live - census.only_snapshots) + FULL_SIZE)
		return false;
	if (victims_give_way(gc, LARGE, wanted) <= 0 && !drop_snapshots(gc, round) &&
	    victims_give_way(gc, ALL, wanted) <= 0 && !drop_entries(gc))
		return false;
	atomic_fetch_add(&gc->log->garbage, RETRY_GARBAGE);
	return true;
}

/* About what undo would give up for a writer. With other snapshots, an upper bound. */
static uint64_t undo_held(struct collector *gc)
{
	struct tree_snapshot oldest;
	struct tree_usage usage;

	return (atomic_load(&gc->keeps_victims) || snapshot_next_undo(gc->index, 0, &oldest)) &&
			       usage_get(gc, &usage) == 0
		       ? usage.only_snapshots
		       : 0;
}

bool undo_yield_room(struct collector *gc)
{
	if (undo_held(gc) < FULL_SIZE || !undo_yield(gc, 0, 1))
		return false;
	mutex_lock(&gc->lock);
	const int r = gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_IDLE});
	mutex_unlock(&gc->lock);
	return r == 0;
}

/* While a writer collects, others may not take the space that it has freed. */
static bool is_granted(struct collector *gc, enum space_use use, uint64_t size)
{
	return free_space_check(gc, atomic_load(&gc->writer_collects) ? USE_GROWTH : use, size) ==
	       0;
}

enum undo_policy { UNDO_STAYS, UNDO_YIELDS };

/* Takes over gc.lock. */
[[nodiscard]] static int collect_as_writer(struct collector *gc, enum space_use use, uint64_t size,
					   enum undo_policy undo)
{
	atomic_store(&gc->writer_collects, true);
	int r = make_space(gc, use, max_u64(size, 1));
	/* Each round costs a collection, so later ones delete more. */
	for (unsigned count = 1; r == -ENOSPC && undo == UNDO_YIELDS && undo_yield(gc, size, count);
	     count++)
		r = make_space(gc, use, max_u64(size, 1));
	atomic_store(&gc->writer_collects, false);
	mutex_unlock(&gc->lock);
	return r;
}

[[nodiscard]] static int admit_as(struct collector *gc, enum space_use use, uint64_t size,
				  enum undo_policy undo)
{
	bool awaits_orphans = atomic_load(&gc->orphan_rounds.number) != 0;
	uint64_t total;

	/* Poll, because a running collection frees space long before it releases the lock. */
	while (!is_granted(gc, use, size)) {
		if (gc->log->read_only)
			return -EROFS;
		(void)engine_disk_available(gc->engine, &total);
		if (total == 0) /* the disk has failed, and no collection can help */
			return -ENOSPC;
		const bool is_pending = atomic_load(&gc->majority_is_pending);
		if (is_pending)
			(void)majority_await(gc);
		if (is_pending || engine_cache_shrink(gc->engine, size) ||
		    engine_await_disk(gc->engine)) {
			if (waiting_is_abandoned())
				return -EINTR;
			continue;
		}
		if (!mutex_trylock(&gc->lock)) {
			clock_sleep_ms(POLL_MS);
			continue;
		}
		const int r = collect_as_writer(gc, use, size, awaits_orphans ? UNDO_STAYS : undo);
		if (r != -ENOSPC || !awaits_orphans)
			return r;
		(void)orphan_rounds_await(gc);
		if (waiting_is_abandoned())
			return -EINTR;
		awaits_orphans = false;
	}
	return 0;
}

[[nodiscard]] static int admit(struct collector *gc, enum space_use use, uint64_t size)
{
	return admit_as(gc, use, size, UNDO_YIELDS);
}

/* Returns R. The caller gets only an errno, and sees free space on its own disk. */
static int report_refusal(struct collector *gc, uint64_t size, int r)
{
	struct reterr event = {};

	if (r == -ENOSPC && majority_explain(gc, USE_GROWTH, size, &event))
		report_event(gc->log, &event);
	return r;
}

/* Stalls a caller that creates items faster than checkpoints write them. */
[[nodiscard]] static int limit_memtable(struct collector *gc)
{
	return atomic_load(&gc->index->memtable_size) > ITEMS_SIZE_MAX ? checkpoint_run(gc, false)
								       : 0;
}

int free_space_take(struct collector *gc, uint64_t size)
{
	int r = limit_memtable(gc);
	return r < 0 || free_space_debit(gc, size)
		       ? r
		       : report_refusal(gc, size, admit(gc, USE_GROWTH, size));
}

void undo_admit_atoms(struct collector *gc, uint64_t size)
{
	if (!atomic_load(&gc->undo) || free_space_debit(gc, size) || engine_evicts(gc->engine) ||
	    is_granted(gc, USE_GROWTH, size))
		return;
	waiting_begin();
	(void)admit(gc, USE_GROWTH, size);
}

/* Atoms may take the headroom, so that a small record whose draft was admitted can be closed. */
int free_space_take_atoms(struct collector *gc, uint64_t size)
{
	if (!gc->log->options->room) {
		undo_admit_atoms(gc, size);
		return 0;
	}
	if (free_space_debit(gc, size) || is_granted(gc, USE_GROWTH, size))
		return 0;
	if (free_space_fits_majority(gc, USE_GROWTH, size) &&
	    !atomic_load(&gc->majority_is_pending)) {
		undo_admit_atoms(gc, size);
		return 0;
	}
	waiting_begin();
	const int r = admit(gc, USE_OVERWRITE, size);
	return r == 0 || free_space_fits_majority(gc, USE_OVERWRITE, size)
		       ? 0
		       : report_refusal(gc, size, r);
}

int free_space_check_margin(struct collector *gc, uint64_t size)
{
	constexpr int MARGIN_SHARE = 16;
	constexpr int MARGIN_MAX = 64 << 20;
	uint64_t total;

	/* Such a disk is nearly full by design, and eviction makes room as the job proceeds. */
	if (engine_evicts(gc->engine))
		return admit_as(gc, USE_GROWTH, FULL_SIZE, UNDO_STAYS);
	(void)log_disk_available(gc->log, &total);
	if (size > total)
		return -ENOSPC;
	const uint64_t margin = min_u64(total / MARGIN_SHARE, MARGIN_MAX);
	const int r = admit_as(gc, USE_GROWTH, size + margin, UNDO_STAYS);
	const uint64_t held = r == -ENOSPC ? undo_held(gc) : 0;
	if (held == 0)
		return r;
	return admit_as(gc, USE_GROWTH, size + max_u64(size_minus(margin, held), FULL_SIZE),
			UNDO_STAYS);
}

[[nodiscard]] static int admit_write(struct collector *gc, uint64_t inode,
				     const struct range *range)
{
	enum space_use use;

	int r = promise_classify(gc, inode, range, &use);
	if (r == 0 && use == USE_GROWTH) { /* it may overwrite pages that are still dirty */
		r = writeback_inode(gc->files, inode);
		r = r < 0 ? r : promise_classify(gc, inode, range, &use);
	}
	return r < 0 ? r : admit(gc, use, range->size);
}

int free_space_take_write(struct collector *gc, uint64_t inode, const struct range *range)
{
	uint64_t dropped;

	int r = limit_memtable(gc);
	if (r < 0 || free_space_debit(gc, range->size) || is_granted(gc, USE_GROWTH, range->size))
		return r;
	do { /* without a snapshot that shared its pages, the write may be an overwrite */
		dropped = atomic_load(&gc->undo_dropped);
		r = admit_write(gc, inode, range);
	} while (r == -ENOSPC && dropped != atomic_load(&gc->undo_dropped));
	return report_refusal(gc, range->size, r);
}

int free_space_promise(struct collector *gc, uint64_t inode, const struct range *range,
		       enum quota_mode mode)
{
	constexpr int TRIES_MAX = 4; /* other writers may take the space first */
	uint64_t total, size = 0;
	enum quota_remedy tried = QUOTA_UNTRIED;

	(void)engine_disk_available(gc->engine, &total);
	int r = writeback_inode(gc->files, inode);
	for (int tries = 0; r == 0; tries++) {
		do
			r = promise_make(gc, inode, range, mode, &size);
		while (quota_retry(gc, &tried, &r));
		if (engine_evicts(gc->engine)) /* it needs no more space than a write */
			size = 1;
		if (r != -ENOSPC || size > total || tries == TRIES_MAX)
			break;
		r = admit(gc, USE_GROWTH, size);
	}
	return report_refusal(gc, size, r);
}
