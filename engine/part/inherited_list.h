/*
 * The sealed parts that an inherited segment has on this disk. The catalogue does not record them,
 * and the remote has all their bytes, so gaps and incomplete files are no damage.
 *
 * A part counts if and only if it has a table, lies within the segment and after the previous part,
 * and has either a file of the table's length or an eviction marker.
 */
#ifndef PROTOFS_ENGINE_PART_INHERITED_LIST_H
#define PROTOFS_ENGINE_PART_INHERITED_LIST_H

#include "engine/locate.h"
#include "engine/part/list.h"

typedef int inherited_range_fn(void *arg, enum engine_location location, uint64_t start,
			       uint64_t end);

/*
 * Calls FN for consecutive ranges that cover [0, LENGTH), until it fails. If a part with both its files
 * does not count, which no crash explains, the optional RET_DAMAGE names it.
 */
[[nodiscard]] int inherited_list_walk(struct disk *disk, const struct uuid *segment,
				      uint64_t length, inherited_range_fn *fn, void *arg,
				      struct reterr *ret_damage);
/* Durably deletes the files of the parts that start in [FROM, TO). */
[[nodiscard]] int inherited_list_clear(struct disk *disk, const struct uuid *segment, uint64_t from,
				       uint64_t to);

#endif
