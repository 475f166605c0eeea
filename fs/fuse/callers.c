/* Tells a lone caller from concurrent ones; see callers.h. */
#include "fs/fuse/callers.h"

#include <linux/fuse.h>

/* A lone caller does not wait for these, so they can overlap its fsync. */
static bool is_asynchronous(const struct fuse_in_header *header)
{
	return header->opcode == FUSE_RELEASE || header->opcode == FUSE_RELEASEDIR ||
	       header->opcode == FUSE_FORGET || header->opcode == FUSE_BATCH_FORGET ||
	       header->opcode == FUSE_INTERRUPT;
}

bool callers_note(struct callers *callers, const void *request)
{
	const struct fuse_in_header *header = request;
	const unsigned left = atomic_load(&callers->requests_left);

	/* A concurrent update may be lost, which is harmless. */
	if (atomic_load(&callers->syncing) > 0 && !is_asynchronous(header))
		atomic_store(&callers->requests_left, CALLERS_MEMORY);
	else if (left > 0)
		atomic_store(&callers->requests_left, left - 1);
	if (header->opcode != FUSE_FSYNC)
		return false;
	atomic_fetch_add(&callers->syncing, 1);
	return true;
}

void callers_end_sync(struct callers *callers)
{
	atomic_fetch_sub(&callers->syncing, 1);
}

bool callers_are_concurrent(const struct callers *callers)
{
	return atomic_load(&callers->requests_left) > 0;
}
