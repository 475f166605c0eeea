/*
 * The files `damage` and `damage.copy`, which hold the ranges of engine/damage.h. A store that has
 * never been damaged has neither. Each is replaced atomically, and the higher generation counts.
 *
 *    0  8    "protodmg"
 *    8  u64  generation
 *   16       the lost ranges, then the corrupt ones (segment_ranges_encode)
 *   ..  16   XXH3-128 of all before
 */
#ifndef PROTOFS_ENGINE_META_DAMAGE_FILE_H
#define PROTOFS_ENGINE_META_DAMAGE_FILE_H

#include "base/segment_ranges.h"
#include "engine/disk.h"
#include "engine/meta/superblock.h"

struct damage_file {
	uint64_t generation;
	struct segment_ranges lost, corrupt; /* they do not overlap */
};

void damage_file_done(struct damage_file *file);

/*
 * Returns 0, or 1 if a copy is missing, corrupt or outdated. If neither is valid although
 * SUPERBLOCK announces lost ranges, it fails, because their filler would pass for data.
 */
[[nodiscard]] int damage_file_read(struct disk *disk, const struct superblock *superblock,
				   struct damage_file *ret, struct reterr *err);
/* Replaces both copies durably. The caller raises the generation. */
[[nodiscard]] int damage_file_write(struct disk *disk, const struct damage_file *file,
				    struct reterr *err);

/* Returns whether anything was new. A finding that does not fit is dropped: its read still fails. */
bool damage_file_add_corrupt(struct damage_file *file, const struct segment_range *range);
/* Moves RANGES from the corrupt to the lost ranges of FILE. */
[[nodiscard]] int damage_file_lose(struct damage_file *file, const struct segment_ranges *ranges,
				   struct reterr *err);

#endif
