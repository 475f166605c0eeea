/*
 * Adapts an engine to segment_source and segment_sink. Uploader and cluster each have an instance.
 */
#ifndef PROTOFS_STORE_ADAPTERS_SEGMENTS_H
#define PROTOFS_STORE_ADAPTERS_SEGMENTS_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "engine/engine.h"

/*
 * The manifests' class for an ENGINE_CLASS_RESTORED segment without live auxiliary files. A clone
 * that cannot read such a segment would otherwise have to assume that it holds the newest ones.
 */
constexpr int CLOUD_CLASS_FILELESS = 4;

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

/* Whether every mount reads the segment. */
bool store_segments_is_metadata(const struct engine_segment_info *info);
/* Converts the identity of SEGMENT for the engine. */
struct engine_copied store_segments_copied(const struct source_segment *segment);

/* Converts ROOT for the engine. -EBADMSG its payload is too large. */
[[nodiscard]] int store_segments_root(const struct source_root *root, struct engine_root *ret,
				      struct reterr *err);

struct engine_part;
struct source_part store_segments_describe_part(const struct engine_part *part);

#endif
