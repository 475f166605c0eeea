/* Runs: blocks, index and segment references. The input is the u16 offset of the index, and a run. */
#include "tests/fuzz/tree_store.h"
#include "tree/lsm/run_format.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool has_high_segment_number(struct slice in, size_t tail)
{
	struct slice header, payload, entry;

	if (slice_take(&in, tail, &payload) < 0)
		return false;
	while (slice_take(&in, ENGINE_FRAME_HEADER_SIZE, &header) == 0 &&
	       slice_take(&in, (size_t)load_le64(header.data), &payload) == 0)
		while (header.data[8] == FORMAT_REFERENCES &&
		       slice_take(&payload, REFERENCE_SIZE, &entry) == 0)
			if (load_le32(entry.data + 16) > FORGED_SEGMENT_NUMBER_MAX)
				return true;
	return false;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice run = {data, size}, tail;

	if (size <= FORGED_SIZE_MAX && slice_take(&run, 2, &tail) == 0 &&
	    !has_high_segment_number(run, load_le16(tail.data)))
		mount_forged(run, load_le16(tail.data), (struct slice){});
	return 0;
}
