/* Collects the segment list of a target into an array. */
#include "admin/target/segments.h"

#include <stdlib.h>

#include "base/buf.h"
#include "base/compare.h"

/* A store has at most 2^25 segments. */
constexpr size_t SEGMENTS_SIZE_MAX = ((size_t)1 << 25) * sizeof(struct target_segment);

static int collect(void *arg, const struct target_segment *segment)
{
	return buf_append(arg, segment, sizeof(*segment));
}

int segments_list(struct target *target, struct segments *ret, struct reterr *err)
{
	struct buf items = {.max = SEGMENTS_SIZE_MAX};
	struct reterr cause = {};

	int r = target_each_segment(target, collect, &items, &cause);
	if (r < 0) {
		buf_done(&items);
		return cause.code ? reterr_set(err, r, "%s", cause.text)
				  : reterr_set(err, r, "out of memory");
	}
	*ret = (struct segments){
		.items = (struct target_segment *)(void *)items.data,
		.count = items.size / sizeof(struct target_segment),
	};
	for (size_t i = 0; i < ret->count; i++)
		ret->bytes += ret->items[i].durable;
	return 0;
}

void segments_sort(struct segments *segments)
{
	SORT(segments->items, segments->count, compare_uuids);
}

const struct target_segment *segments_find(const struct segments *segments, const struct uuid *uuid)
{
	return SEARCH(uuid, segments->items, segments->count, compare_uuids);
}

void segments_done(struct segments *segments)
{
	free(segments->items);
	*segments = (struct segments){};
}
