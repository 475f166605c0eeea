/*
 * Checkpoints write the memtable to a run, which bounds memory and replay. All under gc.lock:
 *
 *  1. Freeze the memtable. The end of its last transaction will be the new replay point.
 *  2. Compact it with each of the newest runs that is no larger than the inputs so far.
 *  3. Once the run and its data are durable, rotate the log twice. Two headers then name the
 *     new run set, so that one of them may be corrupted. Transactions may come between them.
 *  4. Once they are durable, remove dead segments. Live are the runs, the log after the replay
 *     point, and every segment into which either points.
 *
 * Step 4 considers transactions, not items: replay needs the data of a transaction even if a later
 * one has overwritten it. After a failure, the next checkpoint reuses the frozen memtable.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "engine/locate.h"
#include "engine/resident.h"
#include "tree/gc/collector.h"

/* A checkpoint is due when the memtable or the log to replay exceeds its limit. */
constexpr int ITEMS_SIZE = 32 << 20;
constexpr int LOG_SIZE = 128 << 20;
constexpr int LOG_SHARE = 8;

bool checkpoint_makes_room(const struct collector *gc)
{
	const uint64_t disk_max = engine_disk_max(gc->engine);

	return disk_max > 0 && atomic_load(&gc->log->replay_size) > disk_max / LOG_SHARE;
}

bool checkpoint_is_due(const struct collector *gc)
{
	return atomic_load(&gc->index->memtable_size) > ITEMS_SIZE ||
	       atomic_load(&gc->log->replay_size) > LOG_SIZE || checkpoint_makes_room(gc);
}

/* A failed checkpoint leaves its frozen memtable. */
bool checkpoint_has_changes(const struct collector *gc)
{
	return gc->index->frozen || atomic_load(&gc->log->replay_size) > 0;
}

bool checkpoint_is_possible(struct collector *gc)
{
	return !gc->log->read_only && engine_check_writable(gc->engine, nullptr) == 0 &&
	       free_space_fits_checkpoint(gc);
}

bool checkpoint_is_ours(struct collector *gc)
{
	return atomic_load(&gc->log->owned) && checkpoint_is_possible(gc) &&
	       !log_is_untouched(gc->log);
}

bool checkpoint_is_old(struct collector *gc, uint64_t now_ms)
{
	if (!checkpoint_has_changes(gc))
		return false;
	if (gc->checkpoint_due_ms == 0)
		gc->checkpoint_due_ms = now_ms + CHECKPOINT_AGE_MS;
	return now_ms >= gc->checkpoint_due_ms || gc->index->frozen;
}

static uint64_t purge_size(const struct collector *gc)
{
	return max_u64(gc->large_size, atomic_load(&gc->purge_size));
}

/* Like LevelDB's seek compaction. A snapshot can pin tombstones, so each one needs new deletions. */
bool compaction_take_due(struct collector *gc)
{
	constexpr int BYTES_PER_SKIP = 64;
	constexpr int SKIPS_MIN = 1 << 16;
	struct tree_index *index = gc->index;
	const uint64_t size = min_u64(atomic_load(&gc->runs_size), purge_size(gc)) +
			      atomic_load(&index->memtable_size);

	if (atomic_load(&index->skipped) < SKIPS_MIN + size / BYTES_PER_SKIP)
		return false;
	atomic_store(&index->skipped, 0);
	return atomic_load(&index->deletions) >= TOMBSTONES_MANY &&
	       atomic_exchange(&index->deletions, 0) > 0;
}

/* ---- Freezing ------------------------------------------------------------------------------- */

/* Under log.lock: lists the states that compaction must preserve: the present and each snapshot. */
[[nodiscard]] static int collect_read_points(struct collector *gc)
{
	uint64_t *read_points = malloc((gc->index->snapshot_count + 1) * sizeof(*read_points));
	if (!read_points)
		return -ENOMEM;
	read_points[0] = UINT64_MAX;
	for (size_t i = 0; i < gc->index->snapshot_count; i++)
		read_points[i + 1] = gc->index->snapshots[i];
	free(gc->read_points);
	gc->read_points = read_points;
	gc->read_point_count = gc->index->snapshot_count + 1;
	return 0;
}

/* Under log.lock: replay will not see earlier declarations, so transactions must repeat them. */
static void reset_declarations(struct collector *gc)
{
	mutex_assert_held(&gc->log->lock);
	for (struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		segment->declared = uuid_equal(&segment->uuid, &gc->frozen_at.segment);
	}
}

/* Under log.lock: step 1. */
[[nodiscard]] static int freeze(struct collector *gc, struct memtable *fresh)
{
	int r = collect_read_points(gc);
	if (r < 0)
		return r;
	gc->frozen_at = (struct replay_point){
		.segment = gc->log->segment ? gc->log->segment->uuid : gc->log->previous,
		.offset = gc->log->segment ? gc->log->end : gc->log->previous_end,
		.seq = gc->log->seq,
	};
	reset_declarations(gc);
	index_freeze(gc->index, fresh);
	atomic_store(&gc->log->replay_size, 0);
	gc->checkpoint_due_ms = 0;
	return 0;
}

/*
 * Under log.lock. The segment of the replay point stays resident, because a mount reads its header.
 * Starts a new one if the last may be remote, or large for the disk_max of any member, and
 * releases the lock meanwhile.
 */
[[nodiscard]] static int leave_log_segment(struct collector *gc)
{
	constexpr int LARGE = 1 << 20;
	const bool may_evict = gc->log->options->member || engine_disk_max(gc->engine) > 0;

	if (atomic_load(&gc->locality) == METADATA_LOCAL &&
	    !(may_evict && atomic_load(&gc->log->replay_size) > LARGE))
		return 0;
	int r = log_prepare_rotation(gc->log);
	return r < 0 ? r : log_rotate(gc->log);
}

/* Returns 1 if there is now a frozen memtable, or 0 if the tree has no log yet. */
[[nodiscard]] static int begin(struct collector *gc)
{
	struct memtable *fresh;

	if (gc->index->frozen)
		return 1;
	int r = memtable_new(&fresh);
	if (r < 0)
		return r;
	mutex_lock(&gc->log->lock);
	r = log_append_adopted(gc->log);
	/* A damaged tree comes here only from tree_accept_loss(). */
	bool has_log = gc->log->segment || !uuid_is_zero(&gc->log->previous) ||
		       log_is_damaged(gc->log);
	if (r == 0 && has_log && !log_is_damaged(gc->log))
		r = leave_log_segment(gc);
	if (r == 0 && has_log)
		r = freeze(gc, fresh);
	mutex_unlock(&gc->log->lock);
	if (r < 0 || !has_log)
		memtable_free(fresh);
	return r < 0 ? r : has_log;
}

/* ---- Compaction ------------------------------------------------------------------------------ */

/* Returns how many of the newest runs to compact with the frozen memtable. */
static unsigned runs_to_compact(const struct collector *gc, enum compaction compaction)
{
	const struct run_set *set = gc->index->run_set;
	uint64_t size = memtable_size(gc->index->frozen) / 2; /* estimated size as a run */
	const uint64_t limit = compaction == COMPACT_SMALL ? ITEMS_SIZE : UINT64_MAX;
	unsigned count = 0;

	while (count < set->count && ((set->runs[count]->name.length <= size && size <= limit) ||
				      set->count - count >= RUNS_MAX_WITH_USAGE))
		size += set->runs[count++]->name.length;
	for (unsigned i = count; i < set->count; i++) {
		const enum run_redundancy redundancy = run_redundancy(gc->engine, set->runs[i]);
		size += set->runs[i]->name.length;
		if ((compaction == COMPACT_PURGE && size <= purge_size(gc)) ||
		    (redundancy == RUN_DEGRADED && compaction == COMPACT_REPAIR) ||
		    (redundancy == RUN_ONE_SEGMENT && size <= ITEMS_SIZE &&
		     engine_is_own(set->runs[i]->segment)))
			count = i + 1;
	}
	return count;
}

[[nodiscard]] static int write_version(struct run_writer *writer, struct filter *filter,
				       struct relocation *relocation, struct version *version)
{
	uint8_t value[INODE_SIZE_MAX];
	bool tombstone;
	int r = 0;

	const bool keeps = filter_keeps(filter, version, &tombstone);
	if (tombstone)
		r = run_write(writer, &(struct version){
					      .item = {.key = version->item.key, .tombstone = true},
					      .seq = filter->tombstone_seq});
	if (r < 0 || !keeps)
		return r;
	if (relocation)
		relocate_item(relocation, &version->item, value);
	return run_write(writer, version);
}

/* What a checkpoint does with the frozen memtable and the newest COUNT runs. */
struct job {
	unsigned count;
	bool purges;
	struct relocation *relocation;
	bool yields; /* to an unmount */
};

static bool takes_long(const struct collector *gc, unsigned count)
{
	constexpr int LARGE_TREES = 16;
	uint64_t size = 0;

	for (unsigned i = 0; i < count; i++)
		size += gc->index->run_set->runs[i]->name.length;
	return size / LARGE_TREES > gc->large_size;
}

/* True if in doubt. */
static bool run_may_have(struct collector *gc, struct run *run, struct key key)
{
	struct run_iterator iter;
	struct version version;

	if (!run_reaches(run, key, key))
		return false;
	int r = run_iterator_start(&iter, gc->engine, gc->index->blocks, run,
				   &(struct version_key){.key = key, .seq = UINT64_MAX});
	if (r == 0)
		r = iter.base.next(&iter.base, &version);
	const bool may_have = r < 0 || (r == 1 && key_compare(version.item.key, key) == 0);
	run_iterator_done(&iter);
	return may_have;
}

/* Whether ITEM deletes a directory entry that none of the remaining runs has. */
static bool is_purged(struct collector *gc, const struct job *job, const struct item *item)
{
	const struct run_set *set = gc->index->run_set;

	if (!job->purges || !item->tombstone || key_type(item->key) != ITEM_NAME)
		return false;
	for (unsigned i = job->count; i < set->count; i++) {
		if (run_may_have(gc, set->runs[i], item->key))
			return false;
	}
	return true;
}

[[nodiscard]] static int write_merged(struct collector *gc, struct merge *merge,
				      const struct job *job, struct run **ret)
{
	const bool all = job->count == gc->index->run_set->count;
	struct run_writer writer;
	struct version version;
	struct filter filter;

	int r = filter_start(&filter, gc->read_points, gc->read_point_count, all);
	if (r < 0)
		return r;
	r = run_write_start(&writer, gc->index, job->count);
	if (r == 0)
		r = merge_start(merge);
	while (r == 0 && (r = merge_next(merge, &version)) == 1) {
		filter.all = all || is_purged(gc, job, &version.item);
		gc->purged += filter.tombstone && key_compare(version.item.key, filter.key) != 0;
		r = job->yields && gc_is_interrupted(gc)
			    ? -ECANCELED
			    : write_version(&writer, &filter, job->relocation, &version);
	}
	if (r == 0)
		r = run_write_end(&writer, ret);
	run_write_done(&writer);
	filter_done(&filter);
	return r;
}

/* RET is nullptr if no item survives. */
[[nodiscard]] static int compact(struct collector *gc, const struct job *job, struct run **ret)
{
	const struct version_key first = {.seq = UINT64_MAX};
	struct memtable_iterator frozen;
	struct run_iterator runs[RUNS_MAX];
	struct merge merge = {.inputs = {&frozen.base}, .count = 1};
	unsigned started = 0;
	int r = 0;

	*ret = nullptr;
	memtable_iterator_start(&frozen, gc->index->frozen, (struct key){});
	for (; r == 0 && started < job->count; started++) {
		r = run_iterator_start(&runs[started], gc->engine, nullptr,
				       gc->index->run_set->runs[started], &first);
		merge.inputs[merge.count++] = &runs[started].base;
	}
	if (r == 0)
		r = write_merged(gc, &merge, job, ret);
	while (started > 0)
		run_iterator_done(&runs[--started]);
	return r;
}

/* ---- Publishing ------------------------------------------------------------------------------ */

/* Step 3: durably replaces the frozen memtable and the newest COUNT runs by RUN, if any. */
[[nodiscard]] static int publish(struct collector *gc, struct run *run, unsigned count)
{
	struct memtable *frozen = nullptr;
	struct run_set *set;

	int r = log_commit(gc->log, true, nullptr, nullptr); /* includes relocated data */
	if (r == 0)
		r = run_set_new(run, gc->index->run_set, count, &set);
	if (r < 0)
		return r;
	mutex_lock(&gc->log->lock);
	r = log_prepare_rotation(gc->log);
	if (r == 0) {
		frozen = index_install(gc->index, &set);
		gc->log->replay = gc->frozen_at;
		r = log_rotate(gc->log);
	}
	/* A disk too full for the second header must still get its space back. */
	int second = r == 0 ? log_prepare_rotation(gc->log) : 0;
	if (r == 0 && second == 0)
		second = log_rotate(gc->log);
	mutex_unlock(&gc->log->lock);
	for (unsigned i = 0; frozen && i < count; i++)
		run_cache_drop(gc->index->blocks, engine_segment_number(set->runs[i]->segment),
			       set->runs[i]->block_count);
	memtable_free(frozen);
	run_set_put(set);
	if (r == 0)
		r = log_commit(gc->log, true, nullptr, nullptr);
	if (r == 0)
		report_failure(
			gc->log, second, "the second record of a checkpoint cannot be written",
			"Nothing is lost, but damage to the first one could hide all files. `protofs gc MNT` rewrites both");
	return r;
}

/* ---- Removing ------------------------------------------------------------------------------- */

/* Runs count a shared byte once for each extent. Returns a tighter bound, and sets gc.largest. */
static uint64_t sum_live(struct collector *gc)
{
	uint64_t sum = 0, largest = 0;

	for (const struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		struct engine_segment_info info;
		if (!segment->engine)
			continue;
		engine_segment_info(gc->engine, segment->engine, &info);
		sum += min_u64(segment->live, info.length);
		largest = max_u64(largest,
				  min_u64(segment->live, size_minus(info.length, info.remote)));
	}
	atomic_store(&gc->largest, largest);
	return sum;
}

uint64_t gc_count_live(struct collector *gc)
{
	const struct run_set *set = gc->index->run_set;
	uint64_t size = 0;

	for (struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		segment->live = 0;
		segment->runs_end = 0;
	}
	for (unsigned i = 0; i < set->count; i++) {
		const struct run *run = set->runs[i];
		size += 2 * run->name.length; /* with its second copy */
		for (size_t j = 0; j < run->ref_count; j++) {
			const struct segment_ref *ref = &run->refs[j];
			struct tree_segment *segment = segment_by_number(gc->index, ref->number);
			segment->live += ref->bytes;
			if (ref->end > segment->runs_end)
				segment->runs_end = ref->end;
		}
	}
	const uint64_t sum = sum_live(gc);
	atomic_store(&gc->runs_size, size);
	atomic_store(&gc->live, sum + size);
	return sum + size;
}

bool gc_owns(struct collector *gc, struct engine_segment *segment, struct engine_segment_info *info,
	     const struct tree_segment *known)
{
	if (info->class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&info->uuid)) {
		if (known)
			info->class = known->class;
		else if (info->state == ENGINE_SEGMENT_SEALED) /* not while it is being imported */
			info->class = class_by_format(gc->engine, segment);
	}
	/* After tree_adopt(), the segments of class META belong to the tree. */
	return engine_class_is_tree(info->class) ||
	       (info->class == ENGINE_CLASS_META && index_has_space(gc->index));
}

/* Under log.lock, after gc_count_live(). KNOWN is the segment's table entry, or nullptr. */
static bool is_live(const struct collector *gc, const struct engine_segment_info *info,
		    const struct tree_segment *known)
{
	mutex_assert_held(&gc->log->lock);
	if (info->class == ENGINE_CLASS_TREE_RUN)
		return run_set_has(gc->index->run_set, &info->uuid);
	if (log_is_replayed(gc->log, info->class, &info->uuid))
		return true;
	if (!known)
		return false;
	if (known == gc->log->data || known == gc->log->data_next)
		return true;
	if (atomic_load(&known->staged) > 0)
		return true;
	if (known->live > 0)
		return true;
	return known->last_reference > gc->log->replay.seq;
}

/* If the segment is dead, hides it from readers and returns true. */
static bool detach_if_dead(struct collector *gc, const struct engine_segment_info *info,
			   struct tree_segment *known)
{
	mutex_lock(&gc->log->lock);
	bool live = is_live(gc, info, known);
	mutex_unlock(&gc->log->lock);
	if (live) /* the common case, which must not block appends */
		return false;
	/* A data segment that is being created becomes log.data before data_lock is released. */
	mutex_lock(&gc->log->data_lock);
	mutex_lock(&gc->log->lock);
	live = is_live(gc, info, known);
	if (!live && known)
		segment_detach(gc->index, known);
	mutex_unlock(&gc->log->lock);
	mutex_unlock(&gc->log->data_lock);
	return !live;
}

/* Step 4. */
static void remove_dead_segments(struct collector *gc)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	uint32_t number = 0, at = 0;

	log_mark_resident(gc->log);
	(void)gc_count_live(gc);
	while ((segment = engine_segment_next(gc->engine, number))) {
		number = engine_segment_number(segment);
		engine_segment_info(gc->engine, segment, &info);
		if (info.class == ENGINE_CLASS_LOG || info.class == ENGINE_CLASS_FOREIGN)
			continue;
		struct tree_segment *known = segment_by_uuid(gc->index, &info.uuid, &at);
		/* After a failure, the next checkpoint retries. */
		if (gc_owns(gc, segment, &info, known) && detach_if_dead(gc, &info, known))
			(void)engine_segment_remove(gc->engine, segment);
	}
}

/* ---- Entry points ---------------------------------------------------------------------------- */

int checkpoint(struct collector *gc, enum compaction compaction, struct relocation *relocation)
{
	struct run *run = nullptr;

	mutex_assert_held(&gc->lock);
	int r = begin(gc);
	if (r <= 0)
		return r;
	unsigned count = compaction == COMPACT_ALL ? gc->index->run_set->count
						   : runs_to_compact(gc, compaction);
	const struct job job = {.count = count,
				.purges = compaction == COMPACT_PURGE,
				.relocation = relocation,
				.yields = compaction != COMPACT_SMALL && takes_long(gc, count)};
	/* No crash may leave a run without any log: a mount takes that for damage. */
	r = gc->index->run_set->count == 0 ? log_flush(gc->log) : 0;
	if (r == 0)
		r = compact(gc, &job, &run);
	struct run_set *old = run_set_get(gc->index->run_set);
	if (r == 0)
		r = publish(gc, run, count);
	/* By name, because a restored copy that has lost its first frame is not recognizable. */
	for (unsigned i = 0; r == 0 && i < count; i++)
		run_remove(gc->engine, old->runs[i]);
	run_set_put(old);
	if (r == 0)
		remove_dead_segments(gc);
	/* Remove an unpublished run at once, because the disk may be full. */
	else if (run && !run_set_has(gc->index->run_set, &run->name.uuid))
		run_remove(gc->engine, run);
	run_put(run);
	return r;
}

/* Polls, because a collection writes the checkpoint long before it releases the lock. */
static bool lock_if_due(struct collector *gc)
{
	constexpr int POLL_MS = 2;

	while (checkpoint_is_due(gc)) {
		if (mutex_trylock(&gc->lock))
			return true;
		waiting_begin();
		clock_sleep_ms(POLL_MS);
	}
	return false;
}

int checkpoint_run(struct collector *gc, bool always)
{
	if (gc->log->read_only)
		return -EROFS;
	if (always)
		waiting_lock(&gc->lock);
	else if (!lock_if_due(gc))
		return 0;
	int r = always || checkpoint_is_due(gc) ? checkpoint(gc, COMPACT_NEWEST, nullptr) : 0;
	if (r == -ECANCELED && !always && gc_is_interrupted(gc)) /* the stop writes a smaller one */
		r = 0;
	segments_free_retired(gc->index);
	mutex_unlock(&gc->lock);
	return r;
}

/* Most deleted entries are young. Only if the newest runs have few does the next purge take more. */
int checkpoint_purge(struct collector *gc)
{
	constexpr int GROWTH = 4;

	mutex_lock(&gc->lock);
	const bool all = atomic_load(&gc->runs_size) <= purge_size(gc);
	gc->purged = 0;
	int r = checkpoint(gc, all ? COMPACT_ALL : COMPACT_PURGE, nullptr);
	const bool is_futile = !all && gc->purged < TOMBSTONES_MANY;
	atomic_store(&gc->purge_size, is_futile ? GROWTH * purge_size(gc) : 0);
	if (!all) /* the older runs may have more */
		atomic_fetch_add(&gc->index->deletions, TOMBSTONES_MANY);
	mutex_unlock(&gc->lock);
	return r;
}

int gc_keep_up(struct collector *gc)
{
	if (gc_is_interrupted(gc))
		return -ECANCELED;
	/* The collector thread reports and retries a checkpoint that has failed. */
	if (gc->index->frozen || !(checkpoint_is_due(gc) || checkpoint_is_old(gc, clock_now_ms())))
		return 0;
	return checkpoint_is_ours(gc) ? checkpoint(gc, COMPACT_NEWEST, nullptr) : 0;
}
