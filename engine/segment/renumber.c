/* Closes the gaps that removed segments leave in the numbers. Only the catalogue stores those. */

#include "engine/age.h"
#include "engine/meta/catalogue_table.h"
#include "engine/meta/superblock.h"

static_assert(ENGINE_NUMBER_MAX == CATALOGUE_NUMBER_MAX, "the catalogue stores every number");

static int add_record(void *table, const struct catalogue_record *record)
{
	int r = catalogue_table_reserve(table, 1);
	if (r == 0)
		catalogue_table_apply(table, record);
	return r;
}

int engine_renumber(struct disk *disk, struct reterr *err)
{
	CLEANUP(catalogue_table_done) struct catalogue_table table = {};
	struct catalogue *catalogue;
	struct superblock sb;

	int r = superblock_exists(disk, err);
	if (r == 0)
		r = disk->ops->lock(disk, true, err);
	if (r == 0)
		r = superblock_read(disk, &sb, err);
	if (r != 0)
		return r;
	r = catalogue_open(disk, &sb.store, true, add_record, &table, err, &catalogue);
	/* A rewrite would hide a torn tail, for which recovery must look at more segments. */
	const bool due = r == 0 && !catalogue_was_torn(catalogue) && table.count > 0 &&
			 table.records[table.count - 1].number > ENGINE_RENUMBER_ABOVE;
	catalogue_close(catalogue);
	if (!due)
		return r;
	for (size_t i = 0; i < table.count; i++)
		table.records[i].number = (uint32_t)i + 1;
	r = catalogue_rebuild(disk, &sb.store, table.records, table.count, err);
	return r < 0 ? r : 1;
}
