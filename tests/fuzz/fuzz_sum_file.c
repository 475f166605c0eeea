/* .sum files: whatever parses is written again and parses to the same. */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "codec/checksum_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct checksum_file file;
	struct reterr err = {};
	int r = checksum_file_parse((struct slice){.data = data, .size = size}, &file, &err);
	if (r < 0) {
		invariant(err.code == r);
		return 0;
	}

	struct buf again = {.max = CHECKSUM_FILE_SIZE_MAX};
	invariant(checksum_file_print(&file, &again) == 0);
	invariant(again.size ==
		  checksum_file_size(file.length) + file.lost.count * CHECKSUM_FILE_LOST_SIZE);

	struct checksum_file second;
	invariant(checksum_file_parse(buf_slice(&again), &second, nullptr) == 0);
	invariant(segment_ranges_bytes(&second.lost) == segment_ranges_bytes(&file.lost));
	invariant(second.count == file.count && second.length == file.length);
	invariant(file.count == 0 ||
		  memcmp(second.sums, file.sums, file.count * sizeof(*file.sums)) == 0);
	checksum_file_done(&second);
	checksum_file_done(&file);
	buf_done(&again);
	return 0;
}
