/* Auxiliary-file records: a decoded record stays within its payload and the limits. */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "store/upgrade/small_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct small_file_change change;
	struct reterr err = {};
	int r = small_file_decode((struct slice){.data = data, .size = size}, &change, &err);
	if (r < 0) {
		invariant(err.code == r && err.text[0] != '\0');
		return 0;
	}
	invariant(change.content.size <= size);
	invariant(change.content.data + change.content.size == data + size);

	invariant(small_file_name_ok(change.name, strlen(change.name)) && change.mode <= 0777);
	return 0;
}
