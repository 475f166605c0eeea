/* Encodes and edits the extent map of one chunk. */
#include "tree/lsm/extent_map.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"

int map_parse(struct slice in, struct extent_map *ret)
{
	unsigned next = 0;

	if (in.size % EXTENT_SIZE != 0 || in.size > MAP_SIZE_MAX)
		return -EBADMSG;
	ret->count = 0;
	for (const uint8_t *at = in.data; at < in.data + in.size; at += EXTENT_SIZE) {
		struct extent extent = {
			.first = at[0],
			.pages = (uint8_t)(at[1] + 1),
			.missing = load_le16(at + 2),
			.pointer = load_le64(at + 4),
		};
		if (at[1] >= CHUNK_PAGES || extent.first < next ||
		    extent.first + extent.pages > CHUNK_PAGES || extent.missing >= PAGE_SIZE_)
			return -EBADMSG;
		next = (unsigned)extent.first + extent.pages;
		ret->extents[ret->count++] = extent;
	}
	return 0;
}

size_t map_store(const struct extent_map *map, uint8_t *out)
{
	for (unsigned i = 0; i < map->count; i++, out += EXTENT_SIZE) {
		const struct extent *extent = &map->extents[i];
		out[0] = extent->first;
		out[1] = (uint8_t)(extent->pages - 1);
		store_le16(out + 2, extent->missing);
		store_le64(out + 4, extent->pointer);
	}
	return map->count * (size_t)EXTENT_SIZE;
}

static void insert(struct extent_map *map, unsigned at, const struct extent *extent)
{
	invariant(map->count < CHUNK_PAGES);
	memmove(&map->extents[at + 1], &map->extents[at], (map->count - at) * sizeof(*extent));
	map->extents[at] = *extent;
	map->count++;
}

/* The first COUNT pages of EXTENT. */
static struct extent head_of(const struct extent *extent, unsigned count)
{
	struct extent head = *extent;
	head.pages = (uint8_t)count;
	if (count < extent->pages)
		head.missing = 0;
	return head;
}

/* EXTENT without its first COUNT pages. */
static struct extent tail_of(const struct extent *extent, unsigned count)
{
	struct extent tail = *extent;
	tail.first = (uint8_t)(extent->first + count);
	tail.pages = (uint8_t)(extent->pages - count);
	tail.pointer += (uint64_t)count * PAGE_SIZE_;
	return tail;
}

struct extent extent_part(const struct extent *extent, unsigned skip, unsigned count)
{
	struct extent tail = tail_of(extent, skip);
	return head_of(&tail, count);
}

void map_clear(struct extent_map *map, unsigned first, unsigned pages)
{
	struct extent_map old = *map;
	unsigned end = first + pages;

	map->count = 0;
	for (unsigned i = 0; i < old.count; i++) {
		const struct extent *extent = &old.extents[i];
		unsigned extent_end = (unsigned)extent->first + extent->pages;
		if (extent->first < first) {
			unsigned kept = (first < extent_end ? first : extent_end) - extent->first;
			map->extents[map->count++] = head_of(extent, kept);
		}
		if (extent_end > end) {
			unsigned gone = extent->first < end ? end - extent->first : 0;
			map->extents[map->count++] = tail_of(extent, gone);
		}
	}
}

void map_set(struct extent_map *map, const struct extent *extent)
{
	unsigned at = 0;

	map_clear(map, extent->first, extent->pages);
	while (at < map->count && map->extents[at].first < extent->first)
		at++;
	insert(map, at, extent);
}

void map_cut(struct extent_map *map, uint64_t size)
{
	unsigned pages = (unsigned)((size + PAGE_SIZE_ - 1) / PAGE_SIZE_);
	uint16_t beyond = (uint16_t)(pages * (uint64_t)PAGE_SIZE_ - size);

	if (pages < CHUNK_PAGES)
		map_clear(map, pages, CHUNK_PAGES - pages);
	struct extent *last = map->count ? &map->extents[map->count - 1] : nullptr;
	if (last && (unsigned)last->first + last->pages == pages && last->missing < beyond)
		last->missing = beyond;
}

uint64_t map_stored(const struct extent_map *map)
{
	uint64_t stored = 0;
	for (unsigned i = 0; i < map->count; i++)
		stored += extent_stored(&map->extents[i]);
	return stored;
}

const struct extent *map_find(const struct extent_map *map, unsigned page)
{
	for (unsigned i = 0; i < map->count; i++) {
		const struct extent *extent = &map->extents[i];
		if (page >= extent->first && page < (unsigned)extent->first + extent->pages)
			return extent;
	}
	return nullptr;
}

bool map_is_scattered(const struct extent_map *map)
{
	unsigned fragments = 1;

	for (unsigned i = 1; i < map->count; i++) {
		const struct extent *before = &map->extents[i - 1];
		fragments += !pointer_follows(map->extents[i].pointer,
					      before->pointer + extent_stored(before),
					      FRAGMENT_GAP);
	}
	return fragments >= SCATTERED_FRAGMENTS;
}
