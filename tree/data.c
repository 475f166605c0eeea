/*
 * The bytes of files, from the pages in memory to the segments of the engine.
 *
 * Pages take one of two ways to the log. A few go into a change itself, so that an fsync has one segment to flush. More
 * of them are placed first, that is, appended to a segment of the class TREE_DATA, and then a change says where they are.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/invariant.h"
#include "tree/file.h"
#include "tree/lsm/log_header.h"

enum {
	EMBED_SIZE_MAX = 64 << 10,
	COMMIT_FIRST_PAGES = 256, /* placed pages of a file that are worth a flush of their own */
};

/* Of a data segment: a share of the disk, since space comes back as whole segments. */
#define DATA_SIZE_MIN ((uint64_t)16 << 20)
#define DATA_SIZE_MAX ((uint64_t)1 << 30)
enum { DATA_DISK_SHARE = 64 };

/* ---- What the log says ---------------------------------------------------------------------- */

int data_map(struct tree *tree, uint64_t inode, uint64_t number, struct map *ret)
{
	struct item_copy item;
	struct inode there;
	int r;

	if (number == 0) {
		r = items_inode(tree, inode, &there);
		*ret = there.map;
		return r;
	}
	r = items_get(tree, key_of(ITEM_MAP, inode, number), &item);
	ret->count = 0;
	if (r == -ENOENT)
		return 0;
	return r < 0 ? r : map_parse(item.value, ret);
}

static void overlay(const struct file *file, struct inode *inode)
{
	if (!file->written)
		return;
	inode->size = file->size;
	inode->mtime_ns = file->mtime_ns;
	if (file->ctime_ns > inode->ctime_ns)
		inode->ctime_ns = file->ctime_ns;
}

static bool count_page(void *arg, uint64_t number, struct page *page)
{
	uint64_t *stored = arg;
	(void)number;
	(void)page;
	*stored += PAGE_SIZE_;
	return true;
}

int data_attr(struct tree *tree, uint64_t number, struct inode *ret, bool *ret_settled)
{
	*ret_settled = true;
	struct file *file = file_find(tree, number);
	if (!file)
		return items_inode(tree, number, ret);
	(void)pthread_rwlock_rdlock(&file->lock);
	int r = items_inode(tree, number, ret);
	if (r == 0 && S_ISREG(ret->mode) && file->written) {
		bool is_new = ret->stored == 0;
		overlay(file, ret);
		/* Tools take a file with less than its size for one with holes. */
		file_each_page(file, 0, count_page, &ret->stored);
		/* A new file without holes: the log will say the same of it. The kernel need not ask again. */
		*ret_settled = is_new && ret->stored >= ret->size;
		if (*ret_settled)
			ret->stored = ret->size;
	}
	(void)pthread_rwlock_unlock(&file->lock);
	file_put(tree, file);
	return r;
}

int data_inode(struct tree *tree, const struct file *file, struct inode *ret)
{
	int r = items_inode(tree, file->inode, ret);
	if (r < 0)
		return r;
	if (!S_ISREG(ret->mode))
		return S_ISDIR(ret->mode) ? -EISDIR : -EINVAL;
	overlay(file, ret);
	return 0;
}

/* ---- Placing -------------------------------------------------------------------------------- */

uint64_t data_segment_max(uint64_t disk_total)
{
	uint64_t size = disk_total / DATA_DISK_SHARE;
	return size < DATA_SIZE_MIN ? DATA_SIZE_MIN : size > DATA_SIZE_MAX ? DATA_SIZE_MAX : size;
}

/* data_lock */
MUST_CHECK static int end_segment(struct tree *tree)
{
	if (!tree->data)
		return 0;
	const struct engine_position all = {.segment = tree->data->engine, .length = UINT64_MAX};
	int r = engine_commit_here(tree->engine, &all, 1, NULL);
	if (r < 0)
		return r;
	engine_segment_end(tree->engine, tree->data->engine);
	(void)pthread_mutex_lock(&tree->change_lock);
	log_note_ended(tree, tree->data->number);
	tree->data = NULL;
	tree->data_needed = 0;
	(void)pthread_mutex_unlock(&tree->change_lock);
	return 0;
}

int data_end(struct tree *tree)
{
	(void)pthread_mutex_lock(&tree->data_lock);
	int r = end_segment(tree);
	(void)pthread_mutex_unlock(&tree->data_lock);
	return r;
}

/* data_lock: the segment for SIZE more bytes. */
MUST_CHECK static int data_segment(struct tree *tree, uint64_t size, struct tree_segment **ret)
{
	struct engine_segment_info info;
	struct engine_stats stats;

	if (tree->data) {
		engine_segment_info(tree->engine, tree->data->engine, &info);
		if (info.length + size <= tree->data_max) {
			*ret = tree->data;
			return 0;
		}
	}
	engine_stats(tree->engine, &stats);
	int r = end_segment(tree);
	if (r == 0)
		r = segment_begin(tree, ENGINE_CLASS_TREE_DATA, ret);
	if (r < 0)
		return r;
	(void)pthread_mutex_lock(&tree->change_lock);
	tree->data = *ret;
	tree->data_max = tree->options.data_size ? tree->options.data_size
						 : data_segment_max(stats.disk_total);
	tree->data_needed = 0;
	(void)pthread_mutex_unlock(&tree->change_lock);
	return 0;
}

int data_place(struct tree *tree, const struct iovec *iov, int count, size_t pages, uint64_t *ret)
{
	struct tree_segment *segment;
	uint64_t offset, size = ENGINE_FRAME_HEADER_SIZE;

	for (int i = 0; i < count; i++)
		size += iov[i].iov_len;
	(void)pthread_mutex_lock(&tree->data_lock);
	int r = data_segment(tree, size, &segment);
	if (r == 0)
		r = engine_segment_atom(tree->engine, segment->engine, FORMAT_DATA, iov, count,
					&offset);
	if (r == 0)
		atomic_fetch_add(&segment->placed, pages);
	(void)pthread_mutex_unlock(&tree->data_lock);
	if (r < 0)
		return r;
	*ret = pointer_make(segment->number, offset + ENGINE_FRAME_HEADER_SIZE);
	return 0;
}

void data_unplace(struct tree *tree, uint64_t pointer, size_t pages)
{
	atomic_fetch_sub(&segment_by_number(tree, pointer_segment(pointer))->placed, pages);
}

/* New pages that follow each other in the file, up to an atom of them. */
struct placing {
	struct tree *tree;
	struct file *file;
	struct iovec iov[PLACE_PAGES_MAX];
	int count;
	uint64_t next; /* the page behind them */
	int result;
};

static int place_atom(struct placing *placing)
{
	const size_t count = (size_t)placing->count;
	uint64_t pointer;

	if (count == 0)
		return 0;
	int r = data_place(placing->tree, placing->iov, placing->count, count, &pointer);
	if (r < 0)
		return r;
	for (size_t i = 0; i < count; i++)
		file_page_place(placing->tree, placing->file, placing->next - count + i,
				pointer + i * PAGE_SIZE_,
				(uint16_t)(PAGE_SIZE_ - placing->iov[i].iov_len));
	placing->count = 0;
	return 0;
}

static bool place_page(void *arg, uint64_t number, struct page *page)
{
	struct placing *placing = arg;

	if (page->pointer != 0)
		return true;
	if (placing->count == PLACE_PAGES_MAX || (placing->count && number != placing->next))
		placing->result = place_atom(placing);
	if (placing->result < 0)
		return false;
	placing->iov[placing->count++] = (struct iovec){
		.iov_base = page->bytes, .iov_len = page_used(number, placing->file->size)};
	placing->next = number + 1;
	return true;
}

/* L: every page gets its place in a DATA segment. */
MUST_CHECK static int place_all(struct tree *tree, struct file *file)
{
	struct placing placing = {.tree = tree, .file = file};
	file_each_page(file, 0, place_page, &placing);
	return placing.result < 0 ? placing.result : place_atom(&placing);
}

/* ---- Mapping -------------------------------------------------------------------------------- */

/* What a change says of the pages that it takes. */
struct mapping {
	struct change *change;
	struct file *file;
	struct inode inode;
	struct map map; /* of CHUNK, as the change will have it */
	uint64_t chunk;
	uint64_t stored;      /* bytes that MAP covered before */
	bool open;            /* MAP is being changed */
	struct extent extent; /* the last pages, which may go on; none: pages is 0 */
	uint64_t end;         /* all pages before it are in the change */
	bool full;            /* which takes no more */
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
	return change_put_map(mapping->change, mapping->file->inode, &mapping->inode,
			      mapping->chunk, mapping->stored, &mapping->map);
}

/* Whether another chunk still fits beside the last one and the inode, with the names of the segments into which all three point. */
static bool has_room(const struct change *change)
{
	enum { NAMES_SIZE = 3 * CHUNK_PAGES * (ITEM_HEADER_SIZE + sizeof(struct uuid) + 1) };

	return change->count + 8 < CHANGE_ITEMS_MAX && change->items.size + change->data.size +
								       4 * ITEM_VALUE_MAX +
								       PAGE_SIZE_ + NAMES_SIZE <
							       CHANGE_SIZE_MAX;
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
		r = data_map(mapping->change->tree, mapping->file->inode, chunk, &mapping->map);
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
		if (!has_room(mapping->change)) {
			mapping->full = true;
			return false;
		}
		mapping->result = chunk_begin(mapping, number / CHUNK_PAGES);
	}
	if (mapping->result == 0 && page->pointer == 0) {
		if (!has_room(mapping->change)) {
			mapping->full = true;
			return false;
		}
		mapping->result = change_embed(mapping->change, page->bytes, used, &one.pointer);
		one.missing = (uint16_t)(PAGE_SIZE_ - used);
	}
	if (mapping->result < 0)
		return false;
	if (page->pointer != 0)
		mapping->change->brought += extent_stored(&one);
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

/* L: one change for as many pages as it takes. When it had all of them, FILE is not WRITTEN any more. */
MUST_CHECK static int map_some(struct tree *tree, struct file *file)
{
	struct change change;
	struct mapping mapping = {.change = &change, .file = file};

	int r = change_begin(tree, &change);
	if (r < 0)
		return r;
	r = items_inode(tree, file->inode, &mapping.inode);
	if (r == 0) {
		file_each_page(file, 0, map_page, &mapping);
		r = mapping.result;
	}
	if (r == 0)
		r = chunk_end(&mapping);
	if (r == 0) {
		uint64_t size = mapping.inode.size, end = mapping.end * PAGE_SIZE_;
		overlay(file, &mapping.inode);
		/* Behind the last page of this change the others are still to come. */
		if (mapping.full)
			mapping.inode.size = end > size ? end : size;
		r = change_put_inode(&change, file->inode, &mapping.inode);
	}
	r = change_end(&change, r);
	if (r < 0)
		return r;
	file_drop_mapped(tree, file, mapping.end);
	file_set_written(tree, file, mapping.full);
	return 0;
}

static bool count_new(void *arg, uint64_t number, struct page *page)
{
	size_t *size = arg;
	(void)number;
	*size += page->pointer == 0 ? PAGE_SIZE_ : 0;
	return *size <= EMBED_SIZE_MAX;
}

static bool every_page(void *arg, uint64_t number, struct page *page)
{
	(void)arg;
	(void)number;
	(void)page;
	return true;
}

int data_flush(struct tree *tree, struct file *file)
{
	size_t size = 0;
	int r = 0;

	if (!file->written)
		return 0;
	file_each_page(file, 0, count_new, &size);
	if (size > EMBED_SIZE_MAX)
		r = place_all(tree, file);
	while (r == 0 && file->written)
		r = map_some(tree, file);
	if (r != -ESTALE)
		return r;
	/* It was removed meanwhile. */
	file_drop_pages(tree, file, 0, every_page, NULL);
	file_set_written(tree, file, false);
	return 0;
}

int data_flush_inode(struct tree *tree, uint64_t inode)
{
	struct file *file = file_find(tree, inode);
	if (!file)
		return 0;
	(void)pthread_rwlock_wrlock(&file->lock);
	int r = data_flush(tree, file);
	(void)pthread_rwlock_unlock(&file->lock);
	file_put(tree, file);
	return r;
}

/* What fails here is told to whoever syncs these bytes. */
static void commit_data(struct tree *tree)
{
	(void)pthread_mutex_lock(&tree->change_lock);
	const struct engine_position all = {.segment = tree->data ? tree->data->engine : NULL,
					    .length = UINT64_MAX};
	(void)pthread_mutex_unlock(&tree->change_lock);
	if (all.segment)
		(void)!engine_commit_here(tree->engine, &all, 1, NULL);
}

/* flush_lock */
MUST_CHECK static int flush_oldest(struct tree *tree, bool unhurried)
{
	struct file *file = files_oldest(tree);

	if (!file)
		return 1;
	(void)pthread_rwlock_wrlock(&file->lock);
	if (unhurried && file->placed_pages >= COMMIT_FIRST_PAGES)
		commit_data(tree);
	int r = data_flush(tree, file);
	(void)pthread_rwlock_unlock(&file->lock);
	if (r < 0)
		file_note_dirty(tree, file);
	file_put(tree, file);
	return r;
}

int data_flush_oldest(struct tree *tree, bool unhurried)
{
	(void)pthread_mutex_lock(&tree->flush_lock);
	int r = flush_oldest(tree, unhurried);
	(void)pthread_mutex_unlock(&tree->flush_lock);
	return r;
}

int data_flush_all(struct tree *tree, bool unhurried)
{
	int result = 0;

	(void)pthread_mutex_lock(&tree->flush_lock);
	size_t left = files_dirty(tree);
	(void)pthread_mutex_unlock(&tree->flush_lock);
	for (; left > 0; left--) {
		int r = data_flush_oldest(tree, unhurried);
		result = r < 0 ? r : result;
	}
	return result;
}
