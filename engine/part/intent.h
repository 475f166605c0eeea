/*
 * The intent log of an open part makes a small commit durable with one write.
 *
 *   [ data ... ][ even slots' cells ][ odd slots' cells ][ table A ][ table B ]
 *               ^ intent_start()                         ^ data_size
 *
 * A cell holds a record: a commit's entry (format.h), followed by its data. A checkpoint later
 * writes these commits to the data area and the tables. The reader's rules are in scan.c.
 *
 * Invariants:
 *  1. The cells are zeroed durably before an entry announces them, and that entry is in the tables
 *     before the first record is written. No data is ever at the start of a cell from then on.
 *  2. A record is submitted only after the commit before it is durable, and shares no block with it.
 *  3. A cell is reused only after a durable checkpoint of its record.
 *  4. Consecutive records lie far apart, so one corrupt region cannot hide both of the last two.
 */
#ifndef PROTOFS_ENGINE_PART_INTENT_H
#define PROTOFS_ENGINE_PART_INTENT_H

#include "engine/part/format.h"

constexpr int INTENT_CELLS = 256;
constexpr int INTENT_CELL_SIZE_MAX = 32 << 10;

/* All offsets are from the start of the part's file. */
uint64_t intent_cell_size(const struct part_geometry *geometry);
uint64_t intent_start(const struct part_geometry *geometry);
uint64_t intent_cell_offset(const struct part_geometry *geometry, uint32_t slot);
/* For a part that has lost its tables: whether any cell has an entry with TAG. */
bool intent_has_records(const struct part_geometry *geometry, struct disk_file *file, uint64_t tag);

/* The commits for which a scan has found records, in order. Their checkpoint may not be durable. */
struct intent_map {
	struct intent_extent {
		uint64_t from, to; /* in the data area */
		uint64_t position; /* where they are valid: FROM, or in their cell */
	} extents[INTENT_CELLS];
	unsigned count;
};

/* As disk_read_full() of the data area, but takes the commits of MAP from their positions. */
[[nodiscard]] int intent_read(const struct intent_map *map, struct disk_file *file, void *data,
			      size_t size, uint64_t offset);
/*
 * Copies the commits of MAP to the data area of a part with LENGTH bytes, without a flush. Tries
 * them all, and returns the first error.
 */
[[nodiscard]] int intent_replay(const struct intent_map *map, struct disk_file *file,
				uint64_t length);

#endif
