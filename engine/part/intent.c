/* The layout of an intent log, and access to the commits that a crash has left in it. */
#include "engine/part/intent.h"

#include <errno.h>

#include "base/le.h"
#include "engine/part/open_part_blocks.h"

uint64_t intent_cell_size(const struct part_geometry *geometry)
{
	return min_u64(INTENT_CELL_SIZE_MAX, geometry->data_size / 2 / INTENT_CELLS);
}

uint64_t intent_start(const struct part_geometry *geometry)
{
	return geometry->data_size - INTENT_CELLS * intent_cell_size(geometry);
}

uint64_t intent_cell_offset(const struct part_geometry *geometry, uint32_t slot)
{
	const uint32_t cell = slot % 2 * (INTENT_CELLS / 2) + slot % INTENT_CELLS / 2;

	return intent_start(geometry) + cell * intent_cell_size(geometry);
}

bool intent_has_records(const struct part_geometry *geometry, struct disk_file *file, uint64_t tag)
{
	uint8_t bytes[PART_ENTRY_SIZE];
	struct part_entry entry;

	for (uint32_t i = 0; i < INTENT_CELLS; i++)
		if (disk_read_full(file, bytes, sizeof(bytes), intent_cell_offset(geometry, i)) ==
			    0 &&
		    part_entry_load(bytes, tag, load_le64(bytes + 16), &entry) == 0)
			return true;
	return false;
}

int intent_read(const struct intent_map *map, struct disk_file *file, void *data, size_t size,
		uint64_t offset)
{
	const struct intent_extent *next = map->extents, *end = next + map->count;
	int r = 0;

	for (uint64_t at = offset; r == 0 && at < offset + size;) {
		uint64_t position = at, to = offset + size;

		while (next < end && next->to <= at)
			next++;
		if (next < end && next->from <= at) {
			position = next->position + (at - next->from);
			to = min_u64(to, next->to);
		} else if (next < end) {
			to = min_u64(to, next->from);
		}
		r = disk_read_full(file, (uint8_t *)data + (at - offset), (size_t)(to - at),
				   position);
		if (r == -ENODATA &&
		    position != at) /* sealing has replayed and removed the cells */
			return disk_read_full(file, data, size, offset);
		at = to;
	}
	return r;
}

int intent_replay(const struct intent_map *map, struct disk_file *file, uint64_t length)
{
	uint8_t blocks[INTENT_CELL_SIZE_MAX + DISK_BLOCK_SIZE];
	int result = 0;

	/* In whole blocks, because a partial write fails on an unreadable one. */
	for (unsigned i = 0; i < map->count; i++) {
		const uint64_t from = open_part_block_floor(map->extents[i].from);
		const size_t size = (size_t)(open_part_block_ceil(map->extents[i].to) - from);
		size_t got;

		int r = disk_read_around(file, blocks, size, from, &got, nullptr);
		if (r == 0)
			r = intent_read(map, file, blocks, (size_t)min_u64(size, length - from),
					from);
		if (r == 0)
			r = disk_write(file, blocks, size, from);
		result = result < 0 ? result : r;
	}
	return result;
}
