/* Maps extents to parts, blocks and chunks. */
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

uint64_t footprint_chunk_size(uint64_t block_size)
{
	uint64_t size = 256 << 10;

	while (size * FOOTPRINT_CHUNKS_MAX < block_size)
		size *= 2;
	return size;
}

uint32_t footprint_chunks_of(uint64_t block_size, uint64_t position,
			     const struct segment_range *range)
{
	const uint64_t chunk = footprint_chunk_size(block_size);
	const uint64_t from = MAX(range->from, position) - position;
	const uint64_t to = MIN(range->to - position, block_size);

	return (1U << (to + chunk - 1) / chunk) - (1U << from / chunk);
}

bool cell_next_run(const struct cell *cell, uint64_t block_size, struct segment_range *run)
{
	const uint64_t chunk = footprint_chunk_size(block_size);

	if (run->to == cell->needed.to)
		return false;
	uint64_t first = run->to ? (run->to - cell->position) / chunk : 0;
	first += (uint64_t)__builtin_ctz(cell->chunks >> first);
	const uint64_t end = first + (uint64_t)__builtin_ctz(~(cell->chunks >> first));
	*run = (struct segment_range){cell->needed.segment,
				      MAX(cell->position + first * chunk, cell->needed.from),
				      MIN(cell->position + end * chunk, cell->needed.to)};
	return true;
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
	const uint32_t chunks = added->chunks | (cell ? cell->chunks : 0);
	const uint64_t end = MIN(added->position + footprint->block_size, added->part.end);
	const uint64_t size = MIN((uint64_t)__builtin_popcount(chunks) *
					  footprint_chunk_size(footprint->block_size),
				  end - added->key.start);
	const uint64_t growth = size - MIN(size, cell ? cell->size : 0);

	if (growth > footprint->size_max - footprint->size)
		return -EFBIG;
	footprint->size += growth;
	if (cell) {
		cell->needed.from = MIN(cell->needed.from, added->needed.from);
		cell->needed.to = MAX(cell->needed.to, added->needed.to);
		cell->chunks = chunks;
		cell->size += growth;
		cell->local &= added->local;
		return 0;
	}
	if (array_reserve((void *)&footprint->cells, &footprint->capacity, footprint->count + 1,
			  sizeof(struct cell *)) < 0)
		return -ENOMEM;
	cell = malloc(sizeof(*cell));
	if (!cell)
		return -ENOMEM;
	*cell = *added;
	cell->size = size;
	hash_table_insert(&footprint->by_key, &cell->link, &cell->key, sizeof(cell->key));
	footprint->cells[footprint->count++] = cell;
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
			.needed = {pages->segment, MAX(start, pages->from), MIN(end, pages->to)},
			.chunks = footprint_chunks_of(block_size, at, pages),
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

size_t footprint_seek(const struct footprint *footprint, uint64_t number, uint64_t offset)
{
	struct cell *const wanted = &(struct cell){.key = {.number = number, .start = offset}};

	return array_lower_bound((const void *)footprint->cells, footprint->count,
				 sizeof(struct cell *), (const void *)&wanted, compare_cells);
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
	}
	return true;
}
