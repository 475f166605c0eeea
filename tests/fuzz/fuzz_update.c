/* Updates: a decoded one stays within its bytes and the limits, and survives a round trip. */
#include <stdint.h>
#include <string.h>

#include "base/attr.h"
#include "base/invariant.h"
#include "tree/update/update.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf bytes = {.max = UPDATE_SIZE_MAX};
	struct update update, again;

	if (update_decode((struct slice){.data = data, .size = size}, &update) < 0)
		return 0;
	invariant(update.kind < UPDATE_KINDS && update.slot < UPDATE_SLOTS);
	invariant(update.data.data + update.data.size == data + size);
	invariant(update_encode(&update, &bytes) == 0 &&
		  bytes.size <= size); /* without the unused text */
	invariant(update_decode(buf_slice(&bytes), &again) == 0);
	invariant(again.author.size == update.author.size && again.data.size == update.data.size);
	invariant(again.sequence == update.sequence && again.attr.mtime_ns == update.attr.mtime_ns);
	invariant(strcmp(again.name, update.name) == 0 &&
		  strcmp(again.other_name, update.other_name) == 0);
	return 0;
}
