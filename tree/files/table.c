/* The open-file table, the writeback queue, and the dirty pages of each file. */
#include "tree/files/files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/invariant.h"

int files_new(struct tree_log *log, struct file_table **ret)
{
	struct file_table *files = calloc(1, sizeof(*files));
	if (!files)
		return -ENOMEM;
	files->log = log;
	files->index = log->index;
	mutex_init(&files->lock, "tree.files");
	mutex_init(&files->writeback_lock, "tree.files.writeback");
	files->dirty_end = &files->dirty;
	TAILQ_INIT(&files->written);
	recent_init(&files->recent);
	files->buffers = files->own_buffers = read_buffers_new(log->engine);
	*ret = files; /* the caller frees it after a failure too */
	return files->buffers ? 0 : -ENOMEM;
}

static void chunk_free(struct chunk *chunk)
{
	for (unsigned i = 0; i < CHUNK_PAGES; i++)
		free(chunk->pages[i].bytes);
	free(chunk);
}

static void file_free(struct file *file)
{
	for (size_t i = 0; i < file->chunk_count; i++)
		chunk_free(file->chunks[i]);
	free(file->chunks);
	rwlock_done(&file->lock);
	free(file);
}

void files_free(struct file_table *files)
{
	if (!files)
		return;
	for (struct hash_link *at = hash_table_next(&files->by_inode, nullptr), *next; at;
	     at = next) {
		next = hash_table_next(&files->by_inode, at);
		file_free(HASH_ENTRY(at, struct file, link));
	}
	hash_table_done(&files->by_inode);
	recent_done(&files->recent);
	read_buffers_free(files->own_buffers);
	mutex_done(&files->lock);
	mutex_done(&files->writeback_lock);
	free(files->opened);
	free(files);
}

size_t files_size(const struct file_table *files)
{
	return atomic_load(&files->size);
}

/* ---- The table ------------------------------------------------------------------------------ */

static struct file *find(struct file_table *files, uint64_t inode)
{
	mutex_assert_held(&files->lock);
	return HASH_ENTRY(hash_table_find(&files->by_inode, &inode, sizeof(inode)), struct file,
			  link);
}

struct file *file_find(struct file_table *files, uint64_t inode)
{
	mutex_lock(&files->lock);
	struct file *file = find(files, inode);
	if (file)
		file->users++;
	mutex_unlock(&files->lock);
	return file;
}

int file_get(struct file_table *files, uint64_t inode, struct file **ret)
{
	struct file *file = file_find(files, inode);

	if (!file) {
		struct file *made = calloc(1, sizeof(*made));
		if (!made)
			return -ENOMEM;
		made->inode = inode;
		rwlock_init(&made->lock, "tree.file");
		mutex_lock(&files->lock);
		file = find(files, inode);
		if (!file) {
			hash_table_insert(&files->by_inode, &made->link, &made->inode,
					  sizeof(inode));
			made->serial = ++files->serial_last;
			file = made;
			made = nullptr;
		}
		file->users++;
		mutex_unlock(&files->lock);
		if (made)
			file_free(made);
	}
	*ret = file;
	return 0;
}

void file_put(struct file_table *files, struct file *file)
{
	bool last;

	if (!file)
		return;
	mutex_lock(&files->lock);
	last = --file->users == 0 && file->holders == 0 && !file->dirty;
	if (last)
		hash_table_remove(&files->by_inode, &file->link);
	mutex_unlock(&files->lock);
	if (last)
		file_free(file);
}

bool file_hold(struct file_table *files, struct file *file)
{
	mutex_lock(&files->lock);
	file->holders++;
	const bool is_late = files->unheld == file->inode;
	mutex_unlock(&files->lock);
	return is_late;
}

constexpr int OPENED_MAX = 4096;

void files_note_reader(struct file_table *files, uint64_t inode)
{
	mutex_lock(&files->lock);
	find(files, inode)->has_reader = true;
	if (!files->opened)
		files->opened = calloc(OPENED_MAX, sizeof(*files->opened));
	if (files->opened)
		files->opened[inode % OPENED_MAX] = inode;
	mutex_unlock(&files->lock);
}

size_t files_take_in_use(struct file_table *files, uint64_t *ret, size_t max)
{
	struct hash_link *link = nullptr;
	size_t count = 0;

	mutex_lock(&files->lock);
	uint64_t *opened = files->opened;
	files->opened = nullptr;
	while (count < max && (link = hash_table_next(&files->by_inode, link))) {
		const struct file *file = HASH_ENTRY(link, struct file, link);
		if (file->has_reader && file->holders > 0)
			ret[count++] = file->inode;
	}
	mutex_unlock(&files->lock);
	for (size_t i = 0; opened && i < OPENED_MAX && count < max; i++)
		if (opened[i] != 0)
			ret[count++] = opened[i];
	free(opened);
	return count;
}

bool file_unhold(struct file_table *files, struct file *file)
{
	mutex_lock(&files->lock);
	invariant(file->holders > 0);
	const bool last = --file->holders == 0;
	file->was_closed = true;
	mutex_unlock(&files->lock);
	return last;
}

static bool has_holders(struct file_table *files, uint64_t inode)
{
	const struct file *file = find(files, inode);

	return file && file->holders > 0;
}

bool file_is_open(struct file_table *files, uint64_t inode)
{
	mutex_lock(&files->lock);
	const bool held = has_holders(files, inode);
	mutex_unlock(&files->lock);
	return held;
}

bool file_is_held(struct file_table *files, uint64_t inode)
{
	mutex_lock(&files->lock);
	const bool held = has_holders(files, inode);
	if (!held)
		files->unheld = inode;
	mutex_unlock(&files->lock);
	return held;
}

void files_touch(struct file_table *files, uint64_t number, struct inode *inode)
{
	mutex_lock(&files->lock);
	const struct file *file = find(files, number);
	if (file && file->ctime_ns > inode->ctime_ns)
		inode->ctime_ns = file->ctime_ns;
	mutex_unlock(&files->lock);
	inode->ctime_ns = index_next_ctime(files->index, inode, index_now_ns(files->index));
}

/* ---- Dirty files ----------------------------------------------------------------------------- */

void file_note_dirty(struct file_table *files, struct file *file)
{
	mutex_lock(&files->lock);
	if (!file->dirty) {
		file->dirty = true;
		file->dirty_next = nullptr;
		*files->dirty_end = file;
		files->dirty_end = &file->dirty_next;
		files->dirty_count++;
	}
	mutex_unlock(&files->lock);
}

struct file *files_oldest(struct file_table *files)
{
	mutex_lock(&files->lock);
	struct file *file = files->dirty;
	if (file) {
		files->dirty = file->dirty_next;
		if (!files->dirty)
			files->dirty_end = &files->dirty;
		files->dirty_count--;
		file->dirty = false;
		file->users++;
	}
	mutex_unlock(&files->lock);
	return file;
}

size_t files_dirty(struct file_table *files)
{
	mutex_lock(&files->lock);
	size_t count = files->dirty_count;
	mutex_unlock(&files->lock);
	return count;
}

void file_set_written(struct file_table *files, struct file *file, bool written)
{
	if (file->written == written)
		return;
	file->written = written;
	if (!written && file->growth > 0) {
		atomic_fetch_sub(&files->growth, file->growth);
		file->growth = 0;
	}
	mutex_lock(&files->lock);
	if (written) {
		file->written_ms = clock_now_ms();
		TAILQ_INSERT_TAIL(&files->written, file, written_link);
		files->written_count++;
	} else {
		TAILQ_REMOVE(&files->written, file, written_link);
		files->written_count--;
	}
	mutex_unlock(&files->lock);
}

void files_account(struct file_table *files, struct tree_dirty *ret)
{
	mutex_lock(&files->lock);
	const struct file *oldest = TAILQ_FIRST(&files->written);
	*ret = (struct tree_dirty){
		.files = files->written_count,
		.bytes = oldest ? (uint64_t)atomic_load(&files->pages) * PAGE_SIZE_ : 0,
		.age_ms = oldest ? clock_now_ms() - oldest->written_ms : 0,
	};
	mutex_unlock(&files->lock);
}

/* ---- Dirty pages, under file.lock ------------------------------------------------------------ */

/* Returns the position of chunk NUMBER, or where to insert it. */
static size_t chunk_at(const struct file *file, uint64_t number)
{
	size_t low = 0, high = file->chunk_count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (file->chunks[middle]->number < number)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool is_chunk(const struct file *file, size_t at, uint64_t number)
{
	return at < file->chunk_count && file->chunks[at]->number == number;
}

static bool is_dirty(const struct page *page)
{
	return page->bytes || page->pointer;
}

struct page *file_page(const struct file *file, uint64_t page)
{
	size_t at = chunk_at(file, page / CHUNK_PAGES);
	if (!is_chunk(file, at, page / CHUNK_PAGES))
		return nullptr;
	struct page *found = &file->chunks[at]->pages[page % CHUNK_PAGES];
	return is_dirty(found) ? found : nullptr;
}

/* If the chunk stays empty, a later drop_pages() frees it. */
static int chunk_make(struct file_table *files, struct file *file, uint64_t number)
{
	size_t at = chunk_at(file, number);

	if (is_chunk(file, at, number))
		return 0;
	if (array_reserve(&file->chunks, &file->chunk_capacity, file->chunk_count + 1,
			  sizeof(struct chunk *)) < 0)
		return -ENOMEM;
	struct chunk *chunk = calloc(1, sizeof(*chunk));
	if (!chunk)
		return -ENOMEM;
	chunk->number = number;
	memmove(&file->chunks[at + 1], &file->chunks[at],
		(file->chunk_count - at) * sizeof(struct chunk *));
	file->chunks[at] = chunk;
	file->chunk_count++;
	atomic_fetch_add(&files->size, sizeof(*chunk));
	return 0;
}

/* Makes PAGE clean, and releases its memory or its pin. */
static void page_clear(struct file_table *files, struct file *file, struct chunk *chunk,
		       struct page *page)
{
	if (page->bytes)
		atomic_fetch_sub(&files->size, PAGE_SIZE_);
	if (page->pointer) {
		data_unstage(files->log, page->pointer, 1);
		file->staged_pages--;
	}
	if (is_dirty(page)) {
		chunk->count--;
		file->dirty_pages--;
		atomic_fetch_sub(&files->pages, 1);
	}
	free(page->bytes);
	*page = (struct page){};
}

/* Likewise for a page that will never be mapped. If it was staged, that data is now garbage. */
static void page_discard(struct file_table *files, struct file *file, struct chunk *chunk,
			 struct page *page)
{
	if (page->pointer)
		atomic_fetch_add(&files->log->garbage, PAGE_SIZE_);
	page_clear(files, file, chunk, page);
}

int file_page_make(struct file_table *files, struct file *file, uint64_t page, struct page **ret)
{
	if (chunk_make(files, file, page / CHUNK_PAGES) < 0)
		return -ENOMEM;
	struct chunk *chunk = file->chunks[chunk_at(file, page / CHUNK_PAGES)];
	struct page *found = &chunk->pages[page % CHUNK_PAGES];
	invariant(!found->bytes);
	found->bytes = malloc(PAGE_SIZE_);
	if (!found->bytes)
		return -ENOMEM;
	found->unfilled = true;
	atomic_fetch_add(&files->size, PAGE_SIZE_);
	if (!found->pointer) {
		chunk->count++;
		file->dirty_pages++;
		atomic_fetch_add(&files->pages, 1);
	}
	*ret = found;
	return 0;
}

uint8_t *file_page_fill(struct file_table *files, struct file *file, uint64_t page)
{
	struct page *found = file_page(file, page);

	invariant(found && found->bytes);
	if (found->pointer) {
		atomic_fetch_add(&files->log->garbage, PAGE_SIZE_);
		data_unstage(files->log, found->pointer, 1);
		file->staged_pages--;
	}
	*found = (struct page){.bytes = found->bytes};
	return found->bytes;
}

int file_pages_reserve(struct file_table *files, struct file *file, uint64_t first, uint64_t count)
{
	int r = 0;

	for (uint64_t number = first / CHUNK_PAGES; r == 0 && number * CHUNK_PAGES < first + count;
	     number++)
		r = chunk_make(files, file, number);
	return r;
}

void file_page_stage(struct file_table *files, struct file *file, uint64_t page, uint64_t pointer,
		     uint16_t missing)
{
	struct chunk *chunk = file->chunks[chunk_at(file, page / CHUNK_PAGES)];
	struct page *found = &chunk->pages[page % CHUNK_PAGES];

	page_discard(files, file, chunk, found);
	*found = (struct page){.pointer = pointer, .missing = missing};
	chunk->count++;
	file->dirty_pages++;
	atomic_fetch_add(&files->pages, 1);
	file->staged_pages++;
}

void file_each_page(const struct file *file, uint64_t first, file_page_fn *fn, void *arg)
{
	for (size_t i = chunk_at(file, first / CHUNK_PAGES); i < file->chunk_count; i++) {
		struct chunk *chunk = file->chunks[i];
		for (unsigned j = 0; j < CHUNK_PAGES; j++) {
			uint64_t number = chunk->number * CHUNK_PAGES + j;
			if (is_dirty(&chunk->pages[j]) && number >= first &&
			    !fn(arg, number, &chunk->pages[j]))
				return;
		}
	}
}

typedef void page_end_fn(struct file_table *files, struct file *file, struct chunk *chunk,
			 struct page *page);

/* Calls END for the dirty pages in [FIRST, LIMIT) that FN, if any, selects. */
static void drop_pages(struct file_table *files, struct file *file, uint64_t first, uint64_t limit,
		       file_page_fn *fn, void *arg, page_end_fn *end)
{
	size_t kept = chunk_at(file, first / CHUNK_PAGES);

	for (size_t i = kept; i < file->chunk_count; i++) {
		struct chunk *chunk = file->chunks[i];
		for (unsigned j = 0; j < CHUNK_PAGES && chunk->number * CHUNK_PAGES + j < limit;
		     j++) {
			struct page *page = &chunk->pages[j];
			uint64_t number = chunk->number * CHUNK_PAGES + j;
			if (is_dirty(page) && number >= first && (!fn || fn(arg, number, page)))
				end(files, file, chunk, page);
		}
		if (chunk->count) {
			file->chunks[kept++] = chunk;
			continue;
		}
		free(chunk);
		atomic_fetch_sub(&files->size, sizeof(*chunk));
	}
	file->chunk_count = kept;
}

void file_drop_pages(struct file_table *files, struct file *file, uint64_t first, file_page_fn *fn,
		     void *arg)
{
	drop_pages(files, file, first, UINT64_MAX, fn, arg, page_discard);
}

void file_drop_mapped(struct file_table *files, struct file *file, uint64_t end)
{
	drop_pages(files, file, 0, end, nullptr, nullptr, page_clear);
}

static bool is_unfilled(void *, uint64_t, struct page *page)
{
	return page->unfilled;
}

/* Makes an unfilled page STAGED or clean, as it was. */
static void page_restore(struct file_table *files, struct file *file, struct chunk *chunk,
			 struct page *page)
{
	if (!page->pointer) {
		page_clear(files, file, chunk, page);
		return;
	}
	free(page->bytes);
	atomic_fetch_sub(&files->size, PAGE_SIZE_);
	*page = (struct page){.pointer = page->pointer, .missing = page->missing};
}

void file_drop_unfilled(struct file_table *files, struct file *file, uint64_t first)
{
	drop_pages(files, file, first, UINT64_MAX, is_unfilled, nullptr, page_restore);
}

bool file_recent_key(const struct file *file, const struct extent_map *map, uint64_t page,
		     struct recent_key *ret)
{
	const unsigned inside = (unsigned)(page % CHUNK_PAGES);
	const struct extent *extent = map_find(map, inside);

	if (!extent)
		return false;
	*ret = (struct recent_key){.serial = file->serial,
				   .number = page,
				   .stored = extent_part(extent, inside - extent->first, 1)};
	return true;
}
