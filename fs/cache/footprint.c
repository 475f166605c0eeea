/* Maps extents to parts and blocks. */
#include "fs/cache/footprint.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/array.h"

int locate_extent(const struct tree_extent *extent, located_fn *fn, void *arg)
{
	const struct uuid *uuid = engine_segment_uuid(extent->segment);
	const uint64_t end = extent->offset + extent->size;
	struct located found = {.segment = extent->segment};
	int r = 0;

	for (uint64_t from = extent->offset; r == 0 && from < end; from = found.part.end) {
		r = engine_locate(extent->segment, from, &found.part);
		if (r < 0)
			return r == -ENOENT ? 0 : r;
		const uint64_t start = found.part.start, to = MIN(end, found.part.end);
		const uint64_t page_end = start + roundup(to - start, (uint64_t)ENGINE_PAGE_SIZE);
		found.bytes = (struct segment_range){*uuid, from, to};
		found.pages = (struct segment_range){*uuid,
						     from - (from - start) % ENGINE_PAGE_SIZE,
						     MIN(page_end, found.part.end)};
		found.local = found.part.location == ENGINE_LOCAL;
		r = fn(arg, &found);
	}
	return r;
}

void footprint_done(struct footprint *footprint)
{
	hash_table_done(&footprint->by_key);
	for (size_t i = 0; i < footprint->count; i++)
		free(footprint->cells[i]);
	free((void *)footprint->cells);
}

static int add_cell(struct footprint *footprint, const struct cell *added)
{
	struct cell *cell =
		HASH_ENTRY(hash_table_find(&footprint->by_key, &added->key, sizeof(added->key)),
			   struct cell, link);

	if (cell) {
		cell->needed.from = MIN(cell->needed.from, added->needed.from);
		cell->needed.to = MAX(cell->needed.to, added->needed.to);
		cell->file_bytes += added->file_bytes;
		cell->local &= added->local;
		return 0;
	}
	if (added->size > footprint->size_max - footprint->size)
		return -EFBIG;
	if (array_reserve((void *)&footprint->cells, &footprint->capacity, footprint->count + 1,
			  sizeof(struct cell *)) < 0)
		return -ENOMEM;
	cell = malloc(sizeof(*cell));
	if (!cell)
		return -ENOMEM;
	*cell = *added;
	hash_table_insert(&footprint->by_key, &cell->link, &cell->key, sizeof(cell->key));
	footprint->cells[footprint->count++] = cell;
	footprint->size += cell->size;
	return 0;
}

int footprint_add(void *arg, const struct located *located)
{
	struct footprint *footprint = arg;
	const struct segment_range *pages = &located->pages;
	const uint64_t block_size = footprint->block_size;
	int r = 0;

	for (uint64_t at = pages->from - pages->from % block_size; r == 0 && at < pages->to;
	     at += block_size) {
		const uint64_t start = MAX(at, located->part.start);
		const uint64_t end = MIN(at + block_size, located->part.end);
		const struct cell cell = {
			.key = {engine_segment_number(located->segment), start},
			.segment = located->segment,
			.part = located->part,
			.position = at,
			.size = end - start,
			.needed = {pages->segment, MAX(start, pages->from), MIN(end, pages->to)},
			.file_bytes = at <= pages->from ? located->bytes.to - located->bytes.from
							: 0,
			.local = located->local,
		};
		r = add_cell(footprint, &cell);
	}
	return r;
}

static int compare_cells(const void *a, const void *b)
{
	const struct cell_key *left = &(*(struct cell *const *)a)->key;
	const struct cell_key *right = &(*(struct cell *const *)b)->key;

	if (left->number != right->number)
		return left->number < right->number ? -1 : 1;
	return (left->start > right->start) - (left->start < right->start);
}

void footprint_sort(struct footprint *footprint)
{
	if (footprint->count > 0)
		qsort((void *)footprint->cells, footprint->count, sizeof(struct cell *),
		      compare_cells);
}

bool footprint_next_part(const struct footprint *footprint, struct part_cells *part)
{
	const size_t first = part->end;

	if (first == footprint->count)
		return false;
	*part = (struct part_cells){.first = first, .end = first, .head = footprint->cells[first]};
	for (; part->end < footprint->count; part->end++) {
		const struct cell *cell = footprint->cells[part->end];
		if (cell->segment != part->head->segment ||
		    cell->part.start != part->head->part.start)
			break;
		part->size += cell->size;
		part->file_bytes += cell->file_bytes;
	}
	return true;
}
