#include "tree/lsm/iterator.h"

#include <errno.h>
#include <stdlib.h>

/* ---- Sources -------------------------------------------------------------------------------- */

static int next_of_memtable(struct source *source, struct version *ret)
{
	struct memtable_source *of = (struct memtable_source *)source;
	return memtable_next(&of->cursor, ret);
}

void memtable_source_start(struct memtable_source *source, const struct memtable *table,
			   struct key from)
{
	source->source = (struct source){.next = next_of_memtable};
	memtable_seek(table, from, &source->cursor);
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

static int next_of_bytes(struct source *source, struct version *ret)
{
	struct bytes_source *of = (struct bytes_source *)source;
	if (of->rest.size == 0)
		return 0;
	int r = version_take(&of->rest, ret);
	return r < 0 ? r : 1;
}

void bytes_source_start(struct bytes_source *source, struct slice bytes)
{
	*source = (struct bytes_source){.source = {.next = next_of_bytes}, .rest = bytes};
}

/* ---- Merging -------------------------------------------------------------------------------- */

static int advance(struct source *source)
{
	int r = source->next(source, &source->now);
	source->some = r == 1;
	return r < 0 ? r : 0;
}

int merge_start(struct merge *merge)
{
	int r = 0;

	merge->last = NULL;
	for (unsigned i = 0; r == 0 && i < merge->count; i++)
		r = advance(merge->sources[i]);
	return r;
}

static int version_compare(const struct version *a, const struct version *b)
{
	return place_compare(&(struct place){.key = a->item.key, .seq = a->seq},
			     &(struct place){.key = b->item.key, .seq = b->seq});
}

int merge_next(struct merge *merge, struct version *ret)
{
	struct source *first = NULL;

	if (merge->last) {
		int r = advance(merge->last);
		if (r < 0)
			return r;
	}
	for (unsigned i = 0; i < merge->count; i++) {
		struct source *source = merge->sources[i];
		if (source->some && (!first || version_compare(&source->now, &first->now) < 0))
			first = source;
	}
	merge->last = first;
	if (first)
		*ret = first->now;
	return first != NULL;
}

/* ---- What is kept --------------------------------------------------------------------------- */

int filter_start(struct filter *filter, const uint64_t *views, size_t view_count, bool all)
{
	*filter = (struct filter){
		.views = views,
		.view_count = view_count,
		.all = all,
		.key = {.object = UINT64_MAX, .sub = UINT64_MAX},
		.dead = calloc(view_count, sizeof(bool)),
	};
	return filter->dead ? 0 : -ENOMEM;
}

void filter_done(struct filter *filter)
{
	free(filter->dead);
}

/* The next key, of which no view has seen a version yet. */
static void begin_key(struct filter *filter, struct key key)
{
	if (key.object != filter->key.object)
		memset(filter->dead, 0, filter->view_count * sizeof(bool));
	filter->key = key;
	filter->served = 0;
	filter->gone = false;
}

bool filter_keeps(struct filter *filter, const struct version *version, bool *ret_mark)
{
	const struct item *item = &version->item;
	bool is_inode = item->key.object != 0 && key_type(item->key) == ITEM_INODE;
	bool seen = false;

	*ret_mark = false;
	if (key_compare(item->key, filter->key) != 0)
		begin_key(filter, item->key);
	/* Runs say themselves which segments they need. */
	if (item->key.object == 0 && key_type(item->key) == ITEM_SEGMENT)
		return false;
	for (; filter->served < filter->view_count && filter->views[filter->served] >= version->seq;
	     filter->served++) {
		if (is_inode)
			filter->dead[filter->served] = item->gone;
		seen = seen || is_inode || !filter->dead[filter->served];
	}
	if (!seen)
		return false;
	if (item->gone && filter->all) {
		filter->gone = true;
		filter->gone_seq = version->seq;
		return false;
	}
	*ret_mark = filter->gone;
	filter->gone = false;
	return true;
}
