/* A download makes remote parts local (locate.h). Its caller decides which ones, and when. */
#ifndef PROTOFS_ENGINE_DOWNLOAD_H
#define PROTOFS_ENGINE_DOWNLOAD_H

#include <stdatomic.h>

#include "engine/engine.h"

enum engine_download_scope {
	/* Everything that is not local, as long as the disk has space. */
	ENGINE_DOWNLOAD_ALL,
	/* Only while there is room to spare, and nothing that this store has evicted. */
	ENGINE_DOWNLOAD_SPARE,
};

struct engine_download {
	enum engine_download_scope scope;
	/* Optional: supplies and verifies absent bytes, in place of the engine's reader. */
	struct remote_reader *from;
	const atomic_bool *stop; /* optional */
	bool offline;            /* FROM supplies evicted bytes too */
};

/* The bytes of SEGMENT that a download with this scope has yet to fetch. */
uint64_t engine_download_pending(struct engine_segment *segment, enum engine_download_scope scope);
/* The sum of that over all segments, for ENGINE_DOWNLOAD_SPARE. Takes constant time. */
uint64_t engine_download_backlog(struct engine *e);
/*
 * Downloads the next part, after any other download of SEGMENT. If the remote fails, the absent bytes
 * that have arrived are kept. RET_END is always set: the end of the new part, or 0. No lock held.
 *
 * -ENOSPC there is no room; -ENOENT the segment was removed, or lacks nothing; -ECANCELED *STOP was
 * set; -EROFS; errors of the remote and the disk.
 */
[[nodiscard]] int engine_download_part(struct engine_segment *segment,
				       const struct engine_download *how, uint64_t *ret_end,
				       struct reterr *err);
/* The same for all parts. Returns 0 in place of -ENOENT. */
[[nodiscard]] int engine_download(struct engine_segment *segment, const struct engine_download *how,
				  struct reterr *err);

#endif
