/* Keeps a sample of the references, and sweeps over it in order of address; see references.h. */
#include "tree/gc/references.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/hash.h"

constexpr int CELL_SHIFT = 20;
constexpr int CELL_BITS = 1 << 23;
constexpr int SEGMENT_BITS = 1 << 20;

struct reference {
	uint64_t start;
	uint32_t size, owner;
};

struct owner {
	uint64_t referenced, sampled;
};

struct references {
	struct reference *items; /* each within one cell */
	size_t count, capacity, count_max;
	uint64_t hash_end; /* the sample has the cells with a lower hash */
	struct owner *owners;
	size_t owner_count;
	uint8_t cells[CELL_BITS / 8],
		segments[SEGMENT_BITS / 8]; /* where owners may have references */
};

int references_new(size_t owners, size_t count_max, struct references **ret)
{
	struct references *references = *ret = calloc(1, sizeof(*references));

	if (!references)
		return -ENOMEM;
	references->count_max = count_max;
	references->hash_end = UINT64_MAX;
	references->owner_count = owners;
	references->owners = calloc(owners, sizeof(*references->owners));
	return references->owners ? 0 : -ENOMEM;
}

void references_free(struct references *references)
{
	if (!references)
		return;
	free(references->items);
	free(references->owners);
	free(references);
}

static void set_bit(uint8_t *bits, uint64_t at)
{
	bits[at / 8] |= (uint8_t)(1 << at % 8);
}

static bool has_bit(const uint8_t *bits, uint64_t at)
{
	return bits[at / 8] >> at % 8 & 1;
}

bool references_may_touch(const struct references *references, uint32_t number)
{
	return has_bit(references->segments, number % SEGMENT_BITS);
}

static uint64_t hash_of_cell(const struct reference *reference)
{
	const uint64_t cell = reference->start >> CELL_SHIFT;
	return hash64_of(&cell, sizeof(cell));
}

static void halve_sample(struct references *references)
{
	size_t count = 0;

	references->hash_end /= 2;
	for (size_t i = 0; i < references->count; i++) {
		if (hash_of_cell(&references->items[i]) < references->hash_end)
			references->items[count++] = references->items[i];
	}
	references->count = count;
}

[[nodiscard]] static int add_reference(struct references *references,
				       const struct reference *reference)
{
	const uint64_t hash = hash_of_cell(reference);

	if (hash >= references->hash_end ||
	    (reference->owner == REFERENCE_SHARED && !has_bit(references->cells, hash % CELL_BITS)))
		return 0;
	if (array_reserve(&references->items, &references->capacity, references->count + 1,
			  sizeof(*reference)) < 0)
		return -ENOMEM;
	set_bit(references->cells, hash % CELL_BITS);
	references->items[references->count++] = *reference;
	while (references->count == references->count_max)
		halve_sample(references);
	return 0;
}

int references_add(struct references *references, const struct extent *extent, uint32_t owner)
{
	return references_add_range(references, extent->pointer, extent_stored(extent), owner);
}

int references_add_range(struct references *references, uint64_t pointer, uint64_t size,
			 uint32_t owner)
{
	const uint32_t number = pointer_segment(pointer), cell = 1 << CELL_SHIFT;
	struct reference reference = {.start = pointer, .owner = owner};
	int r = 0;

	if (owner == REFERENCE_SHARED && !references_may_touch(references, number))
		return 0;
	set_bit(references->segments, number % SEGMENT_BITS);
	references->owners[owner].referenced += size;
	for (uint64_t left = size; r == 0 && left > 0; left -= reference.size) {
		const uint64_t room = cell - reference.start % cell;
		reference.size = (uint32_t)(left < room ? left : room);
		r = add_reference(references, &reference);
		reference.start += reference.size;
	}
	return r;
}

/* Of the references so far, those of OWNER reach furthest, to END. All others end by OTHERS_END. */
static void sum_exclusive(struct reference *references, size_t count, uint64_t *exclusive)
{
	uint64_t end = 0, others_end = 0;
	uint32_t owner = REFERENCE_SHARED;

	SORT(references, count, compare_u64);
	for (size_t i = 0; i < count; i++) {
		const uint64_t reference_end = references[i].start + references[i].size;
		if (references[i].owner != owner)
			others_end = reference_end > end ? end : max_u64(others_end, reference_end);
		if (reference_end > end) {
			end = reference_end;
			owner = references[i].owner;
		}
		const uint64_t from = max_u64(references[i].start, others_end);
		const uint64_t to = i + 1 < count && references[i + 1].start < end
					    ? references[i + 1].start
					    : end;
		if (from < to)
			exclusive[owner] += to - from;
	}
}

void references_sum(struct references *references, uint64_t *exclusive)
{
	if (references->count > 0)
		sum_exclusive(references->items, references->count, exclusive);
	for (size_t i = 0; i < references->count; i++)
		references->owners[references->items[i].owner].sampled += references->items[i].size;
	for (size_t i = 0; i < references->owner_count; i++) {
		const struct owner *owner = &references->owners[i];
		if (owner->sampled == 0) /* it references little, so the upper bound will do */
			exclusive[i] = owner->referenced;
		else if (owner->sampled < owner->referenced)
			exclusive[i] = (uint64_t)((double)exclusive[i] / (double)owner->sampled *
						  (double)owner->referenced);
	}
}
