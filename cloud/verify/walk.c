/* Maps between the bytes of a segment and its objects. */
#include <sys/param.h>

#include "cloud/upload/plan/lost_ranges.h"
#include "cloud/verify/verify.h"

uint64_t verify_next(const struct verify_walk *walk)
{
	return upload_lost_skip(walk->lost, &walk->segment, walk->covered);
}

void verify_pass(struct verify_walk *walk, uint64_t to)
{
	walk->covered = MAX(walk->covered, to);
}

bool verify_extend(struct verify_walk *walk, const struct block_object *object)
{
	const uint64_t next = verify_next(walk);

	if (!verify_size(walk, object, 0) || object->from > next || object->to <= next)
		return false;
	walk->covered = object->to;
	return true;
}

bool verify_size(const struct verify_walk *walk, const struct block_object *object, uint64_t length)
{
	return block_object_is_possible(object, walk->block_size) &&
	       (object->key.kind == BLOCK_KEY_DELTA || object->size == walk->block_size ||
		object->to >= length);
}

struct block_key verify_next_key(const struct verify_walk *walk, uint64_t full, uint64_t to)
{
	const uint64_t from = verify_next(walk), position = from - from % walk->block_size;

	if (from < full)
		return (struct block_key){BLOCK_KEY_BLOCK, walk->segment, position, 0, 0};
	return (struct block_key){BLOCK_KEY_DELTA, walk->segment, position, from - position,
				  MIN(to - position, walk->block_size)};
}

bool verify_range(const struct verify_walk *walk, uint64_t full, const struct block_key *key,
		  struct segment_range *ret)
{
	*ret = (struct segment_range){walk->segment, key->position + key->from,
				      key->position + key->to};
	if (key->kind == BLOCK_KEY_BLOCK)
		ret->to = MIN(key->position + walk->block_size, full);
	return key->position % walk->block_size == 0 && key->to <= walk->block_size &&
	       upload_lost_skip(walk->lost, &walk->segment, ret->from) < ret->to;
}
