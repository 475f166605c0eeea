/*
 * A download is a durable local copy of a run that is inherited, or that an earlier version has
 * evicted. Only reads use it: for the catalogue, the uploader and peers, the segment stays remote.
 * It is deleted with its segment.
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

#endif
