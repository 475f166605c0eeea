/*
 * The file `garbage`: the u64 of engine_garbage(), and its XXH3-64. Only a collection can count dead
 * atoms, so the status needs it after a remount. A missing or corrupt file counts as zero.
 */
#include <stdlib.h>

#include "base/le.h"
#include "engine/core.h"

#define GARBAGE_FILE "garbage"

enum { FIELD_SIZE = 8, FILE_SIZE = 2 * FIELD_SIZE };

void garbage_load(struct engine *e)
{
	void *data;
	size_t size;

	if (disk_read_file(e->disk, GARBAGE_FILE, FILE_SIZE, &data, &size) < 0)
		return;
	const uint8_t *bytes = data;
	if (size == FILE_SIZE && load_le64(bytes + FIELD_SIZE) == hash64_of(bytes, FIELD_SIZE))
		atomic_store(&e->garbage, load_le64(bytes));
	free(data);
}

uint64_t engine_garbage(const struct engine *e)
{
	return atomic_load(&e->garbage);
}

void engine_garbage_set(struct engine *e, uint64_t size, bool save)
{
	uint8_t bytes[FILE_SIZE];

	atomic_store(&e->garbage, size);
	store_le64(bytes, size);
	store_le64(bytes + FIELD_SIZE, hash64_of(bytes, FIELD_SIZE));
	if (save &&
	    (size == 0 || disk_replace_file(e->disk, "", GARBAGE_FILE, bytes, sizeof(bytes)) < 0))
		(void)!disk_unlink(e->disk, GARBAGE_FILE);
}
