/*
 * Pre-zeroes an open part for small commits: an overwrite dirties no filesystem metadata, so its
 * flush is cheaper.
 */
#include "engine/part/wal.h"
#include "engine/part/wal_blocks.h"

/*
 * Each request of zeros changes metadata, and the commit beside it pays for that. So a slice is
 * one request if it lasts for this many commits. Otherwise too many would meet that longer wait.
 */
enum { WHOLE_SLICE_COMMITS_MIN = 160, MEAN_COMMITS = 16 };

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

void wal_zero_account(struct wal *wal, uint64_t size)
{
	wal->commit_size_mean = (wal->commit_size_mean * (MEAN_COMMITS - 1) + size) / MEAN_COMMITS;
	wal->small_commits = size <= WAL_SMALL_COMMIT;
	if (wal->small_commits)
		wal->zero_credit = wal_min(wal->zero_credit + WAL_SMALL_COMMIT, WAL_ZERO_AHEAD_MAX);
	else
		wal->zero_credit -= wal_min(wal->zero_credit, wal_block_ceil(size));
}

static uint64_t zeros_ahead(const struct wal *wal)
{
	return wal_min(wal_ahead(wal), wal->zero_credit);
}

static bool table_zeros_wanted(const struct wal *wal)
{
	return wal->table_zeroed < wal->geometry.table_size &&
	       wal_table_needed(wal) + wal_table_ahead(wal->table_zeroed) / 2 > wal->table_zeroed;
}

bool wal_zero_wanted(const struct wal *wal)
{
	if (wal->zeroing || wal->table_zeroing || !wal->small_commits || wal->zeros_failed)
		return false;
	return table_zeros_wanted(wal) || (wal->zeroed < wal->geometry.data_size &&
					   wal->zeroed < wal->accepted + zeros_ahead(wal) / 2);
}

bool wal_zero_claim(struct wal *wal, uint64_t *ret_offset, uint64_t *ret_size, bool *ret_table)
{
	const struct part_geometry *g = &wal->geometry;

	if (wal->zeroing || wal->table_zeroing || !wal->small_commits || wal->zeros_failed)
		return false;

	/* Never into a block that holds entries, or that a commit may be writing now. */
	uint64_t table_from = wal_block_ceil(wal_table_needed(wal));
	if (table_from < wal->table_zeroed)
		table_from = wal->table_zeroed;
	if (table_zeros_wanted(wal) && table_from < g->table_size) {
		*ret_offset = wal->table_zeroed = table_from;
		*ret_size = wal_min(wal_table_ahead(table_from), g->table_size - table_from);
		*ret_table = true;
		wal->table_zeroing = true;
		return true;
	}
	uint64_t from = wal_block_ceil(wal->accepted);
	if (from < wal->zeroed)
		from = wal->zeroed;
	if (from >= wal->accepted + zeros_ahead(wal) / 2 || from >= g->data_size)
		return false;
	*ret_offset = from;
	*ret_size = wal_min(wal_min(WAL_ZERO_SLICE, zeros_ahead(wal)), g->data_size - from);
	*ret_table = false;
	wal->zeroing = true;
	wal->zero_whole = wal->commit_size_mean <= WAL_ZERO_SLICE / WHOLE_SLICE_COMMITS_MIN;
	wal->zero_from = from;
	wal->zero_to = from + *ret_size;
	return true;
}

int wal_zero_write(const struct wal *wal, uint64_t offset, uint64_t size, bool table)
{
	char path[DISK_PATH_MAX];
	struct disk_file *file;
	struct iovec iov[WAL_ZERO_SLICE / WAL_TABLE_WINDOW];
	int iov_count = 0;

	for (uint64_t done = 0; done < size;) {
		uint64_t piece = wal_min(size - done, WAL_TABLE_WINDOW);
		iov[iov_count++] = zero_iov(piece);
		done += piece;
	}
	part_path(PART_DATA, &wal->segment, wal->start, path);
	const unsigned whole = wal->zero_whole ? DISK_WRITE_WHOLE : 0;
	int r = disk_open(wal->disk, path, DISK_WRITE | DISK_DIRECT | whole, &file);
	if (r < 0)
		return r;
	struct disk_job job = {.file = file, .write_count = 1};
	job.writes[0] = (struct disk_write){.iov = iov, .iov_count = iov_count, .offset = offset};
	if (table) {
		job.write_count = PART_TABLE_COPIES;
		for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
			job.writes[copy] = (struct disk_write){
				.iov = iov,
				.iov_count = iov_count,
				.offset = part_table_offset(&wal->geometry, copy) + offset};
	}
	r = disk_commit(wal->disk, &job, 1);
	disk_close(file);
	return r;
}

void wal_zero_done(struct wal *wal, uint64_t offset, uint64_t size, bool table, int result)
{
	if (table)
		wal->table_zeroing = false;
	else
		wal->zeroing = false;
	if (result < 0) {
		/* Only speed is lost: the next commit detects a full or failing disk itself. */
		wal->zeros_failed = true;
		return;
	}
	if (table) {
		wal->table_zeroed = offset + size;
		if (wal->table_reserved >= offset && wal->table_reserved < wal->table_zeroed)
			wal->table_reserved = wal->table_zeroed;
		return;
	}
	wal->zeroed = offset + size;
	if (wal->reserved >= offset && wal->reserved < wal->zeroed)
		wal->reserved = wal->zeroed;
}
