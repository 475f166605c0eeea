/*
 * The segments and roots of an engine, as the uploader and the cluster see them: a struct segment_source and a struct
 * segment_sink. Each of the two has an instance of its own.
 */
#ifndef PROTOFS_STORE_SEGMENTS_H
#define PROTOFS_STORE_SEGMENTS_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "engine/engine.h"

/*
 * What manifests say instead of ENGINE_CLASS_RESTORED where no small file counts. A clone may be unable to look, and
 * would have to take each such segment that it cannot read for one with the newest small files.
 */
enum { CLOUD_CLASS_FILELESS = 4 };

struct store_segments {
	struct segment_source source;
	struct segment_sink sink; /* works while ENGINE is a follower's */
	struct engine *engine;
	enum engine_listener listener;
};

/* For the uploader. ENGINE is borrowed for as long as RET is used. Nothing to release. */
void store_segments_init(struct store_segments *ret, struct engine *engine);
/* The same for the cluster. */
void store_segments_init_cluster(struct store_segments *ret, struct engine *engine);

/* ROOT as the engine takes it. -EBADMSG its payload is too large. */
MUST_CHECK int store_segments_root(const struct source_root *root, struct engine_root *ret,
				   struct reterr *err);

#endif
