/* The open part of a segment: creation, recovery, preallocation and the write buffer. */
#include "engine/part/open_part.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "engine/part/open_part_blocks.h"
#include "engine/part/scan.h"
#include "engine/part/sealed.h"

constexpr int INTENT_SPACE_MIN = 512 << 20; /* a store with less space left spares the intent log */

/* ---- Open and free -------------------------------------------------------------------------- */

static int make_memory(struct open_part *open_part, const void *head)
{
	size_t pages = (size_t)(open_part->geometry.data_size / PART_PAGE_SIZE);
	const bool logs = open_part->intent == OPEN_PART_INTENT_ALLOWED;
	const size_t block_size = logs ? INTENT_CELL_SIZE_MAX : DISK_BLOCK_SIZE;
	const size_t slots_size =
		DISK_BLOCK_SIZE + (logs ? (size_t)INTENT_CELLS * PART_ENTRY_SIZE : 0);
	void *blocks = nullptr;

	if (posix_memalign(&blocks, DISK_BLOCK_SIZE, block_size + slots_size) != 0)
		return -ENOMEM;
	open_part->block = blocks;
	open_part->slots = open_part->block + block_size;
	open_part->first = malloc(pages * sizeof(*open_part->first));
	if (!open_part->first)
		return -ENOMEM;
	memset(open_part->first, 0xff, pages * sizeof(*open_part->first));
	int r = hash_stream_new(&open_part->entry_hash);
	return r < 0 ? r
		     : part_checksums_new(open_part->start, open_part->geometry.data_size, head,
					  &open_part->sums);
}

/* Syncs the names of the part and of DIR. Cheap after the part's flush on most filesystems. */
static int sync_names(struct open_part *open_part, const char *dir)
{
	/* Also if the directory was there: an earlier attempt may have failed to sync its name. */
	int r = disk_sync_dir(open_part->disk, "segments");
	if (r < 0)
		return r;
	return disk_sync_dir(open_part->disk, dir);
}

static int make_file(struct open_part *open_part, unsigned flags)
{
	const struct part_geometry *g = &open_part->geometry;
	const struct open_part_zeros zeros = {OPEN_PART_ZERO_TABLE, 0,
					      min_u64(OPEN_PART_TABLE_WINDOW_MIN, g->table_size)};
	char dir[DISK_PATH_MAX], path[DISK_PATH_MAX];

	part_dir(PART_DATA, &open_part->segment, dir);
	part_path(PART_DATA, &open_part->segment, open_part->start, path);
	int r = disk_mkdir(open_part->disk, dir);
	/*
	 * An existing file never held a durable byte, but may still have writes in flight. Unlink
	 * it rather than reuse its inode.
	 */
	if (r == 0 || r == -EEXIST)
		r = disk_unlink(open_part->disk, path);
	if (r == 0 || r == -ENOENT)
		r = disk_open(open_part->disk, path, DISK_WRITE | DISK_CREATE | DISK_DIRECT | flags,
			      &open_part->file);
	/* The final size at once, so that no commit has to record a new one. */
	if (r == 0)
		r = disk_truncate(open_part->file, part_table_offset(g, PART_TABLE_COPIES));
	if (r == 0) {
		struct open_part_reservation first =
			open_part_reservation_for(open_part, DISK_BLOCK_SIZE);
		r = open_part_reserve(open_part, &first);
		if (r == 0)
			open_part_reserved(open_part, &first);
	}
	if (r == 0)
		r = open_part_zero_write(open_part, &zeros);
	if (r == 0)
		open_part->table_zeroed = zeros.size;
	return r < 0 ? r : sync_names(open_part, dir);
}

static struct open_part *open_part_new(struct disk *disk, struct pool *pool,
				       const struct part_geometry *geometry,
				       const struct uuid *segment, uint64_t start)
{
	struct open_part *open_part = calloc(1, sizeof(*open_part));
	if (open_part)
		*open_part = (struct open_part){.disk = disk,
						.pool = pool,
						.geometry = *geometry,
						.capacity = geometry->data_size,
						.segment = *segment,
						.start = start,
						.tag = part_tag(segment, start)};
	return open_part;
}

int open_part_open(struct disk *disk, struct pool *pool, const struct open_part_origin *origin,
		   struct reterr *err, struct open_part **ret)
{
	const struct uuid *segment = origin->segment;
	const uint64_t start = origin->start;
	char text[UUID_TEXT_LENGTH + 1];
	struct open_part *open_part = open_part_new(disk, pool, origin->geometry, segment, start);
	if (!open_part)
		return -ENOMEM;
	open_part->number = origin->number;
	open_part->recent = origin->recent;
	open_part->epoch = origin->epoch;
	open_part->window = origin->window;
	/* The tree has few open parts. Clients may have many, each with millions of atoms. */
	if (engine_class_is_tree(origin->class))
		open_part->frames.sizes.max = FRAME_SIZES_BYTES_MAX;
	struct disk_space space;
	if (disk->ops->space(disk, &space) == 0)
		open_part->window = min_u64(open_part->window, open_part_window(space.available));
	if (origin->class == ENGINE_CLASS_TREE_LOG &&
	    open_part->window >= open_part_window(INTENT_SPACE_MIN))
		open_part->intent = OPEN_PART_INTENT_ALLOWED;

	int r = make_memory(open_part, origin->head);
	if (r == 0)
		r = part_checksums_add_blocks(open_part->sums);
	if (r == 0)
		r = make_file(open_part,
			      origin->class == ENGINE_CLASS_TREE_DATA ? DISK_READ_ONCE : 0);
	if (r < 0) {
		open_part_free(open_part);
		/* Remove it, so that concatenating the parts still yields the segment. */
		char path[DISK_PATH_MAX];
		part_path(PART_DATA, segment, start, path);
		(void)disk_unlink(disk, path);
		return reterr_set(err, r,
				  "segment %s: cannot create a new part at byte %" PRIu64 ": %s",
				  uuid_format(segment, text), start, strerror(-r));
	}
	*ret = open_part;
	return 0;
}

struct recovering {
	struct open_part *open_part;
	struct frame_scan *frames;
};

static void recovered_frame(void *arg, uint64_t offset, uint64_t size)
{
	open_part_note_frame(arg, offset, size);
}

static int recovered_bytes(void *arg, const void *data, size_t size)
{
	struct recovering *r = arg;

	part_checksums_feed(r->open_part->sums, data, size);
	frame_scan_feed(r->frames, data, size, recovered_frame, r->open_part);
	return 0;
}

/* Feeds the gap as the disk has it, so that the pages which it shares with other commits match. */
static int recovered_gap(void *arg, const struct part_scan *scan, const struct part_gap *gap)
{
	struct recovering *recovering = arg;
	uint8_t block[DISK_BLOCK_SIZE];

	int r = segment_ranges_add(&recovering->open_part->gaps,
				   &(struct segment_range){scan->segment, gap->from, gap->to});
	for (uint64_t at = gap->from; r == 0 && at < gap->to; at += sizeof(block)) {
		const size_t size = (size_t)min_u64(gap->to - at, sizeof(block));
		size_t got = 0;

		memset(block, 0, size);
		/* Retrying many bad sectors can take hours, so read only the shared pages. */
		if (!gap->unreadable || at - gap->from < PART_PAGE_SIZE ||
		    gap->to - at < 2 * PART_PAGE_SIZE)
			r = disk_read_around(scan->file, block, size, at - scan->start, &got,
					     nullptr);
		if (r == 0)
			r = recovered_bytes(recovering, block, size);
	}
	return r;
}

static int recover_tail(struct open_part *open_part, uint64_t length)
{
	open_part->accepted = open_part->durable = open_part->placed = open_part->reserved = length;
	open_part->buffered = length - length % PART_PAGE_SIZE;
	size_t size = (size_t)(length - open_part->buffered);
	open_part->tail = malloc(size + 1);
	if (!open_part->tail)
		return -ENOMEM;
	if (open_part->gaps.count == 0)
		return intent_read(&open_part->logged, open_part->file, open_part->tail, size,
				   open_part->buffered);
	size_t got = 0;
	const int r = disk_read_around(open_part->file, open_part->tail, size, open_part->buffered,
				       &got, nullptr);
	if (r < 0 || got < size)
		return r < 0 ? r : -EIO;
	/* A block that has failed only now would pass for data. */
	const struct hash read = hash_of(open_part->tail, size),
			  scanned = part_checksums_tail(open_part->sums);
	return hash_equal(&read, &scanned) ? 0 : -EIO;
}

int open_part_recover(struct disk *disk, struct pool *pool, struct part_scan *scan,
		      const void *head, bool pass_gaps, struct frame_scan *frames,
		      struct open_part **ret)
{
	char path[DISK_PATH_MAX];
	struct open_part *open_part =
		open_part_new(disk, pool, &scan->geometry, &scan->segment, scan->start);
	if (!open_part)
		return -ENOMEM;

	struct recovering recovering = {.open_part = open_part, .frames = frames};
	part_path(PART_DATA, &scan->segment, scan->start, path);
	int r = make_memory(open_part, head);
	if (r == 0)
		r = disk_open(disk, path, DISK_READ, &open_part->file); /* sealing reads it again */
	scan->file = open_part->file;
	scan->bytes = recovered_bytes;
	scan->gap = pass_gaps ? recovered_gap : nullptr;
	scan->arg = &recovering;
	if (r == 0)
		r = part_scan(scan);
	open_part->logged = scan->logged;
	if (r == 0)
		r = recover_tail(open_part, scan->length);
	if (r < 0) {
		open_part_free(open_part);
		return r;
	}
	open_part->entries = scan->entries;
	open_part->commit_from = scan->last_from;
	open_part->recovered = true;
	*ret = open_part;
	return 0;
}

/* Rewrites [FROM, TO) of FILE with its current contents. */
static int rewrite(struct disk *disk, struct disk_file *file, uint64_t from, uint64_t to,
		   uint8_t *piece)
{
	int r = 0;

	while (r == 0 && from < to) {
		struct iovec iov = {.iov_base = piece,
				    .iov_len = (size_t)min_u64(to - from, OPEN_PART_ZERO_SLICE)};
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
static int rewrite_tables(const struct open_part *open_part, struct disk_file *file, uint8_t *piece)
{
	uint32_t slot = open_part->entries - 1, in_block = slot % PART_ENTRIES_PER_BLOCK;
	uint64_t block = (uint64_t)(slot - in_block) * PART_ENTRY_SIZE;
	int r = 0;

	for (unsigned copy = 0; copy < PART_TABLE_COPIES && r == 0; copy++) {
		uint64_t at = part_table_offset(&open_part->geometry, copy) + block;
		struct part_entry entry;
		r = disk_read_full(file, piece, DISK_BLOCK_SIZE, at);
		if (r == -EIO || r == -ENODATA) {
			uint64_t other = part_table_offset(&open_part->geometry, 1 - copy) + block;
			r = disk_read_full(file, piece, DISK_BLOCK_SIZE, other);
			if (r == 0 &&
			    part_entry_load(piece + (size_t)in_block * PART_ENTRY_SIZE,
					    open_part->tag, (uint64_t)slot + 1, &entry) < 0)
				r = -EIO;
		}
		if (r == 0)
			r = disk_write(file, piece, DISK_BLOCK_SIZE, at);
	}
	return r;
}

static int rewrite_commit(const struct open_part *open_part, struct disk_file *file, uint8_t *piece)
{
	const unsigned count = open_part->logged.count;
	const uint64_t cell = intent_cell_offset(&open_part->geometry, open_part->entries - 1);

	if (count > 0 && open_part->logged.extents[count - 1].to == open_part->durable)
		return rewrite(open_part->disk, file, cell, cell + DISK_BLOCK_SIZE,
			       piece); /* its data is replayed */
	const int r =
		rewrite(open_part->disk, file, open_part->commit_from, open_part->durable, piece);
	return r < 0 ? r : rewrite_tables(open_part, file, piece);
}

int open_part_rewrite_last(struct open_part *open_part)
{
	struct disk_file *file = nullptr;
	char path[DISK_PATH_MAX];
	uint8_t *piece = malloc(OPEN_PART_ZERO_SLICE);

	part_path(PART_DATA, &open_part->segment, open_part->start, path);
	int r = piece ? disk_open(open_part->disk, path, DISK_WRITE, &file) : -ENOMEM;
	if (r == 0)
		r = intent_replay(&open_part->logged, file, open_part->durable);
	if (r == 0)
		r = rewrite_commit(open_part, file, piece);
	if (r == 0)
		r = disk_flush(file);
	disk_close(file);
	free(piece);
	return r;
}

static void give_chunks(struct open_part *open_part)
{
	while (open_part->chunk_count > 0)
		pool_give(open_part->pool, open_part->chunks[--open_part->chunk_count]);
}

void open_part_free(struct open_part *open_part)
{
	if (!open_part)
		return;
	give_chunks(open_part);
	disk_close(open_part->file);
	part_checksums_free(open_part->sums);
	hash_stream_free(open_part->entry_hash);
	buf_done(&open_part->frames.sizes);
	segment_ranges_done(&open_part->gaps);
	free(open_part->first);
	free(open_part->block);
	free(open_part->tail);
	free(open_part);
}

/* ---- Space ----------------------------------------------------------------------------------- */

static uint64_t buffer_end(const struct open_part *open_part)
{
	if (open_part->chunk_count == 0)
		return open_part->accepted;
	return open_part->chunk_base + (uint64_t)open_part->chunk_count * POOL_CHUNK_SIZE;
}

uint64_t open_part_disk_size(const struct open_part *open_part)
{
	return min_u64(open_part->reserved, open_part->capacity) +
	       (open_part->geometry.data_size - open_part->capacity) +
	       PART_TABLE_COPIES * open_part->table_reserved;
}

bool open_part_has_space(const struct open_part *open_part, uint64_t size)
{
	return size <= open_part->capacity - open_part->accepted &&
	       open_part_table_needed(open_part) <= open_part->geometry.table_size;
}

bool open_part_fits(const struct open_part *open_part, uint64_t size)
{
	return open_part_has_space(open_part, size) &&
	       open_part->accepted + size <= open_part->reserved &&
	       open_part_table_needed(open_part) <= open_part->table_reserved &&
	       open_part->accepted + size <= buffer_end(open_part) &&
	       open_part->accepted + size - open_part->durable <= OPEN_PART_PENDING_MAX;
}

static int add_chunks(struct open_part *open_part, uint64_t end)
{
	while (open_part->chunk_base + (uint64_t)open_part->chunk_count * POOL_CHUNK_SIZE < end) {
		invariant(open_part->chunk_count < OPEN_PART_CHUNKS_MAX);
		const int r =
			pool_take(open_part->pool, &open_part->chunks[open_part->chunk_count]);
		if (r < 0)
			return r;
		open_part->chunk_count++;
	}
	return 0;
}

int open_part_buffer(struct open_part *open_part, uint64_t size)
{
	if (open_part->chunk_count > 0)
		return add_chunks(open_part, open_part->accepted + size);
	open_part->chunk_base = open_part->buffered;
	const int r = add_chunks(open_part, open_part->accepted + size);
	if (r < 0) {
		give_chunks(open_part);
		return r;
	}
	const size_t tail_size = (size_t)(open_part->accepted - open_part->buffered);
	open_part->accepted = open_part->buffered;
	open_part_accept(open_part, open_part->tail, tail_size);
	free(open_part->tail);
	open_part->tail = nullptr;
	return 0;
}

uint64_t open_part_window(uint64_t bytes)
{
	return open_part_between(OPEN_PART_WINDOW_MIN, open_part_block_floor(bytes / 1024),
				 OPEN_PART_WINDOW);
}

struct open_part_reservation open_part_reservation_for(const struct open_part *open_part,
						       uint64_t size)
{
	const struct part_geometry *g = &open_part->geometry;
	struct open_part_reservation wanted = {.data_from = open_part->reserved,
					       .table_from = open_part->table_reserved,
					       .data = open_part->reserved,
					       .table = open_part->table_reserved};
	uint64_t data = open_part_block_ceil(open_part->accepted + size);

	if (data > wanted.data)
		wanted.data = min_u64(data, g->data_size);
	while (wanted.table < open_part_table_needed(open_part) && wanted.table < g->table_size)
		wanted.table =
			min_u64(wanted.table + open_part_table_ahead(wanted.table), g->table_size);
	return wanted;
}

int open_part_reserve(struct open_part *open_part, struct open_part_reservation *wanted)
{
	const struct part_geometry *g = &open_part->geometry;
	int r = 0;

	if (wanted->data > wanted->data_from) {
		uint64_t window =
			min_u64(wanted->data_from + open_part_ahead(open_part), g->data_size);
		if (window < wanted->data)
			window = wanted->data;
		r = disk_reserve(open_part->file, wanted->data_from, window - wanted->data_from);
		if (r == -ENOSPC && window > wanted->data)
			r = disk_reserve(open_part->file, wanted->data_from,
					 wanted->data - wanted->data_from);
		else
			wanted->data = window;
	}
	for (unsigned copy = 0; copy < PART_TABLE_COPIES && r == 0; copy++)
		if (wanted->table > wanted->table_from)
			r = disk_reserve(open_part->file,
					 part_table_offset(g, copy) + wanted->table_from,
					 wanted->table - wanted->table_from);
	return r;
}

void open_part_reserved(struct open_part *open_part, const struct open_part_reservation *got)
{
	if (got->data > open_part->reserved)
		open_part->reserved = got->data;
	if (got->table > open_part->table_reserved)
		open_part->table_reserved = got->table;
}

/* ---- Bytes in ------------------------------------------------------------------------------- */

static bool keeps_recent(const struct open_part *open_part)
{
	return open_part->recent && recent_is_enabled(open_part->recent);
}

/* Checksums a whole page in the chunks. */
static struct hash page_sum(const struct open_part *open_part, uint64_t page)
{
	const uint64_t at = page * PART_PAGE_SIZE - open_part->chunk_base;

	return hash_of(open_part->chunks[at / POOL_CHUNK_SIZE] + at % POOL_CHUNK_SIZE,
		       PART_PAGE_SIZE);
}

void open_part_accept(struct open_part *open_part, const void *data, size_t size)
{
	const uint8_t *from = data;
	uint64_t page = open_part->accepted / PART_PAGE_SIZE;

	while (size) {
		uint64_t at = open_part->accepted - open_part->chunk_base;
		size_t inside = (size_t)(at % POOL_CHUNK_SIZE);
		size_t piece = POOL_CHUNK_SIZE - inside;
		if (piece > size)
			piece = size;
		memcpy(open_part->chunks[at / POOL_CHUNK_SIZE] + inside, from, piece);
		open_part->accepted += piece;
		from += piece;
		size -= piece;
	}
	for (; page < open_part->accepted / PART_PAGE_SIZE && keeps_recent(open_part); page++)
		open_part->filled[page % OPEN_PART_PAGES_MAX] = page_sum(open_part, page);
}

void open_part_note_frame(struct open_part *open_part, uint64_t offset, uint64_t size)
{
	uint64_t page = offset > open_part->start ? (offset - open_part->start) / PART_PAGE_SIZE
						  : 0;

	if (open_part->first[page] == INDEX_NO_FRAME)
		open_part->first[page] = (uint32_t)(offset + INDEX_BIAS - open_part->start);
	frame_sizes_add(&open_part->frames, offset, size);
}

/* ---- Bytes out ------------------------------------------------------------------------------ */

uint64_t open_part_memory_start(const struct open_part *open_part)
{
	return open_part->chunk_count > 0 ? open_part->chunk_base : open_part->buffered;
}

void open_part_copy(const struct open_part *open_part, void *data, size_t size, uint64_t offset)
{
	uint8_t *to = data;

	invariant(offset >= open_part_memory_start(open_part) &&
		  offset + size <= open_part->accepted);
	if (open_part->chunk_count == 0) {
		if (size)
			memcpy(to, open_part->tail + (offset - open_part->buffered), size);
		return;
	}
	while (size) {
		uint64_t at = offset - open_part->chunk_base;
		size_t inside = (size_t)(at % POOL_CHUNK_SIZE);
		size_t piece = POOL_CHUNK_SIZE - inside;
		if (piece > size)
			piece = size;
		memcpy(to, open_part->chunks[at / POOL_CHUNK_SIZE] + inside, piece);
		to += piece;
		offset += piece;
		size -= piece;
	}
}

/*
 * A commit checksums its pages after their write. A bit that flipped in between is in that checksum,
 * but not on the disk. So a buffer can replace the disk only if it had that checksum before its write.
 */
static bool was_written_intact(const struct open_part *open_part, uint64_t page)
{
	return hash_equal(&open_part->filled[page % OPEN_PART_PAGES_MAX],
			  &open_part->sums->pages[page]);
}

bool open_part_memory_is_intact(const struct open_part *open_part, size_t size, uint64_t offset)
{
	const uint64_t end = min_u64(offset + size, open_part->buffered);

	for (uint64_t page = offset / PART_PAGE_SIZE; page * PART_PAGE_SIZE < end; page++) {
		const struct hash sum = page_sum(open_part, page);
		if (!hash_equal(&sum, &open_part->sums->pages[page]) ||
		    !was_written_intact(open_part, page))
			return false;
	}
	return true;
}

void open_part_retire_chunk(struct open_part *open_part)
{
	struct recent_chunk chunk = {.segment = open_part->number,
				     .start = open_part->start + open_part->chunk_base,
				     .data = open_part->chunks[0]};

	for (uint64_t page = open_part->chunk_base / PART_PAGE_SIZE;
	     chunk.page_count < RECENT_CHUNK_PAGES && page < open_part->buffered / PART_PAGE_SIZE &&
	     was_written_intact(open_part, page);
	     page++)
		chunk.sums[chunk.page_count++] = open_part->sums->pages[page];
	if (chunk.page_count > 0)
		recent_add(open_part->recent, &chunk);
	else
		pool_give(open_part->pool, chunk.data);
	open_part->chunk_base += POOL_CHUNK_SIZE;
	open_part->chunk_count--;
	memmove(open_part->chunks, open_part->chunks + 1,
		open_part->chunk_count * sizeof(open_part->chunks[0]));
}

void open_part_shrink(struct open_part *open_part)
{
	size_t size = (size_t)(open_part->accepted - open_part->buffered);

	if (open_part->chunk_count == 0 || open_part->durable != open_part->accepted ||
	    open_part->checkpointing)
		return;
	uint8_t *tail = malloc(size + 1);
	if (!tail)
		return; /* the chunks stay: no harm */
	open_part_copy(open_part, tail, size, open_part->buffered);
	while (open_part->chunk_count > 0)
		open_part_retire_chunk(open_part);
	open_part->tail = tail;
}

void open_part_forget_pending(struct open_part *open_part)
{
	open_part->accepted = open_part->durable;
	open_part_shrink(open_part);
}
