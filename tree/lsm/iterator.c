/* Iterators over memtables and buffers, their k-way merge, and the compaction filter. */
#include "tree/lsm/iterator.h"

#include <errno.h>
#include <stdlib.h>

#include "tree/lsm/inode.h"

/* ---- Iterators ------------------------------------------------------------------------------- */

static int next_of_memtable(struct iterator *iter, struct version *ret)
{
	struct memtable_iterator *of = (struct memtable_iterator *)iter;
	return memtable_next(&of->cursor, ret);
}

void memtable_iterator_start(struct memtable_iterator *iter, const struct memtable *table,
			     struct key from)
{
	iter->base = (struct iterator){.next = next_of_memtable};
	memtable_seek(table, from, &iter->cursor);
}

int version_append(struct buf *out, const struct version *version)
{
	uint8_t seq[8];

	store_le64(seq, version->seq);
	int r = buf_reserve(out, sizeof(seq) + ITEM_HEADER_SIZE + version->item.value.size);
	if (r == 0)
		r = buf_append(out, seq, sizeof(seq));
	return r < 0 ? r : item_append(out, &version->item);
}

int version_take(struct slice *in, struct version *ret)
{
	if (slice_take_le64(in, &ret->seq) < 0)
		return -EBADMSG;
	return item_take(in, &ret->item);
}

static int next_of_bytes(struct iterator *iter, struct version *ret)
{
	struct bytes_iterator *of = (struct bytes_iterator *)iter;
	if (of->rest.size == 0)
		return 0;
	int r = version_take(&of->rest, ret);
	return r < 0 ? r : 1;
}

void bytes_iterator_start(struct bytes_iterator *iter, struct slice bytes)
{
	*iter = (struct bytes_iterator){.base = {.next = next_of_bytes}, .rest = bytes};
}

/* ---- Merging -------------------------------------------------------------------------------- */

static int advance(struct iterator *iter)
{
	int r = iter->next(iter, &iter->now);
	iter->valid = r == 1;
	return r < 0 ? r : 0;
}

int merge_start(struct merge *merge)
{
	int r = 0;

	merge->last = nullptr;
	for (unsigned i = 0; r == 0 && i < merge->count; i++)
		r = advance(merge->inputs[i]);
	return r;
}

static int version_compare(const struct version *a, const struct version *b)
{
	return version_key_compare(&(struct version_key){.key = a->item.key, .seq = a->seq},
				   &(struct version_key){.key = b->item.key, .seq = b->seq});
}

int merge_next(struct merge *merge, struct version *ret)
{
	struct iterator *first = nullptr;

	if (merge->last) {
		int r = advance(merge->last);
		if (r < 0)
			return r;
	}
	for (unsigned i = 0; i < merge->count; i++) {
		struct iterator *iter = merge->inputs[i];
		if (iter->valid && (!first || version_compare(&iter->now, &first->now) < 0))
			first = iter;
	}
	merge->last = first;
	if (first)
		*ret = first->now;
	return first != nullptr;
}

/* ---- The compaction filter ------------------------------------------------------------------- */

size_t read_points_from(const uint64_t *read_points, size_t count, uint64_t seq)
{
	size_t low = 0, high = count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (read_points[middle] >= seq)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

int filter_start(struct filter *filter, const uint64_t *read_points, size_t read_point_count,
		 bool all)
{
	*filter = (struct filter){
		.read_points = read_points,
		.read_point_count = read_point_count,
		.all = all,
		.key = {.object = UINT64_MAX, .sub = UINT64_MAX},
		.dead = calloc(read_point_count, sizeof(*filter->dead)),
	};
	return filter->dead ? 0 : -ENOMEM;
}

void filter_done(struct filter *filter)
{
	free(filter->dead);
}

/* Resets the state for the first version of KEY. */
static void begin_key(struct filter *filter, struct key key)
{
	if (key.object != filter->key.object)
		filter->dead_count = 0;
	filter->key = key;
	filter->served = 0;
	filter->tombstone = filter->has_kept = filter->is_open = false;
}

/* Counts the read points of RANGE at which the inode exists. */
static void count_viewers(struct filter *filter, struct read_range range)
{
	filter->viewers = range.end - range.first;
	filter->viewer = range.first;
	for (size_t i = 0; i < filter->dead_count; i++) {
		const struct read_range *dead = &filter->dead[i];
		const size_t first = dead->first > range.first ? dead->first : range.first;
		const size_t end = dead->end < range.end ? dead->end : range.end;
		if (first >= end)
			continue;
		filter->viewers -= end - first;
		if (first == filter->viewer)
			filter->viewer = end;
	}
}

/*
 * Whether ITEM, as RANGE sees it, belongs to a file that was unlinked but open, and has been closed or
 * linked since. No path in those snapshots leads to it. Its ORPHAN item goes in the same compaction.
 */
static bool is_past_orphan(struct filter *filter, const struct item *item, struct read_range range)
{
	const bool is_orphan = !item->tombstone &&
			       (item->key.object == 0 ? key_type(item->key) == ITEM_ORPHAN
						      : key_type(item->key) == ITEM_INODE &&
								inode_is_unlinked(item->value));
	if (range.first == 0)
		filter->is_open = is_orphan;
	return is_orphan && filter->all && !filter->is_open;
}

bool filter_keeps(struct filter *filter, const struct version *version, bool *ret_tombstone)
{
	const struct item *item = &version->item;
	bool is_inode = item->key.object != 0 && key_type(item->key) == ITEM_INODE;

	*ret_tombstone = false;
	if (key_compare(item->key, filter->key) != 0)
		begin_key(filter, item->key);
	/* A run has its own table of segment references. */
	if (item->key.object == 0 && key_type(item->key) == ITEM_SEGMENT)
		return false;
	const struct read_range range = {.first = filter->served,
					 .end = read_points_from(filter->read_points,
								 filter->read_point_count,
								 version->seq)};
	if (range.end <= range.first)
		return false;
	/* No snapshot keeps a change that the feed has deleted, nor thus the name in it. */
	const bool is_change = key_type(item->key) == ITEM_CHANGE && key_rest(item->key) != 0;
	filter->served = is_change ? filter->read_point_count : range.end;
	count_viewers(filter, range);
	if (filter->viewers == 0)
		return false;
	const bool deletes = is_past_orphan(filter, item, range) || item->tombstone;
	if (is_inode && deletes)
		filter->dead[filter->dead_count++] = range;
	if (deletes && filter->all) {
		/* A file that was linked later keeps its older items, which RANGE must never hold. */
		*ret_tombstone = is_inode && filter->has_kept;
		filter->tombstone = !*ret_tombstone;
		filter->tombstone_seq = version->seq;
		return false;
	}
	*ret_tombstone = filter->tombstone;
	filter->tombstone = false;
	filter->has_kept = true;
	return true;
}
