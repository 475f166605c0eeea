/*
 * Writeback of dirty pages, under file.lock. A few pages are embedded in the transaction, so that
 * an fsync flushes only one segment. More are staged in a data segment first, and then mapped.
 */
#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>

#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "engine/pace.h"
#include "tree/files/files.h"

constexpr int EMBED_PAGES_MAX = 16;
constexpr int REUSE_DISTANCE_MAX = 1 << 20; /* from the end of the log */
constexpr int STEPWISE_PAGES_MIN = 256;     /* dirty pages that justify a separate flush */
/* One step in the background holds its locks about as long as a flush takes. */
constexpr int STEP_PAGES = 64;
constexpr int STEP_CHUNKS = 16;
constexpr int STEP_PAUSE_NS = 50000;
constexpr int STEP_PACE_MAX_MS =
	4; /* other files wait for their turn: this adds a second to 64 MiB */
constexpr int COMMIT_PAGES_MAX =
	1024; /* between two fsyncs of a file; further ones are bulk work */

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

[[nodiscard]] static int open_attr(struct file_table *files, struct file *file, struct inode *ret,
				   bool *ret_settled)
{
	waiting_rdlock(&file->lock);
	atomic_store(&file->ctime_unseen, false);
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
	rwlock_unlock(&file->lock);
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
	size_t left;   /* pages that may still be collected */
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
	return --staging->left > 0;
}

/* Appends up to COUNT NEW pages to the data segment, from page *NEXT on, and advances that. */
[[nodiscard]] static int stage_some(struct file_table *files, struct file *file, uint64_t *next,
				    size_t count)
{
	struct staging staging = {.files = files, .file = file, .left = count};

	file_each_page(file, *next, stage_page, &staging);
	*next = staging.left > 0 ? UINT64_MAX : staging.next;
	return staging.result < 0 ? staging.result : stage_atom(&staging);
}

void writeback_behind(struct file_table *files, struct file *file, uint64_t chunk, bool appends)
{
	uint64_t first = chunk * CHUNK_PAGES;
	struct extent_map map;

	for (uint64_t number = first; number < first + CHUNK_PAGES; number++) {
		const struct page *page = file_page(file, number);
		if (!page || !page->bytes)
			return;
	}
	if (appends ||
	    (index_extent_map(files->index, file->inode, chunk, &map) == 0 && map.count == 0))
		(void)stage_some(files, file, &first, CHUNK_PAGES);
}

uint64_t writeback_count_bulk(struct file *file, size_t staged_before)
{
	const size_t added = file->staged_pages - MIN(staged_before, file->staged_pages);
	const size_t exempt = MIN(added, file->unpaced_pages);

	file->unpaced_pages -= exempt;
	return (uint64_t)(added - exempt) * PAGE_SIZE_;
}

/* ---- Mapping -------------------------------------------------------------------------------- */

/* Builds the extent maps of one writeback transaction. */
struct mapping {
	struct file_table *files;
	struct transaction *txn;
	struct file *file;
	struct inode inode;
	struct extent_map map; /* the new map of CHUNK */
	uint64_t chunk;
	uint64_t stored;                             /* bytes that MAP covered before */
	bool open;                                   /* MAP is loaded */
	struct extent extent;                        /* being extended; unused if it has no pages */
	uint64_t end;                                /* all earlier pages are in the transaction */
	size_t chunks_left;                          /* that it may still begin */
	bool full;                                   /* the transaction takes no more */
	struct recent_key embedded[EMBED_PAGES_MAX]; /* with relative pointers */
	unsigned embedded_count;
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
	constexpr int NAMES_SIZE = 3 * CHUNK_PAGES * (ITEM_HEADER_SIZE + sizeof(struct uuid) + 1);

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
	mapping->chunks_left--;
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

/*
 * Whether the log has just stored the same contents for the NEW page NUMBER. An older copy is not
 * reused: it may have been corrupted or evicted, and a rewrite must replace it.
 */
static bool is_unchanged(const struct mapping *mapping, uint64_t number, const struct page *page)
{
	const struct tree_log *log = mapping->txn->log;
	struct recent_key key;

	return log->segment && file_recent_key(mapping->file, &mapping->map, number, &key) &&
	       pointer_segment(key.stored.pointer) == log->segment->number &&
	       log->end - pointer_offset(key.stored.pointer) <= REUSE_DISTANCE_MAX &&
	       extent_stored(&key.stored) == page_used(number, mapping->file->size) &&
	       recent_equals(&mapping->files->recent, &key, page->bytes);
}

/* Stores the NEW page NUMBER in the transaction, and completes its extent ONE. */
[[nodiscard]] static int embed_page(struct mapping *mapping, uint64_t number,
				    const struct page *page, struct extent *one)
{
	const size_t used = page_used(number, mapping->file->size);

	int r = txn_embed(mapping->txn, page->bytes, used, &one->pointer);
	one->missing = (uint16_t)(PAGE_SIZE_ - used);
	invariant(mapping->embedded_count < EMBED_PAGES_MAX);
	mapping->embedded[mapping->embedded_count++] = (struct recent_key){
		.serial = mapping->file->serial, .number = number, .stored = *one};
	return r;
}

/* After the transaction is logged: keeps copies of the pages that it embeds. */
static void remember_embedded(const struct mapping *mapping)
{
	for (unsigned i = 0; i < mapping->embedded_count; i++) {
		struct recent_key key = mapping->embedded[i];
		key.stored.pointer += mapping->txn->pointer;
		recent_put(&mapping->files->recent, &key,
			   file_page(mapping->file, key.number)->bytes);
	}
}

static bool map_page(void *arg, uint64_t number, struct page *page)
{
	struct mapping *mapping = arg;
	struct extent *extent = &mapping->extent;
	struct extent one = {.pointer = page->pointer,
			     .missing = page->missing,
			     .first = (uint8_t)(number % CHUNK_PAGES),
			     .pages = 1};

	if (!mapping->open || number / CHUNK_PAGES != mapping->chunk) {
		if (mapping->chunks_left == 0 || !fits_another_chunk(mapping->txn)) {
			mapping->full = true;
			return false;
		}
		mapping->result = chunk_begin(mapping, number / CHUNK_PAGES);
	}
	if (mapping->result == 0 && page->pointer == 0) {
		if (mapping->embedded_count == EMBED_PAGES_MAX ||
		    !fits_another_chunk(mapping->txn)) {
			mapping->full = true;
			return false;
		}
		if (is_unchanged(mapping, number, page)) {
			mapping->end = number + 1;
			return true;
		}
		mapping->result = embed_page(mapping, number, page, &one);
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

static bool is_same_inode(const struct inode *a, const struct inode *b)
{
	uint8_t first[INODE_SIZE_MAX], second[INODE_SIZE_MAX];
	const size_t size = inode_store(a, first);

	return inode_store(b, second) == size && memcmp(first, second, size) == 0;
}

/* Maps the first dirty CHUNKS, as far as they fit in one transaction. Clears file.written after the last page. */
[[nodiscard]] static int map_some(struct file_table *files, struct file *file, size_t chunks)
{
	struct transaction txn;
	struct mapping mapping = {.files = files, .txn = &txn, .file = file, .chunks_left = chunks};

	int r = txn_begin(files->log, &txn);
	if (r < 0)
		return r;
	r = index_inode(files->index, file->inode, &mapping.inode);
	const struct inode logged = mapping.inode;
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
		/* Overwrites in one clock tick can leave the inode as it is. It accounts for staged pages. */
		if (txn.added > 0 || !is_same_inode(&logged, &mapping.inode))
			r = txn_put_inode(&txn, file->inode, &mapping.inode);
	}
	txn.completes = file->is_updated && !mapping.full;
	r = txn_end(&txn, r);
	if (r < 0)
		return r;
	if (logged.size > 0) /* most files are written only once */
		remember_embedded(&mapping);
	file_drop_mapped(files, file, mapping.end);
	file_set_written(files, file, mapping.full);
	return 0;
}

static void discard_writes(struct file_table *files, struct file *file)
{
	file_drop_pages(files, file, 0, nullptr, nullptr);
	file_set_written(files, file, false);
}

int writeback_file(struct file_table *files, struct file *file)
{
	uint64_t first = 0;
	int r = 0;

	if (!file->written)
		return 0;
	if (file->dirty_pages - file->staged_pages > EMBED_PAGES_MAX)
		r = stage_some(files, file, &first, SIZE_MAX);
	while (r == 0 && file->written)
		r = map_some(files, file, SIZE_MAX);
	if (r != -ESTALE)
		return r;
	discard_writes(files, file); /* the file has been deleted */
	return 0;
}

int writeback_update(struct file_table *files, struct file *file)
{
	file->is_updated = true;
	const int r = writeback_file(files, file);
	file->is_updated = false;
	if (r < 0)
		discard_writes(files, file);
	return r;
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
		file->unpaced_pages = COMMIT_PAGES_MAX;
		rwlock_unlock(&file->lock);
	} while (fetches_retry(&fetches, &r));
	file_put(files, file);
	return r;
}

/* ---- In the background ----------------------------------------------------------------------- */

/*
 * Sleeps, because the locks are not fair: a waiter would not get one that is retaken at once. Returns
 * false instead if a writer or a snapshot waits for the whole writeback. BULK bytes were staged.
 */
static bool let_requests_pass(struct file_table *files, struct file *file, uint64_t bulk)
{
	const uint64_t pace_ms = engine_pace_ms(files->log->engine, bulk);
	const struct timespec pause = {.tv_nsec = STEP_PAUSE_NS +
						  (long)MIN(pace_ms, STEP_PACE_MAX_MS) * 1000000};

	if (atomic_load(&files->writeback_waiters) > 0)
		return false;
	rwlock_unlock(&file->lock);
	(void)nanosleep(&pause, nullptr);
	waiting_wrlock(&file->lock);
	return true;
}

/*
 * Does most of the work of writeback_file(). That must follow, and retries what fails here. Drops
 * file.lock between steps, whose number is fixed beforehand, because a fast writer outruns them.
 * Unless another writeback waits, the pages are flushed before they are mapped. Otherwise the next
 * fsync of any file flushes them.
 */
static void write_back_in_steps(struct file_table *files, struct file *file)
{
	size_t stagings = (file->dirty_pages - file->staged_pages) / STEP_PAGES + 1;
	size_t mappings = file->chunk_count / STEP_CHUNKS;

	for (uint64_t next = 0; stagings > 0 && next != UINT64_MAX; stagings--) {
		const size_t staged = file->staged_pages;
		if (stage_some(files, file, &next, STEP_PAGES) < 0 ||
		    !let_requests_pass(files, file, writeback_count_bulk(file, staged)))
			return;
	}
	rwlock_unlock(&file->lock);
	data_commit_local(files->log);
	waiting_wrlock(&file->lock);
	for (; mappings > 0 && file->written; mappings--) {
		if (map_some(files, file, STEP_CHUNKS) < 0 || !let_requests_pass(files, file, 0))
			return;
	}
}

static void lock_writeback(struct file_table *files)
{
	atomic_fetch_add(&files->writeback_waiters, 1);
	waiting_lock(&files->writeback_lock);
	atomic_fetch_sub(&files->writeback_waiters, 1);
}

/* Requires writeback_lock. */
[[nodiscard]] static int flush_oldest(struct file_table *files, bool background)
{
	struct file *file = files_oldest(files);

	if (!file)
		return 1;
	waiting_wrlock(&file->lock);
	if (background && file->dirty_pages >= STEPWISE_PAGES_MIN)
		write_back_in_steps(files, file);
	int r = writeback_file(files, file);
	rwlock_unlock(&file->lock);
	if (r < 0)
		file_note_dirty(files, file);
	file_put(files, file);
	return r;
}

int writeback_oldest(struct file_table *files, bool background)
{
	lock_writeback(files);
	int r = flush_oldest(files, background);
	mutex_unlock(&files->writeback_lock);
	return r;
}

int writeback_all(struct file_table *files, bool background)
{
	int result = 0;

	lock_writeback(files);
	size_t left = files_dirty(files);
	mutex_unlock(&files->writeback_lock);
	for (; left > 0; left--) {
		int r = writeback_oldest(files, background);
		result = r < 0 ? r : result;
	}
	return result;
}
