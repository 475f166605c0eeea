/* Writes, truncates and punches holes. Every function requires file.lock. */
#include <errno.h>
#include <linux/falloc.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "tree/files/files.h"
#include "tree/log/receipt.h"

constexpr int STEP_CHUNKS = 32 << 10; /* extent maps that one call deletes */

/* ---- Writing -------------------------------------------------------------------------------- */

static uint64_t range_end(const struct range *range)
{
	return range->offset + range->size;
}

/* Reads the current contents of page NUMBER, padded with zeros beyond the end of the file. */
[[nodiscard]] static int page_load(struct file_table *files, const struct file *file,
				   uint64_t number, uint64_t size, uint8_t *bytes)
{
	const size_t used = page_used(number, size);

	memset(bytes + used, 0, PAGE_SIZE_ - used);
	return used ? file_read(files, file, bytes, used, number * PAGE_SIZE_) : 0;
}

/* Writeback needs these maps, and cannot release its locks to fetch them. RANGE is not empty. */
[[nodiscard]] static int maps_load(struct file_table *files, const struct file *file,
				   const struct range *range)
{
	const uint64_t first = range->offset / CHUNK_SIZE,
		       last = (range_end(range) - 1) / CHUNK_SIZE;

	/* A longer change fetches the rest as it goes, since the cache may not hold it all. */
	return index_load_maps(files->index, file->inode, first,
			       last - first < STEP_CHUNKS ? last : first + STEP_CHUNKS);
}

static bool is_in(void *arg, uint64_t number, struct page *)
{
	const struct range *pages = arg;
	return number >= pages->offset && number < range_end(pages);
}

/* Prepares page NUMBER, and loads its contents unless RANGE will overwrite all of them. */
[[nodiscard]] static int page_make(struct file_table *files, struct file *file, uint64_t number,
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
[[nodiscard]] static int pages_make(struct file_table *files, struct file *file, uint64_t size,
				    const struct range *range)
{
	uint64_t first = range->offset / PAGE_SIZE_;
	uint64_t end = (range_end(range) + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	int r = 0;

	for (uint64_t number = first; r == 0 && range->size > 0 && number < end; number++)
		r = page_make(files, file, number, size, range);
	return r;
}

/* Copies DATA into the prepared pages of RANGE, which become NEW. */
static void pages_fill(struct file_table *files, struct file *file, const struct range *range,
		       const uint8_t *data)
{
	for (uint64_t done = 0; done < range->size;) {
		uint64_t at = range->offset + done, inside = at % PAGE_SIZE_;
		uint64_t piece = range->size - done;
		if (piece > PAGE_SIZE_ - inside)
			piece = PAGE_SIZE_ - inside;
		uint8_t *bytes = file_page_fill(files, file, at / PAGE_SIZE_);
		memcpy(bytes + inside, data + done, (size_t)piece);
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
[[nodiscard]] static int pages_stage(struct file_table *files, struct file *file, uint64_t first,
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
	const struct range middle = long_part(range);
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

constexpr int MAPS_AT_ONCE = TXN_ITEMS_MAX / 2;
constexpr int STEP_TRANSACTIONS = STEP_CHUNKS / MAPS_AT_ONCE;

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

/* Fills CHUNKS from [FIRST, END), where FIRST is not 0. */
[[nodiscard]] static int find_maps(struct file_table *files, const struct file *file,
				   uint64_t first, uint64_t end, struct chunks *chunks)
{
	chunks->seen = 0;
	if (first >= end)
		return 0;
	const int r = index_range(files->index, key_of(ITEM_MAP, file->inode, first),
				  key_of(ITEM_MAP, file->inode, end - 1), note_chunk, chunks);
	return r < 0 ? r : chunks->result;
}

/* The caller then puts INODE. */
[[nodiscard]] static int delete_maps(struct transaction *txn, const struct file *file,
				     const struct chunks *chunks, struct inode *inode)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < chunks->seen && i < MAPS_AT_ONCE; i++) {
		inode->stored -= chunks->ring[i].stored;
		r = txn_delete(txn, key_of(ITEM_MAP, file->inode, chunks->ring[i].number));
	}
	return r;
}

/* An early transaction of a long truncation: the file now ends before CHUNKS. */
[[nodiscard]] static int cut_chunks(struct file_table *files, const struct file *file,
				    const struct chunks *chunks)
{
	const size_t lowest = chunks->seen > MAPS_AT_ONCE ? chunks->seen % MAPS_AT_ONCE : 0;
	struct transaction txn;
	struct inode inode;

	int r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, file->inode, &inode);
	if (r == 0)
		r = delete_maps(&txn, file, chunks, &inode);
	if (r == 0) {
		inode.size = min_u64(inode.size, chunks->ring[lowest].number * CHUNK_SIZE);
		r = txn_put_inode(&txn, file->inode, &inode);
	}
	return txn_end(&txn, r);
}

/*
 * Deletes the extent maps between SIZE and OLD_SIZE, from the end, so that a crash leaves a prefix of
 * the file. Scans only run forward, so it takes windows, which widen in holes. The last maps are left
 * in CHUNKS, for the transaction that sets the size. 1: more remain.
 */
[[nodiscard]] static int cut_maps(struct file_table *files, const struct file *file, uint64_t size,
				  uint64_t old_size, struct chunks *chunks)
{
	const uint64_t first = size ? (size + CHUNK_SIZE - 1) / CHUNK_SIZE : 1;
	uint64_t end = (old_size + CHUNK_SIZE - 1) / CHUNK_SIZE, width = MAPS_AT_ONCE;

	for (unsigned done = 0; done<STEP_TRANSACTIONS; done += chunks->seen> 0) {
		const uint64_t from = end > first + width ? end - width : first;
		int r = find_maps(files, file, from, end, chunks);
		if (r < 0 || (from == first && chunks->seen <= MAPS_AT_ONCE))
			return r;
		r = chunks->seen > 0 ? cut_chunks(files, file, chunks) : 0;
		if (r < 0)
			return r;
		end = from;
		if (chunks->seen > MAPS_AT_ONCE) {
			end = chunks->ring[chunks->seen % MAPS_AT_ONCE].number;
			width = MAPS_AT_ONCE;
		} else if (chunks->seen < MAPS_AT_ONCE / 2) {
			width *= 2;
		}
	}
	return 1;
}

/* The last transaction of a truncation: deletes CHUNKS, trims the final chunk, and sets the size. */
[[nodiscard]] static int set_end(struct file_table *files, const struct file *file, uint64_t size,
				 const struct chunks *chunks)
{
	uint64_t chunk = size / CHUNK_SIZE;
	struct transaction txn;
	struct inode inode;
	struct extent_map map;

	int r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, file->inode, &inode);
	if (r == 0)
		r = delete_maps(&txn, file, chunks, &inode);
	const bool trims = r == 0 && size < inode.size && (chunk == 0 || size % CHUNK_SIZE != 0);
	if (trims)
		r = index_extent_map(files->index, file->inode, chunk, &map);
	if (trims && r == 0) {
		const uint64_t stored = map_stored(&map);
		map_cut(&map, size % CHUNK_SIZE);
		r = txn_put_map(&txn, file->inode, &inode, chunk, stored, &map);
	}
	if (r == 0) {
		inode.size = size;
		index_set_modified(files->index, &inode);
		r = txn_put_inode(&txn, file->inode, &inode);
	}
	txn.progress = RECEIPT_PROGRESS_ALL;
	return txn_end(&txn, r);
}

/* Discards dirty data beyond SIZE. */
static void cut_pages(struct file_table *files, struct file *file, uint64_t size)
{
	uint64_t first = (size + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	struct range gone = {.offset = first, .size = UINT64_MAX - first};
	struct page *last = size % PAGE_SIZE_ ? file_page(file, size / PAGE_SIZE_) : nullptr;

	file_drop_pages(files, file, first, is_in, &gone);
	const uint16_t cut = (uint16_t)(PAGE_SIZE_ - size % PAGE_SIZE_);
	if (last && last->bytes)
		memset(last->bytes + size % PAGE_SIZE_, 0, cut);
	else if (last && last->missing < cut)
		last->missing = cut;
}

int file_truncate(struct file_table *files, struct file *file, uint64_t size)
{
	struct chunks chunks = {.truncates = true};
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
		r = cut_maps(files, file, size, max_u64(inode.size, logged.size), &chunks);
	return r != 0 ? r : set_end(files, file, size, &chunks);
}

/* ---- Holes ---------------------------------------------------------------------------------- */

/* A range within a file that is being zeroed. */
struct zeroing {
	uint64_t offset, end; /* of the rest */
	uint64_t size;        /* of the file afterwards */
	struct range whole;   /* the pages that become a hole */
	struct edge {
		uint64_t number;
		size_t used; /* 0: there is no such page */
		uint8_t bytes[PAGE_SIZE_];
	} edges[2]; /* the new contents of the pages that it covers in part */
};

/* Page NUMBER has a byte of the range. */
[[nodiscard]] static int load_edge(struct file_table *files, const struct file *file,
				   const struct inode *inode, const struct zeroing *zeroing,
				   uint64_t number, struct edge *ret)
{
	const uint64_t begin = number * PAGE_SIZE_, from = max_u64(begin, zeroing->offset);

	if (number >= zeroing->whole.offset && number < range_end(&zeroing->whole))
		return 0;
	const int r = page_load(files, file, number, inode->size, ret->bytes);
	if (r < 0)
		return r;
	memset(ret->bytes + (from - begin), 0,
	       (size_t)(min_u64(begin + PAGE_SIZE_, zeroing->end) - from));
	ret->number = number;
	ret->used = page_used(number, inode->size);
	return 0;
}

/* An edge that is a hole stays one. */
[[nodiscard]] static int replace_edge(struct transaction *txn, const struct edge *edge,
				      uint64_t chunk, struct extent_map *map)
{
	struct extent one = {.missing = (uint16_t)(PAGE_SIZE_ - edge->used),
			     .first = (uint8_t)(edge->number % CHUNK_PAGES),
			     .pages = 1};

	if (edge->used == 0 || edge->number / CHUNK_PAGES != chunk || !map_find(map, one.first))
		return 0;
	const int r = txn_embed(txn, edge->bytes, edge->used, &one.pointer);
	if (r == 0)
		map_set(map, &one);
	return r;
}

/* For the first and the last chunk of the range. The caller then puts INODE. */
[[nodiscard]] static int zero_chunk(struct transaction *txn, const struct file *file,
				    const struct zeroing *zeroing, uint64_t chunk,
				    struct inode *inode)
{
	const uint64_t first = max_u64(zeroing->whole.offset, chunk * CHUNK_PAGES),
		       end = min_u64(range_end(&zeroing->whole), (chunk + 1) * CHUNK_PAGES);
	struct extent_map map;

	int r = index_extent_map(txn->log->index, file->inode, chunk, &map);
	if (r < 0)
		return r;
	const uint64_t stored = map_stored(&map);
	if (first < end)
		map_clear(&map, (unsigned)(first % CHUNK_PAGES), (unsigned)(end - first));
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(zeroing->edges); i++)
		r = replace_edge(txn, &zeroing->edges[i], chunk, &map);
	return r < 0 ? r : txn_put_map(txn, file->inode, inode, chunk, stored, &map);
}

/* Zeroes as much as fits in one transaction, and advances the offset. 1: more remains. */
[[nodiscard]] static int zero_some(struct file_table *files, const struct file *file,
				   struct zeroing *zeroing)
{
	const uint64_t first = zeroing->offset / CHUNK_SIZE, last = (zeroing->end - 1) / CHUNK_SIZE;
	struct chunks between = {.truncates = false};
	struct transaction txn;
	struct inode inode;

	int r = find_maps(files, file, first + 1, last, &between);
	if (r == 0)
		r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	const bool ends = between.seen < MAPS_AT_ONCE;
	r = txn_inode(&txn, file->inode, &inode);
	if (r == 0)
		r = zero_chunk(&txn, file, zeroing, first, &inode);
	if (r == 0)
		r = delete_maps(&txn, file, &between, &inode);
	if (r == 0 && ends && last > first)
		r = zero_chunk(&txn, file, zeroing, last, &inode);
	if (r == 0) {
		inode.size = ends ? zeroing->size : inode.size;
		index_set_modified(files->index, &inode);
		r = txn_put_inode(&txn, file->inode, &inode);
	}
	const uint64_t next = ends ? zeroing->end
				   : (between.ring[MAPS_AT_ONCE - 1].number + 1) * CHUNK_SIZE;
	txn.progress = ends ? RECEIPT_PROGRESS_ALL : next;
	r = txn_end(&txn, r);
	if (r < 0)
		return r;
	zeroing->offset = next;
	return !ends;
}

/* Zeroes RANGE, which begins within the file, and advances it. The file then has SIZE. */
[[nodiscard]] static int zero_range(struct file_table *files, struct file *file,
				    const struct inode *inode, struct range *range, uint64_t size)
{
	const uint64_t end = min_u64(range_end(range), inode->size);
	const uint64_t head = range->offset / PAGE_SIZE_, tail = (end - 1) / PAGE_SIZE_;
	const uint64_t whole_first = (range->offset + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	/* A partial page at the end of the file counts as whole. */
	const uint64_t whole_end = end == inode->size ? tail + 1 : end / PAGE_SIZE_;
	struct zeroing zeroing = {.offset = range->offset,
				  .end = end,
				  .size = size,
				  .whole = {whole_first, size_minus(whole_end, whole_first)}};

	int r = maps_load(files, file, &(struct range){range->offset, end - range->offset});
	if (r == 0)
		r = load_edge(files, file, inode, &zeroing, head, &zeroing.edges[0]);
	if (r == 0 && tail > head)
		r = load_edge(files, file, inode, &zeroing, tail, &zeroing.edges[1]);
	if (r < 0)
		return r;
	file_drop_pages(files, file, whole_first, is_in, &zeroing.whole);
	r = writeback_file(files, file);
	if (r < 0)
		return r;
	unsigned done = 0;
	do
		r = zero_some(files, file, &zeroing);
	while (r == 1 && ++done < STEP_TRANSACTIONS);
	*range = (struct range){zeroing.offset, range_end(range) - zeroing.offset};
	return r;
}

int file_allocate(struct file_table *files, struct file *file, int mode, struct range *range)
{
	struct inode inode;

	const int r = file_inode(files, file, &inode);
	if (r < 0)
		return r;
	const uint64_t size = mode & FALLOC_FL_KEEP_SIZE ? inode.size
							 : max_u64(inode.size, range_end(range));
	if (mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE) && range->offset < inode.size)
		return zero_range(files, file, &inode, range, size);
	return size > inode.size ? file_truncate(files, file, size) : 0;
}
