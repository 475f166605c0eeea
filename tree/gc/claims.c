/* Keeps a sample of the claims, and sweeps over it in order of address; see claims.h. */
#include "tree/gc/claims.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/hash.h"

enum { CELL_SHIFT = 20, CELL_BITS = 1 << 23, SEGMENT_BITS = 1 << 20 };

struct claim {
	uint64_t start;
	uint32_t size, owner;
};

struct owner {
	uint64_t claimed, sampled;
};

struct claims {
	struct claim *items; /* each within one cell */
	size_t count, capacity, count_max;
	uint64_t hash_end; /* the sample has the cells with a lower hash */
	struct owner *owners;
	size_t owner_count;
	uint8_t cells[CELL_BITS / 8], segments[SEGMENT_BITS / 8]; /* where owners may have claims */
};

int claims_new(size_t owners, size_t count_max, struct claims **ret)
{
	struct claims *claims = *ret = calloc(1, sizeof(*claims));

	if (!claims)
		return -ENOMEM;
	claims->count_max = count_max;
	claims->hash_end = UINT64_MAX;
	claims->owner_count = owners;
	claims->owners = calloc(owners, sizeof(*claims->owners));
	return claims->owners ? 0 : -ENOMEM;
}

void claims_free(struct claims *claims)
{
	if (!claims)
		return;
	free(claims->items);
	free(claims->owners);
	free(claims);
}

static void set_bit(uint8_t *bits, uint64_t at)
{
	bits[at / 8] |= (uint8_t)(1 << at % 8);
}

static bool has_bit(const uint8_t *bits, uint64_t at)
{
	return bits[at / 8] >> at % 8 & 1;
}

bool claims_may_touch(const struct claims *claims, uint32_t number)
{
	return has_bit(claims->segments, number % SEGMENT_BITS);
}

static uint64_t hash_of_cell(const struct claim *claim)
{
	const uint64_t cell = claim->start >> CELL_SHIFT;
	return hash64_of(&cell, sizeof(cell));
}

static void halve_sample(struct claims *claims)
{
	size_t count = 0;

	claims->hash_end /= 2;
	for (size_t i = 0; i < claims->count; i++) {
		if (hash_of_cell(&claims->items[i]) < claims->hash_end)
			claims->items[count++] = claims->items[i];
	}
	claims->count = count;
}

MUST_CHECK static int add_claim(struct claims *claims, const struct claim *claim)
{
	const uint64_t hash = hash_of_cell(claim);

	if (hash >= claims->hash_end ||
	    (claim->owner == CLAIM_SHARED && !has_bit(claims->cells, hash % CELL_BITS)))
		return 0;
	if (array_reserve(&claims->items, &claims->capacity, claims->count + 1, sizeof(*claim)) < 0)
		return -ENOMEM;
	set_bit(claims->cells, hash % CELL_BITS);
	claims->items[claims->count++] = *claim;
	while (claims->count == claims->count_max)
		halve_sample(claims);
	return 0;
}

int claims_add(struct claims *claims, const struct extent *extent, uint32_t owner)
{
	return claims_add_range(claims, extent->pointer, extent_stored(extent), owner);
}

int claims_add_range(struct claims *claims, uint64_t pointer, uint64_t size, uint32_t owner)
{
	const uint32_t number = pointer_segment(pointer), cell = 1 << CELL_SHIFT;
	struct claim claim = {.start = pointer, .owner = owner};
	int r = 0;

	if (owner == CLAIM_SHARED && !claims_may_touch(claims, number))
		return 0;
	set_bit(claims->segments, number % SEGMENT_BITS);
	claims->owners[owner].claimed += size;
	for (uint64_t left = size; r == 0 && left > 0; left -= claim.size) {
		const uint64_t room = cell - claim.start % cell;
		claim.size = (uint32_t)(left < room ? left : room);
		r = add_claim(claims, &claim);
		claim.start += claim.size;
	}
	return r;
}

/* Of the claims so far, those of OWNER reach furthest, to END. All others end by OTHERS_END. */
static void sum_exclusive(struct claim *claims, size_t count, uint64_t *exclusive)
{
	uint64_t end = 0, others_end = 0;
	uint32_t owner = CLAIM_SHARED;

	SORT(claims, count, compare_u64);
	for (size_t i = 0; i < count; i++) {
		const uint64_t claim_end = claims[i].start + claims[i].size;
		if (claims[i].owner != owner)
			others_end = claim_end > end ? end : max_u64(others_end, claim_end);
		if (claim_end > end) {
			end = claim_end;
			owner = claims[i].owner;
		}
		const uint64_t from = max_u64(claims[i].start, others_end);
		const uint64_t to = i + 1 < count && claims[i + 1].start < end ? claims[i + 1].start
									       : end;
		if (from < to)
			exclusive[owner] += to - from;
	}
}

void claims_sum(struct claims *claims, uint64_t *exclusive)
{
	if (claims->count > 0)
		sum_exclusive(claims->items, claims->count, exclusive);
	for (size_t i = 0; i < claims->count; i++)
		claims->owners[claims->items[i].owner].sampled += claims->items[i].size;
	for (size_t i = 0; i < claims->owner_count; i++) {
		const struct owner *owner = &claims->owners[i];
		if (owner->sampled == 0) /* it claims little, so the upper bound will do */
			exclusive[i] = owner->claimed;
		else if (owner->sampled < owner->claimed)
			exclusive[i] = (uint64_t)((double)exclusive[i] / (double)owner->sampled *
						  (double)owner->claimed);
	}
}
