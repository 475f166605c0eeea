/*
 * Finds the bytes that only one owner references, in bounded memory. Segments are divided into cells.
 * Whenever the references do not fit, half of the cells are dropped, and the results become estimates.
 */
#ifndef PROTOFS_TREE_GC_REFERENCES_H
#define PROTOFS_TREE_GC_REFERENCES_H

#include "tree/lsm/extent_map.h"

constexpr int REFERENCE_SHARED = 0; /* the owner of an extent that has several */

struct references;

/* Owners are numbers below OWNERS. The caller frees RET, also after a failure. */
[[nodiscard]] int references_new(size_t owners, size_t count_max, struct references **ret);
void references_free(struct references *references); /* accepts nullptr */
/* Add the shared extents last: only those near another reference are kept. */
[[nodiscard]] int references_add(struct references *references, const struct extent *extent,
				 uint32_t owner);
[[nodiscard]] int references_add_range(struct references *references, uint64_t pointer,
				       uint64_t size, uint32_t owner);
/* False if no owner has a reference in segment NUMBER. */
bool references_may_touch(const struct references *references, uint32_t number);
/* Fills EXCLUSIVE, which starts as zeros, by owner. Call it once. */
void references_sum(struct references *references, uint64_t *exclusive);

#endif
