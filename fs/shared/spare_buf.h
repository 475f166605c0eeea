/*
 * Keeps the memory of one buffer for the next. The daemon maps each large allocation anew, and the
 * page faults cost a third of the CPU time of a large update. The owner of a spare serializes its use.
 */
#ifndef PROTOFS_FS_SHARED_SPARE_BUF_H
#define PROTOFS_FS_SHARED_SPARE_BUF_H

#include "base/buf.h"

/* Returns an empty buffer. All those of one SPARE have the same MAX. */
static inline struct buf spare_buf_take(struct buf *spare, size_t max)
{
	const struct buf taken = {.data = spare->data, .capacity = spare->capacity, .max = max};

	*spare = (struct buf){};
	return taken;
}

/* As buf_done() of USED, but SPARE keeps the larger memory of the two. */
static inline void spare_buf_put(struct buf *spare, struct buf *used)
{
	if (used->capacity > spare->capacity) {
		const struct buf smaller = *spare;
		*spare = *used;
		*used = smaller;
	}
	buf_done(used);
}

#endif
