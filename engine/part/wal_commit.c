/* Builds the writes to an open part: one commit at a time, checkpoints, and writeback slices. */
#include <errno.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "engine/part/list.h"
#include "engine/part/wal.h"
#include "engine/part/wal_blocks.h"

/* ---- Commit --------------------------------------------------------------------------------- */

static bool fits_record(const struct wal *wal)
{
	return wal->intent == WAL_INTENT_ACTIVE &&
	       wal->entries - wal->placed_entries < INTENT_CELLS &&
	       PART_ENTRY_SIZE + wal->accepted - wal->durable <= intent_cell_size(&wal->geometry) &&
	       wal->accepted - wal->placed <= WAL_UNPLACED_MAX;
}

bool wal_ahead_busy(const struct wal *wal)
{
	return wal->ahead_writing || wal->zeroing || wal->table_zeroing || wal->checkpointing ||
	       wal->intent == WAL_INTENT_ZEROING;
}

bool wal_ahead_in_the_way(const struct wal *wal)
{
	uint64_t slot_at = (uint64_t)wal->entries * PART_ENTRY_SIZE;

	if (wal->ahead_writing || (wal->checkpointing && !fits_record(wal)))
		return true;
	if (wal->table_zeroing && wal_block_floor(slot_at) + DISK_BLOCK_SIZE > wal->table_zeroed)
		return true;
	return wal->zeroing && wal_block_ceil(wal->accepted) > wal->zero_from &&
	       wal_block_floor(wal->durable) < wal->zero_to;
}

/* Adds the chunks' memory of [OFFSET, END) to IOV; returns the new count. */
static int add_pieces(const struct wal *wal, uint64_t offset, uint64_t end, struct iovec *iov,
		      int iov_count)
{
	while (offset < end) {
		uint64_t at = offset - wal->chunk_base;
		size_t inside = (size_t)(at % POOL_CHUNK_SIZE);
		size_t piece = (size_t)min_u64(POOL_CHUNK_SIZE - inside, end - offset);
		iov[iov_count++] = (struct iovec){
			.iov_base = wal->chunks[at / POOL_CHUNK_SIZE] + inside, .iov_len = piece};
		offset += piece;
	}
	return iov_count;
}

/* Fills the last block of SIZE bytes with zeros. */
static struct iovec padded(uint8_t *blocks, size_t size)
{
	const struct iovec iov = {.iov_base = blocks, .iov_len = (size_t)wal_block_ceil(size)};

	memset(blocks + size, 0, iov.iov_len - size);
	return iov;
}

static void prepare_record(struct wal *wal)
{
	const size_t size = (size_t)(wal->commit_to - wal->commit_from);

	wal_copy(wal, wal->block + PART_ENTRY_SIZE, size, wal->commit_from);
	wal->iov[0] = padded(wal->block, PART_ENTRY_SIZE + size);
	wal->iov_count = 1;
	wal->iov_skip = PART_ENTRY_SIZE;
}

/* Full blocks are written from the buffers, and the last partial block from a copy. */
static void prepare_in_place(struct wal *wal)
{
	uint64_t first = wal_block_floor(wal->placed);
	uint64_t whole_end = wal_block_floor(wal->commit_to);
	bool ahead = wal->ahead_to > wal->ahead_from;
	uint64_t head_end = ahead ? wal->ahead_from : whole_end;
	uint64_t tail = ahead ? wal->ahead_to : whole_end;

	wal->iov_skip = (size_t)(wal->commit_from - first);
	wal->head_count = add_pieces(wal, first, head_end, wal->iov, 0);
	wal->tail_start = add_pieces(wal, head_end, tail, wal->iov, wal->head_count);
	wal->tail_offset = tail;
	wal->iov_count = add_pieces(wal, tail, whole_end, wal->iov, wal->tail_start);
	if (wal->commit_to > whole_end) {
		size_t rest = (size_t)(wal->commit_to - whole_end);
		wal_copy(wal, wal->block, rest, whole_end);
		wal->iov[wal->iov_count++] = padded(wal->block, rest);
	}
	if (!ahead) /* one write */
		wal->head_count = wal->tail_start = wal->iov_count;
	/* Further writeback starts after this commit. */
	wal->ahead_from = wal->ahead_to = 0;
	invariant(wal->iov_count <= (int)ARRAY_SIZE(wal->iov));
}

void wal_commit_prepare(struct wal *wal)
{
	invariant(wal->accepted > wal->durable && wal->chunk_count > 0 && !wal->ahead_writing);
	wal->commit_from = wal->durable;
	wal->commit_to = wal->accepted;
	wal->announces = wal->intent >= WAL_INTENT_ZEROED;
	wal->is_record = fits_record(wal);
	if (wal->is_record)
		prepare_record(wal);
	else
		prepare_in_place(wal);
}

typedef void piece_fn(void *arg, const void *data, size_t size);

/* The committed bytes as they lie in the iovecs, without what pads them to blocks. */
static void each_piece(const struct wal *wal, piece_fn *fn, void *arg)
{
	size_t skip = wal->iov_skip, left = (size_t)(wal->commit_to - wal->commit_from);

	for (const struct iovec *iov = wal->iov; left > 0; iov++) {
		const size_t skipped = (size_t)min_u64(skip, iov->iov_len);
		const size_t size = (size_t)min_u64(left, iov->iov_len - skipped);

		fn(arg, (const uint8_t *)iov->iov_base + skipped, size);
		skip -= skipped;
		left -= size;
	}
}

static void hash_piece(void *arg, const void *data, size_t size)
{
	hash_stream_update(arg, data, size);
}

static void sum_piece(void *arg, const void *data, size_t size)
{
	part_checksums_feed(arg, data, size);
}

static struct hash commit_hash(const struct wal *wal)
{
	size_t size = (size_t)(wal->commit_to - wal->commit_from);

	if (wal->iov_count == 1)
		return hash_of((const uint8_t *)wal->iov[0].iov_base + wal->iov_skip, size);
	hash_stream_reset(wal->entry_hash);
	each_piece(wal, hash_piece, wal->entry_hash);
	return hash_stream_sum(wal->entry_hash);
}

/* The offset in a table of the first block that lacks entries. */
static uint64_t slots_start(const struct wal *wal)
{
	return wal_block_floor((uint64_t)wal->placed_entries * PART_ENTRY_SIZE);
}

static size_t slots_used(const struct wal *wal)
{
	return (size_t)((uint64_t)wal->entries * PART_ENTRY_SIZE - slots_start(wal));
}

static void add_tables(const struct wal *wal, const struct iovec *slots, struct disk_job *job)
{
	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
		job->writes[job->write_count++] = (struct disk_write){
			.iov = slots,
			.iov_count = 1,
			.offset = part_table_offset(&wal->geometry, copy) + slots_start(wal)};
}

void wal_commit_build(struct wal *wal, struct disk_job *job)
{
	uint32_t slot = wal->entries;
	struct part_entry entry = {.offset = wal->start + wal->commit_from,
				   .length = (uint32_t)(wal->commit_to - wal->commit_from),
				   .epoch = wal->epoch,
				   .sequence = (uint64_t)slot + 1,
				   .hash = commit_hash(wal),
				   .intent = wal->announces};

	*job = (struct disk_job){.file = wal->file};
	if (wal->is_record) {
		part_entry_store(wal->block, &entry, wal->tag);
		job->writes[job->write_count++] =
			(struct disk_write){.iov = wal->iov,
					    .iov_count = 1,
					    .offset = intent_cell_offset(&wal->geometry, slot)};
		return;
	}
	if (wal->head_count)
		job->writes[job->write_count++] =
			(struct disk_write){.iov = wal->iov,
					    .iov_count = wal->head_count,
					    .offset = wal_block_floor(wal->placed)};
	if (wal->tail_start < wal->iov_count)
		job->writes[job->write_count++] =
			(struct disk_write){.iov = wal->iov + wal->tail_start,
					    .iov_count = wal->iov_count - wal->tail_start,
					    .offset = wal->tail_offset};
	part_entry_store(wal->slots + slots_used(wal), &entry, wal->tag);
	wal->table_iov = padded(wal->slots, slots_used(wal) + PART_ENTRY_SIZE);
	add_tables(wal, &wal->table_iov, job);
}

void wal_commit_checksum(struct wal *wal)
{
	each_piece(wal, sum_piece, wal->sums);
}

/*
 * Replication and followers read freshly committed bytes, which a direct write leaves uncached. So
 * the last durable chunk is kept while the pool has plenty.
 */
static bool first_chunk_can_go(const struct wal *wal)
{
	const uint64_t end = wal->chunk_base + POOL_CHUNK_SIZE;

	if (end > wal->buffered)
		return false;
	return end + POOL_CHUNK_SIZE <= wal->buffered ||
	       pool_bytes(wal->pool) > (uint64_t)POOL_CHUNKS_MAX / 4 * POOL_CHUNK_SIZE;
}

static void note_placed(struct wal *wal, uint64_t to, uint32_t entries)
{
	const uint64_t buffered = to - to % PART_PAGE_SIZE, old_start = slots_start(wal);
	unsigned unneeded = 0;

	wal->placed = to;
	wal->placed_entries = entries;
	if (slots_start(wal) > old_start)
		memmove(wal->slots, wal->slots + (slots_start(wal) - old_start), slots_used(wal));
	if (wal->zeroed < wal_block_ceil(to))
		wal->zeroed = wal_block_ceil(to);

	if (wal->tail)
		memmove(wal->tail, wal->tail + (buffered - wal->buffered),
			(size_t)(wal->durable - buffered));
	wal->buffered = buffered;
	while (unneeded < wal->chunk_count && first_chunk_can_go(wal)) {
		pool_give(wal->pool, wal->chunks[unneeded++]);
		wal->chunk_base += POOL_CHUNK_SIZE;
	}
	wal->chunk_count -= unneeded;
	memmove(wal->chunks, wal->chunks + unneeded, wal->chunk_count * sizeof(wal->chunks[0]));
}

void wal_commit_done(struct wal *wal)
{
	wal_zero_account(wal);
	if (wal->is_record)
		memcpy(wal->slots + slots_used(wal), wal->block, PART_ENTRY_SIZE);
	wal->entries++;
	wal->durable = wal->commit_to;
	if (!wal->is_record)
		note_placed(wal, wal->durable, wal->entries);
	if (wal->announces)
		wal->intent = WAL_INTENT_ACTIVE;
	wal->is_record = false;
}

/* ---- Checkpoint ----------------------------------------------------------------------------- */

bool wal_checkpoint_wanted(const struct wal *wal)
{
	return !wal->checkpointing && (wal->entries - wal->placed_entries >= INTENT_CELLS / 4 * 3 ||
				       wal->durable - wal->placed >= WAL_UNPLACED_MAX / 3 * 2);
}

int wal_checkpoint_claim(struct wal *wal, struct wal_checkpoint *ret)
{
	const uint64_t from = wal_block_floor(wal->placed);
	const uint64_t copied = wal->chunk_count ? wal_block_floor(wal->durable - 1) : from;
	const size_t size = (size_t)(wal->durable - copied), used = slots_used(wal);
	uint8_t *copy = aligned_alloc(DISK_BLOCK_SIZE,
				      (size_t)(wal_block_ceil(size) + wal_block_ceil(used)));

	if (!copy)
		return -ENOMEM;
	*ret = (struct wal_checkpoint){.to = wal->durable,
				       .entries = wal->entries,
				       .whole = wal_writes_whole(wal),
				       .copy = copy};
	int count = add_pieces(wal, from, copied, ret->iov, 0);
	wal_copy(wal, copy, size, copied);
	ret->iov[count++] = padded(copy, size);
	ret->jobs[0] =
		(struct disk_job){.writes = {{.iov = ret->iov, .iov_count = count, .offset = from}},
				  .write_count = 1,
				  .no_flush = true};
	ret->table_iov = padded(memcpy(copy + wal_block_ceil(size), wal->slots, used), used);
	add_tables(wal, &ret->table_iov, &ret->jobs[1]);
	wal->checkpointing = true;
	return 0;
}

void wal_checkpoint_done(struct wal *wal, struct wal_checkpoint *checkpoint, int result)
{
	wal->checkpointing = false;
	if (result == 0)
		note_placed(wal, checkpoint->to, checkpoint->entries);
	free(checkpoint->copy);
}

int wal_write_aside(const struct wal *wal, struct disk_job *jobs, size_t count, bool whole)
{
	const unsigned flags = DISK_WRITE | DISK_DIRECT | (whole ? DISK_WRITE_WHOLE : 0);
	struct disk_file *file = NULL;

	int r = part_file_open(wal->disk, PART_DATA, &wal->segment, wal->start, flags, &file);
	for (size_t i = 0; r == 0 && i < count; i++) {
		jobs[i].file = file;
		r = disk_commit(wal->disk, &jobs[i], 1);
	}
	disk_close(file);
	return r;
}

/* ---- Data ahead of their commit ------------------------------------------------------------- */

/* The next slice starts after the previous one, or after the commit in flight. */
static uint64_t ahead_start(const struct wal *wal, bool committing)
{
	if (wal->ahead_to > wal->ahead_from)
		return wal->ahead_to;
	return wal_block_ceil(committing ? wal->commit_to : wal->durable);
}

bool wal_data_ahead_wanted(const struct wal *wal, bool committing)
{
	return !wal->ahead_writing && !wal->zeroing &&
	       wal->accepted >= ahead_start(wal, committing) + WAL_AHEAD_MIN;
}

void wal_data_ahead_claim(struct wal *wal, bool committing, struct disk_job *job)
{
	uint64_t from = ahead_start(wal, committing);
	uint64_t to = min_u64(wal_block_floor(wal->accepted), from + WAL_AHEAD_SLICE);

	*job = (struct disk_job){.file = wal->file, .write_count = 1, .no_flush = true};
	job->writes[0] =
		(struct disk_write){.iov = wal->ahead_iov,
				    .iov_count = add_pieces(wal, from, to, wal->ahead_iov, 0),
				    .offset = from};
	wal->ahead_size = to - from;
	wal->ahead_writing = true;
}

void wal_data_ahead_done(struct wal *wal, const struct disk_job *job, int result)
{
	wal->ahead_writing = false;
	if (result < 0)
		return; /* the caller poisons the part */
	if (wal->ahead_to == wal->ahead_from)
		wal->ahead_from = job->writes[0].offset;
	wal->ahead_to = job->writes[0].offset + wal->ahead_size;
}
