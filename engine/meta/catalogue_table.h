/*
 * The live records of a catalogue in memory, sorted by number. Not thread-safe: the catalogue's
 * lock guards it.
 */
#ifndef PROTOFS_ENGINE_META_CATALOGUE_TABLE_H
#define PROTOFS_ENGINE_META_CATALOGUE_TABLE_H

#include <stddef.h>
#include <stdint.h>

#include "engine/meta/catalogue.h"

/* All zero is an empty table. */
struct catalogue_table {
	struct catalogue_record *records; /* by number */
	size_t count;
	size_t capacity;
};

void catalogue_table_done(struct catalogue_table *table);

/* Ensures capacity for MORE additional records. -ENOMEM. */
[[nodiscard]] int catalogue_table_reserve(struct catalogue_table *table, size_t more);

/* nullptr if there is none. */
const struct catalogue_record *catalogue_table_find(const struct catalogue_table *table,
						    uint32_t number);

/* Inserts, replaces or (FORGOTTEN) removes a record; ignores marks. Needs reserved capacity. */
void catalogue_table_apply(struct catalogue_table *table, const struct catalogue_record *record);

/* No UUID has two numbers: 0, -ENOMEM, or -EEXIST with one of the two in RET. */
[[nodiscard]] int catalogue_table_check_uuids(const struct catalogue_table *table,
					      const struct catalogue_record **ret);

#endif
