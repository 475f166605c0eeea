/*
 * Divides the free space of the disk. A use may take only what lies to the right of its mark:
 *
 *   | reserve file | working space | promised by fallocate | headroom |  rest
 *   ^ deletions    ^ collector     ^ USE_PROMISED          ^ USE_OVERWRITE
 *                                                                     ^ USE_GROWTH
 *
 * Files cannot grow into the headroom, so overwrites that have used it up leave garbage to collect.
 */
#include <errno.h>

#include "engine/budget.h"
#include "engine/resident.h"
#include "tree/gc/collector.h"

constexpr int CREDIT_MAX = 16 << 20; /* the most that is granted between two checks of the disk */
constexpr int OVERHEAD_SIZE =
	512 << 10; /* preallocation of the segments that a checkpoint starts */

/* What a full compaction writes before it frees anything. */
static uint64_t compaction_size(struct collector *gc)
{
	return atomic_load(&gc->runs_size) + 2 * atomic_load(&gc->index->memtable_size) +
	       OVERHEAD_SIZE;
}

/* The size of disk for which space is set aside. Without eviction, it suits the existing segments. */
static uint64_t scale_of(struct collector *gc, uint64_t total, uint64_t available)
{
	constexpr int SEGMENTS = 64;
	const uint64_t least = engine_evicts(gc->engine) ? 0 : SEGMENTS * atomic_load(&gc->largest);

	return max_u64(disk_scale(total, available), min_u64(least, total));
}

/* Enough to empty any segment, also a larger one that was written on another disk. */
static uint64_t victims_size(struct collector *gc, uint64_t total)
{
	const uint64_t segment = data_segment_max(total);
	return segment + max_u64(segment, min_u64(atomic_load(&gc->largest), total / 8));
}

static uint64_t thick_size(struct collector *gc)
{
	return size_minus(atomic_load(&gc->promised), atomic_load(&gc->thin));
}

/* The promised bytes that have disk space. If the store evicts, that makes room for the rest. */
static uint64_t backed_size(struct collector *gc)
{
	return engine_evicts(gc->engine) ? min_u64(thick_size(gc), atomic_load(&gc->backed_max))
					 : atomic_load(&gc->promised);
}

/* With the metadata and checksum tables that the promised bytes will need. */
static uint64_t promised_size(struct collector *gc, uint64_t total)
{
	const uint64_t size = backed_size(gc);
	return size + size / 64 + size / data_segment_max(total) * (OVERHEAD_SIZE / 2);
}

/* The free bytes that USE must leave. */
static uint64_t floor_of(struct collector *gc, enum space_use use, uint64_t total)
{
	return files_size(gc->files) + compaction_size(gc) +
	       max_u64(victims_size(gc, total), atomic_load(&gc->step_left)) +
	       (use == USE_PROMISED ? 0 : promised_size(gc, total)) +
	       (use == USE_GROWTH ? data_segment_max(total) : 0);
}

static int64_t spare_for(struct collector *gc, enum space_use use)
{
	uint64_t total;
	const uint64_t own = engine_disk_unreserved(gc->engine, &total);
	const uint64_t available = majority_limit(gc, own, &total);
	const uint64_t floor = floor_of(gc, use, scale_of(gc, total, available));

	if (use == USE_GROWTH)
		engine_limit_leave(gc->engine, floor);
	/* Overwrites and the collector may borrow from free_min, as they do from the headroom. */
	const uint64_t others = use == USE_GROWTH ? engine_free_min_unevicted(gc->engine) : 0;
	const uint64_t usable = min_u64(size_minus(own, others), available);
	const int64_t spare = (int64_t)min_u64(usable, INT64_MAX) - (int64_t)floor;
	if (available < own && spare < atomic_load(&gc->credit))
		atomic_store(&gc->credit, 0);
	return spare;
}

bool free_space_fits_majority(struct collector *gc, enum space_use use, uint64_t size)
{
	uint64_t total;
	const uint64_t own = engine_disk_unreserved(gc->engine, &total);
	const uint64_t available = majority_limit(gc, own, &total);

	return size <= size_minus(atomic_load(&gc->majority_room),
				  floor_of(gc, use, scale_of(gc, total, available)));
}

/*
 * Gives the promises and MORE bytes their space, or returns false. If those of an earlier mount do not
 * fit, as on a smaller disk, half of the space stays for other files.
 */
static bool back_promises(struct collector *gc, uint64_t more)
{
	const uint64_t backed = backed_size(gc);
	const int64_t left =
		(int64_t)(backed + engine_cache_borrowed(gc->engine)) + spare_for(gc, USE_GROWTH);
	const uint64_t room = left > 0 ? (uint64_t)left : 0;
	const bool fits = thick_size(gc) + more <= room;

	if (fits || backed == 0)
		atomic_store(&gc->backed_max, thick_size(gc) <= room ? room : room / 2);
	return fits;
}

int64_t free_space_for(struct collector *gc, enum space_use use)
{
	if (thick_size(gc) > 0 && backed_size(gc) == 0)
		(void)back_promises(gc, 0);
	return spare_for(gc, use);
}

int free_space_check_promise(struct collector *gc, uint64_t size, bool *thin)
{
	if (!engine_evicts(gc->engine))
		return free_space_check(gc, USE_GROWTH, size);
	if (size > size_minus(BUCKET_FREE_SIZE, atomic_load(&gc->promised)))
		return -ENOSPC;
	*thin = *thin || !back_promises(gc, size);
	return free_space_check(gc, USE_GROWTH, 1);
}

bool free_space_is_exhausted(struct collector *gc)
{
	return free_space_for(gc, USE_GROWTH) < FULL_SIZE;
}

bool free_space_fits_checkpoint(struct collector *gc)
{
	return free_space_for(gc, USE_PROMISED) >= 0;
}

bool free_space_debit(struct collector *gc, uint64_t size)
{
	return atomic_fetch_sub(&gc->credit, (int64_t)size) >= (int64_t)size;
}

int free_space_check(struct collector *gc, enum space_use use, uint64_t size)
{
	const int64_t spare = free_space_for(gc, use);
	const bool fits = spare >= (int64_t)size && !atomic_load(&gc->majority_is_pending);
	const uint64_t more = fits && use == USE_GROWTH ? ((uint64_t)spare - size) / 2 : 0;

	atomic_store(&gc->credit, (int64_t)min_u64(more, CREDIT_MAX));
	return fits ? 0 : -ENOSPC;
}

uint64_t free_space_without(struct collector *gc, uint64_t garbage)
{
	const uint64_t disk_max = engine_disk_max(gc->engine);

	if (gc->log->options->member) /* another member may have a smaller disk */
		return 0;
	const int64_t spare =
		free_space_for(gc, USE_GROWTH) + (int64_t)engine_cache_borrowed(gc->engine);
	const uint64_t unused = spare < 0 ? size_minus(garbage, (uint64_t)-spare)
					  : garbage + (uint64_t)spare;
	if (disk_max == 0)
		return unused;
	const uint64_t used = size_minus(census_stored(gc) + census_others(gc), garbage);
	return min_u64(unused, size_minus(disk_max, used));
}

struct budget free_space_budget(struct collector *gc)
{
	constexpr int STEP_SEGMENTS = 8;
	constexpr int STEP_COMPACTIONS = 16;
	struct engine_stats stats;

	engine_stats(gc->engine, &stats);
	const uint64_t available = majority_limit(gc, stats.disk_available, &stats.disk_total);
	const uint64_t total = scale_of(gc, stats.disk_total, available);
	const uint64_t segment = data_segment_max(total);
	const uint64_t compaction = compaction_size(gc);
	const uint64_t usable =
		size_minus(available, files_size(gc->files) + compaction + segment / 4);
	/* Leave half to the writers, and copy enough to outweigh the compaction. */
	const uint64_t wanted =
		min_u64(max_u64(usable / 2, victims_size(gc, total)),
			max_u64(STEP_SEGMENTS * segment, STEP_COMPACTIONS * compaction));
	/* Under disk_max, eviction makes space while a victim is being copied. */
	const bool evicts = stats.disk_max &&
			    size_minus(stats.disk_max, stats.disk_used) < usable &&
			    available == stats.disk_available;
	/* Followers keep their reserve files for metadata. */
	const uint64_t utmost =
		min_u64(engine_disk_with_reserve(gc->engine), atomic_load(&gc->majority_room));

	return (struct budget){
		.step = min_u64(usable, wanted),
		.single = evicts ? UINT64_MAX : usable,
		.reserve = size_minus(utmost, compaction + OVERHEAD_SIZE),
	};
}

/* A small store keeps a small reserve, whatever the size of its disk. */
void free_space_size_reserve(struct collector *gc)
{
	constexpr int STORED_SHARE = 16;
	uint64_t total;
	const uint64_t available = engine_disk_available(gc->engine, &total);
	const uint64_t segment = data_segment_max(scale_of(gc, total, available));

	engine_reserve_set(gc->engine, compaction_size(gc) +
					       min_u64(segment, census_stored(gc) / STORED_SHARE));
}
