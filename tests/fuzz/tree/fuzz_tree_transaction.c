/* Log replay, and the decoders of entries, xattrs and snapshots. The input is one transaction. */
#include "tests/fuzz/tree_store.h"
#include "tree/lsm/item.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool has_high_segment_number(struct slice in)
{
	struct slice header, pages;
	struct item item;

	if (slice_take(&in, 16, &header) < 0 ||
	    slice_take(&in, load_le32(header.data + 8), &pages) < 0)
		return false;
	while (item_take(&in, &item) == 0)
		if (key_type(item.key) == ITEM_SEGMENT &&
		    key_rest(item.key) > FORGED_SEGMENT_NUMBER_MAX)
			return true;
	return false;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice transaction = {data, size};

	if (size <= FORGED_SIZE_MAX && !has_high_segment_number(transaction))
		mount_forged((struct slice){}, 0, transaction);
	return 0;
}
