/*
 * Reads of evicted and inherited bytes through the remote reader, which verifies them. If the part
 * has a local table, read.c verifies them again.
 */
#include <errno.h>

#include "engine/core.h"
#include "engine/fetch.h"

int remote_read(struct remote_reader *reader, struct engine_segment *segment, void *data,
		size_t size, uint64_t offset, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {0};
	const struct fetch fetch = {
		.copies = &reader, .count = 1, .segment = &segment->uuid, .lost = &lost};

	if (damage_find(segment, ENGINE_DAMAGE_LOST, offset, offset + size, NULL) &&
	    engine_damage_list(segment_engine(segment), ENGINE_DAMAGE_LOST, &lost) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return fetch_bytes(&fetch, data, size, offset, err);
}

/* Presents the READ_UNVERIFIED of another reader as its READ. */
struct unverified_reader {
	struct remote_reader base;
	struct remote_reader *real;
};

static int read_unverified(struct remote_reader *base, const struct uuid *segment, void *data,
			   size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct remote_reader *real = ((struct unverified_reader *)base)->real;
	return real->ops->read_unverified(real, segment, data, size, offset, ret, err);
}

int remote_read_unverified(struct remote_reader *reader, struct engine_segment *segment, void *data,
			   size_t size, uint64_t offset, struct reterr *err)
{
	static const struct remote_reader_ops ops = {.read = read_unverified};
	struct unverified_reader adapter = {.base.ops = &ops, .real = reader};

	return remote_read(&adapter.base, segment, data, size, offset, err);
}
