/*
 * Finds the bytes that only one owner claims, in bounded memory. Segments are divided into cells.
 * Whenever the claims do not fit, half of the cells are dropped, and the results become estimates.
 */
#ifndef PROTOFS_TREE_GC_CLAIMS_H
#define PROTOFS_TREE_GC_CLAIMS_H

#include <stdbool.h>

#include "tree/lsm/extent_map.h"

enum { CLAIM_SHARED = 0 }; /* the owner of an extent that has several */

struct claims;

/* Owners are numbers below OWNERS. The caller frees RET, also after a failure. */
MUST_CHECK int claims_new(size_t owners, size_t count_max, struct claims **ret);
void claims_free(struct claims *claims); /* accepts NULL */
/* Add the shared extents last: only those near another claim are kept. */
MUST_CHECK int claims_add(struct claims *claims, const struct extent *extent, uint32_t owner);
MUST_CHECK int claims_add_range(struct claims *claims, uint64_t pointer, uint64_t size,
				uint32_t owner);
/* False if no owner has a claim in segment NUMBER. */
bool claims_may_touch(const struct claims *claims, uint32_t number);
/* Fills EXCLUSIVE, which starts as zeros, by owner. Call it once. */
void claims_sum(struct claims *claims, uint64_t *exclusive);

#endif
