/* The damaged ranges of an open store (damage.h), as the engine's own files use them. */
#ifndef PROTOFS_ENGINE_DAMAGE_DAMAGE_TABLE_H
#define PROTOFS_ENGINE_DAMAGE_DAMAGE_TABLE_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/damage.h"
#include "engine/meta/damage_file.h"

struct damage_table {
	/* Held while the files are written, and for each change of the lost ranges. */
	struct mutex saving;
	struct mutex lock; /* of all below; a leaf */
	struct damage_file file;
	bool unsaved;
	atomic_uint kinds; /* those of enum engine_damage that have a range */
	atomic_uint_least64_t changes;
};

void damage_table_init(struct damage_table *table);
void damage_table_done(struct damage_table *table);

/* During the open, after the superblock. */
[[nodiscard]] int damage_load(struct engine *e, struct reterr *err);
/* Writes the files if they are outdated. No lock held. */
[[nodiscard]] int damage_save(struct engine *e, struct reterr *err);

/* Whether [FROM, TO) of SEGMENT overlaps damage of KINDS; see engine_damage_find(). */
bool damage_find(struct engine_segment *segment, enum engine_damage kinds, uint64_t from,
		 uint64_t to, struct segment_range *ret);
/* Record the result of a read. The segment's lock is not held. */
void damage_set_corrupt(struct engine_segment *segment, uint64_t from, uint64_t to);
void damage_set_intact(struct engine_segment *segment, uint64_t from, uint64_t to);
/*
 * If a local sealed part begins at START, verifies its table and index, and tries to rebuild them if
 * they are damaged. Returns the size of the new checksums, or 0. No lock or latch held.
 */
uint64_t damage_heal_table(struct engine_segment *segment, uint64_t start);
/* Durably drops the ranges of SEGMENT, whose files are gone. No lock held. */
[[nodiscard]] int damage_drop(struct engine_segment *segment);

#endif
