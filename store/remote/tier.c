/* Implements the optional methods of segment_source and segment_sink, which need a cloud. */
#include "store/remote/tier.h"

#include <errno.h>
#include <stddef.h>

#include "base/invariant.h"
#include "engine/locate.h"
#include "engine/tier.h"
#include "store/remote/cloud.h"

/* An uploaded open part of this size is sealed, so that it need not be copied. */
constexpr uint64_t SEAL_SIZE_MIN = 4 << 20;

static struct store_tier *tier_of(struct segment_source *source)
{
	return (struct store_tier *)source;
}

static struct store_tier *tier_behind(struct segment_sink *sink)
{
	return (struct store_tier *)(void *)((char *)sink -
					     offsetof(struct store_tier, segments.sink));
}

static int read_cached(struct segment_source *source, const struct uuid *segment, void *data,
		       size_t size, uint64_t offset, size_t *ret)
{
	return store_cloud_read_cached(tier_of(source)->cloud, segment, data, size, offset, ret);
}

/* How much of SEGMENT a peer can leave to the cloud. Every mount reads the metadata, so none of it. */
static uint64_t uploaded_length(struct store_tier *tier, const struct engine_segment_info *info)
{
	const struct source_segment segment = {.uuid = info->uuid, .number = info->number};

	return store_segments_is_metadata(info) ? 0 : store_cloud_holds(tier->cloud, &segment);
}

static int summarize(struct segment_source *source, const struct source_segment *wanted,
		     uint64_t *ret_end, struct buf *ret)
{
	struct store_tier *tier = tier_of(source);
	struct engine *e = tier->segments.engine;
	struct engine_segment *segment = engine_segment_find_readable(e, &wanted->uuid);
	const uint64_t offset = wanted->length;
	struct engine_segment_info info;
	struct engine_range part;

	if (!segment)
		return -ENOENT;
	engine_segment_info(e, segment, &info);
	if (info.created_ns != wanted->created_ns || !engine_is_own(segment))
		return -ENOENT;
	if (offset == info.sealed && info.length - offset >= SEAL_SIZE_MIN &&
	    uploaded_length(tier, &info) >= info.length)
		(void)engine_seal(e, segment, nullptr); /* otherwise its bytes are sent */
	if (engine_locate(segment, offset, &part) < 0 || !part.sealed)
		return -ENOENT;
	*ret_end = part.end;
	if (part.start != offset ||
	    (part.location == ENGINE_LOCAL && uploaded_length(tier, &info) < part.end))
		return -ENOENT;
	return engine_summarize(segment, offset, ret, nullptr);
}

static int adopt(struct segment_sink *sink, const struct source_segment *segment, const void *piece,
		 size_t piece_size, uint64_t at, uint64_t size, struct reterr *err)
{
	struct store_tier *tier = tier_behind(sink);
	const struct engine_copied copied = store_segments_copied(segment);

	if (at == 0)
		buf_clear(&tier->summary);
	if (at != tier->summary.size)
		return reterr_set(err, -ESTALE, "a piece of a part's summary is missing");
	int r = buf_append(&tier->summary, piece, piece_size);
	if (r == 0 && tier->summary.size < size)
		return 0;
	if (r == 0)
		r = engine_copy_part(tier->segments.engine, &copied, buf_slice(&tier->summary),
				     segment->length, err);
	buf_done(&tier->summary);
	return r;
}

static bool inheritable(struct segment_source *source, const struct source_segment *wanted)
{
	struct engine *e = tier_of(source)->segments.engine;
	struct engine_segment *segment = engine_segment_find_readable(e, &wanted->uuid);
	struct engine_segment_info info;

	if (!segment || engine_is_resident(segment))
		return false;
	engine_segment_info(e, segment, &info);
	return !engine_is_own(segment) && info.created_ns == wanted->created_ns &&
	       info.length == wanted->length;
}

static int inherit(struct segment_sink *sink, const struct source_segment *segments, size_t count,
		   struct reterr *err)
{
	struct engine_copied copied[SINK_INHERIT_MAX];
	uint64_t lengths[SINK_INHERIT_MAX];

	static_assert((int)SINK_INHERIT_MAX <= (int)ENGINE_COPY_INHERITED_MAX, "one call");
	invariant(count > 0 && count <= SINK_INHERIT_MAX);
	for (size_t i = 0; i < count; i++) {
		copied[i] = store_segments_copied(&segments[i]);
		lengths[i] = segments[i].length;
	}
	return engine_copy_inherited(tier_behind(sink)->segments.engine, copied, lengths, count,
				     err);
}

void store_tier_init(struct store_tier *ret, struct engine *engine, struct store_cloud *cloud)
{
	*ret = (struct store_tier){.cloud = cloud, .summary.max = SOURCE_SUMMARY_MAX};
	store_segments_init_cluster(&ret->segments, engine);
	if (!cloud)
		return;
	ret->source_ops = *ret->segments.source.ops;
	ret->source_ops.read_cached = read_cached;
	ret->source_ops.summarize = summarize;
	ret->source_ops.inheritable = inheritable;
	ret->segments.source.ops = &ret->source_ops;
	ret->sink_ops = *ret->segments.sink.ops;
	ret->sink_ops.adopt = adopt;
	ret->sink_ops.inherit = inherit;
	ret->segments.sink.ops = &ret->sink_ops;
}

void store_tier_done(struct store_tier *tier)
{
	buf_done(&tier->summary);
}
