/*
 * A download is a durable local copy of a run that is inherited, or that an earlier version has
 * evicted. Its bytes count as local, but the segment's record and parts stay as they are.
 * It is deleted with its segment.
 *
 * Other inherited segments must stay evictable, and are downloaded into sealed parts instead.
 */
#ifndef PROTOFS_ENGINE_DOWNLOAD_H
#define PROTOFS_ENGINE_DOWNLOAD_H

#include <stdatomic.h>

#include "engine/engine.h"

/* Whether a read of SEGMENT may have to fetch. */
bool engine_needs_remote(struct engine *e, struct engine_segment *segment);

/*
 * Downloads SEGMENT, and resumes an earlier attempt. One call at a time. -ECANCELED: *STOP was set;
 * -ENOENT: the segment was removed; or the errors of the remote and the disk.
 */
MUST_CHECK int engine_download(struct engine *e, struct engine_segment *segment,
			       const atomic_bool *stop);

/* The bytes of SEGMENT that engine_download_part() has yet to fetch. Evicted ones do not count. */
uint64_t engine_download_pending(struct engine *e, struct engine_segment *segment);
/*
 * Downloads the next part through FROM, which verifies its bytes. One call at a time. If FROM fails,
 * what has arrived is kept. RET_END is always set: the end of the new part, or 0. -ENOSPC there is no
 * room to spare; -ENOENT the segment was removed, or lacks nothing; -EROFS; errors of FROM and the disk.
 */
MUST_CHECK int engine_download_part(struct engine *e, struct engine_segment *segment,
				    struct remote_reader *from, uint64_t *ret_end,
				    struct reterr *err);

#endif
