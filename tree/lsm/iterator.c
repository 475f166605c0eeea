/* Iterators over memtables and buffers, their k-way merge, and the compaction filter. */
#include "tree/lsm/iterator.h"

#include <errno.h>
#include <stdlib.h>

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

	merge->last = NULL;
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
	struct iterator *first = NULL;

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
	return first != NULL;
}

/* ---- The compaction filter ------------------------------------------------------------------- */

int filter_start(struct filter *filter, const uint64_t *read_points, size_t read_point_count,
		 bool all)
{
	*filter = (struct filter){
		.read_points = read_points,
		.read_point_count = read_point_count,
		.all = all,
		.key = {.object = UINT64_MAX, .sub = UINT64_MAX},
		.dead = calloc(read_point_count, sizeof(bool)),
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
		memset(filter->dead, 0, filter->read_point_count * sizeof(bool));
	filter->key = key;
	filter->served = 0;
	filter->tombstone = false;
}

bool filter_keeps(struct filter *filter, const struct version *version, bool *ret_tombstone)
{
	const struct item *item = &version->item;
	bool is_inode = item->key.object != 0 && key_type(item->key) == ITEM_INODE;
	bool seen = false;

	*ret_tombstone = false;
	if (key_compare(item->key, filter->key) != 0)
		begin_key(filter, item->key);
	/* A run has its own table of segment references. */
	if (item->key.object == 0 && key_type(item->key) == ITEM_SEGMENT)
		return false;
	for (; filter->served < filter->read_point_count &&
	       filter->read_points[filter->served] >= version->seq;
	     filter->served++) {
		if (is_inode)
			filter->dead[filter->served] = item->tombstone;
		seen = seen || is_inode || !filter->dead[filter->served];
	}
	if (!seen)
		return false;
	if (item->tombstone && filter->all) {
		filter->tombstone = true;
		filter->tombstone_seq = version->seq;
		return false;
	}
	*ret_tombstone = filter->tombstone;
	filter->tombstone = false;
	return true;
}
