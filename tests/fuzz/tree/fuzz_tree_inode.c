/* Inodes: what decodes encodes to the same bytes. */
#include <string.h>

#include "base/invariant.h"
#include "tree/lsm/inode.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t again[INODE_SIZE_MAX];
	struct inode inode;

	if (inode_parse((struct slice){data, size}, &inode) < 0)
		return 0;
	const size_t length = inode_store(&inode, again);
	invariant(length == size && memcmp(again, data, size) == 0);
	return 0;
}
