/*
 * Pre-zeroes an open part for small commits: an overwrite dirties no filesystem metadata, so its
 * flush is cheaper.
 */
#include "base/compare.h"
#include "base/invariant.h"
#include "engine/part/wal.h"
#include "engine/part/wal_blocks.h"

enum { MEAN_COMMITS = 16, SLICE_MAX = INTENT_CELLS / 2 * INTENT_CELL_SIZE_MAX };

/* One slice of zeros for all: never written to. */
static const uint8_t *zeros(void)
{
	static _Alignas(DISK_BLOCK_SIZE) uint8_t slice[WAL_TABLE_WINDOW]; /* .bss, not .rodata */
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

void wal_zero_account(struct wal *wal)
{
	const uint64_t own = wal->commit_to - wal->commit_from;
	const uint64_t size = wal->is_record ? own : wal->commit_to - wal->placed;

	wal->commit_size_mean = (wal->commit_size_mean * (MEAN_COMMITS - 1) + own) / MEAN_COMMITS;
	wal->small_commits = !wal->is_record && size <= WAL_SMALL_COMMIT;
	if (wal->small_commits)
		wal->zero_credit = min_u64(wal->zero_credit + WAL_SMALL_COMMIT, WAL_ZERO_AHEAD_MAX);
	else
		wal->zero_credit -= min_u64(wal->zero_credit, wal_block_ceil(size));
}

static uint64_t zeros_ahead(const struct wal *wal)
{
	return min_u64(wal_ahead(wal), wal->zero_credit);
}

static bool table_zeros_wanted(const struct wal *wal)
{
	return wal->table_zeroed < wal->geometry.table_size &&
	       wal_table_needed(wal) + wal_table_ahead(wal->table_zeroed) / 2 > wal->table_zeroed;
}

static bool intent_wanted(const struct wal *wal)
{
	return wal->intent == WAL_INTENT_ALLOWED && wal->entries >= WAL_INTENT_COMMITS_MIN &&
	       wal->commit_size_mean < intent_cell_size(&wal->geometry) &&
	       wal->accepted <= intent_start(&wal->geometry);
}

bool wal_zero_wanted(const struct wal *wal)
{
	if (wal->zeroing || wal->table_zeroing || !wal->small_commits || wal->zeros_failed)
		return false;
	return intent_wanted(wal) || table_zeros_wanted(wal) ||
	       (wal->zeroed < wal->capacity && wal->zeroed < wal->accepted + zeros_ahead(wal) / 2);
}

bool wal_zero_claim(struct wal *wal, struct wal_zeros *ret)
{
	const struct part_geometry *g = &wal->geometry;

	if (!wal_zero_wanted(wal))
		return false;
	if (intent_wanted(wal)) {
		wal->intent = WAL_INTENT_ZEROING;
		wal->capacity = intent_start(g);
		wal->zero_whole = true;
		*ret = (struct wal_zeros){WAL_ZERO_INTENT, 0, (g->data_size - wal->capacity) / 2};
		return true;
	}
	/* Never into a block that holds entries, or that a commit may be writing now. */
	uint64_t table_from = wal_block_ceil(wal_table_needed(wal));
	if (table_from < wal->table_zeroed)
		table_from = wal->table_zeroed;
	if (table_zeros_wanted(wal) && table_from < g->table_size) {
		*ret = (struct wal_zeros){
			WAL_ZERO_TABLE, table_from,
			min_u64(wal_table_ahead(table_from), g->table_size - table_from)};
		wal->table_zeroed = table_from;
		wal->table_zeroing = true;
		return true;
	}
	uint64_t from = wal_block_ceil(wal->accepted);
	if (from < wal->zeroed)
		from = wal->zeroed;
	if (from >= wal->accepted + zeros_ahead(wal) / 2 || from >= wal->capacity)
		return false;
	*ret = (struct wal_zeros){
		WAL_ZERO_DATA, from,
		min_u64(min_u64(WAL_ZERO_SLICE, zeros_ahead(wal)), wal->capacity - from)};
	wal->zeroing = true;
	wal->zero_whole = wal_writes_whole(wal);
	wal->zero_from = from;
	wal->zero_to = from + ret->size;
	return true;
}

static uint64_t area_offset(const struct wal *wal, const struct wal_zeros *slice, unsigned half)
{
	if (slice->area == WAL_ZERO_INTENT)
		return intent_cell_offset(&wal->geometry, half);
	return slice->area == WAL_ZERO_TABLE ? part_table_offset(&wal->geometry, half) : 0;
}

int wal_zero_write(const struct wal *wal, const struct wal_zeros *slice)
{
	struct disk_job job = {.write_count = slice->area == WAL_ZERO_DATA ? 1 : 2};
	struct iovec iov[(size_t)SLICE_MAX / WAL_TABLE_WINDOW];
	int iov_count = 0;

	invariant(slice->size <= SLICE_MAX);
	for (uint64_t done = 0; done < slice->size; done += WAL_TABLE_WINDOW)
		iov[iov_count++] = zero_iov(min_u64(slice->size - done, WAL_TABLE_WINDOW));
	for (unsigned i = 0; i < job.write_count; i++)
		job.writes[i] =
			(struct disk_write){.iov = iov,
					    .iov_count = iov_count,
					    .offset = area_offset(wal, slice, i) + slice->offset};
	return wal_write_aside(wal, &job, 1, wal->zero_whole);
}

static void note_zeroed(const struct wal_zeros *slice, uint64_t *zeroed, uint64_t *reserved)
{
	*zeroed = slice->offset + slice->size;
	if (*reserved >= slice->offset && *reserved < *zeroed)
		*reserved = *zeroed;
}

void wal_zero_done(struct wal *wal, const struct wal_zeros *slice, int result)
{
	wal->zeroing = wal->table_zeroing = false;
	/* Only speed is lost: the next commit detects a full or failing disk itself. */
	wal->zeros_failed = result < 0;
	if (slice->area == WAL_ZERO_INTENT)
		wal->intent = result < 0 ? WAL_INTENT_NEVER : WAL_INTENT_ZEROED;
	else if (result == 0 && slice->area == WAL_ZERO_TABLE)
		note_zeroed(slice, &wal->table_zeroed, &wal->table_reserved);
	else if (result == 0)
		note_zeroed(slice, &wal->zeroed, &wal->reserved);
}
