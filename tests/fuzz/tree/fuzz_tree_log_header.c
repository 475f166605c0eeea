/* Headers of log segments: what decodes encodes to the same bytes, except for the padding. */
#include <string.h>

#include "base/invariant.h"
#include "tree/lsm/log_header.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	constexpr int PADDING_OFFSET = 62;
	constexpr int PADDING_SIZE = 2;
	uint8_t again[LOG_HEADER_SIZE_MAX];
	struct log_header header;

	if (log_header_parse((struct slice){data, size}, &header) < 0)
		return 0;
	const size_t length = log_header_store(&header, again);
	memcpy(again + PADDING_OFFSET, data + PADDING_OFFSET, PADDING_SIZE);
	invariant(length <= size && memcmp(again, data, length) == 0);
	return 0;
}
