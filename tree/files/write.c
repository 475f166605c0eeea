/* Writes, truncates and punches holes. Every function requires file.lock. */
#include <errno.h>
#include <linux/falloc.h>
#include <stdlib.h>
#include <string.h>

#include "tree/files/files.h"

enum { STEP_CHUNKS = 32 << 10 }; /* extent maps that one call deletes */

/* ---- Writing -------------------------------------------------------------------------------- */

static uint64_t range_end(const struct range *range)
{
	return range->offset + range->size;
}

/* Reads the current contents of page NUMBER, padded with zeros beyond the end of the file. */
MUST_CHECK static int page_load(struct file_table *files, const struct file *file, uint64_t number,
				uint64_t size, uint8_t *bytes)
{
	const size_t used = page_used(number, size);

	memset(bytes + used, 0, PAGE_SIZE_ - used);
	return used ? file_read(files, file, bytes, used, number * PAGE_SIZE_) : 0;
}

/* Writeback needs these maps, and cannot release its locks to fetch them. RANGE is not empty. */
MUST_CHECK static int maps_load(struct file_table *files, const struct file *file,
				const struct range *range)
{
	const uint64_t first = range->offset / CHUNK_SIZE,
		       last = (range_end(range) - 1) / CHUNK_SIZE;

	/* A longer change fetches the rest as it goes, since the cache may not hold it all. */
	return index_load_maps(files->index, file->inode, first,
			       last - first < STEP_CHUNKS ? last : first + STEP_CHUNKS);
}

static bool is_in(void *arg, uint64_t number, struct page *page)
{
	const struct range *pages = arg;
	(void)page;
	return number >= pages->offset && number < range_end(pages);
}

/* Prepares page NUMBER, and loads its contents unless RANGE will overwrite all of them. */
MUST_CHECK static int page_make(struct file_table *files, struct file *file, uint64_t number,
				uint64_t size, const struct range *range)
{
	uint64_t begin = number * PAGE_SIZE_;
	uint8_t old[PAGE_SIZE_];
	struct page *page;
	int r = 0;

	const struct page *existing = file_page(file, number);
	if (existing && existing->bytes)
		return 0;
	const bool whole = begin >= range->offset && begin + PAGE_SIZE_ <= range_end(range);
	if (!whole)
		r = page_load(files, file, number, size, old);
	if (r >= 0)
		r = file_page_make(files, file, number, &page);
	if (r < 0)
		return r;
	if (!whole)
		memcpy(page->bytes, old, PAGE_SIZE_);
	return 0;
}

/* Prepares all pages of RANGE. After an error, the caller drops the unfilled ones. */
MUST_CHECK static int pages_make(struct file_table *files, struct file *file, uint64_t size,
				 const struct range *range)
{
	uint64_t first = range->offset / PAGE_SIZE_;
	uint64_t end = (range_end(range) + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	int r = 0;

	for (uint64_t number = first; r == 0 && range->size > 0 && number < end; number++)
		r = page_make(files, file, number, size, range);
	return r;
}

/* Copies DATA, or zeros if it is NULL, into the prepared pages of RANGE, which become NEW. */
static void pages_fill(struct file_table *files, struct file *file, const struct range *range,
		       const uint8_t *data)
{
	for (uint64_t done = 0; done < range->size;) {
		uint64_t at = range->offset + done, inside = at % PAGE_SIZE_;
		uint64_t piece = range->size - done;
		if (piece > PAGE_SIZE_ - inside)
			piece = PAGE_SIZE_ - inside;
		uint8_t *bytes = file_page_fill(files, file, at / PAGE_SIZE_);
		if (data)
			memcpy(bytes + inside, data + done, (size_t)piece);
		else
			memset(bytes + inside, 0, (size_t)piece);
		done += piece;
	}
}

void file_note_written(struct file_table *files, struct file *file, const struct inode *inode,
		       uint64_t size)
{
	const int64_t now_ns = index_now_ns(files->index);

	/*
	 * As with Linux's multigrain timestamps, writes in one clock tick share a ctime until it is
	 * queried. Their commits can then omit the inode.
	 */
	if (!atomic_exchange(&file->ctime_unseen, true) || now_ns != file->mtime_ns ||
	    inode->ctime_ns != file->ctime_ns)
		file->ctime_ns = index_next_ctime(files->index, inode, now_ns);
	file->mtime_ns = index_next_mtime(files->index, file->ctime_ns, now_ns);
	file->size = size;
	file_set_written(files, file, true);
	file_note_dirty(files, file);
}

/* Stages DATA as COUNT pages starting at FIRST: all of them, or none. */
MUST_CHECK static int pages_stage(struct file_table *files, struct file *file, uint64_t first,
				  size_t count, const uint8_t *data)
{
	uint64_t pointers[LONG_PAGES_MAX / STAGE_PAGES_MAX];
	size_t done = 0;

	int r = file_pages_reserve(files, file, first, count);
	while (r == 0 && done < count) {
		size_t pages = count - done < STAGE_PAGES_MAX ? count - done : STAGE_PAGES_MAX;
		const struct iovec iov = {.iov_base = (void *)(uintptr_t)(data + done * PAGE_SIZE_),
					  .iov_len = pages * PAGE_SIZE_};
		r = data_stage(files->log, &iov, 1, pages, &pointers[done / STAGE_PAGES_MAX]);
		done += r == 0 ? pages : 0;
	}
	for (size_t i = 0; i < done; i++) {
		uint64_t pointer = pointers[i / STAGE_PAGES_MAX] + i % STAGE_PAGES_MAX * PAGE_SIZE_;
		if (r == 0)
			file_page_stage(files, file, first + i, pointer, 0);
		else
			data_unstage(files->log, pointer, 1);
	}
	return r;
}

/* Returns the whole pages of RANGE if they should be staged at once, or else an empty range. */
static struct range long_part(const struct range *range)
{
	uint64_t first = (range->offset + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	uint64_t end = range_end(range) / PAGE_SIZE_;

	if (end < first + LONG_PAGES_MIN || end > first + LONG_PAGES_MAX)
		return (struct range){.offset = range_end(range)};
	return (struct range){.offset = first * PAGE_SIZE_, .size = (end - first) * PAGE_SIZE_};
}

int file_write(struct file_table *files, struct file *file, const struct inode *inode,
	       const struct range *range, const uint8_t *data)
{
	const struct range middle = data ? long_part(range)
					 : (struct range){.offset = range_end(range)};
	const struct range head = {.offset = range->offset, .size = middle.offset - range->offset};
	const struct range tail = {.offset = range_end(&middle),
				   .size = range_end(range) - range_end(&middle)};

	int r = maps_load(files, file, range);
	if (r == 0)
		r = pages_make(files, file, inode->size, &head);
	if (r == 0)
		r = pages_make(files, file, inode->size, &tail);
	if (r == 0 && middle.size > 0)
		r = pages_stage(files, file, middle.offset / PAGE_SIZE_,
				(size_t)(middle.size / PAGE_SIZE_), data + head.size);
	if (r < 0) {
		file_drop_unfilled(files, file, range->offset / PAGE_SIZE_);
		return r;
	}
	pages_fill(files, file, &head, data);
	if (tail.size > 0)
		pages_fill(files, file, &tail, data + head.size + middle.size);
	file_note_written(files, file, inode,
			  range_end(range) > inode->size ? range_end(range) : inode->size);
	if (range_ends_chunk(range))
		writeback_behind(files, file, range->offset / CHUNK_SIZE,
				 range_end(range) > inode->size);
	return 0;
}

/*
 * A database reserves space by appending zeros, a few pages at a time, and soon overwrites them.
 * Zeros in a short run or in longer writes are more likely contents that stay.
 */
bool file_note_zeros(struct file *file, const struct inode *inode, const struct range *range,
		     const uint8_t *data)
{
	if (range_end(range) <= inode->size)
		return false;
	const bool reserves =
		range->offset == inode->size && range->offset % PAGE_SIZE_ == 0 &&
		range->size % PAGE_SIZE_ == 0 && range->size <= CHUNK_SIZE &&
		slice_is_zero((struct slice){.data = data, .size = (size_t)range->size});
	file->zeros_appended = reserves ? file->zeros_appended + range->size : 0;
	return file->zeros_appended > CHUNK_SIZE;
}

/* ---- Truncating ------------------------------------------------------------------------------ */

enum { MAPS_AT_ONCE = TXN_ITEMS_MAX / 2, STEP_TRANSACTIONS = STEP_CHUNKS / MAPS_AT_ONCE };

/* As many mapped chunks as one transaction can delete. */
struct chunks {
	struct mapped {
		uint64_t number, stored;
	} ring[MAPS_AT_ONCE];
	uint64_t seen;
	bool truncates; /* take the last ones of a range instead of the first, and shrink the file */
	int result;
};

static bool note_chunk(void *arg, const struct item *item)
{
	struct chunks *chunks = arg;
	struct extent_map map;

	chunks->result = map_parse(item->value, &map);
	if (chunks->result < 0)
		return false;
	chunks->ring[chunks->seen++ % MAPS_AT_ONCE] =
		(struct mapped){key_rest(item->key), map_stored(&map)};
	return chunks->truncates || chunks->seen < MAPS_AT_ONCE;
}

/* Fills CHUNKS from [FIRST, END), where FIRST is not 0, and deletes their extent maps. */
MUST_CHECK static int delete_maps(struct file_table *files, const struct file *file, uint64_t first,
				  uint64_t end, struct chunks *chunks)
{
	struct transaction txn;
	struct inode inode;

	chunks->seen = 0;
	int r = index_range(files->index, key_of(ITEM_MAP, file->inode, first),
			    key_of(ITEM_MAP, file->inode, end - 1), note_chunk, chunks);
	if (r < 0 || chunks->result < 0 || chunks->seen == 0)
		return r < 0 ? r : chunks->result;
	r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, file->inode, &inode);
	for (size_t i = 0; r == 0 && i < chunks->seen && i < MAPS_AT_ONCE; i++) {
		const struct mapped *chunk = &chunks->ring[i];
		inode.stored -= chunk->stored;
		r = txn_delete(&txn, key_of(ITEM_MAP, file->inode, chunk->number));
		if (chunks->truncates && chunk->number * CHUNK_SIZE < inode.size)
			inode.size = chunk->number * CHUNK_SIZE;
	}
	if (r == 0)
		r = txn_put_inode(&txn, file->inode, &inode);
	return txn_end(&txn, r);
}

/*
 * Deletes the extent maps between SIZE and OLD_SIZE, from the end, so that a crash leaves a prefix of
 * the file. Scans only run forward, so it takes windows, which widen in holes. 1: more remain.
 */
MUST_CHECK static int cut_maps(struct file_table *files, const struct file *file, uint64_t size,
			       uint64_t old_size)
{
	const uint64_t first = size ? (size + CHUNK_SIZE - 1) / CHUNK_SIZE : 1;
	uint64_t end = (old_size + CHUNK_SIZE - 1) / CHUNK_SIZE, width = MAPS_AT_ONCE;
	struct chunks chunks = {.truncates = true};

	for (unsigned done = 0; first < end && done<STEP_TRANSACTIONS; done += chunks.seen> 0) {
		const uint64_t from = end - first > width ? end - width : first;
		int r = delete_maps(files, file, from, end, &chunks);
		if (r < 0)
			return r;
		end = from;
		if (chunks.seen > MAPS_AT_ONCE) {
			end = chunks.ring[chunks.seen % MAPS_AT_ONCE].number;
			width = MAPS_AT_ONCE;
		} else if (chunks.seen < MAPS_AT_ONCE / 2) {
			width *= 2;
		}
	}
	return first < end;
}

/* The last transaction of a truncation: trims the final chunk, and sets the size. */
MUST_CHECK static int set_end(struct file_table *files, const struct file *file, uint64_t size)
{
	uint64_t chunk = size / CHUNK_SIZE;
	struct transaction txn;
	struct inode inode;
	struct extent_map map;

	int r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, file->inode, &inode);
	const bool shrinks = r == 0 && size < inode.size;
	if (shrinks)
		r = index_extent_map(files->index, file->inode, chunk, &map);
	if (shrinks && r == 0) {
		const uint64_t stored = map_stored(&map);
		map_cut(&map, size % CHUNK_SIZE);
		r = txn_put_map(&txn, file->inode, &inode, chunk, stored, &map);
	}
	if (r == 0) {
		inode.size = size;
		index_set_modified(files->index, &inode);
		r = txn_put_inode(&txn, file->inode, &inode);
	}
	return txn_end(&txn, r);
}

/* Discards dirty data beyond SIZE. */
static void cut_pages(struct file_table *files, struct file *file, uint64_t size)
{
	uint64_t first = (size + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	struct range gone = {.offset = first, .size = UINT64_MAX - first};
	struct page *last = size % PAGE_SIZE_ ? file_page(file, size / PAGE_SIZE_) : NULL;

	file_drop_pages(files, file, first, is_in, &gone);
	const uint16_t cut = (uint16_t)(PAGE_SIZE_ - size % PAGE_SIZE_);
	if (last && last->bytes)
		memset(last->bytes + size % PAGE_SIZE_, 0, cut);
	else if (last && last->missing < cut)
		last->missing = cut;
}

int file_truncate(struct file_table *files, struct file *file, uint64_t size)
{
	struct inode inode, logged;

	if (size > FILE_SIZE_MAX)
		return -EFBIG;
	int r = file_inode(files, file, &inode);
	if (r == 0)
		r = index_inode(files->index, file->inode, &logged);
	if (r == 0 && size < inode.size)
		r = maps_load(files, file, &(struct range){size, inode.size - size});
	if (r < 0)
		return r;
	file->zeros_appended = 0;
	if (size == 0 && inode.size > 0)
		atomic_store(&file->rewritten, true);
	if (file->written && size < inode.size) {
		cut_pages(files, file, size);
		/* The logged size must not shrink before the extents beyond it are deleted. */
		file->size = logged.size > size ? logged.size : size;
	}
	r = writeback_file(files, file);
	if (r == 0 && size < inode.size)
		r = cut_maps(files, file, size,
			     inode.size > logged.size ? inode.size : logged.size);
	return r != 0 ? r : set_end(files, file, size);
}

/* ---- Holes ---------------------------------------------------------------------------------- */

/* Unmaps the part of the pages [FIRST, END) that lies in one chunk. RET is where to continue. */
MUST_CHECK static int clear_pages(struct file_table *files, const struct file *file, uint64_t first,
				  uint64_t end, uint64_t *ret)
{
	uint64_t chunk = first / CHUNK_PAGES;
	unsigned from = (unsigned)(first % CHUNK_PAGES);
	unsigned count = end - first < CHUNK_PAGES - from ? (unsigned)(end - first)
							  : CHUNK_PAGES - from;
	struct transaction txn;
	struct inode inode;
	struct extent_map map = {.count = 0};

	*ret = first + count;
	int r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, file->inode, &inode);
	if (r == 0)
		r = index_extent_map(files->index, file->inode, chunk, &map);
	if (r < 0 || map.count == 0)
		return txn_end(&txn, r);
	const uint64_t stored = map_stored(&map);
	map_clear(&map, from, count);
	r = txn_put_map(&txn, file->inode, &inode, chunk, stored, &map);
	if (r == 0)
		r = txn_put_inode(&txn, file->inode, &inode);
	return txn_end(&txn, r);
}

/* Unmaps the pages [*FIRST, END), and advances *FIRST. Returns 1 if more remain. */
MUST_CHECK static int unmap_pages(struct file_table *files, const struct file *file,
				  uint64_t *first, uint64_t end)
{
	const uint64_t chunks_end = end / CHUNK_PAGES;
	struct chunks chunks = {.truncates = false};
	int r = 0;

	for (unsigned done = 0; r == 0 && *first < end && done < STEP_TRANSACTIONS; done++) {
		const uint64_t chunk = *first / CHUNK_PAGES;
		if (chunk == 0 || *first % CHUNK_PAGES != 0 || chunk == chunks_end) {
			r = clear_pages(files, file, *first, end, first);
			continue;
		}
		r = delete_maps(files, file, chunk, chunks_end, &chunks);
		const uint64_t next = chunks.seen < MAPS_AT_ONCE
					      ? chunks_end
					      : chunks.ring[MAPS_AT_ONCE - 1].number + 1;
		*first = next * CHUNK_PAGES;
	}
	return r < 0 ? r : *first < end;
}

/* Zeroes RANGE, which lies within the file. Whole pages become a hole. 1: continue at RET_OFFSET. */
MUST_CHECK static int zero_range(struct file_table *files, struct file *file,
				 const struct inode *inode, const struct range *range,
				 uint64_t *ret_offset)
{
	uint64_t first = (range->offset + PAGE_SIZE_ - 1) / PAGE_SIZE_,
		 end = range_end(range) / PAGE_SIZE_;
	/* A partial page at the end of the file counts as whole. */
	if (range_end(range) == inode->size)
		end = (range_end(range) + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	if (first >= end)
		return file_write(files, file, inode, range, NULL);

	struct range head = {.offset = range->offset, .size = first * PAGE_SIZE_ - range->offset};
	struct range tail = {.offset = end * PAGE_SIZE_,
			     .size = range_end(range) > end * PAGE_SIZE_
					     ? range_end(range) - end * PAGE_SIZE_
					     : 0};
	struct range whole = {.offset = first, .size = end - first};
	int r = head.size ? file_write(files, file, inode, &head, NULL) : 0;
	if (r == 0 && tail.size)
		r = file_write(files, file, inode, &tail, NULL);
	if (r < 0)
		return r;
	file_drop_pages(files, file, first, is_in, &whole);
	file_note_written(files, file, inode, inode->size);
	r = writeback_file(files, file);
	if (r == 0)
		r = unmap_pages(files, file, &first, end);
	*ret_offset = first * PAGE_SIZE_;
	return r;
}

int file_allocate(struct file_table *files, struct file *file, int mode, struct range *range)
{
	uint64_t next = range->offset;
	struct range inside = *range;
	struct inode inode;

	int r = file_inode(files, file, &inode);
	if (r < 0)
		return r;
	if (mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE) && range->offset < inode.size) {
		if (range_end(range) > inode.size)
			inside.size = inode.size - range->offset;
		r = maps_load(files, file, &inside);
		if (r == 0)
			r = zero_range(files, file, &inode, &inside, &next);
		if (r == 1)
			*range = (struct range){.offset = next, .size = range_end(range) - next};
	}
	if (r == 0 && !(mode & FALLOC_FL_KEEP_SIZE) && range_end(range) > inode.size)
		r = file_truncate(files, file, range_end(range));
	return r;
}
