/* Builds the writes to an open part: one commit at a time, checkpoints, and writeback slices. */
#include <errno.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "engine/part/list.h"
#include "engine/part/open_part.h"
#include "engine/part/open_part_blocks.h"

/* ---- Commit --------------------------------------------------------------------------------- */

static bool fits_record(const struct open_part *open_part)
{
	return open_part->intent == OPEN_PART_INTENT_ACTIVE &&
	       open_part->entries - open_part->placed_entries < INTENT_CELLS &&
	       PART_ENTRY_SIZE + open_part->accepted - open_part->durable <=
		       intent_cell_size(&open_part->geometry) &&
	       open_part->accepted - open_part->placed <= OPEN_PART_UNPLACED_MAX;
}

bool open_part_ahead_busy(const struct open_part *open_part)
{
	return open_part->ahead_writing || open_part->zeroing || open_part->table_zeroing ||
	       open_part->checkpointing || open_part->intent == OPEN_PART_INTENT_ZEROING;
}

bool open_part_ahead_in_the_way(const struct open_part *open_part)
{
	uint64_t slot_at = (uint64_t)open_part->entries * PART_ENTRY_SIZE;

	if (open_part->ahead_writing || (open_part->checkpointing && !fits_record(open_part)))
		return true;
	if (open_part->table_zeroing &&
	    open_part_block_floor(slot_at) + DISK_BLOCK_SIZE > open_part->table_zeroed)
		return true;
	return open_part->zeroing &&
	       open_part_block_ceil(open_part->accepted) > open_part->zero_from &&
	       open_part_block_floor(open_part->durable) < open_part->zero_to;
}

/* Adds the chunks' memory of [OFFSET, END) to IOV; returns the new count. */
static int add_pieces(const struct open_part *open_part, uint64_t offset, uint64_t end,
		      struct iovec *iov, int iov_count)
{
	while (offset < end) {
		uint64_t at = offset - open_part->chunk_base;
		size_t inside = (size_t)(at % POOL_CHUNK_SIZE);
		size_t piece = (size_t)min_u64(POOL_CHUNK_SIZE - inside, end - offset);
		iov[iov_count++] =
			(struct iovec){.iov_base = open_part->chunks[at / POOL_CHUNK_SIZE] + inside,
				       .iov_len = piece};
		offset += piece;
	}
	return iov_count;
}

/* Fills the last block of SIZE bytes with zeros. */
static struct iovec padded(uint8_t *blocks, size_t size)
{
	const struct iovec iov = {.iov_base = blocks,
				  .iov_len = (size_t)open_part_block_ceil(size)};

	memset(blocks + size, 0, iov.iov_len - size);
	return iov;
}

static void prepare_record(struct open_part *open_part)
{
	const size_t size = (size_t)(open_part->commit_to - open_part->commit_from);

	open_part_copy(open_part, open_part->block + PART_ENTRY_SIZE, size, open_part->commit_from);
	open_part->iov[0] = padded(open_part->block, PART_ENTRY_SIZE + size);
	open_part->iov_count = 1;
	open_part->iov_skip = PART_ENTRY_SIZE;
}

/* Full blocks are written from the buffers, and the last partial block from a copy. */
static void prepare_in_place(struct open_part *open_part)
{
	uint64_t first = open_part_block_floor(open_part->placed);
	uint64_t whole_end = open_part_block_floor(open_part->commit_to);
	bool ahead = open_part->ahead_to > open_part->ahead_from;
	uint64_t head_end = ahead ? open_part->ahead_from : whole_end;
	uint64_t tail = ahead ? open_part->ahead_to : whole_end;

	open_part->iov_skip = (size_t)(open_part->commit_from - first);
	open_part->head_count = add_pieces(open_part, first, head_end, open_part->iov, 0);
	open_part->tail_start =
		add_pieces(open_part, head_end, tail, open_part->iov, open_part->head_count);
	open_part->tail_offset = tail;
	open_part->iov_count =
		add_pieces(open_part, tail, whole_end, open_part->iov, open_part->tail_start);
	if (open_part->commit_to > whole_end) {
		size_t rest = (size_t)(open_part->commit_to - whole_end);
		open_part_copy(open_part, open_part->block, rest, whole_end);
		open_part->iov[open_part->iov_count++] = padded(open_part->block, rest);
	}
	if (!ahead) /* one write */
		open_part->head_count = open_part->tail_start = open_part->iov_count;
	/* Further writeback starts after this commit. */
	open_part->ahead_from = open_part->ahead_to = 0;
	invariant(open_part->iov_count <= (int)ARRAY_SIZE(open_part->iov));
}

void open_part_commit_prepare(struct open_part *open_part)
{
	invariant(open_part->accepted > open_part->durable && open_part->chunk_count > 0 &&
		  !open_part->ahead_writing);
	open_part->commit_from = open_part->durable;
	open_part->commit_to = open_part->accepted;
	open_part->announces = open_part->intent >= OPEN_PART_INTENT_ZEROED;
	open_part->is_record = fits_record(open_part);
	if (open_part->is_record)
		prepare_record(open_part);
	else
		prepare_in_place(open_part);
}

typedef void piece_fn(void *arg, const void *data, size_t size);

/* The committed bytes as they lie in the iovecs, without what pads them to blocks. */
static void each_piece(const struct open_part *open_part, piece_fn *fn, void *arg)
{
	size_t skip = open_part->iov_skip,
	       left = (size_t)(open_part->commit_to - open_part->commit_from);

	for (const struct iovec *iov = open_part->iov; left > 0; iov++) {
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

static struct hash commit_hash(const struct open_part *open_part)
{
	size_t size = (size_t)(open_part->commit_to - open_part->commit_from);

	if (open_part->iov_count == 1)
		return hash_of((const uint8_t *)open_part->iov[0].iov_base + open_part->iov_skip,
			       size);
	hash_stream_reset(open_part->entry_hash);
	each_piece(open_part, hash_piece, open_part->entry_hash);
	return hash_stream_sum(open_part->entry_hash);
}

/* The offset in a table of the first block that lacks entries. */
static uint64_t slots_start(const struct open_part *open_part)
{
	return open_part_block_floor((uint64_t)open_part->placed_entries * PART_ENTRY_SIZE);
}

static size_t slots_used(const struct open_part *open_part)
{
	return (size_t)((uint64_t)open_part->entries * PART_ENTRY_SIZE - slots_start(open_part));
}

static void add_tables(const struct open_part *open_part, const struct iovec *slots,
		       struct disk_job *job)
{
	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
		job->writes[job->write_count++] = (struct disk_write){
			.iov = slots,
			.iov_count = 1,
			.offset = part_table_offset(&open_part->geometry, copy) +
				  slots_start(open_part)};
}

void open_part_commit_build(struct open_part *open_part, struct disk_job *job)
{
	uint32_t slot = open_part->entries;
	struct part_entry entry = {
		.offset = open_part->start + open_part->commit_from,
		.length = (uint32_t)(open_part->commit_to - open_part->commit_from),
		.epoch = open_part->epoch,
		.sequence = (uint64_t)slot + 1,
		.hash = commit_hash(open_part),
		.intent = open_part->announces};

	*job = (struct disk_job){.file = open_part->file};
	if (open_part->is_record) {
		part_entry_store(open_part->block, &entry, open_part->tag);
		job->writes[job->write_count++] = (struct disk_write){
			.iov = open_part->iov,
			.iov_count = 1,
			.offset = intent_cell_offset(&open_part->geometry, slot)};
		return;
	}
	if (open_part->head_count)
		job->writes[job->write_count++] =
			(struct disk_write){.iov = open_part->iov,
					    .iov_count = open_part->head_count,
					    .offset = open_part_block_floor(open_part->placed)};
	if (open_part->tail_start < open_part->iov_count)
		job->writes[job->write_count++] = (struct disk_write){
			.iov = open_part->iov + open_part->tail_start,
			.iov_count = open_part->iov_count - open_part->tail_start,
			.offset = open_part->tail_offset};
	part_entry_store(open_part->slots + slots_used(open_part), &entry, open_part->tag);
	open_part->table_iov = padded(open_part->slots, slots_used(open_part) + PART_ENTRY_SIZE);
	add_tables(open_part, &open_part->table_iov, job);
}

void open_part_commit_checksum(struct open_part *open_part)
{
	each_piece(open_part, sum_piece, open_part->sums);
}

/*
 * A follower's replay and other readers want freshly committed bytes, which a direct write leaves
 * uncached. So the last durable chunk is kept while the pool has plenty.
 */
static bool first_chunk_can_go(const struct open_part *open_part)
{
	const uint64_t end = open_part->chunk_base + POOL_CHUNK_SIZE;

	if (end > open_part->buffered)
		return false;
	return end + POOL_CHUNK_SIZE <= open_part->buffered ||
	       pool_bytes(open_part->pool) > (uint64_t)POOL_CHUNKS_MAX / 4 * POOL_CHUNK_SIZE;
}

static void note_placed(struct open_part *open_part, uint64_t to, uint32_t entries)
{
	const uint64_t buffered = to - to % PART_PAGE_SIZE, old_start = slots_start(open_part);

	open_part->placed = to;
	open_part->placed_entries = entries;
	if (slots_start(open_part) > old_start)
		memmove(open_part->slots, open_part->slots + (slots_start(open_part) - old_start),
			slots_used(open_part));
	if (open_part->zeroed < open_part_block_ceil(to))
		open_part->zeroed = open_part_block_ceil(to);

	if (open_part->tail)
		memmove(open_part->tail, open_part->tail + (buffered - open_part->buffered),
			(size_t)(open_part->durable - buffered));
	open_part->buffered = buffered;
	while (open_part->chunk_count > 0 && first_chunk_can_go(open_part))
		open_part_retire_chunk(open_part);
}

void open_part_commit_done(struct open_part *open_part)
{
	open_part_zero_account(open_part);
	if (open_part->is_record)
		memcpy(open_part->slots + slots_used(open_part), open_part->block, PART_ENTRY_SIZE);
	open_part->entries++;
	open_part->durable = open_part->commit_to;
	if (!open_part->is_record)
		note_placed(open_part, open_part->durable, open_part->entries);
	if (open_part->announces)
		open_part->intent = OPEN_PART_INTENT_ACTIVE;
	open_part->is_record = false;
}

/* ---- Checkpoint ----------------------------------------------------------------------------- */

bool open_part_checkpoint_wanted(const struct open_part *open_part)
{
	return !open_part->checkpointing &&
	       (open_part->entries - open_part->placed_entries >= INTENT_CELLS / 4 * 3 ||
		open_part->durable - open_part->placed >= OPEN_PART_UNPLACED_MAX / 3 * 2);
}

int open_part_checkpoint_latch(struct open_part *open_part, struct open_part_checkpoint *ret)
{
	const uint64_t from = open_part_block_floor(open_part->placed);
	const uint64_t copied =
		open_part->chunk_count ? open_part_block_floor(open_part->durable - 1) : from;
	const size_t size = (size_t)(open_part->durable - copied), used = slots_used(open_part);
	uint8_t *copy = aligned_alloc(
		DISK_BLOCK_SIZE, (size_t)(open_part_block_ceil(size) + open_part_block_ceil(used)));

	if (!copy)
		return -ENOMEM;
	*ret = (struct open_part_checkpoint){.to = open_part->durable,
					     .entries = open_part->entries,
					     .whole = open_part_writes_whole(open_part),
					     .copy = copy};
	int count = add_pieces(open_part, from, copied, ret->iov, 0);
	open_part_copy(open_part, copy, size, copied);
	ret->iov[count++] = padded(copy, size);
	ret->jobs[0] =
		(struct disk_job){.writes = {{.iov = ret->iov, .iov_count = count, .offset = from}},
				  .write_count = 1,
				  .no_flush = true};
	ret->table_iov =
		padded(memcpy(copy + open_part_block_ceil(size), open_part->slots, used), used);
	add_tables(open_part, &ret->table_iov, &ret->jobs[1]);
	open_part->checkpointing = true;
	return 0;
}

void open_part_checkpoint_done(struct open_part *open_part, struct open_part_checkpoint *checkpoint,
			       int result)
{
	open_part->checkpointing = false;
	if (result == 0)
		note_placed(open_part, checkpoint->to, checkpoint->entries);
	free(checkpoint->copy);
}

int open_part_write_aside(const struct open_part *open_part, struct disk_job *jobs, size_t count,
			  bool whole)
{
	const unsigned flags = DISK_WRITE | DISK_DIRECT | (whole ? DISK_WRITE_WHOLE : 0);
	struct disk_file *file = nullptr;

	int r = part_file_open(open_part->disk, PART_DATA, &open_part->segment, open_part->start,
			       flags, &file);
	for (size_t i = 0; r == 0 && i < count; i++) {
		jobs[i].file = file;
		r = disk_commit(open_part->disk, &jobs[i], 1);
	}
	disk_close(file);
	return r;
}

/* ---- Data ahead of their commit ------------------------------------------------------------- */

/* The next slice starts after the previous one, or after the commit in flight. */
static uint64_t ahead_start(const struct open_part *open_part, bool committing)
{
	if (open_part->ahead_to > open_part->ahead_from)
		return open_part->ahead_to;
	return open_part_block_ceil(committing ? open_part->commit_to : open_part->durable);
}

bool open_part_data_ahead_wanted(const struct open_part *open_part, bool committing)
{
	return !open_part->ahead_writing && !open_part->zeroing &&
	       open_part->accepted >= ahead_start(open_part, committing) + OPEN_PART_AHEAD_MIN;
}

void open_part_data_ahead_latch(struct open_part *open_part, bool committing, struct disk_job *job)
{
	uint64_t from = ahead_start(open_part, committing);
	uint64_t to =
		min_u64(open_part_block_floor(open_part->accepted), from + OPEN_PART_AHEAD_SLICE);

	*job = (struct disk_job){.file = open_part->file, .write_count = 1, .no_flush = true};
	job->writes[0] = (struct disk_write){
		.iov = open_part->ahead_iov,
		.iov_count = add_pieces(open_part, from, to, open_part->ahead_iov, 0),
		.offset = from};
	open_part->ahead_size = to - from;
	open_part->ahead_writing = true;
}

void open_part_data_ahead_done(struct open_part *open_part, const struct disk_job *job, int result)
{
	open_part->ahead_writing = false;
	if (result < 0)
		return; /* the caller poisons the part */
	if (open_part->ahead_to == open_part->ahead_from)
		open_part->ahead_from = job->writes[0].offset;
	open_part->ahead_to = job->writes[0].offset + open_part->ahead_size;
}
