/*
 * Lets a caller that knows what it will read, such as the extents of a file, start the fetches
 * and the disk's reads early. Nothing here waits for the remote.
 */
#ifndef PROTOFS_ENGINE_PREFETCH_H
#define PROTOFS_ENGINE_PREFETCH_H

#include "engine/engine.h"

/* A flag of engine_read: the caller prefetches, so nothing is read ahead along the segment. */
constexpr int ENGINE_READ_EXACT = 1 << 19;

/* Announces a read of [FROM, TO). FLAGS are enum remote_extent_flags. The read reports any error. */
void engine_prefetch(struct engine_segment *segment, uint64_t from, uint64_t to, unsigned flags);

/* As WINDOW of the remote reader. The size is 0 if that does not prefetch. */
struct remote_window engine_prefetch_window(struct engine *e, uint64_t served, unsigned streams);

/* A flag of engine_read: take no more from the disk than engine_read_ahead() of that range does. */
constexpr int ENGINE_READ_BLOCKS = 1 << 20;

/* Has the disk read the local bytes of [FROM, TO) into its cache. Waits only if its queue is full. */
void engine_read_ahead(struct engine_segment *segment, uint64_t from, uint64_t to);

#endif
