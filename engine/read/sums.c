/* The checksums of each MiB of a segment, which verify its copies. */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"

/* Checksums verified bytes that have no recorded checksum, such as the last partial MiB. */
static int computed_checksum(struct engine *e, struct engine_segment *segment, uint64_t offset,
			     size_t size, struct hash *ret)
{
	uint8_t *data = malloc(size);
	size_t got;

	if (!data)
		return -ENOMEM;
	const unsigned gaps = engine_is_compacted(segment) ? ENGINE_READ_GAPS : 0U;
	int r = engine_read(e, segment, data, size, offset, ENGINE_READ_FILL | gaps, &got, nullptr);
	if (r == 0 && got != size)
		r = -EIO;
	if (r == 0)
		*ret = hash_of(data, size);
	free(data);
	return r;
}

/* The recorded checksum of a whole MiB; computed if it is inherited, or has lost bytes. */
static int whole_checksum(struct engine *e, struct engine_segment *segment, uint64_t mib,
			  struct hash *ret)
{
	struct sealed *sealed;

	if (damage_find(segment, ENGINE_DAMAGE_LOST, mib * ENGINE_SUM_SIZE,
			(mib + 1) * ENGINE_SUM_SIZE, nullptr))
		return computed_checksum(e, segment, mib * ENGINE_SUM_SIZE, ENGINE_SUM_SIZE, ret);

	segment_lock(segment);
	struct part *part = segment_part_at(segment, (mib + 1) * ENGINE_SUM_SIZE - 1);
	segment_unlock(segment);
	if (!part)
		return -EBADMSG;
	int r = 0;
	if (part->location == ENGINE_ABSENT) {
		r = computed_checksum(e, segment, mib * ENGINE_SUM_SIZE, ENGINE_SUM_SIZE, ret);
	} else if (part->open_part) {
		*ret = part->open_part->sums->mibs[mib - part->open_part->sums->mib_first];
	} else {
		r = part_acquire_sealed(e, &segment->uuid, part, nullptr, &sealed);
		if (r == 0) {
			r = sealed_mib_checksum(sealed, mib, ret);
			part_release_sealed(e, part, sealed);
		} else if (segment_parts_are_copies(segment)) {
			r = computed_checksum(e, segment, mib * ENGINE_SUM_SIZE, ENGINE_SUM_SIZE,
					      ret);
		}
	}
	part_unref(part);
	return r;
}

int engine_sums(struct engine *e, struct engine_segment *segment, uint64_t from, uint64_t length,
		struct engine_sum *sums, size_t count, size_t *ret)
{
	struct engine_segment_info info;
	size_t n = 0;

	*ret = 0;
	int r = segment_load_parts(segment, nullptr);
	engine_segment_info(e, segment, &info);
	if (info.state == ENGINE_SEGMENT_REMOVED)
		r = -ENOENT;
	if (length > info.durable)
		length = info.durable;

	for (uint64_t offset = from - from % ENGINE_SUM_SIZE;
	     r == 0 && offset < length && n < count; offset += ENGINE_SUM_SIZE) {
		struct engine_sum *sum = &sums[n];
		sum->offset = offset;
		sum->length = length - offset < ENGINE_SUM_SIZE ? length - offset : ENGINE_SUM_SIZE;
		if (sum->length == ENGINE_SUM_SIZE && !engine_is_compacted(segment))
			r = whole_checksum(e, segment, offset / ENGINE_SUM_SIZE, &sum->hash);
		else
			r = computed_checksum(e, segment, offset, (size_t)sum->length, &sum->hash);
		if (r == 0)
			n++;
	}
	*ret = n;
	return r;
}
