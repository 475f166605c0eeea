/* Versioned items, as in a block of a run: what decodes encodes to the same bytes. */
#include <string.h>

#include "base/invariant.h"
#include "tree/lsm/iterator.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf again = {.max = size};
	struct slice rest = {data, size};
	struct version version;

	while (version_take(&rest, &version) == 0) {
		invariant(version.item.value.size <= ITEM_VALUE_MAX);
		int r = version_append(&again, &version);
		invariant(r == 0);
	}
	invariant(again.size == 0 || memcmp(again.data, data, again.size) == 0);
	return 0;
}
