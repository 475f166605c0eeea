/*
 * The counts of dead atoms, which the status needs after a remount. The files `garbage` and `unnamed`
 * each hold one as a u64, and its XXH3-64. A missing or corrupt file counts as zero.
 */
#include <stdlib.h>

#include "base/le.h"
#include "engine/core.h"
#include "engine/locate.h"

constexpr char GARBAGE_FILE[] = "garbage";
constexpr char UNNAMED_FILE[] = "unnamed";

constexpr int FIELD_SIZE = 8;
constexpr int FILE_SIZE = 2 * FIELD_SIZE;

static uint64_t load_count(struct engine *e, const char *file)
{
	uint64_t count = 0;
	void *data;
	size_t size;

	if (disk_read_file(e->disk, file, FILE_SIZE, &data, &size) < 0)
		return 0;
	const uint8_t *bytes = data;
	if (size == FILE_SIZE && load_le64(bytes + FIELD_SIZE) == hash64_of(bytes, FIELD_SIZE))
		count = load_le64(bytes);
	free(data);
	return count;
}

/* Returns whether a load would now find COUNT. */
static bool save_count(struct engine *e, const char *file, uint64_t count)
{
	uint8_t bytes[FILE_SIZE];

	store_le64(bytes, count);
	store_le64(bytes + FIELD_SIZE, hash64_of(bytes, FIELD_SIZE));
	if (count > 0 && disk_replace_file(e->disk, "", file, bytes, sizeof(bytes)) == 0)
		return true;
	(void)disk_unlink(e->disk, file);
	return count == 0;
}

void garbage_load(struct engine *e)
{
	atomic_store(&e->garbage, load_count(e, GARBAGE_FILE));
	e->unnamed_saved = load_count(e, UNNAMED_FILE);
	atomic_store(&e->unnamed, e->unnamed_saved);
}

uint64_t engine_garbage(const struct engine *e)
{
	return atomic_load(&e->garbage);
}

void engine_garbage_set(struct engine *e, uint64_t size, bool save)
{
	atomic_store(&e->garbage, size);
	if (save)
		(void)save_count(e, GARBAGE_FILE, size);
}

bool engine_atom_is_local(struct engine *e, const struct engine_pointer *atom)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine_segment *segment = engine_segment_find_atoms(e, &atom->segment);

	if (!segment)
		return false;
	if (!engine_is_compacted(segment))
		return engine_is_local(segment) ||
		       engine_is_here(segment, atom->offset,
				      atom->offset + ENGINE_FRAME_HEADER_SIZE);
	/* Even the table of a remnant may be in the bucket. */
	bool is_local = engine_holders(e, &atom->segment, false, &holders) == 0;
	for (size_t i = 0; is_local && i < holders.count; i++)
		is_local = engine_is_local(holders.items[i]);
	return is_local;
}

uint64_t engine_unnamed(const struct engine *e)
{
	return atomic_load(&e->unnamed);
}

void engine_unnamed_add(struct engine *e, const struct engine_pointer *atom)
{
	struct engine_segment *segment = engine_segment_find_atoms(e, &atom->segment);
	struct engine_frame frame;

	if (segment && engine_atom_is_local(e, atom) &&
	    engine_frame_size_at(e, segment, atom->offset, &frame) == 0)
		atomic_fetch_add(&e->unnamed, ENGINE_FRAME_HEADER_SIZE + frame.size);
}

void engine_unnamed_subtract(struct engine *e, uint64_t size)
{
	atomic_fetch_sub(&e->unnamed, size);
}

void engine_unnamed_save(struct engine *e)
{
	const uint64_t size = engine_unnamed(e);

	if (size != e->unnamed_saved && e->opened.writable)
		e->unnamed_saved = save_count(e, UNNAMED_FILE, size) ? size : 0;
}
