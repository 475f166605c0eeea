/* Builds the writes to an open part: one commit at a time, and writeback slices ahead of it. */
#include "base/invariant.h"
#include "engine/part/wal.h"
#include "engine/part/wal_blocks.h"

/* ---- Commit --------------------------------------------------------------------------------- */

bool wal_ahead_busy(const struct wal *wal)
{
	return wal->ahead_writing || wal->zeroing || wal->table_zeroing;
}

bool wal_ahead_in_the_way(const struct wal *wal)
{
	uint64_t slot_at = (uint64_t)wal->entries * PART_ENTRY_SIZE;

	if (wal->ahead_writing)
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
		size_t piece = (size_t)wal_min(POOL_CHUNK_SIZE - inside, end - offset);
		iov[iov_count++] = (struct iovec){
			.iov_base = wal->chunks[at / POOL_CHUNK_SIZE] + inside, .iov_len = piece};
		offset += piece;
	}
	return iov_count;
}

void wal_commit_prepare(struct wal *wal)
{
	invariant(wal->accepted > wal->durable && wal->chunk_count > 0 && !wal->ahead_writing);
	wal->commit_from = wal->durable;
	wal->commit_to = wal->accepted;

	/* Full blocks are written from the buffers, and the last partial block from a copy. */
	uint64_t first = wal_block_floor(wal->commit_from);
	uint64_t whole_end = wal_block_floor(wal->commit_to);
	bool ahead = wal->ahead_to > wal->ahead_from;
	uint64_t head_end = ahead ? wal->ahead_from : whole_end;
	uint64_t tail = ahead ? wal->ahead_to : whole_end;

	wal->head_count = add_pieces(wal, first, head_end, wal->iov, 0);
	wal->tail_start = add_pieces(wal, head_end, tail, wal->iov, wal->head_count);
	wal->tail_offset = tail;
	wal->iov_count = add_pieces(wal, tail, whole_end, wal->iov, wal->tail_start);
	if (wal->commit_to > whole_end) {
		size_t rest = (size_t)(wal->commit_to - whole_end);
		wal_copy(wal, wal->block, rest, whole_end);
		memset(wal->block + rest, 0, DISK_BLOCK_SIZE - rest);
		wal->iov[wal->iov_count++] =
			(struct iovec){.iov_base = wal->block, .iov_len = DISK_BLOCK_SIZE};
	}
	if (!ahead) /* one write */
		wal->head_count = wal->tail_start = wal->iov_count;
	/* Further writeback starts after this commit. */
	wal->ahead_from = wal->ahead_to = 0;
	invariant(wal->iov_count <= (int)ARRAY_SIZE(wal->iov));
}

typedef void piece_fn(void *arg, const void *data, size_t size);

/* The committed bytes as they lie in the iovecs, without what pads them to blocks. */
static void each_piece(const struct wal *wal, piece_fn *fn, void *arg)
{
	uint64_t offset = wal_block_floor(wal->commit_from);

	for (int i = 0; i < wal->iov_count; i++) {
		const uint8_t *data = wal->iov[i].iov_base;
		uint64_t end = offset + wal->iov[i].iov_len;
		uint64_t from = offset > wal->commit_from ? offset : wal->commit_from;
		uint64_t to = wal_min(end, wal->commit_to);
		fn(arg, data + (from - offset), (size_t)(to - from));
		offset = end;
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
	size_t skip = (size_t)(wal->commit_from % DISK_BLOCK_SIZE);

	if (wal->iov_count == 1)
		return hash_of((const uint8_t *)wal->iov[0].iov_base + skip, size);
	hash_stream_reset(wal->entry_hash);
	each_piece(wal, hash_piece, wal->entry_hash);
	return hash_stream_sum(wal->entry_hash);
}

void wal_commit_build(struct wal *wal, struct disk_job *job)
{
	uint32_t slot = wal->entries;
	struct part_entry entry = {.offset = wal->start + wal->commit_from,
				   .length = (uint32_t)(wal->commit_to - wal->commit_from),
				   .epoch = wal->epoch,
				   .sequence = (uint64_t)slot + 1,
				   .hash = commit_hash(wal)};
	uint32_t in_block = slot % PART_ENTRIES_PER_BLOCK;
	uint64_t table_block_at = (uint64_t)(slot - in_block) * PART_ENTRY_SIZE;

	if (in_block == 0)
		memset(wal->table_block, 0, DISK_BLOCK_SIZE);
	part_entry_store(wal->table_block + (size_t)in_block * PART_ENTRY_SIZE, &entry, wal->tag);
	wal->table_iov = (struct iovec){.iov_base = wal->table_block, .iov_len = DISK_BLOCK_SIZE};

	*job = (struct disk_job){.file = wal->file};
	if (wal->head_count)
		job->writes[job->write_count++] =
			(struct disk_write){.iov = wal->iov,
					    .iov_count = wal->head_count,
					    .offset = wal_block_floor(wal->commit_from)};
	if (wal->tail_start < wal->iov_count)
		job->writes[job->write_count++] =
			(struct disk_write){.iov = wal->iov + wal->tail_start,
					    .iov_count = wal->iov_count - wal->tail_start,
					    .offset = wal->tail_offset};
	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
		job->writes[job->write_count++] = (struct disk_write){
			.iov = &wal->table_iov,
			.iov_count = 1,
			.offset = part_table_offset(&wal->geometry, copy) + table_block_at};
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

void wal_commit_done(struct wal *wal)
{
	uint64_t size = wal->commit_to - wal->commit_from;
	unsigned unneeded = 0;

	wal->entries++;
	wal->durable = wal->commit_to;
	wal_zero_account(wal, size);
	if (wal->zeroed < wal_block_ceil(wal->durable))
		wal->zeroed = wal_block_ceil(wal->durable);

	wal->buffered = wal->durable - wal->durable % PART_PAGE_SIZE;
	while (unneeded < wal->chunk_count && first_chunk_can_go(wal)) {
		pool_give(wal->pool, wal->chunks[unneeded++]);
		wal->chunk_base += POOL_CHUNK_SIZE;
	}
	wal->chunk_count -= unneeded;
	memmove(wal->chunks, wal->chunks + unneeded, wal->chunk_count * sizeof(wal->chunks[0]));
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
	uint64_t to = wal_min(wal_block_floor(wal->accepted), from + WAL_AHEAD_SLICE);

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
