/* The open part of a segment: creation, recovery, preallocation and the write buffer. */
#include "engine/part/wal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "engine/part/scan.h"
#include "engine/part/sealed.h"
#include "engine/part/wal_blocks.h"

enum { INTENT_SPACE_MIN = 512 << 20 }; /* a store with less space left spares the intent log */

/* ---- Open and free -------------------------------------------------------------------------- */

static int make_memory(struct wal *wal, const void *head)
{
	size_t pages = (size_t)(wal->geometry.data_size / PART_PAGE_SIZE);
	const bool logs = wal->intent == WAL_INTENT_ALLOWED;
	const size_t block_size = logs ? INTENT_CELL_SIZE_MAX : DISK_BLOCK_SIZE;
	const size_t slots_size =
		DISK_BLOCK_SIZE + (logs ? (size_t)INTENT_CELLS * PART_ENTRY_SIZE : 0);
	void *blocks = NULL;

	if (posix_memalign(&blocks, DISK_BLOCK_SIZE, block_size + slots_size) != 0)
		return -ENOMEM;
	wal->block = blocks;
	wal->slots = wal->block + block_size;
	wal->first = malloc(pages * sizeof(*wal->first));
	if (!wal->first)
		return -ENOMEM;
	memset(wal->first, 0xff, pages * sizeof(*wal->first));
	int r = hash_stream_new(&wal->entry_hash);
	return r < 0 ? r
		     : part_checksums_new(wal->start, wal->geometry.data_size, head, &wal->sums);
}

/* Syncs the names of the part and of DIR. Cheap after the part's flush on most filesystems. */
static int sync_names(struct wal *wal, const char *dir)
{
	/* Also if the directory was there: an earlier attempt may have failed to sync its name. */
	int r = disk_sync_dir(wal->disk, "segments");
	if (r < 0)
		return r;
	return disk_sync_dir(wal->disk, dir);
}

static int make_file(struct wal *wal, unsigned flags)
{
	const struct part_geometry *g = &wal->geometry;
	const struct wal_zeros zeros = {WAL_ZERO_TABLE, 0,
					min_u64(WAL_TABLE_WINDOW_MIN, g->table_size)};
	char dir[DISK_PATH_MAX], path[DISK_PATH_MAX];

	part_dir(PART_DATA, &wal->segment, dir);
	part_path(PART_DATA, &wal->segment, wal->start, path);
	int r = disk_mkdir(wal->disk, dir);
	/*
	 * An existing file never held a durable byte, but may still have writes in flight. Unlink
	 * it rather than reuse its inode.
	 */
	if (r == 0 || r == -EEXIST)
		r = disk_unlink(wal->disk, path);
	if (r == 0 || r == -ENOENT)
		r = disk_open(wal->disk, path, DISK_WRITE | DISK_CREATE | DISK_DIRECT | flags,
			      &wal->file);
	/* The final size at once, so that no commit has to record a new one. */
	if (r == 0)
		r = disk_truncate(wal->file, part_table_offset(g, PART_TABLE_COPIES));
	if (r == 0) {
		struct wal_reservation first = wal_reservation_for(wal, DISK_BLOCK_SIZE);
		r = wal_reserve(wal, &first);
		if (r == 0)
			wal_reserved(wal, &first);
	}
	if (r == 0)
		r = wal_zero_write(wal, &zeros);
	if (r == 0)
		wal->table_zeroed = zeros.size;
	return r < 0 ? r : sync_names(wal, dir);
}

static struct wal *wal_new(struct disk *disk, struct pool *pool,
			   const struct part_geometry *geometry, const struct uuid *segment,
			   uint64_t start)
{
	struct wal *wal = calloc(1, sizeof(*wal));
	if (wal)
		*wal = (struct wal){.disk = disk,
				    .pool = pool,
				    .geometry = *geometry,
				    .capacity = geometry->data_size,
				    .segment = *segment,
				    .start = start,
				    .tag = part_tag(segment, start)};
	return wal;
}

int wal_open(struct disk *disk, struct pool *pool, const struct wal_origin *origin,
	     struct reterr *err, struct wal **ret)
{
	const struct uuid *segment = origin->segment;
	const uint64_t start = origin->start;
	char text[UUID_TEXT_LENGTH + 1];
	struct wal *wal = wal_new(disk, pool, origin->geometry, segment, start);
	if (!wal)
		return -ENOMEM;
	wal->epoch = origin->epoch;
	wal->window = origin->window;
	/* The tree has few open parts. Clients may have many, each with millions of atoms. */
	if (engine_class_is_tree(origin->class))
		wal->frames.sizes.max = FRAME_SIZES_BYTES_MAX;
	struct disk_space space;
	if (disk->ops->space(disk, &space) == 0)
		wal->window = min_u64(wal->window, wal_window(space.available));
	if (origin->class == ENGINE_CLASS_TREE_LOG && wal->window >= wal_window(INTENT_SPACE_MIN))
		wal->intent = WAL_INTENT_ALLOWED;

	int r = make_memory(wal, origin->head);
	if (r == 0)
		r = part_checksums_add_blocks(wal->sums);
	if (r == 0)
		r = make_file(wal, origin->class == ENGINE_CLASS_TREE_DATA ? DISK_READ_ONCE : 0);
	if (r < 0) {
		wal_free(wal);
		/* Remove it, so that concatenating the parts still yields the segment. */
		char path[DISK_PATH_MAX];
		part_path(PART_DATA, segment, start, path);
		(void)!disk_unlink(disk, path);
		return reterr_set(err, r,
				  "segment %s: cannot create a new part at byte %" PRIu64 ": %s",
				  uuid_format(segment, text), start, strerror(-r));
	}
	*ret = wal;
	return 0;
}

struct recovering {
	struct wal *wal;
	struct frame_scan *frames;
};

static void recovered_frame(void *arg, uint64_t offset, uint64_t size)
{
	wal_note_frame(arg, offset, size);
}

static int recovered_bytes(void *arg, const void *data, size_t size)
{
	struct recovering *r = arg;

	part_checksums_feed(r->wal->sums, data, size);
	frame_scan_feed(r->frames, data, size, recovered_frame, r->wal);
	return 0;
}

/* Feeds the gap as the disk has it, so that the pages which it shares with other commits match. */
static int recovered_gap(void *arg, const struct part_scan *scan, const struct part_gap *gap)
{
	struct recovering *recovering = arg;
	uint8_t block[DISK_BLOCK_SIZE];

	int r = segment_ranges_add(&recovering->wal->gaps,
				   &(struct segment_range){scan->segment, gap->from, gap->to});
	for (uint64_t at = gap->from; r == 0 && at < gap->to; at += sizeof(block)) {
		const size_t size = (size_t)min_u64(gap->to - at, sizeof(block));
		size_t got = 0;

		memset(block, 0, size);
		/* Retrying many bad sectors can take hours, so read only the shared pages. */
		if (!gap->unreadable || at - gap->from < PART_PAGE_SIZE ||
		    gap->to - at < 2 * PART_PAGE_SIZE)
			r = disk_read_around(scan->file, block, size, at - scan->start, &got, NULL);
		if (r == 0)
			r = recovered_bytes(recovering, block, size);
	}
	return r;
}

static int recover_tail(struct wal *wal, uint64_t length)
{
	wal->accepted = wal->durable = wal->placed = wal->reserved = length;
	wal->buffered = length - length % PART_PAGE_SIZE;
	size_t size = (size_t)(length - wal->buffered);
	wal->tail = malloc(size + 1);
	if (!wal->tail)
		return -ENOMEM;
	if (wal->gaps.count == 0)
		return intent_read(&wal->logged, wal->file, wal->tail, size, wal->buffered);
	size_t got = 0;
	const int r = disk_read_around(wal->file, wal->tail, size, wal->buffered, &got, NULL);
	if (r < 0 || got < size)
		return r < 0 ? r : -EIO;
	/* A block that has failed only now would pass for data. */
	const struct hash read = hash_of(wal->tail, size), scanned = part_checksums_tail(wal->sums);
	return hash_equal(&read, &scanned) ? 0 : -EIO;
}

int wal_recover(struct disk *disk, struct pool *pool, struct part_scan *scan, const void *head,
		bool pass_gaps, struct frame_scan *frames, struct wal **ret)
{
	char path[DISK_PATH_MAX];
	struct wal *wal = wal_new(disk, pool, &scan->geometry, &scan->segment, scan->start);
	if (!wal)
		return -ENOMEM;

	struct recovering recovering = {.wal = wal, .frames = frames};
	part_path(PART_DATA, &scan->segment, scan->start, path);
	int r = make_memory(wal, head);
	if (r == 0)
		r = disk_open(disk, path, DISK_READ, &wal->file); /* sealing reads it again */
	scan->file = wal->file;
	scan->bytes = recovered_bytes;
	scan->gap = pass_gaps ? recovered_gap : NULL;
	scan->arg = &recovering;
	if (r == 0)
		r = part_scan(scan);
	wal->logged = scan->logged;
	if (r == 0)
		r = recover_tail(wal, scan->length);
	if (r < 0) {
		wal_free(wal);
		return r;
	}
	wal->entries = scan->entries;
	wal->commit_from = scan->last_from;
	wal->recovered = true;
	*ret = wal;
	return 0;
}

/* Rewrites [FROM, TO) of FILE with its current contents. */
static int rewrite(struct disk *disk, struct disk_file *file, uint64_t from, uint64_t to,
		   uint8_t *piece)
{
	int r = 0;

	while (r == 0 && from < to) {
		struct iovec iov = {.iov_base = piece,
				    .iov_len = (size_t)min_u64(to - from, WAL_ZERO_SLICE)};
		struct disk_job job = {.file = file, .write_count = 1, .no_flush = true};
		job.writes[0] = (struct disk_write){.iov = &iov, .iov_count = 1, .offset = from};
		r = disk_read_full(file, piece, iov.iov_len, from);
		if (r == 0)
			r = disk_commit(disk, &job, 1);
		from += iov.iov_len;
	}
	return r;
}

/*
 * Rewrites the block with the last entry in both table copies. An unreadable or truncated copy is
 * restored from the other, in which the scan must have found that entry.
 */
static int rewrite_tables(const struct wal *wal, struct disk_file *file, uint8_t *piece)
{
	uint32_t slot = wal->entries - 1, in_block = slot % PART_ENTRIES_PER_BLOCK;
	uint64_t block = (uint64_t)(slot - in_block) * PART_ENTRY_SIZE;
	int r = 0;

	for (unsigned copy = 0; copy < PART_TABLE_COPIES && r == 0; copy++) {
		uint64_t at = part_table_offset(&wal->geometry, copy) + block;
		struct part_entry entry;
		r = disk_read_full(file, piece, DISK_BLOCK_SIZE, at);
		if (r == -EIO || r == -ENODATA) {
			uint64_t other = part_table_offset(&wal->geometry, 1 - copy) + block;
			r = disk_read_full(file, piece, DISK_BLOCK_SIZE, other);
			if (r == 0 && part_entry_load(piece + (size_t)in_block * PART_ENTRY_SIZE,
						      wal->tag, (uint64_t)slot + 1, &entry) < 0)
				r = -EIO;
		}
		if (r == 0)
			r = disk_write(file, piece, DISK_BLOCK_SIZE, at);
	}
	return r;
}

static int rewrite_commit(const struct wal *wal, struct disk_file *file, uint8_t *piece)
{
	const unsigned count = wal->logged.count;
	const uint64_t cell = intent_cell_offset(&wal->geometry, wal->entries - 1);

	if (count > 0 && wal->logged.extents[count - 1].to == wal->durable)
		return rewrite(wal->disk, file, cell, cell + DISK_BLOCK_SIZE,
			       piece); /* its data is replayed */
	const int r = rewrite(wal->disk, file, wal->commit_from, wal->durable, piece);
	return r < 0 ? r : rewrite_tables(wal, file, piece);
}

int wal_rewrite_last(struct wal *wal)
{
	struct disk_file *file = NULL;
	char path[DISK_PATH_MAX];
	uint8_t *piece = malloc(WAL_ZERO_SLICE);

	part_path(PART_DATA, &wal->segment, wal->start, path);
	int r = piece ? disk_open(wal->disk, path, DISK_WRITE, &file) : -ENOMEM;
	if (r == 0)
		r = intent_replay(&wal->logged, file, wal->durable);
	if (r == 0)
		r = rewrite_commit(wal, file, piece);
	if (r == 0)
		r = disk_flush(file);
	disk_close(file);
	free(piece);
	return r;
}

static void give_chunks(struct wal *wal)
{
	while (wal->chunk_count > 0)
		pool_give(wal->pool, wal->chunks[--wal->chunk_count]);
}

void wal_free(struct wal *wal)
{
	if (!wal)
		return;
	give_chunks(wal);
	disk_close(wal->file);
	part_checksums_free(wal->sums);
	hash_stream_free(wal->entry_hash);
	buf_done(&wal->frames.sizes);
	segment_ranges_done(&wal->gaps);
	free(wal->first);
	free(wal->block);
	free(wal->tail);
	free(wal);
}

/* ---- Space ----------------------------------------------------------------------------------- */

static uint64_t buffer_end(const struct wal *wal)
{
	if (wal->chunk_count == 0)
		return wal->accepted;
	return wal->chunk_base + (uint64_t)wal->chunk_count * POOL_CHUNK_SIZE;
}

uint64_t wal_disk_size(const struct wal *wal)
{
	return min_u64(wal->reserved, wal->capacity) + (wal->geometry.data_size - wal->capacity) +
	       PART_TABLE_COPIES * wal->table_reserved;
}

bool wal_has_space(const struct wal *wal, uint64_t size)
{
	return size <= wal->capacity - wal->accepted &&
	       wal_table_needed(wal) <= wal->geometry.table_size;
}

bool wal_fits(const struct wal *wal, uint64_t size)
{
	return wal_has_space(wal, size) && wal->accepted + size <= wal->reserved &&
	       wal_table_needed(wal) <= wal->table_reserved &&
	       wal->accepted + size <= buffer_end(wal) &&
	       wal->accepted + size - wal->durable <= WAL_PENDING_MAX;
}

static int add_chunks(struct wal *wal, uint64_t end)
{
	while (wal->chunk_base + (uint64_t)wal->chunk_count * POOL_CHUNK_SIZE < end) {
		invariant(wal->chunk_count < WAL_CHUNKS_MAX);
		const int r = pool_take(wal->pool, &wal->chunks[wal->chunk_count]);
		if (r < 0)
			return r;
		wal->chunk_count++;
	}
	return 0;
}

int wal_buffer(struct wal *wal, uint64_t size)
{
	if (wal->chunk_count > 0)
		return add_chunks(wal, wal->accepted + size);
	wal->chunk_base = wal->buffered;
	const int r = add_chunks(wal, wal->accepted + size);
	if (r < 0) {
		give_chunks(wal);
		return r;
	}
	const size_t tail_size = (size_t)(wal->accepted - wal->buffered);
	wal->accepted = wal->buffered;
	wal_accept(wal, wal->tail, tail_size);
	free(wal->tail);
	wal->tail = NULL;
	return 0;
}

uint64_t wal_window(uint64_t bytes)
{
	return wal_between(WAL_WINDOW_MIN, wal_block_floor(bytes / 1024), WAL_WINDOW);
}

struct wal_reservation wal_reservation_for(const struct wal *wal, uint64_t size)
{
	const struct part_geometry *g = &wal->geometry;
	struct wal_reservation wanted = {.data_from = wal->reserved,
					 .table_from = wal->table_reserved,
					 .data = wal->reserved,
					 .table = wal->table_reserved};
	uint64_t data = wal_block_ceil(wal->accepted + size);

	if (data > wanted.data)
		wanted.data = min_u64(data, g->data_size);
	while (wanted.table < wal_table_needed(wal) && wanted.table < g->table_size)
		wanted.table = min_u64(wanted.table + wal_table_ahead(wanted.table), g->table_size);
	return wanted;
}

int wal_reserve(struct wal *wal, struct wal_reservation *wanted)
{
	const struct part_geometry *g = &wal->geometry;
	int r = 0;

	if (wanted->data > wanted->data_from) {
		uint64_t window = min_u64(wanted->data_from + wal_ahead(wal), g->data_size);
		if (window < wanted->data)
			window = wanted->data;
		r = disk_reserve(wal->file, wanted->data_from, window - wanted->data_from);
		if (r == -ENOSPC && window > wanted->data)
			r = disk_reserve(wal->file, wanted->data_from,
					 wanted->data - wanted->data_from);
		else
			wanted->data = window;
	}
	for (unsigned copy = 0; copy < PART_TABLE_COPIES && r == 0; copy++)
		if (wanted->table > wanted->table_from)
			r = disk_reserve(wal->file, part_table_offset(g, copy) + wanted->table_from,
					 wanted->table - wanted->table_from);
	return r;
}

void wal_reserved(struct wal *wal, const struct wal_reservation *got)
{
	if (got->data > wal->reserved)
		wal->reserved = got->data;
	if (got->table > wal->table_reserved)
		wal->table_reserved = got->table;
}

/* ---- Bytes in ------------------------------------------------------------------------------- */

void wal_accept(struct wal *wal, const void *data, size_t size)
{
	const uint8_t *from = data;

	while (size) {
		uint64_t at = wal->accepted - wal->chunk_base;
		size_t inside = (size_t)(at % POOL_CHUNK_SIZE);
		size_t piece = POOL_CHUNK_SIZE - inside;
		if (piece > size)
			piece = size;
		memcpy(wal->chunks[at / POOL_CHUNK_SIZE] + inside, from, piece);
		wal->accepted += piece;
		from += piece;
		size -= piece;
	}
}

void wal_note_frame(struct wal *wal, uint64_t offset, uint64_t size)
{
	uint64_t page = offset > wal->start ? (offset - wal->start) / PART_PAGE_SIZE : 0;

	if (wal->first[page] == INDEX_NO_FRAME)
		wal->first[page] = (uint32_t)(offset + INDEX_BIAS - wal->start);
	frame_sizes_add(&wal->frames, offset, size);
}

uint64_t wal_memory_start(const struct wal *wal)
{
	return wal->chunk_count > 0 ? wal->chunk_base : wal->buffered;
}

void wal_copy(const struct wal *wal, void *data, size_t size, uint64_t offset)
{
	uint8_t *to = data;

	invariant(offset >= wal_memory_start(wal) && offset + size <= wal->accepted);
	if (wal->chunk_count == 0) {
		if (size)
			memcpy(to, wal->tail + (offset - wal->buffered), size);
		return;
	}
	while (size) {
		uint64_t at = offset - wal->chunk_base;
		size_t inside = (size_t)(at % POOL_CHUNK_SIZE);
		size_t piece = POOL_CHUNK_SIZE - inside;
		if (piece > size)
			piece = size;
		memcpy(to, wal->chunks[at / POOL_CHUNK_SIZE] + inside, piece);
		to += piece;
		offset += piece;
		size -= piece;
	}
}

void wal_shrink(struct wal *wal)
{
	size_t size = (size_t)(wal->accepted - wal->buffered);

	if (wal->chunk_count == 0 || wal->durable != wal->accepted || wal->checkpointing)
		return;
	uint8_t *tail = malloc(size + 1);
	if (!tail)
		return; /* the chunks stay: no harm */
	wal_copy(wal, tail, size, wal->buffered);
	give_chunks(wal);
	wal->tail = tail;
}

void wal_forget_pending(struct wal *wal)
{
	wal->accepted = wal->durable;
	wal_shrink(wal);
}
