/*
 * Pre-zeroes an open part for small commits: an overwrite dirties no filesystem metadata, so its
 * flush is cheaper.
 */
#include "base/compare.h"
#include "base/invariant.h"
#include "engine/part/open_part.h"
#include "engine/part/open_part_blocks.h"

constexpr int MEAN_COMMITS = 16;
constexpr int SLICE_MAX = INTENT_CELLS / 2 * INTENT_CELL_SIZE_MAX;

/* One slice of zeros for all: never written to. */
static const uint8_t *zeros(void)
{
	static alignas(DISK_BLOCK_SIZE)
		uint8_t slice[OPEN_PART_TABLE_WINDOW]; /* .bss, not .rodata */
	return slice;
}

static struct iovec zero_iov(uint64_t size)
{
	/* struct iovec has no const, but the data is only read. */
	union {
		const uint8_t *in;
		void *out;
	} address = {.in = zeros()};
	return (struct iovec){.iov_base = address.out, .iov_len = (size_t)size};
}

void open_part_zero_account(struct open_part *open_part)
{
	const uint64_t own = open_part->commit_to - open_part->commit_from;
	const uint64_t size = open_part->is_record ? own : open_part->commit_to - open_part->placed;

	open_part->commit_size_mean =
		(open_part->commit_size_mean * (MEAN_COMMITS - 1) + own) / MEAN_COMMITS;
	open_part->small_commits = !open_part->is_record && size <= OPEN_PART_SMALL_COMMIT;
	if (open_part->small_commits)
		open_part->zero_credit = min_u64(open_part->zero_credit + OPEN_PART_SMALL_COMMIT,
						 OPEN_PART_ZERO_AHEAD_MAX);
	else
		open_part->zero_credit -=
			min_u64(open_part->zero_credit, open_part_block_ceil(size));
}

static uint64_t zeros_ahead(const struct open_part *open_part)
{
	return min_u64(open_part_ahead(open_part), open_part->zero_credit);
}

static bool table_zeros_wanted(const struct open_part *open_part)
{
	return open_part->table_zeroed < open_part->geometry.table_size &&
	       open_part_table_needed(open_part) +
			       open_part_table_ahead(open_part->table_zeroed) / 2 >
		       open_part->table_zeroed;
}

static bool intent_wanted(const struct open_part *open_part)
{
	return open_part->intent == OPEN_PART_INTENT_ALLOWED &&
	       open_part->entries >= OPEN_PART_INTENT_COMMITS_MIN &&
	       open_part->commit_size_mean < intent_cell_size(&open_part->geometry) &&
	       open_part->accepted <= intent_start(&open_part->geometry);
}

bool open_part_zero_wanted(const struct open_part *open_part)
{
	if (open_part->zeroing || open_part->table_zeroing || !open_part->small_commits ||
	    open_part->zeros_failed)
		return false;
	return intent_wanted(open_part) || table_zeros_wanted(open_part) ||
	       (open_part->zeroed < open_part->capacity &&
		open_part->zeroed < open_part->accepted + zeros_ahead(open_part) / 2);
}

bool open_part_zero_latch(struct open_part *open_part, struct open_part_zeros *ret)
{
	const struct part_geometry *g = &open_part->geometry;

	if (!open_part_zero_wanted(open_part))
		return false;
	if (intent_wanted(open_part)) {
		open_part->intent = OPEN_PART_INTENT_ZEROING;
		open_part->capacity = intent_start(g);
		open_part->zero_whole = true;
		*ret = (struct open_part_zeros){OPEN_PART_ZERO_INTENT, 0,
						(g->data_size - open_part->capacity) / 2};
		return true;
	}
	/* Never into a block that holds entries, or that a commit may be writing now. */
	uint64_t table_from = open_part_block_ceil(open_part_table_needed(open_part));
	if (table_from < open_part->table_zeroed)
		table_from = open_part->table_zeroed;
	if (table_zeros_wanted(open_part) && table_from < g->table_size) {
		*ret = (struct open_part_zeros){
			OPEN_PART_ZERO_TABLE, table_from,
			min_u64(open_part_table_ahead(table_from), g->table_size - table_from)};
		open_part->table_zeroed = table_from;
		open_part->table_zeroing = true;
		return true;
	}
	uint64_t from = open_part_block_ceil(open_part->accepted);
	if (from < open_part->zeroed)
		from = open_part->zeroed;
	if (from >= open_part->accepted + zeros_ahead(open_part) / 2 || from >= open_part->capacity)
		return false;
	*ret = (struct open_part_zeros){
		OPEN_PART_ZERO_DATA, from,
		min_u64(min_u64(OPEN_PART_ZERO_SLICE, zeros_ahead(open_part)),
			open_part->capacity - from)};
	open_part->zeroing = true;
	open_part->zero_whole = open_part_writes_whole(open_part);
	open_part->zero_from = from;
	open_part->zero_to = from + ret->size;
	return true;
}

static uint64_t area_offset(const struct open_part *open_part, const struct open_part_zeros *slice,
			    unsigned half)
{
	if (slice->area == OPEN_PART_ZERO_INTENT)
		return intent_cell_offset(&open_part->geometry, half);
	return slice->area == OPEN_PART_ZERO_TABLE ? part_table_offset(&open_part->geometry, half)
						   : 0;
}

int open_part_zero_write(const struct open_part *open_part, const struct open_part_zeros *slice)
{
	struct disk_job job = {.write_count = slice->area == OPEN_PART_ZERO_DATA ? 1 : 2};
	struct iovec iov[(size_t)SLICE_MAX / OPEN_PART_TABLE_WINDOW];
	int iov_count = 0;

	invariant(slice->size <= SLICE_MAX);
	for (uint64_t done = 0; done < slice->size; done += OPEN_PART_TABLE_WINDOW)
		iov[iov_count++] = zero_iov(min_u64(slice->size - done, OPEN_PART_TABLE_WINDOW));
	for (unsigned i = 0; i < job.write_count; i++)
		job.writes[i] = (struct disk_write){.iov = iov,
						    .iov_count = iov_count,
						    .offset = area_offset(open_part, slice, i) +
							      slice->offset};
	return open_part_write_aside(open_part, &job, 1, open_part->zero_whole);
}

static void note_zeroed(const struct open_part_zeros *slice, uint64_t *zeroed, uint64_t *reserved)
{
	*zeroed = slice->offset + slice->size;
	if (*reserved >= slice->offset && *reserved < *zeroed)
		*reserved = *zeroed;
}

void open_part_zero_done(struct open_part *open_part, const struct open_part_zeros *slice,
			 int result)
{
	open_part->zeroing = open_part->table_zeroing = false;
	/* Only speed is lost: the next commit detects a full or failing disk itself. */
	open_part->zeros_failed = result < 0;
	if (slice->area == OPEN_PART_ZERO_INTENT)
		open_part->intent = result < 0 ? OPEN_PART_INTENT_NEVER : OPEN_PART_INTENT_ZEROED;
	else if (result == 0 && slice->area == OPEN_PART_ZERO_TABLE)
		note_zeroed(slice, &open_part->table_zeroed, &open_part->table_reserved);
	else if (result == 0)
		note_zeroed(slice, &open_part->zeroed, &open_part->reserved);
}
