/* The segments of the engine that the tree has, by the numbers that stand in its pointers. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/invariant.h"
#include "tree/core.h"

/* L (segments_lock): SEGMENT gets its place. */
static int enter(struct tree *tree, struct tree_segment *segment)
{
	if (segment->number >= tree->segment_capacity) {
		size_t capacity = tree->segment_capacity ? tree->segment_capacity : 64;
		while (capacity <= segment->number)
			capacity *= 2;
		struct tree_segment **segments =
			realloc(tree->segments, capacity * sizeof(struct tree_segment *));
		if (!segments)
			return -ENOMEM;
		for (size_t i = tree->segment_capacity; i < capacity; i++)
			segments[i] = NULL;
		tree->segments = segments;
		tree->segment_capacity = capacity;
	}
	tree->segments[segment->number] = segment;
	if (segment->number >= tree->segment_count)
		tree->segment_count = segment->number + (size_t)1;
	/* Segments of earlier versions have random UUIDs. */
	if (uuid_is_ordered(&segment->uuid) &&
	    memcmp(&segment->uuid, &tree->uuid_last, sizeof(segment->uuid)) > 0)
		tree->uuid_last = segment->uuid;
	return 0;
}

int segment_begin(struct tree *tree, enum engine_class class, struct tree_segment **ret)
{
	struct tree_segment *segment = calloc(1, sizeof(*segment));
	struct engine_segment *engine;
	if (!segment)
		return -ENOMEM;
	segment->class = class;

	(void)pthread_mutex_lock(&tree->segments_lock);
	int r = uuid_after(&tree->uuid_last, (uint64_t)tree_now_ns() / 1000000, &segment->uuid);
	segment->number = tree->segment_count ? (uint32_t)tree->segment_count : 1;
	if (r == 0)
		r = engine_segment_begin(tree->engine, class, &segment->uuid, &engine);
	if (r == 0) {
		segment->engine = engine;
		r = enter(tree, segment);
	}
	(void)pthread_mutex_unlock(&tree->segments_lock);
	if (r < 0)
		free(segment);
	else
		*ret = segment;
	return r;
}

int segment_begin_run(struct tree *tree, struct uuid *ret_uuid, struct engine_segment **ret)
{
	(void)pthread_mutex_lock(&tree->segments_lock);
	int r = uuid_after(&tree->uuid_last, (uint64_t)tree_now_ns() / 1000000, ret_uuid);
	if (r == 0)
		r = engine_segment_begin(tree->engine, ENGINE_CLASS_TREE_RUN, ret_uuid, ret);
	if (r == 0)
		tree->uuid_last = *ret_uuid;
	(void)pthread_mutex_unlock(&tree->segments_lock);
	return r;
}

int segment_learn(struct tree *tree, uint32_t number, const struct uuid *uuid,
		  enum engine_class class)
{
	struct tree_segment *segment = segment_by_number(tree, number);
	if (segment)
		return uuid_equal(&segment->uuid, uuid) ? 0 : -EBADMSG;
	if (number == 0 || number > UINT32_MAX >> (32 - (64 - POINTER_OFFSET_BITS)))
		return -EBADMSG;

	segment = calloc(1, sizeof(*segment));
	if (!segment)
		return -ENOMEM;
	*segment = (struct tree_segment){
		.uuid = *uuid,
		.number = number,
		.class = class,
		.engine = engine_segment_find(tree->engine, uuid),
		.named = true,
	};
	(void)pthread_mutex_lock(&tree->segments_lock);
	int r = enter(tree, segment);
	(void)pthread_mutex_unlock(&tree->segments_lock);
	if (r < 0)
		free(segment);
	return r;
}

struct tree_segment *segment_by_number(struct tree *of, uint32_t number)
{
	struct tree *tree = of->present;
	(void)pthread_mutex_lock(&tree->segments_lock);
	struct tree_segment *segment = number < tree->segment_count ? tree->segments[number] : NULL;
	(void)pthread_mutex_unlock(&tree->segments_lock);
	return segment;
}

uint32_t segments_count(struct tree *tree)
{
	(void)pthread_mutex_lock(&tree->segments_lock);
	size_t count = tree->segment_count;
	(void)pthread_mutex_unlock(&tree->segments_lock);
	return (uint32_t)count;
}

struct tree_segment *segment_by_uuid(struct tree *tree, const struct uuid *uuid, uint32_t *at)
{
	const uint32_t count = segments_count(tree);

	for (uint32_t i = 0; i < count; i++, *at = (*at + 1) % count) {
		struct tree_segment *segment = segment_by_number(tree, *at);
		if (segment && uuid_equal(&segment->uuid, uuid))
			return segment;
	}
	return NULL;
}

void segments_free(struct tree *tree)
{
	for (size_t i = 0; i < tree->segment_count; i++)
		free(tree->segments[i]);
	free(tree->segments);
	while (tree->retired) {
		struct tree_segment *segment = tree->retired;
		tree->retired = segment->next_retired;
		free(segment);
	}
}

int segment_read(struct engine *e, struct engine_segment *segment, void *data, size_t size,
		 uint64_t offset)
{
	size_t got = 0;

	int r = engine_read(e, segment, data, size, offset, 0, &got, NULL);
	if (r == 0 && got == size)
		return 0;
	/* Files that go while they are read look like damage. */
	if (engine_segment_find(e, engine_segment_uuid(segment)) != segment)
		return -ENOENT;
	return r < 0 ? r : -EIO;
}
