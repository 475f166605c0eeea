/* The segment table: translates the segment numbers in extent pointers to engine segments. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/invariant.h"
#include "tree/index/index.h"

/* Under segments_lock: returns how many attached segments have a number up to NUMBER. */
static size_t rank_of(const struct tree_index *index, uint32_t number)
{
	size_t low = 0, high = index->attached_count;

	while (low < high) {
		const size_t middle = (low + high) / 2;
		if (index->attached[middle]->number <= number)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static struct tree_segment *find(const struct tree_index *index, uint32_t number)
{
	const size_t next = rank_of(index, number);

	mutex_assert_held(&index->segments_lock);
	return next > 0 && index->attached[next - 1]->number == number ? index->attached[next - 1]
								       : nullptr;
}

/* Under segments_lock: adds SEGMENT to the table. */
static int enter(struct tree_index *index, struct tree_segment *segment)
{
	if (array_reserve(&index->attached, &index->attached_capacity, index->attached_count + 1,
			  sizeof(struct tree_segment *)) < 0)
		return -ENOMEM;
	const size_t at = rank_of(index, segment->number);
	memmove(&index->attached[at + 1], &index->attached[at],
		(index->attached_count++ - at) * sizeof(struct tree_segment *));
	index->attached[at] = segment;
	if (segment->number >= index->segment_count)
		index->segment_count = segment->number + (size_t)1;
	/* Adopted segments have random UUIDs. */
	if (uuid_is_ordered(&segment->uuid) &&
	    memcmp(&segment->uuid, &index->uuid_last, sizeof(segment->uuid)) > 0)
		index->uuid_last = segment->uuid;
	return 0;
}

int segment_begin(struct tree_index *index, enum engine_class class, struct tree_segment **ret)
{
	struct tree_segment *segment = calloc(1, sizeof(*segment));
	struct engine_segment *engine;
	if (!segment)
		return -ENOMEM;
	segment->class = class;

	mutex_lock(&index->segments_lock);
	int r = uuid_after(&index->uuid_last, (uint64_t)inode_now_ns() / 1000000, &segment->uuid);
	segment->number = index->segment_count ? (uint32_t)index->segment_count : 1;
	if (segment->number > TREE_SEGMENT_NUMBER_MAX)
		r = -EMFILE;
	if (r == 0)
		r = engine_segment_begin(index->engine, class, &segment->uuid, &engine);
	if (r == 0) {
		segment->engine = engine;
		r = enter(index, segment);
	}
	mutex_unlock(&index->segments_lock);
	if (r < 0)
		free(segment);
	else
		*ret = segment;
	return r;
}

int segment_begin_run(struct tree_index *index, struct uuid *ret_uuid, struct engine_segment **ret)
{
	mutex_lock(&index->segments_lock);
	int r = uuid_after(&index->uuid_last, (uint64_t)inode_now_ns() / 1000000, ret_uuid);
	if (r == 0)
		r = engine_segment_begin(index->engine, ENGINE_CLASS_TREE_RUN, ret_uuid, ret);
	if (r == 0)
		index->uuid_last = *ret_uuid;
	mutex_unlock(&index->segments_lock);
	return r;
}

int segment_register(struct tree_index *index, uint32_t number, const struct uuid *uuid,
		     enum engine_class class)
{
	struct tree_segment *segment = segment_by_number(index, number);
	if (segment)
		return uuid_equal(&segment->uuid, uuid) ? 0 : -EBADMSG;
	if (number == 0 || number > TREE_SEGMENT_NUMBER_MAX)
		return -EBADMSG;

	segment = calloc(1, sizeof(*segment));
	if (!segment)
		return -ENOMEM;
	*segment = (struct tree_segment){
		.uuid = *uuid,
		.number = number,
		.class = class,
		.engine = engine_segment_find(index->engine, uuid),
		.declared = true,
	};
	mutex_lock(&index->segments_lock);
	int r = enter(index, segment);
	mutex_unlock(&index->segments_lock);
	if (r < 0)
		free(segment);
	return r;
}

struct tree_segment *segment_by_number(struct tree_index *of, uint32_t number)
{
	struct tree_index *index = index_contents(of);
	mutex_lock(&index->segments_lock);
	struct tree_segment *segment = find(index, number);
	mutex_unlock(&index->segments_lock);
	return segment;
}

struct engine_segment *segment_of_pointer(struct tree_index *of, uint64_t pointer,
					  struct uuid *ret_uuid)
{
	struct tree_index *index = index_contents(of);

	mutex_lock(&index->segments_lock);
	const struct tree_segment *segment = find(index, pointer_segment(pointer));
	struct engine_segment *engine = segment ? segment->engine : nullptr;
	if (ret_uuid)
		*ret_uuid = segment ? segment->uuid : (struct uuid){};
	mutex_unlock(&index->segments_lock);
	return engine;
}

size_t segments_after(struct tree_index *index, uint32_t number)
{
	mutex_lock(&index->segments_lock);
	const size_t count = index->attached_count - rank_of(index, number);
	mutex_unlock(&index->segments_lock);
	return count;
}

struct tree_segment *segment_after(struct tree_index *index, uint32_t number)
{
	mutex_lock(&index->segments_lock);
	const size_t at = rank_of(index, number);
	struct tree_segment *segment = at < index->attached_count ? index->attached[at] : nullptr;
	mutex_unlock(&index->segments_lock);
	return segment;
}

void segment_detach(struct tree_index *index, struct tree_segment *segment)
{
	mutex_lock(&index->segments_lock);
	const size_t next = rank_of(index, segment->number);
	invariant(next > 0 && index->attached[next - 1] == segment);
	memmove(&index->attached[next - 1], &index->attached[next],
		(index->attached_count-- - next) * sizeof(struct tree_segment *));
	segment->engine = nullptr;
	segment->next_retired = index->retired;
	index->retired = segment;
	mutex_unlock(&index->segments_lock);
}

uint32_t segments_count(struct tree_index *index)
{
	mutex_lock(&index->segments_lock);
	size_t count = index->segment_count;
	mutex_unlock(&index->segments_lock);
	return (uint32_t)count;
}

struct tree_segment *segment_by_uuid(struct tree_index *index, const struct uuid *uuid,
				     uint32_t *at)
{
	struct tree_segment *found = nullptr;

	mutex_lock(&index->segments_lock);
	const size_t first = rank_of(index, *at), count = index->attached_count;
	for (size_t i = 0; i < count && !found; i++) {
		struct tree_segment *segment = index->attached[(first + i) % count];
		if (uuid_equal(&segment->uuid, uuid))
			found = segment;
	}
	mutex_unlock(&index->segments_lock);
	if (found)
		*at = found->number;
	return found;
}

int segments_copy(struct tree_index *index, struct tree_index *from)
{
	int r = 0;

	mutex_lock(&from->segments_lock);
	for (size_t i = 0; r == 0 && i < from->attached_count; i++) {
		const struct tree_segment *original = from->attached[i];
		struct tree_segment *copy = malloc(sizeof(*copy));
		if (copy)
			*copy = (struct tree_segment){.uuid = original->uuid,
						      .number = original->number,
						      .class = original->class,
						      .engine = atomic_load(&original->engine)};
		r = copy ? enter(index, copy) : -ENOMEM;
		if (r < 0)
			free(copy);
	}
	mutex_unlock(&from->segments_lock);
	return r;
}

void segments_free_retired(struct tree_index *index)
{
	while (index->retired) {
		struct tree_segment *segment = index->retired;
		index->retired = segment->next_retired;
		free(segment);
	}
}

void segments_free(struct tree_index *index)
{
	for (size_t i = 0; i < index->attached_count; i++)
		free(index->attached[i]);
	free(index->attached);
	segments_free_retired(index);
}

int segment_read_pointer(struct tree_index *index, uint64_t pointer, void *data, size_t size)
{
	struct engine_segment *engine = segment_of_pointer(index, pointer, nullptr);

	return engine ? segment_read(index->engine, engine, data, size, pointer_offset(pointer))
		      : -ENOENT;
}
