/* Adapts a target to the read-only subset of struct segment_source. */
#include "admin/target/segment_source.h"

#include <errno.h>

#include "codec/point_file.h"

static struct target_source *target_source_of(struct segment_source *source)
{
	return (struct target_source *)source;
}

static bool source_next(struct segment_source *base, uint32_t after, struct source_segment *ret)
{
	const struct segments *segments = &target_source_of(base)->segments;

	if (after >= segments->count)
		return false;
	*ret = (struct source_segment){
		.uuid = segments->items[after].uuid,
		.number = after + 1,
		.durable = segments->items[after].durable,
		.length = segments->items[after].durable,
	};
	return true;
}

static bool source_find(struct segment_source *base, const struct uuid *uuid,
			struct source_segment *ret)
{
	const struct segments *segments = &target_source_of(base)->segments;
	const struct target_segment *found = segments_find(segments, uuid);

	return found && source_next(base, (uint32_t)(found - segments->items), ret);
}

static int source_read(struct segment_source *base, const struct uuid *uuid, void *data,
		       size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct target *target = target_source_of(base)->target;
	return target->ops->read(target, uuid, data, size, offset, false, ret, err);
}

/* A mount does not report which bytes are local. */
static bool source_here(struct segment_source *, const struct uuid *, uint64_t, uint64_t)
{
	return false;
}

static int source_lost(struct segment_source *base, struct segment_ranges *ret)
{
	return segment_ranges_add_all(ret, &target_source_of(base)->lost);
}

/* Only an upload or a repair needs the other operations. */
static const struct segment_source_ops source_ops = {
	.next = source_next,
	.find = source_find,
	.read = source_read,
	.here = source_here,
	.lost = source_lost,
};

/* Prefers the point, since the checksums of an evicted segment may need a download. */
static int list_lost(struct target_source *source, struct reterr *err)
{
	CLEANUP(point_file_done) struct point_file point = {};
	struct target *target = source->target;
	int r = 0;

	if (target->ops->point(target, &point, nullptr) == 0)
		return segment_ranges_add_all(&source->lost, &point.lost);
	for (size_t i = 0; r == 0 && i < source->segments.count; i++) {
		CLEANUP(checksum_file_done) struct checksum_file sums = {};
		const struct uuid *segment = &source->segments.items[i].uuid;
		r = target->ops->sums(target, segment, &sums, err);
		if (r == 0 || r == -ENOENT)
			r = checksum_file_list_lost(&sums, segment, sums.length, &source->lost);
	}
	return r;
}

int target_source_init(struct target_source *ret, struct target *target, struct reterr *err)
{
	*ret = (struct target_source){.source.ops = &source_ops, .target = target};
	int r = segments_list(target, &ret->segments, err);
	segments_sort(&ret->segments);
	if (r == 0)
		r = list_lost(ret, err);
	if (r < 0)
		target_source_done(ret);
	return r;
}

void target_source_done(struct target_source *source)
{
	segments_done(&source->segments);
	segment_ranges_done(&source->lost);
}
