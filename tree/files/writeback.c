/*
 * Writeback of dirty pages, under file.lock. A few pages are embedded in the transaction, so that
 * an fsync flushes only one segment. More are staged in a data segment first, and then mapped.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/invariant.h"
#include "base/waiting.h"
#include "tree/files/files.h"

enum {
	EMBED_SIZE_MAX = 64 << 10,
	COMMIT_FIRST_PAGES = 256, /* staged pages that justify a separate flush */
};

/* ---- Attributes of dirty files --------------------------------------------------------------- */

static void overlay(const struct file *file, struct inode *inode)
{
	if (!file->written)
		return;
	inode->size = file->size;
	inode->mtime_ns = file->mtime_ns;
	if (file->ctime_ns > inode->ctime_ns)
		inode->ctime_ns = file->ctime_ns;
}

MUST_CHECK static int open_attr(struct file_table *files, struct file *file, struct inode *ret,
				bool *ret_settled)
{
	waiting_rdlock(&file->lock);
	int r = index_inode(files->index, file->inode, ret);
	if (r == 0 && S_ISREG(ret->mode) && file->written) {
		bool is_new = ret->stored == 0;
		overlay(file, ret);
		/* Count dirty pages as allocated, or tools would take the file for sparse. */
		ret->stored += (uint64_t)file->dirty_pages * PAGE_SIZE_;
		/* For a new, dense file the count is exact, so the kernel may cache it. */
		*ret_settled = is_new && ret->stored >= ret->size;
		if (*ret_settled)
			ret->stored = ret->size;
	}
	(void)pthread_rwlock_unlock(&file->lock);
	return r;
}

int file_attr(struct file_table *files, uint64_t number, struct inode *ret, bool *ret_settled)
{
	struct fetches fetches;
	int r;

	*ret_settled = true;
	struct file *file = file_find(files, number);
	if (!file)
		return index_inode(files->index, number, ret);
	fetches_begin(&fetches);
	do
		r = open_attr(files, file, ret, ret_settled);
	while (fetches_retry(&fetches, &r));
	file_put(files, file);
	return r;
}

int file_inode(struct file_table *files, const struct file *file, struct inode *ret)
{
	int r = index_inode(files->index, file->inode, ret);
	if (r < 0)
		return r;
	if (!S_ISREG(ret->mode))
		return S_ISDIR(ret->mode) ? -EISDIR : -EINVAL;
	overlay(file, ret);
	return 0;
}

/* ---- Staging --------------------------------------------------------------------------------- */

/* Consecutive NEW pages, collected for one frame. */
struct staging {
	struct file_table *files;
	struct file *file;
	struct iovec iov[STAGE_PAGES_MAX];
	int count;
	uint64_t next; /* the page after them */
	int result;
};

static int stage_atom(struct staging *staging)
{
	const size_t count = (size_t)staging->count;
	uint64_t pointer;

	if (count == 0)
		return 0;
	int r = data_stage(staging->files->log, staging->iov, staging->count, count, &pointer);
	if (r < 0)
		return r;
	for (size_t i = 0; i < count; i++)
		file_page_stage(staging->files, staging->file, staging->next - count + i,
				pointer + i * PAGE_SIZE_,
				(uint16_t)(PAGE_SIZE_ - staging->iov[i].iov_len));
	staging->count = 0;
	return 0;
}

static bool stage_page(void *arg, uint64_t number, struct page *page)
{
	struct staging *staging = arg;

	if (page->pointer != 0)
		return true;
	if (staging->count == STAGE_PAGES_MAX || (staging->count && number != staging->next))
		staging->result = stage_atom(staging);
	if (staging->result < 0)
		return false;
	staging->iov[staging->count++] = (struct iovec){
		.iov_base = page->bytes, .iov_len = page_used(number, staging->file->size)};
	staging->next = number + 1;
	return true;
}

/* Appends every NEW page to the data segment. */
MUST_CHECK static int stage_all(struct file_table *files, struct file *file)
{
	struct staging staging = {.files = files, .file = file};
	file_each_page(file, 0, stage_page, &staging);
	return staging.result < 0 ? staging.result : stage_atom(&staging);
}

void writeback_behind(struct file_table *files, struct file *file, uint64_t chunk)
{
	struct staging staging = {.files = files, .file = file};
	const uint64_t first = chunk * CHUNK_PAGES;

	for (uint64_t number = first; number < first + CHUNK_PAGES; number++) {
		const struct page *page = file_page(file, number);
		if (!page || !page->bytes)
			return;
	}
	for (uint64_t number = first; number < first + CHUNK_PAGES; number++)
		(void)stage_page(&staging, number, file_page(file, number));
	(void)stage_atom(&staging);
}

/* ---- Mapping -------------------------------------------------------------------------------- */

/* Builds the extent maps of one writeback transaction. */
struct mapping {
	struct transaction *txn;
	struct file *file;
	struct inode inode;
	struct extent_map map; /* the new map of CHUNK */
	uint64_t chunk;
	uint64_t stored;      /* bytes that MAP covered before */
	bool open;            /* MAP is loaded */
	struct extent extent; /* being extended; unused if it has no pages */
	uint64_t end;         /* all earlier pages are in the transaction */
	bool full;            /* the transaction takes no more */
	int result;
};

static void extent_end(struct mapping *mapping)
{
	if (mapping->extent.pages > 0)
		map_set(&mapping->map, &mapping->extent);
	mapping->extent.pages = 0;
}

static int chunk_end(struct mapping *mapping)
{
	extent_end(mapping);
	if (!mapping->open)
		return 0;
	mapping->open = false;
	return txn_put_map(mapping->txn, mapping->file->inode, &mapping->inode, mapping->chunk,
			   mapping->stored, &mapping->map);
}

/* Whether the current map, one more and the inode still fit, with their segment declarations. */
static bool fits_another_chunk(const struct transaction *txn)
{
	enum { NAMES_SIZE = 3 * CHUNK_PAGES * (ITEM_HEADER_SIZE + sizeof(struct uuid) + 1) };

	return txn->count + 8 < TXN_ITEMS_MAX &&
	       txn->items.size + txn->data.size + 4 * ITEM_VALUE_MAX + PAGE_SIZE_ + NAMES_SIZE <
		       TXN_SIZE_MAX;
}

static int chunk_begin(struct mapping *mapping, uint64_t chunk)
{
	int r = chunk_end(mapping);
	if (r < 0)
		return r;
	mapping->chunk = chunk;
	if (chunk == 0)
		mapping->map = mapping->inode.map;
	else
		r = index_extent_map(mapping->txn->log->index, mapping->file->inode, chunk,
				     &mapping->map);
	mapping->open = r == 0;
	if (r == 0)
		mapping->stored = map_stored(&mapping->map);
	return r;
}

static bool map_page(void *arg, uint64_t number, struct page *page)
{
	struct mapping *mapping = arg;
	struct extent *extent = &mapping->extent;
	size_t used = page_used(number, mapping->file->size);
	struct extent one = {.pointer = page->pointer,
			     .missing = page->missing,
			     .first = (uint8_t)(number % CHUNK_PAGES),
			     .pages = 1};

	if (!mapping->open || number / CHUNK_PAGES != mapping->chunk) {
		if (!fits_another_chunk(mapping->txn)) {
			mapping->full = true;
			return false;
		}
		mapping->result = chunk_begin(mapping, number / CHUNK_PAGES);
	}
	if (mapping->result == 0 && page->pointer == 0) {
		if (!fits_another_chunk(mapping->txn)) {
			mapping->full = true;
			return false;
		}
		mapping->result = txn_embed(mapping->txn, page->bytes, used, &one.pointer);
		one.missing = (uint16_t)(PAGE_SIZE_ - used);
	}
	if (mapping->result < 0)
		return false;
	if (page->pointer != 0)
		mapping->txn->added += extent_stored(&one);
	mapping->end = number + 1;
	if (extent->pages && extent->missing == 0 && extent->first + extent->pages == one.first &&
	    extent->pointer + (uint64_t)extent->pages * PAGE_SIZE_ == one.pointer) {
		extent->pages++;
		extent->missing = one.missing;
		return true;
	}
	extent_end(mapping);
	*extent = one;
	return true;
}

/* Maps as many pages as fit in one transaction. Clears file.written after the last page. */
MUST_CHECK static int map_some(struct file_table *files, struct file *file)
{
	struct transaction txn;
	struct mapping mapping = {.txn = &txn, .file = file};

	int r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = index_inode(files->index, file->inode, &mapping.inode);
	if (r == 0) {
		file_each_page(file, 0, map_page, &mapping);
		r = mapping.result;
	}
	if (r == 0)
		r = chunk_end(&mapping);
	if (r == 0) {
		uint64_t size = mapping.inode.size, end = mapping.end * PAGE_SIZE_;
		overlay(file, &mapping.inode);
		/* The logged size must not cover pages that are not logged yet. */
		if (mapping.full)
			mapping.inode.size = end > size ? end : size;
		r = txn_put_inode(&txn, file->inode, &mapping.inode);
	}
	r = txn_end(&txn, r);
	if (r < 0)
		return r;
	file_drop_mapped(files, file, mapping.end);
	file_set_written(files, file, mapping.full);
	return 0;
}

static bool every_page(void *arg, uint64_t number, struct page *page)
{
	(void)arg;
	(void)number;
	(void)page;
	return true;
}

int writeback_file(struct file_table *files, struct file *file)
{
	int r = 0;

	if (!file->written)
		return 0;
	if (file->dirty_pages - file->staged_pages > EMBED_SIZE_MAX / PAGE_SIZE_)
		r = stage_all(files, file);
	while (r == 0 && file->written)
		r = map_some(files, file);
	if (r != -ESTALE)
		return r;
	/* The file has been deleted. */
	file_drop_pages(files, file, 0, every_page, NULL);
	file_set_written(files, file, false);
	return 0;
}

int writeback_inode(struct file_table *files, uint64_t inode)
{
	struct fetches fetches;
	int r;

	struct file *file = file_find(files, inode);
	if (!file)
		return 0;
	fetches_begin(&fetches);
	do {
		waiting_wrlock(&file->lock);
		r = writeback_file(files, file);
		(void)pthread_rwlock_unlock(&file->lock);
	} while (fetches_retry(&fetches, &r));
	file_put(files, file);
	return r;
}

/* Requires writeback_lock. */
MUST_CHECK static int flush_oldest(struct file_table *files, bool background)
{
	struct file *file = files_oldest(files);

	if (!file)
		return 1;
	waiting_wrlock(&file->lock);
	if (background && file->staged_pages >= COMMIT_FIRST_PAGES)
		data_commit_local(files->log);
	int r = writeback_file(files, file);
	(void)pthread_rwlock_unlock(&file->lock);
	if (r < 0)
		file_note_dirty(files, file);
	file_put(files, file);
	return r;
}

int writeback_oldest(struct file_table *files, bool background)
{
	waiting_lock(&files->writeback_lock);
	int r = flush_oldest(files, background);
	(void)pthread_mutex_unlock(&files->writeback_lock);
	return r;
}

int writeback_all(struct file_table *files, bool background)
{
	int result = 0;

	waiting_lock(&files->writeback_lock);
	size_t left = files_dirty(files);
	(void)pthread_mutex_unlock(&files->writeback_lock);
	for (; left > 0; left--) {
		int r = writeback_oldest(files, background);
		result = r < 0 ? r : result;
	}
	return result;
}
