/* Copies what files need out of the victims of a sweep (sweep.c), and lets their maps point to the copies. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tree/core.h"

/* ---- The bytes of an item ------------------------------------------------------------------- */

/* Of so many pages the new places are known. Whoever shares others gets bytes of his own. */
enum { PAGES_NOTED_MAX = 1 << 21 };

struct moved_page {
	uint64_t from, to; /* pointers; FROM 0: free */
};

/* Where the pages of victims are now: copies of files and versions of snapshots share them. A hash table, at most half full. */
struct moves {
	struct tree *tree;
	struct moved_page *pages;
	size_t count, capacity; /* a power of two */
	uint8_t bytes[CHUNK_SIZE];
};

int moves_new(struct tree *tree, struct moves **ret)
{
	struct moves *moves = calloc(1, sizeof(*moves));
	if (!moves)
		return -ENOMEM;
	moves->tree = tree;
	*ret = moves;
	return 0;
}

void moves_free(struct moves *moves)
{
	if (moves)
		free(moves->pages);
	free(moves);
}

/* The place of FROM in the table, or the free one where it belongs. */
static struct moved_page *find_page(const struct moves *moves, uint64_t from)
{
	size_t at = (size_t)(from * 0x9e3779b97f4a7c15u >> 20);

	for (;; at++) {
		struct moved_page *page = &moves->pages[at & (moves->capacity - 1)];
		if (page->from == from || page->from == 0)
			return page;
	}
}

/* Where the page at FROM is now; 0: it has not moved. */
static uint64_t moved_to(const struct moves *moves, uint64_t from)
{
	return moves->capacity ? find_page(moves, from)->to : 0;
}

/* Room for the pages of another chunk. */
MUST_CHECK static int reserve_pages(struct moves *moves)
{
	struct moved_page *old = moves->pages;
	size_t old_capacity = moves->capacity;

	if (2 * (moves->count + CHUNK_PAGES) <= moves->capacity)
		return 0;
	bool full = moves->capacity >= 2 * (size_t)PAGES_NOTED_MAX;
	size_t capacity = full ? old_capacity : old_capacity ? 2 * old_capacity : 1024;
	struct moved_page *pages = calloc(capacity, sizeof(*pages));
	if (!pages)
		return -ENOMEM;
	moves->pages = pages;
	moves->capacity = capacity;
	moves->count = full ? 0 : moves->count;
	for (size_t i = 0; !full && i < old_capacity; i++) {
		if (old[i].from)
			*find_page(moves, old[i].from) = old[i];
	}
	free(old);
	return 0;
}

/* A last page that was cut is not noted: another version or copy may have all of it. */
MUST_CHECK static int note_pages(struct moves *moves, const struct extent *extent, uint64_t to)
{
	uint64_t whole = extent->pages - (extent->missing ? 1u : 0u);
	int r = reserve_pages(moves);
	for (uint64_t i = 0; r == 0 && i < whole; i++) {
		uint64_t from = extent->pointer + i * PAGE_SIZE_;
		*find_page(moves, from) =
			(struct moved_page){.from = from, .to = to + i * PAGE_SIZE_};
		moves->count++;
	}
	return r;
}

/* Copies what EXTENT has. Bytes that cannot be read stay where they are, and keep their victim. */
MUST_CHECK static int copy_extent(struct moves *moves, struct extent *extent)
{
	size_t size = (size_t)extent_stored(extent);
	uint64_t to;

	if (data_read_pointer(moves->tree, extent->pointer, moves->bytes, size) < 0)
		return 0;
	const struct iovec iov = {.iov_base = moves->bytes, .iov_len = size};
	int r = data_place(moves->tree, &iov, 1, 0, &to);
	if (r == 0)
		r = note_pages(moves, extent, to);
	if (r == 0)
		extent->pointer = to;
	return r;
}

/* The next pages of EXTENT from SKIP on that have moved together, or that have not. */
static struct extent next_part(const struct moves *moves, const struct extent *extent,
			       unsigned skip, uint64_t *ret_to)
{
	uint64_t from = extent->pointer + (uint64_t)skip * PAGE_SIZE_;
	uint64_t to = moved_to(moves, from);
	unsigned count = 1;

	for (; skip + count < extent->pages; count++) {
		uint64_t further = (uint64_t)count * PAGE_SIZE_;
		if (moved_to(moves, from + further) != (to ? to + further : 0))
			break;
	}
	*ret_to = to;
	return extent_part(extent, skip, count);
}

MUST_CHECK static int move_extent(struct moves *moves, const struct extent *extent, struct map *ret)
{
	int r = 0;

	for (unsigned done = 0; r == 0 && done < extent->pages;) {
		uint64_t to;
		struct extent part = next_part(moves, extent, done, &to);
		done += part.pages;
		if (to)
			part.pointer = to;
		else
			r = copy_extent(moves, &part);
		if (r == 0)
			map_set(ret, &part);
	}
	return r;
}

int move_item(struct moves *moves, struct item *item, uint8_t *value)
{
	struct map map, new_map = {.count = 0};
	bool any = false;
	int r = 0;

	if (!item_map(item, &map))
		return 0;
	for (unsigned i = 0; r == 0 && i < map.count; i++) {
		const struct extent *extent = &map.extents[i];
		const struct tree_segment *segment =
			segment_by_number(moves->tree, pointer_segment(extent->pointer));
		bool victim = segment && segment->victim;
		any = any || victim;
		if (victim)
			r = move_extent(moves, extent, &new_map);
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

/* ---- Items that have changed meanwhile ------------------------------------------------------ */

enum { KEYS_AT_ONCE = 256, TRIES_MAX = 4 };

/* Keys of items in memory that have maps, from FROM on; their number. */
static size_t keys_with_maps(struct tree *tree, struct key from, struct key *ret)
{
	struct memtable_cursor cursor;
	struct version version;
	struct map map;
	size_t count = 0;

	(void)pthread_rwlock_rdlock(&tree->items_lock);
	memtable_seek(tree->items, from, &cursor);
	while (count < KEYS_AT_ONCE && memtable_next(&cursor, &version)) {
		bool again = count > 0 && key_compare(ret[count - 1], version.item.key) == 0;
		if (!again && item_map(&version.item, &map) && map.count > 0)
			ret[count++] = version.item.key;
	}
	(void)pthread_rwlock_unlock(&tree->items_lock);
	return count;
}

/* change_lock: MOVED takes the place of BEFORE. -EAGAIN somebody has changed the item since. */
MUST_CHECK static int put_moved(struct change *change, struct slice before,
				const struct item *moved)
{
	struct item_copy now;
	struct inode inode;

	int r = items_inode(change->tree, moved->key.object, &inode);
	if (r == 0)
		r = items_get(change->tree, moved->key, &now);
	if (r < 0)
		return r == -ENOENT || r == -ESTALE ? 0 : r; /* it was removed */
	if (now.value.size != before.size || memcmp(now.bytes, before.data, before.size) != 0)
		return -EAGAIN;
	return change_put(change, moved->key, moved->value.data, moved->value.size);
}

/* Bytes are copied without a lock. Mostly none are: the merge has copied them before. */
MUST_CHECK static int move_key(struct moves *moves, struct key key)
{
	uint8_t value[INODE_SIZE_MAX];
	struct item_copy before;
	struct change change;

	int r = items_get(moves->tree, key, &before);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	struct item item = {.key = key, .value = before.value};
	r = move_item(moves, &item, value);
	if (r < 0 || item.value.data != value)
		return r;
	r = change_begin(moves->tree, &change);
	return r < 0 ? r : change_end(&change, put_moved(&change, before.value, &item));
}

int move_changed(struct moves *moves)
{
	struct key keys[KEYS_AT_ONCE], from = {0};
	size_t count;
	int r = 0;

	do {
		count = keys_with_maps(moves->tree, from, keys);
		for (size_t i = 0; r == 0 && i < count; i++) {
			r = -EAGAIN;
			for (int tries = 0; r == -EAGAIN && tries < TRIES_MAX; tries++)
				r = move_key(moves, keys[i]);
			if (r == -EAGAIN)
				r = 0; /* its victim stays until the next sweep */
			from = keys[i];
		}
	} while (r == 0 && count == KEYS_AT_ONCE);
	return r;
}
