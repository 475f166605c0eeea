/*
 * Estimates the usage from what is in memory: the last census, corrected by the change of the totals.
 * A log may have neither. The runs' block indexes and references then stand in.
 */
#include "tree/gc/collector.h"

constexpr int FILE_ITEMS_SIZE =
	168; /* in a run: an inode with one extent, and a name of 15 bytes */

static uint64_t size_of_runs(const struct run_set *set)
{
	uint64_t size = 0;

	for (unsigned i = 0; i < set->count; i++)
		size += 2 * set->runs[i]->name.length;
	return size;
}

struct metadata_size estimate_metadata(struct tree_index *index)
{
	rwlock_rdlock(&index->lock);
	const struct metadata_size size = {
		.runs = size_of_runs(index->run_set),
		.memtables = (index->memtable ? memtable_size(index->memtable) : 0) +
			     (index->frozen ? memtable_size(index->frozen) : 0)};
	rwlock_unlock(&index->lock);
	return size;
}

/* Counts the inodes of RUN above *SEEN, and advances that. Their numbers are mostly consecutive. */
static uint64_t guess_files(const struct run *run, uint64_t *seen)
{
	constexpr int LARGE_FILE_CHUNKS = 16;
	uint64_t files = 0;

	for (size_t i = 0; i < run->block_count; i++) {
		const struct key first = run->blocks[i].first.key;
		const struct key next = i + 1 < run->block_count ? run->blocks[i + 1].first.key
								 : run->last;
		if (next.object <= *seen || next.object >= TREE_NESTED)
			continue;
		const uint64_t numbers = size_minus(next.object, max_u64(first.object, *seen));
		if (numbers <= run->blocks[i].size / INODE_HEADER_SIZE)
			files += numbers;
		else if (key_type(first) == ITEM_MAP && key_rest(first) >= LARGE_FILE_CHUNKS)
			files++;
		else
			files += run->blocks[i].size / FILE_ITEMS_SIZE;
		*seen = next.object;
	}
	return files;
}

/* Takes every version in the runs for live. */
static struct census_record guess_from_runs(struct tree_index *index)
{
	uint64_t seen = TREE_TOP;

	rwlock_rdlock(&index->lock);
	struct run_set *set = run_set_get(index->run_set);
	rwlock_unlock(&index->lock);
	struct census_record guess = {.metadata = size_of_runs(set)};
	for (unsigned i = set->count; i-- > 0;) {
		const struct run *run = set->runs[i];
		guess.totals.files += guess_files(run, &seen);
		for (size_t j = 0; j < run->ref_count; j++) {
			guess.totals.allocated += run->refs[j].bytes;
			guess.live += min_u64(run->refs[j].bytes, run->refs[j].end);
		}
	}
	run_set_put(set);
	guess.live += guess.metadata;
	return guess;
}

/* The part of BYTES that remains when an amount falls from BEFORE to NOW. */
static uint64_t scale_down(uint64_t bytes, uint64_t before, uint64_t now)
{
	if (now >= before)
		return bytes;
	return (uint64_t)((double)min_u64(bytes, INT64_MAX) * ((double)now / (double)before));
}

/* Growth counts as live. So does what was deleted, if a snapshot or a victim may hold it. */
static void advance(struct census_record *census, struct totals now, bool has_snapshots)
{
	const struct totals before = census->totals;
	const uint64_t present = size_minus(census->live, census->only_snapshots);
	const uint64_t data = size_minus(present, census->metadata);
	const uint64_t deleted =
		size_minus(data, scale_down(data, before.allocated, now.allocated));
	const uint64_t added = size_minus(now.allocated, before.allocated) +
			       size_minus(now.files, before.files) * 2 * FILE_ITEMS_SIZE;

	census->only_snapshots = has_snapshots ? census->only_snapshots + deleted : 0;
	census->live = present - deleted + added + census->only_snapshots;
	census->totals = now;
}

struct census_record estimate_census(struct collector *gc, uint64_t stored)
{
	struct census_record census = log_census(gc->log);
	const struct totals now = log_totals(gc->log);
	int64_t unused;

	if (census.time_s == 0)
		census = guess_from_runs(gc->index);
	if (totals_are_known(now))
		advance(&census, now,
			snapshots_count(gc->index, &unused) > 0 || atomic_load(&gc->keeps_victims));
	census.live = min_u64(census.live, stored);
	census.only_snapshots = min_u64(census.only_snapshots, census.live);
	return census;
}
