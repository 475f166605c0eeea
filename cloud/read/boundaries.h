/* Finds frames by the remote's atom index (manifest/atom_index.h), and keeps recent spans in memory. */
#ifndef PROTOFS_CLOUD_READ_BOUNDARIES_H
#define PROTOFS_CLOUD_READ_BOUNDARIES_H

#include <protofs/remote.h>

/* Guarded by the reader's lock. Empty if zeroed. */
struct span_cache {
	struct cached_span *first; /* the most recently used */
};

void span_cache_done(struct span_cache *cache);

/* BOUNDARIES of remote_reader_ops. */
size_t reader_boundaries(struct remote_reader *base, const struct remote_frames *wanted,
			 uint64_t *offsets, size_t count);

#endif
