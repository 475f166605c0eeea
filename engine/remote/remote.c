/*
 * Reads of evicted and inherited bytes through the remote reader, which verifies them. If the part
 * has a local table, read.c verifies them again.
 */
#include <errno.h>

#include "engine/core.h"
#include "engine/fetch.h"
#include "engine/prefetch.h"

int remote_read(struct remote_reader *reader, struct engine_segment *segment, void *data,
		size_t size, uint64_t offset, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	const struct fetch fetch = {
		.copies = &reader, .count = 1, .segment = &segment->uuid, .lost = &lost};

	if (damage_find(segment, ENGINE_DAMAGE_LOST, offset, offset + size, nullptr) &&
	    engine_damage_list(segment_engine(segment), ENGINE_DAMAGE_LOST, &lost) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return fetch_bytes(&fetch, data, size, offset, err);
}

/* Presents another method of a reader as its READ. */
struct adapter {
	struct remote_reader base;
	struct remote_reader *real;
	bool unverified, exact;
};

static int adapter_read(struct remote_reader *base, const struct uuid *segment, void *data,
			size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	const struct adapter *adapter = (struct adapter *)base;
	const struct remote_reader_ops *ops = adapter->real->ops;

	if (adapter->exact && ops->optional.read_exact)
		return ops->optional.read_exact(adapter->real, segment, adapter->unverified, data,
						size, offset, ret, err);
	return (adapter->unverified ? ops->read_unverified : ops->read)(
		adapter->real, segment, data, size, offset, ret, err);
}

int remote_read_part(struct engine_segment *segment, unsigned flags, bool unverified, void *data,
		     size_t size, uint64_t offset, struct reterr *err)
{
	static const struct remote_reader_ops ops = {.read = adapter_read};
	struct adapter adapter = {.base.ops = &ops,
				  .real = segment_engine(segment)->options.reader,
				  .unverified = unverified,
				  .exact = flags & ENGINE_READ_EXACT};

	return remote_read(adapter.real ? &adapter.base : nullptr, segment, data, size, offset,
			   err);
}
