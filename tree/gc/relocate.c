/* Copies live data out of the victims of garbage collection, and points extents at the copies. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tree/gc/collector.h"

/* ---- Relocating one item --------------------------------------------------------------------- */

/* Limit on remembered pages. Beyond it, a shared page may be copied more than once. */
enum { PAGES_NOTED_MAX = 1 << 21 };

struct moved_page {
	uint64_t from, to; /* pointers; FROM is 0 in a free slot */
};

/* A forwarding table, so that clones and snapshots keep sharing pages. At most half full. */
struct relocation {
	struct collector *gc;
	struct moved_page *pages;
	size_t count, capacity; /* a power of two */
	uint8_t bytes[CHUNK_SIZE];
};

int relocation_new(struct collector *gc, struct relocation **ret)
{
	struct relocation *relocation = calloc(1, sizeof(*relocation));
	if (!relocation)
		return -ENOMEM;
	relocation->gc = gc;
	*ret = relocation;
	return 0;
}

void relocation_free(struct relocation *relocation)
{
	if (relocation)
		free(relocation->pages);
	free(relocation);
}

/* Returns the slot of FROM, or the free slot in which to insert it. */
static struct moved_page *find_page(const struct relocation *relocation, uint64_t from)
{
	size_t at = (size_t)(from * 0x9e3779b97f4a7c15u >> 20);

	for (;; at++) {
		struct moved_page *page = &relocation->pages[at & (relocation->capacity - 1)];
		if (page->from == from || page->from == 0)
			return page;
	}
}

/* Returns the new pointer of the page at FROM, or 0 if it has not been relocated. */
static uint64_t moved_to(const struct relocation *relocation, uint64_t from)
{
	return relocation->capacity ? find_page(relocation, from)->to : 0;
}

/* Makes space for the pages of one more chunk. At its limit, the table is emptied. */
MUST_CHECK static int reserve_pages(struct relocation *relocation)
{
	struct moved_page *old = relocation->pages;
	size_t old_capacity = relocation->capacity;

	if (2 * (relocation->count + CHUNK_PAGES) <= relocation->capacity)
		return 0;
	bool full = relocation->capacity >= 2 * (size_t)PAGES_NOTED_MAX;
	size_t capacity = full ? old_capacity : old_capacity ? 2 * old_capacity : 1024;
	struct moved_page *pages = calloc(capacity, sizeof(*pages));
	if (!pages)
		return -ENOMEM;
	relocation->pages = pages;
	relocation->capacity = capacity;
	relocation->count = full ? 0 : relocation->count;
	for (size_t i = 0; !full && i < old_capacity; i++) {
		if (old[i].from)
			*find_page(relocation, old[i].from) = old[i];
	}
	free(old);
	return 0;
}

/* Skips a partial last page, because another version or a clone may use more of it. */
MUST_CHECK static int note_pages(struct relocation *relocation, const struct extent *extent,
				 uint64_t to)
{
	uint64_t whole = extent->pages - (extent->missing ? 1u : 0u);
	int r = reserve_pages(relocation);
	for (uint64_t i = 0; r == 0 && i < whole; i++) {
		uint64_t from = extent->pointer + i * PAGE_SIZE_;
		*find_page(relocation, from) =
			(struct moved_page){.from = from, .to = to + i * PAGE_SIZE_};
		relocation->count++;
	}
	return r;
}

/* Copies the data of EXTENT. Unreadable data stays where it is, and keeps its victim live. */
MUST_CHECK static int copy_extent(struct relocation *relocation, struct extent *extent)
{
	size_t size = (size_t)extent_stored(extent);
	uint64_t to;

	if (segment_read_pointer(relocation->gc->index, extent->pointer, relocation->bytes, size) <
	    0)
		return 0;
	const struct iovec iov = {.iov_base = relocation->bytes, .iov_len = size};
	int r = data_stage(relocation->gc->log, &iov, 1, 0, &to);
	if (r == 0)
		r = note_pages(relocation, extent, to);
	if (r == 0)
		extent->pointer = to;
	return r;
}

/* Returns the longest part from page SKIP that was relocated contiguously, or not at all. */
static struct extent next_part(const struct relocation *relocation, const struct extent *extent,
			       unsigned skip, uint64_t *ret_to)
{
	uint64_t from = extent->pointer + (uint64_t)skip * PAGE_SIZE_;
	uint64_t to = moved_to(relocation, from);
	unsigned count = 1;

	for (; skip + count < extent->pages; count++) {
		uint64_t further = (uint64_t)count * PAGE_SIZE_;
		if (moved_to(relocation, from + further) != (to ? to + further : 0))
			break;
	}
	*ret_to = to;
	return extent_part(extent, skip, count);
}

MUST_CHECK static int relocate_extent(struct relocation *relocation, const struct extent *extent,
				      struct extent_map *ret)
{
	int r = 0;

	for (unsigned done = 0; r == 0 && done < extent->pages;) {
		uint64_t to;
		struct extent part = next_part(relocation, extent, done, &to);
		done += part.pages;
		if (to)
			part.pointer = to;
		else
			r = copy_extent(relocation, &part);
		if (r == 0)
			map_set(ret, &part);
	}
	return r;
}

int relocate_item(struct relocation *relocation, struct item *item, uint8_t *value)
{
	struct extent_map map, new_map = {.count = 0};
	bool any = false;
	int r = 0;

	if (!item_map(item, &map))
		return 0;
	for (unsigned i = 0; r == 0 && i < map.count; i++) {
		const struct extent *extent = &map.extents[i];
		const struct tree_segment *segment =
			segment_by_number(relocation->gc->index, pointer_segment(extent->pointer));
		bool victim = segment && segment->victim;
		any = any || victim;
		if (victim)
			r = relocate_extent(relocation, extent, &new_map);
		else
			map_set(&new_map, extent);
	}
	if (r < 0 || !any)
		return r;
	size_t header = key_type(item->key) == ITEM_INODE ? INODE_HEADER_SIZE : 0;
	memcpy(value, item->value.data, header);
	item->value =
		(struct slice){.data = value, .size = header + map_store(&new_map, value + header)};
	return 0;
}

/* ---- Items written during the compaction ----------------------------------------------------- */

enum { KEYS_AT_ONCE = 256, TRIES_MAX = 4 };

/* Replaces the value BEFORE by MOVED. -EAGAIN: another transaction has changed the item. */
MUST_CHECK static int put_moved(struct transaction *txn, struct slice before,
				const struct item *moved)
{
	struct item_copy now;
	struct inode inode;

	int r = index_inode(txn->log->index, moved->key.object, &inode);
	if (r == 0)
		r = index_get(txn->log->index, moved->key, &now);
	if (r < 0)
		return r == -ENOENT || r == -ESTALE ? 0 : r; /* deleted */
	if (now.value.size != before.size || memcmp(now.bytes, before.data, before.size) != 0)
		return -EAGAIN;
	return txn_put(txn, moved->key, moved->value.data, moved->value.size);
}

/* Copies without log.lock. Usually the compaction has copied the data already. */
MUST_CHECK static int relocate_key(struct relocation *relocation, struct key key)
{
	uint8_t value[INODE_SIZE_MAX];
	struct item_copy before;
	struct transaction txn;

	int r = index_get(relocation->gc->index, key, &before);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	struct item item = {.key = key, .value = before.value};
	r = relocate_item(relocation, &item, value);
	if (r < 0 || item.value.data != value)
		return r;
	r = txn_begin(relocation->gc->log, &txn);
	return r < 0 ? r : txn_end(&txn, put_moved(&txn, before.value, &item));
}

int relocate_changed(struct relocation *relocation)
{
	struct key keys[KEYS_AT_ONCE], from = {0};
	size_t count;
	int r = 0;

	do {
		count = index_recent_maps(relocation->gc->index, from, KEYS_AT_ONCE, keys);
		for (size_t i = 0; r == 0 && i < count; i++) {
			r = -EAGAIN;
			for (int tries = 0; r == -EAGAIN && tries < TRIES_MAX; tries++)
				r = relocate_key(relocation, keys[i]);
			if (r == -EAGAIN)
				r = 0; /* its victim stays until the next collection */
			from = keys[i];
		}
	} while (r == 0 && count == KEYS_AT_ONCE);
	return r;
}
