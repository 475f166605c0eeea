/* Captures the contents of an index; see tree/capture.h. */

#include "tree/index/index.h"

/* Under the present's lock. An empty memtable knows no sequence number, and is not worth keeping. */
[[nodiscard]] static int share_tables(struct tree_index *capture)
{
	const struct tree_index *present = capture->present;

	run_set_put(capture->run_set);
	capture->run_set = run_set_get(present->run_set);
	capture->frozen = present->frozen ? memtable_share(present->frozen) : nullptr;
	if (memtable_last_seq(present->memtable) == 0)
		return memtable_new(&capture->memtable);
	capture->at = memtable_last_seq(present->memtable);
	capture->memtable = memtable_share(present->memtable);
	return 0;
}

int index_capture(struct tree_index *capture)
{
	struct tree_index *present = capture->present;

	/* A writer removes a segment only after the index has ceased to refer to it. */
	rwlock_rdlock(&present->lock);
	atomic_store(&capture->seed, atomic_load(&present->seed));
	int r = engine_point_take(present->engine, ENGINE_PIN_BREAKABLE, &capture->pin);
	if (r == 0)
		r = share_tables(capture);
	if (r == 0)
		r = segments_copy(capture, present);
	rwlock_unlock(&present->lock);
	return r;
}

bool index_pins_runs(const struct tree_index *capture)
{
	for (unsigned i = 0; i < capture->run_set->count; i++)
		if (!engine_segment_find(capture->engine,
					 engine_segment_uuid(capture->run_set->runs[i]->segment)))
			return false;
	return true;
}

static size_t share_of(const struct tree_index *present, const struct memtable *table)
{
	if (!table || table == present->memtable || table == present->frozen)
		return 0;
	return memtable_size(table) / memtable_users(table);
}

size_t index_capture_size(const struct tree_index *capture)
{
	struct tree_index *present = capture->present;

	rwlock_rdlock(&present->lock);
	const size_t size =
		share_of(present, capture->memtable) + share_of(present, capture->frozen);
	rwlock_unlock(&present->lock);
	return size + capture->attached_capacity * sizeof(struct tree_segment *) +
	       capture->attached_count * sizeof(struct tree_segment);
}
