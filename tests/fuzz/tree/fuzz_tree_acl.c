/* POSIX ACLs: a valid one changes only the permission bits of a mode, an invalid one nothing. */
#include "base/invariant.h"
#include "tree/acl.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const uint32_t before = 0102644;
	uint32_t mode = before;

	int r = acl_to_mode((struct slice){data, size}, &mode);
	invariant(r < 0 ? mode == before : (mode ^ before) <= 0777);
	return 0;
}
